//! This server as a node of a deployment: the part that failover, forwarding, cluster and Sentinel API share.
//!
//! - [`View`]: what this node knows of the deployment.
//! - [`Ha`]: the present view, [`Request`]s to the failover driver, and calls to other nodes.
//! - [`settings`]: puts a changed setting into effect, whether a client or the deployment has changed it.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod fitness;
mod handle;
mod names;
mod other_nodes;
mod readiness;
mod request;
pub mod settings;
pub mod slots;
pub mod view;

pub use handle::{Founders, Ha, HaState, NodeMeasures};
pub use names::{name_of, run_id, told_host};
pub use request::{Done, Invitation, Request};
pub use view::{Endpoint, Failover, Heard, Role, Route, View};
