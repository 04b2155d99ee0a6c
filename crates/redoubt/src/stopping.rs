//! A stop that a signal has asked for. Nobody sends the signal again, so a node whose data are safe elsewhere ends even if its disk
//! is full or hangs. Any other server stays for as long as it is allowed to.

use redoubt_os::supervisor;
use redoubt_server::internal::Shared;
use redoubt_server::internal::{Shutdown, shut_down};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Time after which a stop whose save has failed is tried again under a service manager.
const RETRY_AFTER: Duration = Duration::from_secs(5);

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

/// Tells systemd that the process is alive, and ends it if the stop makes no progress and need not be completed. `asked` has the options
/// of the first signal, once one has come.
pub(crate) fn watch(shared: &Arc<Shared>, asked: &OnceLock<Shutdown>) {
    let (mut began, mut tried) = (None, Instant::now());
    let (mut saved, mut moved, mut is_safe) = (None, Instant::now(), false);
    loop {
        let (values, now) = (shared.values(), shared.snapshots.running().map(|running| running.keys));
        let is_stopping = shared.snapshots.ending.running.load(Relaxed) || *shared.stop.borrow();
        began = began.or((is_stopping || asked.get().is_some()).then(Instant::now));
        // A service manager waits for the end, and sends no second signal.
        let has_failed = !is_stopping
            && supervisor::is_supervised(&values)
            && shared.snapshots.has_shutdown_failed_to_save();
        let retry = asked.get().copied().filter(|_| has_failed);
        if retry.is_none() {
            tried = Instant::now();
        }
        if let Some(how) = retry.filter(|_| tried.elapsed() >= RETRY_AFTER) {
            let own = Arc::clone(shared);
            drop(shared.in_background("shutdown", move || stop(&own, how)));
            tried = Instant::now();
        }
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
            redoubt_os::logging::flush();
            std::process::exit(1);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}
