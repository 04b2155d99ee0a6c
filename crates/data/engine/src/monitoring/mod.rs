//! Observers of requests: statistics, the slow log, the latency monitor and hot keys.

pub mod defrag_stats;
pub mod histogram;
pub mod hotkeys;
pub mod latency;
pub mod rates;
pub mod slowlog;
pub mod stats;
pub mod vm_memory;
