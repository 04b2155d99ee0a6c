//! Sketches: answers that are nearly right, about more data than is kept. No clock, no IO and no random source: the same
//! calls give the same bits everywhere, and these are the bits of Redis 8.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod bloom;
mod chunks;
pub mod count_min;
pub mod cuckoo;
mod data_type;
mod hash;
mod settings;
pub mod t_digest;
pub mod top_k;

pub use bloom::Bloom;
pub use chunks::CHUNK_MAX;
pub use count_min::CountMin;
pub use cuckoo::Cuckoo;
pub use hash::murmur_64;
pub use settings::FilterSettings;
pub use t_digest::TDigest;
pub use top_k::TopK;

/// The reason why a sketch rejects an operation: it is full, or would be too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The filter is full, and was told not to grow.
    #[error("the filter is full")]
    Full,
    /// More memory would be needed than the caller allows.
    #[error("the sketch would be too large")]
    TooLarge,
}

/// A probabilistic data structure of any type: Bloom filter, cuckoo filter, count-min sketch, top-k list or t-digest.
#[derive(Clone, Debug)]
pub enum Sketch {
    /// Bloom filter.
    Bloom(Box<Bloom>),
    /// Cuckoo filter.
    Cuckoo(Box<Cuckoo>),
    /// Count-min sketch.
    CountMin(Box<CountMin>),
    /// Top-k list.
    TopK(Box<TopK>),
    /// t-digest.
    TDigest(Box<TDigest>),
}

impl Sketch {
    /// Calls `visit` with the bytes that these items touch in a large Bloom or cuckoo filter, so that the caller can
    /// prefetch them. Does nothing for other sketches.
    #[inline]
    pub fn visit_bytes_of(&self, items: &[&[u8]], visit: impl Fn(&u8) + Copy) {
        /// Smaller filters stay in the processor's cache, bytes.
        const LARGE: usize = 512 << 10;
        match self {
            Sketch::Bloom(bloom) if bloom.mem_usage() > LARGE => {
                items.iter().for_each(|item| bloom.visit_bytes_of(item, visit))
            }
            Sketch::Cuckoo(cuckoo) if cuckoo.mem_usage() > LARGE => {
                items.iter().for_each(|item| cuckoo.visit_bytes_of(item, visit))
            }
            _ => {}
        }
    }

    /// Returns the estimated time to add or look for one item, nanoseconds.
    #[inline]
    pub fn item_ns(&self) -> u64 {
        let steps = match self {
            Sketch::Bloom(bloom) => bloom.layers().iter().map(|layer| layer.hashes as usize).sum(),
            Sketch::Cuckoo(cuckoo) => {
                let shape = cuckoo.shape();
                (2 * cuckoo.layers().len() + usize::from(shape.iterations) / 8)
                    * usize::from(shape.bucket_size)
            }
            Sketch::CountMin(sketch) => sketch.depth() as usize,
            Sketch::TopK(top) => top.shape().depth as usize + top.places().len() / 4,
            Sketch::TDigest(digest) => digest.joined().len() / 4,
        };
        50 + 5 * steps as u64
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        match self {
            Sketch::Bloom(bloom) => size_of::<Bloom>() + bloom.mem_usage(),
            Sketch::Cuckoo(cuckoo) => size_of::<Cuckoo>() + cuckoo.mem_usage(),
            Sketch::CountMin(sketch) => size_of::<CountMin>() + sketch.mem_usage(),
            Sketch::TopK(top) => size_of::<TopK>() + top.mem_usage(),
            Sketch::TDigest(digest) => size_of::<TDigest>() + digest.mem_usage(),
        }
    }
}

/// One type of sketch, such as a Bloom filter, which converts to and from `Sketch`.
pub trait Family: Into<Sketch> {
    /// The sketch, if it is of this family.
    fn of(sketch: &Sketch) -> Option<&Self>;
    /// Returns the sketch as this type for changing it; `None` if it has another type.
    fn of_mut(sketch: &mut Sketch) -> Option<&mut Self>;
}

macro_rules! families {
    ($($family:ident)*) => {$(
        impl From<$family> for Sketch {
            fn from(sketch: $family) -> Sketch {
                Sketch::$family(Box::new(sketch))
            }
        }

        impl Family for $family {
            #[inline]
            fn of(sketch: &Sketch) -> Option<&$family> {
                match sketch {
                    Sketch::$family(sketch) => Some(sketch),
                    _ => None,
                }
            }

            #[inline]
            fn of_mut(sketch: &mut Sketch) -> Option<&mut $family> {
                match sketch {
                    Sketch::$family(sketch) => Some(sketch),
                    _ => None,
                }
            }
        }
    )*};
}

families! { Bloom Cuckoo CountMin TopK TDigest }

/// Checks an allocation size against `limit` and returns it.
fn within(bytes: Option<u64>, limit: usize) -> Result<usize, Refusal> {
    let bytes = bytes.and_then(|bytes| usize::try_from(bytes).ok());
    bytes.filter(|bytes| *bytes <= limit).ok_or(Refusal::TooLarge)
}
