//! Replicas that cannot read our snapshots. Where fields of hashes expire, no version can say so that redis before 7.4 or
//! valkey before 9 read: they close the connection and ask again at once, for ever.

use redoubt_locks::Mutex;
use std::time::{Duration, Instant};

/// Initial and maximum backoff for such a replica.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MOST: Duration = Duration::from_secs(60);
/// Replicas that are remembered.
const KEPT: usize = 32;

/// The delay before the next full sync of one replica that abandoned a snapshot: the replica's name, the pause, which
/// doubles each time, and its end.
struct SyncBackoff {
    name: String,
    pause: Duration,
    until: Instant,
}

/// The replicas that cannot read snapshots of this server, each with the delay before its next full sync.
#[derive(Default)]
pub(crate) struct IncompatibleReplicas(Mutex<Vec<SyncBackoff>>);

/// Message that both sides log and INFO shows.
pub(crate) const REASON: &str = "fields of hashes expire, which only redis from 7.4 on and valkey from 9 on can read in a \
                                 snapshot; this replica has given one up";

impl IncompatibleReplicas {
    /// Records that a replica has abandoned a snapshot. Returns true the first time.
    pub(crate) fn note(&self, name: &str) -> bool {
        let mut all = self.0.lock();
        let before = all.iter().position(|refusal| refusal.name == name).map(|at| all.remove(at));
        let pause = before.as_ref().map_or(PAUSE_FIRST, |refusal| (refusal.pause * 2).min(PAUSE_MOST));
        if all.len() == KEPT {
            all.remove(0);
        }
        all.push(SyncBackoff { name: name.to_owned(), pause, until: Instant::now() + pause });
        before.is_none()
    }

    /// Removes a replica that has loaded a snapshot.
    pub(crate) fn forget(&self, name: &str) {
        self.0.lock().retain(|refusal| refusal.name != name);
    }

    /// True while the replica's next full sync is delayed by backoff.
    pub(crate) fn puts_off(&self, name: &str) -> bool {
        self.0.lock().iter().any(|refusal| refusal.name == name && refusal.until > Instant::now())
    }

    /// Returns the replicas that have loaded no snapshot since abandoning one.
    pub(crate) fn names(&self) -> Vec<String> {
        self.0.lock().iter().map(|refusal| refusal.name.clone()).collect()
    }
}
