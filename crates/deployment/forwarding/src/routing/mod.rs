//! Decides which node runs a call, before the call has left its client's node.
//!
//! - `placement` has the decision, as a pure function.
//! - `router` collects its inputs and carries it out when the session admits a call. `slots` finds the node of a hash slot for it.
//! - `commands` has the properties of commands that matter here, and `client_modes` those of a client, such as READONLY.
//! - `outage` closes the clients of a node that has had no primary for too long.

pub(crate) mod client_modes;
pub(crate) mod commands;
pub(crate) mod outage;
pub(crate) mod placement;
pub(crate) mod router;
pub(crate) mod slots;
