//! Reads a node's INFO and judges its deployment, for the status page and the command line alike. No I/O.

mod findings;
mod info;

pub use findings::{HealthFinding, HealthLevel, findings, of_this_node, verdict};
pub use info::{NodeStatus, PastFailover, ServerInfo, parts};
