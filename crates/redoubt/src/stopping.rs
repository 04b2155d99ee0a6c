//! A stop that a signal has asked for. Nobody sends the signal again, so a node whose data are safe elsewhere ends even if its disk
//! is full or hangs. Any other server stays for as long as it is allowed to.

use redoubt_server::shared::Shared;
use redoubt_server::snapshot::{Shutdown, shut_down};
use redoubt_server::supervisor;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

fn is_safe_elsewhere(shared: &Shared) -> bool {
    shared.ha.as_ref().is_some_and(|ha| ha.view().is_safe_elsewhere())
}

/// As `shut_down`.
pub(crate) fn stop(shared: &Arc<Shared>, how: Shutdown) -> Result<(), ()> {
    let outcome = shut_down(shared, how);
    if outcome.is_ok() || shared.snapshots.ending.is_aborted() || !is_safe_elsewhere(shared) {
        return outcome;
    }
    tracing::warn!("This node stops although it cannot save, because its primary has all data");
    shut_down(shared, Shutdown { force: true, ..how })
}

/// Tells systemd that the process is alive, and ends it if the stop makes no progress and need not be completed.
pub(crate) fn watch(shared: &Shared) {
    let mut began = None;
    let (mut saved, mut moved, mut is_safe) = (None, Instant::now(), false);
    loop {
        let (values, now) = (shared.values(), shared.snapshots.running().map(|running| running.keys));
        let is_stopping = shared.snapshots.ending.running.load(Relaxed) || *shared.stop.borrow();
        began = began.or(is_stopping.then(Instant::now));
        // Also after a stop that has failed, since systemd would then kill the only copy.
        if began.is_some_and(|began| began.elapsed().as_secs() > 10) {
            supervisor::notify(&values, "EXTEND_TIMEOUT_USEC=90000000\n");
        }
        // The view is no longer renewed once the server has been told to stop.
        if !*shared.stop.borrow() {
            is_safe = is_safe_elsewhere(shared);
        }
        if std::mem::replace(&mut saved, now) != now || !is_stopping || !is_safe {
            moved = Instant::now();
        }
        let waits = values.ha.drain_delay + values.ha.drain_timeout + 2 * values.shutdown_timeout;
        if moved.elapsed() > waits + values.ha.timing.stall_timeout.times(3).into() {
            tracing::error!(
                "The stop has made no progress for {:.0?}. This node exits, because its primary has all data",
                moved.elapsed()
            );
            std::process::exit(1);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}
