//! Numbered tasks that users hand in, and that must all be done; and workers that come and go.

use super::world::lock;
use super::{AppCallError, AppClient};
use redis::{Cmd, cmd};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// After this time a server knows that a client has hung up, milliseconds.
pub(super) const GONE: u64 = 3000;

/// The time of day, milliseconds.
pub(super) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

/// Tasks that were accepted.
#[derive(Default)]
pub(super) struct Tasks {
    last: AtomicU64,
    accepted: Mutex<BTreeSet<u64>>,
}

impl Tasks {
    /// Hands in the next task. One that was not accepted for certain is handed in again. For one client.
    ///
    /// # Errors
    /// The errors of `add`.
    pub(super) fn hand_in<T>(
        &self,
        add: impl FnOnce(u64) -> Result<T, AppCallError>,
    ) -> Result<(), AppCallError> {
        let task = self.last.load(SeqCst) + 1;
        add(task)?;
        lock(&self.accepted).insert(task);
        self.last.store(task, SeqCst);
        Ok(())
    }

    /// Returns the accepted tasks that are missing in this set of finished ones.
    ///
    /// # Errors
    /// When the server does not say.
    pub(super) fn undone(&self, client: &mut AppClient, key: &str) -> Result<Vec<u64>, AppCallError> {
        let done: BTreeSet<u64> = client.call(cmd("SMEMBERS").arg(key))?;
        Ok(lock(&self.accepted).difference(&done).copied().collect())
    }
}

/// Workers that connect, send a call that waits for work, and hang up a moment later, as when a new version is rolled out. Some may not
/// come to that. Returns when all had hung up, milliseconds.
pub(super) fn come_and_go(client: &mut AppClient, calls: &[Cmd]) -> u64 {
    let mut connections = Vec::new();
    for call in calls {
        let Ok(mut connection) = client.another() else { break };
        if connection.send_packed_command(&call.get_packed_command()).is_ok() {
            connections.push(connection);
        }
    }
    std::thread::sleep(Duration::from_millis(client.rng.u64(1..30)));
    drop(connections);
    now()
}
