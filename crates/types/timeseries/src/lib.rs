//! Time series: compressed samples, their aggregation, labels and compaction rules, with the file layout of RedisTimeSeries.
//!
//! Nothing here reads a clock or a setting by itself, so the same calls give the same bits on every replica.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod aggregator;
mod buckets;
mod chunk;
mod data_type;
mod group;
mod labels;
mod options;
mod range;
mod rows;
mod rule;
mod samples;
mod series;
mod settings;
#[cfg(test)]
mod tests;

pub use aggregator::{Aggregator, BucketGrid};
pub use buckets::{Aggregation, BucketTime};
pub use chunk::{ChunkEncoding, ChunkSummary, TIME_MAX, TimeSample};
pub use group::{FoundSeries, reduce};
pub use labels::{LabelFilter, SeriesLabels};
pub use options::{DuplicatePolicy, SampleError, SeriesOptions, parse_chunk_size};
pub use range::SeriesQuery;
pub use rows::SampleRows;
pub use rule::{CompactionRule, DestinationChange};
pub use samples::SeriesView;
pub use series::{AddOutcome, TimeSeries};
pub use settings::{DefaultRule, SeriesSettings};
