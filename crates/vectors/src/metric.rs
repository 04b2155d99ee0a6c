//! Vectors in the form that clients send for search indexes, and their distances.

use crate::kernel::{RawKernel, kernels};
use bytes::Bytes;
use redoubt_datatype::half::{is_finite, narrow, widen};

/// Type of the numbers of a vector in a search index: 32-bit or 16-bit floats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FloatType {
    /// FLOAT32.
    Single,
    /// FLOAT16.
    Half,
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
        self.dimensions * if self.float == FloatType::Single { 4 } else { 2 }
    }

    /// Appends a number to the bytes of a vector.
    pub fn push(&self, bytes: &mut Vec<u8>, number: f64) {
        match self.float {
            FloatType::Single => bytes.extend((number as f32).to_le_bytes()),
            FloatType::Half => bytes.extend(narrow(number).to_le_bytes()),
        }
    }

    /// Returns the numbers of a vector as its distances count them.
    pub(crate) fn numbers(&self, vector: &RawVector) -> Vec<f32> {
        match self.float {
            FloatType::Single => vector
                .bytes
                .as_chunks()
                .0
                .iter()
                .map(|bytes| f32::from_le_bytes(*bytes) * vector.scale)
                .collect(),
            FloatType::Half => {
                vector.bytes.as_chunks().0.iter().map(|bytes| widen(*bytes) * vector.scale).collect()
            }
        }
    }

    /// Validates a vector. Returns `None` if it has the wrong size, or if its squared length is not finite.
    pub fn read(&self, bytes: Bytes) -> Option<RawVector> {
        if bytes.len() != self.bytes()
            || (self.float == FloatType::Half && !bytes.as_chunks().0.iter().copied().all(is_finite))
        {
            return None;
        }
        let square = self.kernels().0(&bytes, &bytes);
        let scale = if self.metric == Metric::Cosine && square > 0.0 { square.sqrt().recip() } else { 1.0 };
        square.is_finite().then_some(RawVector { bytes, scale })
    }

    /// Returns the functions for the scalar product and for the squared distance.
    #[inline]
    fn kernels(&self) -> (RawKernel, RawKernel) {
        let all = kernels();
        match self.float {
            FloatType::Single => (all.dot_singles, all.squares_singles),
            FloatType::Half => (all.dot_halves, all.squares_halves),
        }
    }

    /// Returns the distance between two vectors of this format.
    #[inline]
    pub fn distance(&self, a: &RawVector, b: &RawVector) -> f32 {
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
