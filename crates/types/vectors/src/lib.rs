//! Named vectors and their nearest neighbours: quantized numbers, distances, an HNSW graph that is changed in place, and the filter language
//! of vector sets. No clock, no IO and no random source: the same calls give the same sets everywhere.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod attributes;
mod coarse;
mod column;
mod data_type;
pub mod filter;
mod graph;
mod kernel;
mod metric;
mod near;
mod projection;
mod rows;
mod set;
mod space;
mod twins;
mod value;

pub use column::{GraphOptions, Neighbours, QueryVector, SavedNode, VectorColumn};
pub use filter::Filter;
pub use graph::{LINKS_MAX, LINKS_MIN};
pub use metric::{FloatType, Metric, RawVector, VectorFormat};
pub use near::Near;
pub use projection::{Projection, finite};
pub use set::{Element, Mismatch, Query, Records, Search, SearchableSet, Shape, VectorSet};
pub use space::{Packed, Quantization};
pub use twins::ColumnSearch;

/// Most numbers of a vector. The product of two quantized vectors of this length fits into 32 bits.
pub const DIMENSIONS_MAX: usize = 1 << 17;
