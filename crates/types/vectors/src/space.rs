//! Vectors as a set keeps them, and their distances.

use crate::graph::{Points, Probe};
use crate::kernel::{Kernels, kernels, prefetch};
use crate::rows::Rows;

/// Greatest amount of a quantized number.
const BYTE_MAX: f32 = 127.0;

/// Precision of the vectors of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// 32-bit floats (NOQUANT).
    Floats,
    /// A byte for each number (Q8).
    Bytes,
    /// A bit for each number, its sign (BIN).
    Bits,
}

impl Quantization {
    /// Name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Quantization::Floats => "f32",
            Quantization::Bytes => "int8",
            Quantization::Bits => "bin",
        }
    }

    /// Bytes that a vector with so many numbers takes.
    pub fn bytes(self, dimensions: usize) -> usize {
        match self {
            Quantization::Floats => 4 * dimensions,
            Quantization::Bytes => dimensions,
            Quantization::Bits => 8 * dimensions.div_ceil(64),
        }
    }
}

/// A normalized vector in the quantization of its set, with its original norm.
#[derive(Clone, Debug, PartialEq)]
pub struct Packed {
    numbers: Numbers,
    /// Length of the original vector.
    pub norm: f32,
    /// Greatest amount of a number, where numbers are bytes; otherwise 0.
    pub range: f32,
}

/// The components of one vector in its quantization: floats, bytes or sign bits.
#[derive(Clone, Debug, PartialEq)]
enum Numbers {
    Floats(Vec<f32>),
    Bytes(Vec<i8>),
    Bits(Vec<u64>),
}

impl Packed {
    /// Normalizes and quantizes a vector into the form in which a set with this quantization stores it.
    pub fn new(vector: &[f32], quantization: Quantization) -> Packed {
        let squares: f64 = vector.iter().map(|number| f64::from(*number) * f64::from(*number)).sum();
        // Redis computes with these floats too, so that a vector comes back as it was.
        let norm = (squares.sqrt() as f32).min(f32::MAX);
        let normal = vector.iter().map(|number| if norm > 0.0 { number / norm } else { 0.0 });
        let mut range = 0.0;
        let numbers = match quantization {
            Quantization::Floats => Numbers::Floats(normal.collect()),
            Quantization::Bytes => {
                range = normal.clone().fold(0.0, |most: f32, number| most.max(number.abs()));
                let scale = if range > 0.0 { BYTE_MAX / range } else { 0.0 };
                Numbers::Bytes(normal.map(|number| (number * scale).round() as i8).collect())
            }
            Quantization::Bits => {
                let mut words = vec![0; vector.len().div_ceil(64)];
                let positive = vector.iter().enumerate().filter(|(_, number)| **number > 0.0);
                positive.for_each(|(at, _)| words[at / 64] |= 1 << (at % 64));
                Numbers::Bits(words)
            }
        };
        Packed { numbers, norm, range }
    }

    /// The vector that `to_bytes` gave; `None` if the number of bytes is another.
    pub fn from_bytes(
        bytes: &[u8],
        (norm, range): (f32, f32),
        dimensions: usize,
        quantization: Quantization,
    ) -> Option<Packed> {
        (bytes.len() == quantization.bytes(dimensions)).then_some(())?;
        let numbers = match quantization {
            Quantization::Floats => {
                Numbers::Floats(bytes.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect())
            }
            Quantization::Bytes => Numbers::Bytes(bytes.iter().map(|byte| *byte as i8).collect()),
            Quantization::Bits => {
                Numbers::Bits(bytes.as_chunks().0.iter().map(|bytes| u64::from_le_bytes(*bytes)).collect())
            }
        };
        Some(Packed { numbers, norm, range })
    }

    /// The numbers as Redis has them in replies and files.
    pub fn to_bytes(&self) -> Vec<u8> {
        match &self.numbers {
            Numbers::Floats(numbers) => numbers.iter().flat_map(|number| number.to_le_bytes()).collect(),
            Numbers::Bytes(numbers) => numbers.iter().map(|number| *number as u8).collect(),
            Numbers::Bits(words) => words.iter().flat_map(|word| word.to_le_bytes()).collect(),
        }
    }

