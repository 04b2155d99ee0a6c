//! Time series. <https://redis.io/docs/latest/develop/data-types/timeseries/>
//!
//! The log has every time and every default spelled out. Replicas run the compaction rules themselves, which gives the same bits.

/// Makes the error with this text of RedisTimeSeries.
macro_rules! tsdb {
    ($text:literal) => {
        $crate::error::CommandError::text(concat!("ERR TSDB: ", $text))
    };
}

mod access;
pub mod add;
mod arguments;
pub mod define;
pub mod query;
mod query_arguments;
mod query_reply;
mod range_arguments;
pub mod read;
mod reply;
