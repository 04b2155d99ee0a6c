//! Vectors in the form that clients send for search indexes, and their distances.

use crate::kernel::{RawKernel, kernels, widen_brain};
use bytes::Bytes;
use redoubt_datatype::half::{is_finite, narrow, widen};

/// Bounds on the squared length of a vector whose distances can be computed in 32-bit floats.
const SQUARE_MIN: f32 = 1e-30;
const SQUARE_MAX: f32 = 1e37;

/// Type of the numbers of a vector in a search index: floats of 16, 32 or 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FloatType {
    /// FLOAT32.
    Single,
    /// FLOAT16.
    Half,
    /// BFLOAT16.
    Brain,
    /// FLOAT64.
    Double,
}

/// Distance function of a vector field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// 1 minus the cosine of the angle.
    Cosine,
    /// Squared Euclidean distance.
    L2,
    /// 1 minus the scalar product.
    InnerProduct,
}

/// Number type, length and distance function of the vectors of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VectorFormat {
    /// Type of the numbers.
    pub float: FloatType,
    /// Count of the numbers.
    pub dimensions: usize,
    /// Distance function.
    pub metric: Metric,
}

/// A validated vector of little-endian floats. Its bytes may be shared with the hash that holds it.
#[derive(Clone, Debug, PartialEq)]
pub struct RawVector {
    pub(crate) bytes: Bytes,
    /// Factor that gives the vector the length 1 under `Metric::Cosine`; otherwise 1.
    pub(crate) scale: f32,
    /// True if the vector is so long or so short that its distances would leave the range of 32-bit floats on the way.
    pub(crate) is_extreme: bool,
}

impl RawVector {
    /// Returns a checksum that is the same on every machine. It ties a saved node of a graph to its vector.
    pub(crate) fn checksum(&self) -> u32 {
        xxhash_rust::xxh3::xxh3_64(&self.bytes) as u32
    }
}

impl VectorFormat {
    /// Size of a vector in bytes.
    pub fn bytes(&self) -> usize {
        self.dimensions
            * match self.float {
                FloatType::Half | FloatType::Brain => 2,
                FloatType::Single => 4,
                FloatType::Double => 8,
            }
    }

    /// Appends a number to the bytes of a vector.
    pub fn push(&self, bytes: &mut Vec<u8>, number: f64) {
        match self.float {
            FloatType::Single => bytes.extend((number as f32).to_le_bytes()),
            FloatType::Half => bytes.extend(narrow(number).to_le_bytes()),
            FloatType::Brain => {
                // Rounds to the nearest, and of two to the even one.
                let bits = (number as f32).to_bits();
                bytes.extend(((bits.saturating_add(0x7FFF + (bits >> 16 & 1)) >> 16) as u16).to_le_bytes());
            }
            FloatType::Double => bytes.extend(number.to_le_bytes()),
        }
    }

    /// Returns the numbers in the bytes of a vector.
    fn widened(&self, bytes: &[u8]) -> Vec<f64> {
        fn each<const N: usize>(bytes: &[u8], convert: impl Fn([u8; N]) -> f64) -> Vec<f64> {
            bytes.as_chunks().0.iter().copied().map(convert).collect()
        }
        match self.float {
            FloatType::Single => each(bytes, |number| f32::from_le_bytes(number).into()),
            FloatType::Half => each(bytes, |number| widen(number).into()),
            FloatType::Brain => each(bytes, |number| widen_brain(number).into()),
            FloatType::Double => each(bytes, f64::from_le_bytes),
        }
    }

    /// Returns the numbers of a vector as its distances count them.
    pub(crate) fn numbers(&self, vector: &RawVector) -> Vec<f32> {
        self.widened(&vector.bytes).into_iter().map(|number| number as f32 * vector.scale).collect()
    }

    /// Validates a vector. Returns `None` if it has the wrong size, or a number that is not finite.
    pub fn read(&self, bytes: Bytes) -> Option<RawVector> {
        if bytes.len() != self.bytes()
            || (self.float == FloatType::Half && !bytes.as_chunks().0.iter().copied().all(is_finite))
        {
            return None;
        }
        let (square, is_cosine) = (self.kernels().0(&bytes, &bytes), self.metric == Metric::Cosine);
        if square <= SQUARE_MAX && (square >= SQUARE_MIN || !is_cosine) {
            let scale = if is_cosine { square.sqrt().recip() } else { 1.0 };
            return Some(RawVector { bytes, scale, is_extreme: false });
        }
        let numbers = self.widened(&bytes);
        let is_extreme = numbers.iter().any(|number| *number != 0.0);
        numbers.iter().all(|number| number.is_finite()).then_some(RawVector { bytes, scale: 1.0, is_extreme })
    }

