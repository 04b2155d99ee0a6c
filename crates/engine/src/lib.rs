//! Request execution: planning, admission, running and commit. This crate has the data and its log, settings, clients,
//! subscribers and statistics ([`core::Core`]), and the state of each client ([`session::Session`]).
//!
//! There are no sockets and no files here, and nobody else's protocol: a server stands above, which [`session::Host`] is the way to.

pub mod acl;
pub mod admission;
pub mod apply;
pub mod client;
pub mod client_line;
mod client_totals;
mod commit;
pub mod core;
pub mod defrag;
pub mod defrag_stats;
pub mod drain;
pub mod errors;
pub mod eviction;
pub mod expiry;
pub mod foreign;
pub mod functions;
pub mod garbage;
pub mod gate;
pub mod histogram;
pub mod hotkeys;
pub mod inbox;
pub mod indexes;
pub mod interpreter;
pub mod job;
pub mod latency;
pub mod loading;
pub mod local;
pub mod local_expiries;
pub mod log;
pub mod memory;
pub mod output;
mod parked;
pub mod pause;
pub mod permit;
pub mod pool;
pub mod pubsub;
pub mod rates;
pub mod refusal;
pub mod renames;
pub mod scripts;
pub mod session;
pub mod situation;
pub mod slots;
pub mod slowlog;
pub mod stages;
pub mod stats;
pub mod version;
pub mod vital;
pub mod vm_memory;
pub mod wakeups;

pub use parked::post_rechecks;
