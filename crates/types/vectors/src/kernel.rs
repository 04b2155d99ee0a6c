//! Products of vectors, compiled for the instruction sets that a processor may have. All of them add in the same order, so the results are
//! the same bit by bit.
#![allow(unsafe_code)]

use redoubt_datatype::half::widen;
use std::sync::LazyLock;

/// Sums that are kept side by side, so that vector instructions can do several additions at once.
const LANES: usize = 32;

/// Numbers in a block of `dot_nibbles`.
pub(crate) const NIBBLE_BLOCK: usize = 64;

/// A function that computes the dot product or squared distance of two vectors given as little-endian bytes.
pub(crate) type RawKernel = fn(&[u8], &[u8]) -> f32;

/// Dot product, Euclidean and Hamming distance functions for one CPU instruction set.
#[derive(Clone, Copy)]
pub(crate) struct Kernels {
    /// Scalar product.
    pub(crate) dot: fn(&[f32], &[f32]) -> f32,
    /// Scalar product of quantized vectors.
    pub(crate) dot_bytes: fn(&[i8], &[i8]) -> i32,
    /// Scalar product of 8-bit numbers, one in each word, and 4-bit numbers, four in each word.
    pub(crate) dot_nibbles: fn(&[i16], &[i16]) -> i32,
    /// Number of bits that differ.
    pub(crate) differing_bits: fn(&[u64], &[u64]) -> u32,
    /// Scalar product and squared Euclidean distance of little-endian 32-bit floats.
    pub(crate) dot_singles: RawKernel,
    pub(crate) squares_singles: RawKernel,
    /// The same for 16-bit floats.
    pub(crate) dot_halves: RawKernel,
    pub(crate) squares_halves: RawKernel,
    /// The same for BFLOAT16.
    pub(crate) dot_brains: RawKernel,
    pub(crate) squares_brains: RawKernel,
    /// The same for 64-bit floats. Each term is computed in 64 bits, and the terms are added in 32.
    pub(crate) dot_doubles: RawKernel,
    pub(crate) squares_doubles: RawKernel,
}

/// The fastest products that this processor can compute.
pub(crate) fn kernels() -> &'static Kernels {
    static KERNELS: LazyLock<Kernels> = LazyLock::new(choose);
    &KERNELS
}

/// Prefetches up to `bytes` from the beginning of a vector.
#[inline]
pub(crate) fn prefetch<T>(vector: &[T], bytes: usize) {
    for line in 0..size_of_val(vector).min(bytes).div_ceil(64) {
        let _address = vector.as_ptr().cast::<i8>().wrapping_add(64 * line);
        #[cfg(all(target_arch = "x86_64", not(miri)))]
        // SAFETY: a prefetch never faults.
        unsafe {
            std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(_address);
        }
        #[cfg(all(target_arch = "aarch64", not(miri)))]
        // SAFETY: a prefetch never faults, and changes neither registers nor memory.
        unsafe {
            std::arch::asm!("prfm pldl1keep, [{}]", in(reg) _address, options(nostack, preserves_flags, readonly));
        }
    }
}

/// Adds up a term for each pair of numbers.
#[inline(always)]
fn sum<T: Copy>(a: &[T], b: &[T], term: impl Fn(T, T) -> f32) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for at in 0..a.len().min(b.len()) {
        let (a, b) = (&a[at], &b[at]);
        for lane in 0..LANES {
            sums[lane] += term(a[lane], b[lane]);
        }
    }
    // Without this barrier the compiler makes the loop as narrow as the last additions: two numbers at a time.
    let sums = std::hint::black_box(sums);
    let eight: [f32; 8] =
        std::array::from_fn(|at| (sums[at] + sums[at + 16]) + (sums[at + 8] + sums[at + 24]));
    let mut rest = -0.0;
    for at in 0..a_rest.len().min(b_rest.len()) {
        rest += term(a_rest[at], b_rest[at]);
    }
    ((eight[0] + eight[4]) + (eight[2] + eight[6])) + ((eight[1] + eight[5]) + (eight[3] + eight[7])) + rest
}

#[inline(always)]
fn square(number: f32) -> f32 {
    number * number
}

#[inline(always)]
fn dot(a: &[f32], b: &[f32]) -> f32 {
    sum(a, b, |a, b| a * b)
}

#[inline(always)]
fn dot_singles(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| f32::from_le_bytes(a) * f32::from_le_bytes(b))
}

#[inline(always)]
fn squares_singles(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| square(f32::from_le_bytes(a) - f32::from_le_bytes(b)))
}

#[inline(always)]
fn dot_halves(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| widen(a) * widen(b))
}

#[inline(always)]
fn squares_halves(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| square(widen(a) - widen(b)))
}

/// Converts a BFLOAT16, which is the upper half of a 32-bit float.
#[inline(always)]
pub(crate) fn widen_brain(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

#[inline(always)]
fn dot_brains(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| widen_brain(a) * widen_brain(b))
}

#[inline(always)]
fn squares_brains(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| square(widen_brain(a) - widen_brain(b)))
}

#[inline(always)]
fn dot_doubles(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| (f64::from_le_bytes(a) * f64::from_le_bytes(b)) as f32)
}

#[inline(always)]
fn squares_doubles(a: &[u8], b: &[u8]) -> f32 {
    sum(a.as_chunks().0, b.as_chunks().0, |a, b| {
        square((f64::from_le_bytes(a) - f64::from_le_bytes(b)) as f32)
    })
}

#[inline(always)]
fn dot_bytes(a: &[i8], b: &[i8]) -> i32 {
    let mut sum = 0;
    for at in 0..a.len().min(b.len()) {
        sum += i32::from(a[at]) * i32::from(b[at]);
    }
    sum
}

