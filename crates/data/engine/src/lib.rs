//! Request execution: planning, admission, running and commit. This crate has the data and its log, settings, clients,
//! subscribers and statistics ([`core::Core`]), and the state of each client ([`session::Session`]).
//!
//! There are no sockets and no files here, and nobody else's protocol: a server stands above, which [`session::Host`] is the way to.
//!
//! The modules follow the way of a request. Each uses only those after it:
//!
//! - [`apply`] and [`session`] take requests from a replication stream or a client, and run them.
//! - [`background`] changes the data without a request.
//! - [`commit`] appends a change to the log while its partitions are locked. It takes a permit.
//! - [`core`] is the state that all threads share, made of all modules below.
//! - [`pubsub`] and [`log`] pass changes on, and hold replies back until they are safe.
//! - [`admission`] decides if a call may run now.
//! - [`data`], [`scripting`] and [`pool`] have what calls work with, and [`monitoring`] only watches them.
//! - [`client`] is a connection as other threads see it, with its output.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod admission;
pub mod apply;
pub mod background;
pub mod client;
pub mod commit;
mod conditions;
pub mod core;
pub mod data;
pub mod log;
pub mod monitoring;
pub mod pool;
pub mod pubsub;
pub mod scripting;
pub mod session;
pub mod version;

pub use commit::parked::post_rechecks;
