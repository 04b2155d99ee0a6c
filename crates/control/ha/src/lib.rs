//! The control plane as pure state machines: they choose primaries and in-sync sets, and decide which writes may be
//! acknowledged.
//!
//! - [`DeploymentFacts`]: all that the nodes agree on. Its main part is the [`topology`], and [`entry`] says how an entry of the Raft log
//!   changes that.
//! - [`automatic`]: the rule for the steps that no operator has asked for, which is checked when their entries are applied.
//! - [`layout`]: the final layout of a cluster, from which each of those steps is derived.
//! - [`agent`]: runs on every node. Topology and leases in; lead, follow, fence and the rule for commits out.
//! - [`controller`]: runs on every node, acts on the Raft leader. Heartbeats in; leases and proposals out.
//! - [`node`]: both of them, and all else that is decided between them, the Raft group, the data and the other nodes. This
//!   is what a driver runs.
//! - [`commit`]: the commit offset, and [`release`]: which replies may leave. The data threads run these two.
//! - [`ranking`], [`bootstrap`], [`membership`], [`placement`], [`handover`], [`lease`], [`slot_move`], [`claims`], [`quorum_loss`]:
//!   single decisions, each in one place.
//!
//! Nothing here has a clock, a socket, a file or a random number: time is an argument, the rest goes in as inputs and
//! out as effects. Every rule of the design is marked where it stands ("Rule 4").
//!
//! What the driver owes them, beside carrying out effects in order:
//!
//! - A tick at least every half of a heartbeat, with the time read anew for every input.
//! - Votes and pre-votes are refused for `Timing::lease` after a leader was heard, after a restart, and on a leader after
//!   the sending of its last heartbeat that a quorum answered. A transfer of leadership is exempt, and is told.
//! - An incarnation, and what `bootstrap` wants kept, are on the disk before anything that tells of them leaves.
//! - Data threads compare the clock with `Serve`'s end after executing a command and before writing its reply.
//! - A follower acknowledges what would survive what `appendfsync` promises; a stream belongs to one epoch and one
//!   connection, and so do its acknowledgements. After `PersistIncarnation` nothing is acknowledged before `Discard` or `Follow`.
//! - A position's epoch is that of the last record held. Nobody in the in-sync set is given a full resync.
//! - A learner becomes a voter only if it has the log and has answered something sent within `Timing::reachable`. A node that
//!   hears no leader for two leases asks to be let in again.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod admission;
pub mod agent;
mod agreed_layout;
mod ancestry;
pub mod automatic;
pub mod bootstrap;
pub mod claims;
mod clocks;
pub mod commit;
pub mod contact;
pub mod controller;
mod copies;
pub mod departure;
mod deployment;
pub mod differences;
mod drain_of_format_3;
pub mod draining;
pub mod entry;
pub mod event;
mod fact;
mod fitness;
pub mod group;
pub mod handover;
pub mod holdups;
pub mod ids;
mod invariants;
pub mod layout;
pub mod lease;
pub mod membership;
pub mod message;
pub mod node;
pub mod pins;
pub mod placement;
pub mod quorum_loss;
pub mod ranking;
mod record;
pub mod release;
pub mod rules;
pub mod slot_move;
pub mod spread;
mod steps;
pub mod stored_copy;
pub mod time;
pub mod topology;

pub use deployment::{DeploymentEntry, DeploymentFacts, EpochCause};
pub use fact::Fact;
pub use fitness::{HealthSigns, MemberFitness, Verdict};
pub use ids::{Epoch, Incarnation, Mandate, NodeId, Process, SetVersion, ShardId, ShardPosition};
pub use redoubt_agreement::LoginFact;
pub use rules::{SafetyRule, SafetyRules};
pub use time::{Latency, Time, TimeSpan, Timing};
pub use topology::ControlFormat;