    /// Reconstructs the original vector, as far as the quantization allows. Bits become 1 and -1.
    pub fn to_vector(&self, dimensions: usize) -> Vec<f32> {
        match &self.numbers {
            Numbers::Floats(numbers) => numbers.iter().map(|number| number * self.norm).collect(),
            Numbers::Bytes(numbers) => {
                numbers.iter().map(|number| f32::from(*number) * self.range / BYTE_MAX * self.norm).collect()
            }
            Numbers::Bits(words) => {
                let is_set = |at: usize| words[at / 64] >> (at % 64) & 1 == 1;
                (0..dimensions).map(|at| if is_set(at) { 1.0 } else { -1.0 }).collect()
            }
        }
    }
}

/// The quantized vectors of a set with their norms, by element number, and the functions that compute their distances.
#[derive(Clone, Debug)]
pub(crate) struct Space {
    rows: QuantizedRows,
    dimensions: usize,
    norms: Rows<f32>,
    /// Only where numbers are bytes.
    ranges: Rows<f32>,
    kernels: &'static Kernels,
}

/// The components of all vectors of a set, one row for each element: floats, bytes or sign bits.
#[derive(Clone, Debug)]
enum QuantizedRows {
    Floats(Rows<f32>),
    Bytes(Rows<i8>),
    Bits(Rows<u64>),
}

impl std::fmt::Debug for Kernels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Kernels")
    }
}

impl Space {
    pub(crate) fn new(dimensions: usize, quantization: Quantization) -> Space {
        let rows = match quantization {
            Quantization::Floats => QuantizedRows::Floats(Rows::new(dimensions)),
            Quantization::Bytes => QuantizedRows::Bytes(Rows::new(dimensions)),
            Quantization::Bits => QuantizedRows::Bits(Rows::new(dimensions.div_ceil(64))),
        };
        Space { rows, dimensions, norms: Rows::new(1), ranges: Rows::new(1), kernels: kernels() }
    }

    pub(crate) fn dimensions(&self) -> usize {
        self.dimensions
    }

    pub(crate) fn quantization(&self) -> Quantization {
        match self.rows {
            QuantizedRows::Floats(_) => Quantization::Floats,
            QuantizedRows::Bytes(_) => Quantization::Bytes,
            QuantizedRows::Bits(_) => Quantization::Bits,
        }
    }

    /// Adds a vector that was packed for this set.
    pub(crate) fn push(&mut self, vector: &Packed) {
        match (&mut self.rows, &vector.numbers) {
            (QuantizedRows::Floats(rows), Numbers::Floats(numbers)) => rows.push(numbers),
            (QuantizedRows::Bytes(rows), Numbers::Bytes(numbers)) => {
                rows.push(numbers);
                self.ranges.push(&[vector.range]);
            }
            (QuantizedRows::Bits(rows), Numbers::Bits(words)) => rows.push(words),
            _ => unreachable!("vectors are packed for their set"),
        }
        self.norms.push(&[vector.norm]);
    }

    /// Removes a vector. The last one takes its number.
    pub(crate) fn swap_remove(&mut self, element: u32) {
        match &mut self.rows {
            QuantizedRows::Floats(rows) => rows.swap_remove(element),
            QuantizedRows::Bytes(rows) => {
                rows.swap_remove(element);
                self.ranges.swap_remove(element);
            }
            QuantizedRows::Bits(rows) => rows.swap_remove(element),
        }
        self.norms.swap_remove(element);
    }

    pub(crate) fn get(&self, element: u32) -> Packed {
        let numbers = match &self.rows {
            QuantizedRows::Floats(rows) => Numbers::Floats(rows.get(element).to_vec()),
            QuantizedRows::Bytes(rows) => Numbers::Bytes(rows.get(element).to_vec()),
            QuantizedRows::Bits(rows) => Numbers::Bits(rows.get(element).to_vec()),
        };
        let range = if self.ranges.len() == 0 { 0.0 } else { self.ranges.get(element)[0] };
        Packed { numbers, norm: self.norms.get(element)[0], range }
    }

    /// Distance of two elements: 0 for the same direction, 2 for opposite ones.
    #[inline]
    pub(crate) fn between(&self, a: u32, b: u32) -> f32 {
        match &self.rows {
            QuantizedRows::Floats(rows) => self.of_floats(rows.get(a), rows.get(b)),
            QuantizedRows::Bytes(rows) => {
                let ranges = self.ranges.get(a)[0] * self.ranges.get(b)[0];
                self.of_bytes(rows.get(a), rows.get(b), ranges)
            }
            QuantizedRows::Bits(rows) => self.of_bits(rows.get(a), rows.get(b)),
        }
    }