#[inline(always)]
fn dot_nibbles(numbers: &[i16], words: &[i16]) -> i32 {
    const QUARTER: usize = NIBBLE_BLOCK / 4;
    let (numbers, words) = (numbers.as_chunks::<NIBBLE_BLOCK>().0, words.as_chunks::<QUARTER>().0);
    let mut sums = [0; QUARTER];
    for at in 0..numbers.len().min(words.len()) {
        // The barrier keeps the compiler from running several blocks side by side, instead of the numbers of one.
        let (numbers, words) = (&numbers[at], std::hint::black_box(&words[at]));
        for lane in 0..QUARTER {
            let term =
                |quarter: usize| numbers[QUARTER * quarter + lane] * (words[lane] >> (4 * quarter) & 15);
            sums[lane] += i32::from(term(0) + term(1) + term(2) + term(3));
        }
    }
    sums.into_iter().sum()
}

#[inline(always)]
fn differing_bits(a: &[u64], b: &[u64]) -> u32 {
    let mut sum = 0;
    for at in 0..a.len().min(b.len()) {
        sum += (a[at] ^ b[at]).count_ones();
    }
    sum
}

/// Products for whatever the program is compiled for.
const PLAIN: Kernels = Kernels {
    dot,
    dot_bytes,
    dot_nibbles,
    differing_bits,
    dot_singles,
    squares_singles,
    dot_halves,
    squares_halves,
    dot_brains,
    squares_brains,
    dot_doubles,
    squares_doubles,
};

/// Defines products that use these instructions.
#[cfg(target_arch = "x86_64")]
macro_rules! compiled_for {
    ($name:ident, $features:literal) => {
        const $name: Kernels = compiled_for!(
            $features: dot(f32) -> f32, dot_bytes(i8) -> i32, dot_nibbles(i16) -> i32, differing_bits(u64) -> u32,
            dot_singles(u8) -> f32, squares_singles(u8) -> f32, dot_halves(u8) -> f32, squares_halves(u8) -> f32,
            dot_brains(u8) -> f32, squares_brains(u8) -> f32, dot_doubles(u8) -> f32, squares_doubles(u8) -> f32
        );
    };
    ($features:literal: $($kernel:ident($number:ty) -> $result:ty),*) => {
        Kernels {
            $($kernel: {
                #[target_feature(enable = $features)]
                fn compiled(a: &[$number], b: &[$number]) -> $result {
                    $kernel(a, b)
                }
                // SAFETY: `choose` takes it only where the processor has these instructions.
                |a, b| unsafe { compiled(a, b) }
            }),*
        }
    };
}

#[cfg(target_arch = "x86_64")]
compiled_for!(AVX2, "avx2,popcnt");
#[cfg(target_arch = "x86_64")]
compiled_for!(AVX512, "avx512f,avx512bw,avx512vl,avx512dq,avx2,popcnt");

#[cfg(target_arch = "x86_64")]
fn choose() -> Kernels {
    let has_avx2 = is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt");
    let has_avx512 = is_x86_feature_detected!("avx512f")
        && is_x86_feature_detected!("avx512bw")
        && is_x86_feature_detected!("avx512vl")
        && is_x86_feature_detected!("avx512dq");
    match (has_avx2, has_avx512) {
        (true, true) => AVX512,
        (true, false) => AVX2,
        _ => PLAIN,
    }
}

/// Returns the plain kernels: ARM64 always has the vector instructions that they are compiled to.
#[cfg(not(target_arch = "x86_64"))]
fn choose() -> Kernels {
    PLAIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_instruction_sets_give_the_same_bits() {
        let mut rng = fastrand::Rng::with_seed(1);
        for len in (0..140).chain([384, 768, 1000]) {
            let mut floats = || -> Vec<f32> { (0..len).map(|_| rng.f32() * 2.0 - 1.0).collect() };
            let (a, b) = (floats(), floats());
            assert_eq!((kernels().dot)(&a, &b).to_bits(), dot(&a, &b).to_bits(), "{len} floats");
            let exact: f64 = a.iter().zip(&b).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum();
            assert!((f64::from(dot(&a, &b)) - exact).abs() < 1e-4);
            let raw =
                |floats: &[f32]| -> Vec<u8> { floats.iter().flat_map(|float| float.to_le_bytes()).collect() };
            let raws = |of: &Kernels| {
                [
                    of.dot_singles,
                    of.squares_singles,
                    of.dot_halves,
                    of.squares_halves,
                    of.dot_doubles,
                    of.squares_doubles,
                ]
                .map(|kernel| kernel(&raw(&a), &raw(&b)).to_bits())
            };
            assert_eq!(raws(kernels()), raws(&PLAIN), "{len} floats as bytes");
            assert_eq!(raws(&PLAIN)[0], dot(&a, &b).to_bits());
            let mut bytes = || -> Vec<i8> { (0..len).map(|_| rng.i8(-127..=127)).collect() };
            let (a, b) = (bytes(), bytes());
            assert_eq!((kernels().dot_bytes)(&a, &b), dot_bytes(&a, &b), "{len} bytes");
            let mut words = || -> Vec<u64> { (0..len).map(|_| rng.u64(..)).collect() };
            let (a, b) = (words(), words());
            assert_eq!((kernels().differing_bits)(&a, &b), differing_bits(&a, &b), "{len} words");
        }
        assert_eq!(dot_bytes(&[127; crate::DIMENSIONS_MAX], &[127; crate::DIMENSIONS_MAX]), 2_114_060_288);
    }
}
