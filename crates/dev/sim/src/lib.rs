//! A deterministic simulator of whole deployments: the nodes of `redoubt-ha`, as servers run them, a small model of replication,
//! clients, operators, and everything that goes wrong around them. One seed is one history; the same seed is the same history
//! again.
//!
//! Checked all the time: at most one process can acknowledge at any instant; nothing acknowledged is lost by failures that
//! the rules cover; every member of the in-sync set has what was acknowledged, and so have as many machines as
//! `min-replicas-to-write` asks for; epochs only grow; who is named primary has everything, and after a recovery as much as the best
//! copy that any member has kept; there is one Raft group and one
//! log, and snapshots of it say the same; no automatic step costs a stored copy or stops writes. At the end: the history is linearizable, and once the faults are over all is well within [`LIVENESS_BOUND`].

mod active;
mod changes;
mod client;
mod data;
mod faults;
mod files;
pub mod linear;
mod machine;
mod moves;
mod moving;
mod network;
mod operator;
mod oracle;
mod outage;
mod process;
mod raft;
mod world;

pub use world::zones::{measure_size, run_zones};

pub use redoubt_ha::{SafetyRule, SafetyRules};
pub use world::{LIVENESS_BOUND, SimOutcome};

redoubt_effort::event_kinds! {
    /// The kind of deployment to simulate.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum SimKind {
        /// One shard.
        Single,
        /// Several shards, each with keys of its own.
        Sharded,
        /// Several shards, and keys that move between them all the time.
        Moving,
        /// One shard, of whose nodes some may not lead (`replica-priority 0`).
        Readers,
        /// One shard, whose Raft leader is cut off again and again.
        Elections,
        /// Two servers and a witness.
        Witness,
        /// Any shape and persistence, with long crashes, and further ones during full syncs, loads and recoveries.
        Repairs,
        /// Any shape and persistence: all machines lose power, and a minority stays off.
        Outage,
        /// One shard, whose primaries abandon each other's epochs before all machines lose power.
        Branches,
        /// Three zones that are lost in turn, a wrong clock, copied folders and a second deployment.
        Zones,
        /// Any shape that grows, shrinks and replaces nodes by itself, with slow full syncs, damaged files and addresses that are dealt anew.
        Changes,
        /// Any shape, of which one machine loses the connections that it dials, those that it accepts, or all.
        Firewalls,
        /// Machines that are alive and unfit.
        Sickness,
    }
}

/// Runs one seed.
#[must_use]
pub fn run(kind: SimKind, seed: u64, rules: SafetyRules, tracing: bool) -> SimOutcome {
    if matches!(kind, SimKind::Zones) {
        return world::zones::run_zones(seed, rules, tracing, true);
    }
    world::Simulation::new(seed, rules, tracing, kind).run()
}