    /// Distance of an element from a vector that was packed for this set.
    #[inline]
    pub(crate) fn distance(&self, vector: &Packed, element: u32) -> f32 {
        match (&self.rows, &vector.numbers) {
            (QuantizedRows::Floats(rows), Numbers::Floats(numbers)) => {
                self.of_floats(numbers, rows.get(element))
            }
            (QuantizedRows::Bytes(rows), Numbers::Bytes(numbers)) => {
                self.of_bytes(numbers, rows.get(element), vector.range * self.ranges.get(element)[0])
            }
            (QuantizedRows::Bits(rows), Numbers::Bits(words)) => self.of_bits(words, rows.get(element)),
            _ => unreachable!("vectors are packed for their set"),
        }
    }

    #[inline]
    fn of_floats(&self, a: &[f32], b: &[f32]) -> f32 {
        // Rounding may lead beyond the ends.
        (1.0 - (self.kernels.dot)(a, b)).clamp(0.0, 2.0)
    }

    #[inline]
    fn of_bytes(&self, a: &[i8], b: &[i8], ranges: f32) -> f32 {
        (1.0 - (self.kernels.dot_bytes)(a, b) as f32 * (ranges / (BYTE_MAX * BYTE_MAX))).clamp(0.0, 2.0)
    }

    #[inline]
    fn of_bits(&self, a: &[u64], b: &[u64]) -> f32 {
        2.0 * (self.kernels.differing_bits)(a, b) as f32 / self.dimensions as f32
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        let rows = match &self.rows {
            QuantizedRows::Floats(rows) => rows.mem_usage(),
            QuantizedRows::Bytes(rows) => rows.mem_usage(),
            QuantizedRows::Bits(rows) => rows.mem_usage(),
        };
        rows + self.norms.mem_usage() + self.ranges.mem_usage()
    }
}

impl Points for Space {
    #[inline]
    fn between(&self, a: u32, b: u32) -> f32 {
        Space::between(self, a, b)
    }
}

impl Probe for (&Space, &Packed) {
    #[inline]
    fn distance(&self, element: u32) -> f32 {
        self.0.distance(self.1, element)
    }

    #[inline]
    fn prefetch(&self, element: u32, bytes: usize) {
        match &self.0.rows {
            QuantizedRows::Floats(rows) => prefetch(rows.get(element), bytes),
            QuantizedRows::Bytes(rows) => prefetch(rows.get(element), bytes),
            QuantizedRows::Bits(rows) => prefetch(rows.get(element), bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_come_back_as_they_were() {
        let vector = [1.0, 4.32, 0.11, 0.5, 0.9];
        assert_eq!(Packed::new(&vector, Quantization::Floats).to_vector(5), vector);
        let large = Packed::new(&[f32::MAX, f32::MAX], Quantization::Bytes);
        assert!(large.norm.is_finite() && large.to_bytes() == [127, 127]);
    }

    #[test]
    fn vectors_come_back_as_far_as_their_precision_allows() {
        let vector = [3.0, -4.0, 0.1];
        for (quantization, expected) in [
            (Quantization::Floats, [3.0, -4.0, 0.1]),
            (Quantization::Bytes, [2.992_126, -4.0, 0.094_488_2]),
            (Quantization::Bits, [1.0, -1.0, 1.0]),
        ] {
            let packed = Packed::new(&vector, quantization);
            let back = packed.to_vector(3);
            assert!(back.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-5), "{back:?}");
            let scales = (packed.norm, packed.range);
            let read = |bytes: &[u8]| Packed::from_bytes(bytes, scales, 3, quantization);
            assert_eq!(read(&packed.to_bytes()).as_ref(), Some(&packed));
            assert_eq!(read(&packed.to_bytes()[1..]), None);
            let mut space = Space::new(3, quantization);
            space.push(&packed);
            space.push(&Packed::new(&[0.0; 3], quantization));
            assert!(space.get(0) == packed && space.distance(&packed, 0).abs() < 0.01);
            assert_eq!(space.between(0, 1), space.distance(&packed, 1));
        }
    }
}
