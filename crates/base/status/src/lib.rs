//! Reads a node's INFO and judges its deployment, for the status page and the command line alike. No I/O.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod findings;
mod info;
mod writes;

pub use findings::{HealthFinding, HealthLevel, findings, of_this_node, verdict, verdict_of_all};
pub use findings::{MemberAnswer, findings_of_all};
pub use info::{NodeStatus, PastFailover, ServerInfo, parts};
pub use writes::{FENCE_MIN, WriteStop, WriteVerdict};
