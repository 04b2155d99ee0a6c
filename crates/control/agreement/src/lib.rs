//! Decides which users and settings hold on a node. [`reconcile`] takes the node's files, the agreed state and the time, and returns
//! what holds, what to propose and what to name. It has no clock, file or socket (docs/decisions/0052-files-and-commands.md).
//!
//! - `state`: the agreed values, and the lines that files have had. `facts` has those one by one, and the steps between two states.
//! - `files`: the lines of one node's files, and which of them it has read before.
//! - `reconcile`: the steps of the decision. `edits` tells edits from other lines, `apply` has their effect, and `default_user` the
//!   default user of nodes that have not agreed on one.
//! - `passwords`: the passwords in a user's rules.
//!
//! Only Redoubt's own crates use this one, and it promises no stable interface.
#![doc(hidden)]

mod apply;
mod default_user;
mod differences;
mod edits;
mod facts;
mod files;
pub mod passwords;
mod reconcile;
mod state;

pub use facts::{AgreementSteps, LoginFact};
pub use files::{FileLine, FileLines, FormerValues, NodeLines};
pub use reconcile::{AgreementRule, NodeArrival, NodeSituation, Reconciliation, reconcile};
pub use state::{ABSENT, AgreedItem, Agreement, AgreementChange, KnownLine, LineSource};

/// The setting with the password of the default user.
pub const REQUIREPASS: &str = "requirepass";
/// The setting with the password of nodes.
pub const MASTERAUTH: &str = "masterauth";
