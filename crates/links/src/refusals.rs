//! Replicas that cannot read our snapshots. Where fields of hashes expire, no version can say so that redis before 7.4 or
//! valkey before 9 read: they close the connection and ask again at once, for ever.

use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long such a replica is put off: at first, and at most.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MOST: Duration = Duration::from_secs(60);
/// Replicas that are remembered.
const KEPT: usize = 32;

struct Refusal {
    name: String,
    pause: Duration,
    until: Instant,
}

/// Replicas that cannot read snapshots of this server.
#[derive(Default)]
pub(super) struct Refusals(Mutex<Vec<Refusal>>);

/// What both sides log, and INFO shows.
pub(super) const REASON: &str = "fields of hashes expire, which only redis from 7.4 on and valkey from 9 on can read in a \
                                 snapshot; this replica has given one up";

impl Refusals {
    /// A replica has given up a snapshot. Whether that is news.
    pub(super) fn note(&self, name: &str) -> bool {
        let mut all = self.0.lock();
        let before = all.iter().position(|refusal| refusal.name == name).map(|at| all.remove(at));
        let pause = before.as_ref().map_or(PAUSE_FIRST, |refusal| (refusal.pause * 2).min(PAUSE_MOST));
        if all.len() == KEPT {
            all.remove(0);
        }
        all.push(Refusal { name: name.to_owned(), pause, until: Instant::now() + pause });
        before.is_none()
    }

    /// It has loaded one.
    pub(super) fn forget(&self, name: &str) {
        self.0.lock().retain(|refusal| refusal.name != name);
    }

    /// Whether it need not be sent another one yet.
    pub(super) fn puts_off(&self, name: &str) -> bool {
        self.0.lock().iter().any(|refusal| refusal.name == name && refusal.until > Instant::now())
    }

    /// Those that have not loaded any since.
    pub(super) fn names(&self) -> Vec<String> {
        self.0.lock().iter().map(|refusal| refusal.name.clone()).collect()
    }
}
