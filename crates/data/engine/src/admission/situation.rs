//! Conditions of the server and of a client under which some calls are refused or have to wait. Usually none of them holds.

use bitflags::bitflags;
use std::sync::atomic::{AtomicU32, Ordering::Acquire, Ordering::Release};

bitflags! {
    /// Set of conditions under which some calls are refused or have to wait. The rules in `admission` say which calls each of them
    /// concerns.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Situation: u32 {
        /// This server is a replica that takes no writes.
        const READ_ONLY = 1;
        /// This server is a replica without a connection to its primary, and `replica-serve-stale-data` is `no`.
        const STALE = 1 << 1;
        /// The data are being loaded, from the disk or from a primary.
        const LOADING = 1 << 2;
        /// Fewer replicas than `min-replicas-to-write` are connected, or writes cannot be replicated to a majority.
        const FEW_REPLICAS = 1 << 3;
        /// The gate of the deployment is not fully open; `Gate::situation` has the details.
        const GATED = 1 << 4;
        /// This server is a replica that takes writes of its own (`replica-read-only no`).
        const OWN_WRITES = 1 << 5;
        /// This server is a replica, so keys expire when the primary says so.
        const FOLLOWS = 1 << 6;
        /// A copy from a primary outside of the deployment is incomplete.
        const PARTIAL = 1 << 7;
        /// The deployment has no known primary.
        const UNLED = 1 << 8;
        /// A planned failover is under way, or replicas have to catch up, and writes wait for that.
        const HANDOVER = 1 << 9;
        /// Memory use exceeds `maxmemory`, and nothing is left to evict.
        const FULL = 1 << 10;
        /// The disk refuses snapshots or the append-only file.
        const DISK_REFUSES = 1 << 11;
        /// CLIENT PAUSE ALL is in force.
        const PAUSED = 1 << 12;
        /// CLIENT PAUSE WRITE or a `WriteHold` is in force.
        const WRITES_PAUSED = 1 << 13;
        /// The client has subscriptions and speaks RESP2.
        const SUBSCRIBED = 1 << 14;
        /// The client is a replica, or has sent MONITOR.
        const OBSERVER = 1 << 15;
        /// The server stops, and has aborted a script after its first write. The data are neither logged, saved nor shown any more.
        const TORN = 1 << 16;
        /// A `FlushHold` is in force: slots may come to this server or leave it at any moment.
        const FLUSHES_PAUSED = 1 << 17;
        /// This primary has too few copies to commit. A read would wait for the removal of a key that has expired.
        const NO_COMMIT = 1 << 18;
        /// This node is changing its role in the deployment, and all calls on data wait until it has the new one.
        const BARRIER = 1 << 19;
    }
}

impl Situation {
    /// Conditions under which the data stay as they are: no key is removed because it has expired, or evicted.
    pub const STANDS_STILL: Situation = Situation::PAUSED
        .union(Situation::WRITES_PAUSED)
        .union(Situation::HANDOVER)
        .union(Situation::NO_COMMIT)
        .union(Situation::BARRIER);

    /// Adds conditions if `holds` is true.
    #[inline]
    pub fn add_if(&mut self, holds: bool, more: Situation) {
        if holds {
            *self |= more;
        }
    }
}

/// Atomic flags for the server-wide conditions that admission checks.
#[derive(Debug, Default)]
pub struct SharedSituation(AtomicU32);

impl SharedSituation {
    /// Returns the present conditions.
    #[inline]
    pub fn now(&self) -> Situation {
        Situation::from_bits_retain(self.0.load(Acquire))
    }

    /// True if any of these conditions holds.
    #[inline]
    pub fn any(&self, of: Situation) -> bool {
        self.0.load(Acquire) & of.bits() != 0
    }

    /// Switches conditions on or off.
    pub fn set(&self, conditions: Situation, on: bool) {
        if on {
            self.0.fetch_or(conditions.bits(), Release);
        } else {
            self.0.fetch_and(!conditions.bits(), Release);
        }
    }
}
