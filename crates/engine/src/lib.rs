//! The way of a request over the data: planned, admitted, run, committed. Here are the data and their log, settings, clients,
//! subscribers and figures ([`core::Core`]), and what each client's commands know of it ([`session::Session`]).
//!
//! There are no sockets and no files here, and nobody else's protocol: a server stands above, which [`session::Host`] is the way to.

pub mod acl;
pub mod admission;
pub mod apply;
pub mod client;
pub mod client_line;
mod commit;
pub mod core;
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
pub mod log;
pub mod memory;
pub mod output;
pub mod own_keys;
mod parked;
pub mod pause;
pub mod pubsub;
pub mod rates;
pub mod refusal;
pub mod renames;
pub mod scripts;
pub mod session;
pub mod situation;
pub mod slots;
pub mod slowlog;
pub mod stats;
pub mod version;
pub mod vital;
pub mod vm_memory;

pub use parked::post_rechecks;
