//! Handlers of the data commands, one module per family.

pub mod array;
pub mod bitmap;
pub(crate) mod blocking;
pub mod fieldsets;
pub mod generic;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod json;
pub mod list;
mod members;
mod multi_pop;
mod part_expiry;
pub(crate) mod scan;
pub mod search;
pub mod set;
pub mod set_expiry;
pub mod sketches;
pub mod sorted_set;
pub mod stream;
pub mod string;
pub mod time_series;
pub mod vectors;