    /// Returns a distance without overflow on the way. The result may be infinite, but is never NaN.
    #[cold]
    fn extreme_distance(&self, a: &RawVector, b: &RawVector) -> f32 {
        let [mut a, mut b] = [a, b].map(|vector| self.widened(&vector.bytes));
        if self.metric == Metric::L2 {
            return a.iter().zip(&b).map(|(a, b)| (a - b) * (a - b)).sum::<f64>() as f32;
        }
        let [a_unit, b_unit] = [&mut a, &mut b].map(|numbers| {
            let greatest = numbers.iter().fold(f64::MIN_POSITIVE, |most, number| most.max(number.abs()));
            numbers.iter_mut().for_each(|number| *number /= greatest);
            greatest
        });
        let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
        if self.metric == Metric::InnerProduct {
            return (1.0 - dot(&a, &b) * a_unit * b_unit) as f32;
        }
        let lengths = (dot(&a, &a) * dot(&b, &b)).sqrt();
        if lengths > 0.0 { (1.0 - dot(&a, &b) / lengths).clamp(0.0, 2.0) as f32 } else { 1.0 }
    }

    /// Returns the functions for the scalar product and for the squared distance.
    #[inline]
    fn kernels(&self) -> (RawKernel, RawKernel) {
        let all = kernels();
        match self.float {
            FloatType::Single => (all.dot_singles, all.squares_singles),
            FloatType::Half => (all.dot_halves, all.squares_halves),
            FloatType::Brain => (all.dot_brains, all.squares_brains),
            FloatType::Double => (all.dot_doubles, all.squares_doubles),
        }
    }

    /// Returns the distance between two vectors of this format.
    #[inline]
    pub fn distance(&self, a: &RawVector, b: &RawVector) -> f32 {
        if a.is_extreme | b.is_extreme {
            return self.extreme_distance(a, b);
        }
        let (dot, squares) = self.kernels();
        match self.metric {
            Metric::L2 => squares(&a.bytes, &b.bytes),
            Metric::InnerProduct => 1.0 - dot(&a.bytes, &b.bytes),
            Metric::Cosine => {
                let distance = 1.0 - dot(&a.bytes, &b.bytes) * a.scale * b.scale;
                // A vector is at distance 0 from itself, however its length was rounded.
                if distance <= 2.0 * f32::EPSILON { 0.0 } else { distance.min(2.0) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coarse::{CoarseQuery, CoarseVectors};

    /// Returns a vector that repeats two numbers.
    fn vector(format: &VectorFormat, pair: [f64; 2]) -> Option<RawVector> {
        let mut bytes = Vec::new();
        (0..format.dimensions).for_each(|at| format.push(&mut bytes, pair[at % 2]));
        format.read(bytes.into())
    }

    #[test]
    fn finite_vectors_of_any_length_have_distances() {
        let sizes = [
            (FloatType::Single, 3e38),
            (FloatType::Single, 1e-30),
            (FloatType::Brain, 3e38),
            (FloatType::Double, 1e308),
            (FloatType::Double, 1e-300),
        ];
        for (float, size) in sizes {
            for metric in [Metric::Cosine, Metric::L2, Metric::InnerProduct] {
                let format = VectorFormat { float, dimensions: 64, metric };
                let all = [[size, size], [size, -size], [1.0, 1.0], [0.0, 0.0]]
                    .map(|pair| vector(&format, pair).unwrap());
                let mut coarse = CoarseVectors::new(format).unwrap();
                for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
                    let distance = format.distance(a, b);
                    coarse.set(0, b);
                    assert!(
                        !distance.is_nan() && !coarse.is_beyond(&CoarseQuery::new(&format, a), 0, distance)
                    );
                }
                if metric == Metric::Cosine {
                    assert_eq!(
                        all.each_ref().map(|other| format.distance(&all[0], other)),
                        [0.0, 1.0, 0.0, 1.0]
                    );
                }
                assert!(vector(&format, [f64::INFINITY, 1.0]).or(vector(&format, [1.0, f64::NAN])).is_none());
            }
        }
    }
}
