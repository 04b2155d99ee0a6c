//! Handles the success or failure of an AOF rewrite.

use super::ActiveAof;
use crate::Storage;
use redoubt_clock::steady_ms;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// From this many failures in a row on, the next attempt waits.
pub(super) const FAILURES_LIMIT: u64 = 3;
/// The longest such wait, minutes; the first is one minute, and each is twice the one before.
const WAIT_MINUTES_MAX: i64 = 60;

/// Records and logs the outcome of a rewrite. `first`: it wrote the first base file, which the append-only file has
/// waited for.
pub(super) fn ended(shared: &Storage, first: bool, outcome: Result<(), String>) {
    let figures = &shared.aof.figures;
    let seconds = (steady_ms() - figures.rewrite_started_ms.swap(0, Relaxed)) / 1000;
    figures.last_rewrite_seconds.store(seconds, Relaxed);
    let mut state = shared.aof.running.lock();
    match outcome {
        Ok(()) => {
            figures.failures.store(0, Relaxed);
            figures.last_rewrite_failed.store(false, Relaxed);
            figures.rewritten();
            if let Some(ActiveAof { appender: Some(appender), .. }) = &*state {
                // What could not be said to be safe may be now.
                appender.queue.nudge();
            }
            if let Some(running) = state.as_mut().filter(|_| first) {
                running.awaits_base = false;
                let appender = running.appender.as_ref().map(|appender| {
                    shared.log.switch(&appender.hold, shared.aof.policy().holds(shared));
                    (Arc::clone(&appender.queue), Arc::clone(&appender.writer))
                });
                // Synced writes are safe from now on. The threads that wait for them take `running` under their own lock.
                drop(state);
                shared.lineage.synced();
                if let Some((queue, writer)) = appender {
                    // The queue may hold acknowledged writes, because replies have not waited for the file so far.
                    writer.lock().write_queued();
                    // The writer's thread has to sync them, or to try again.
                    queue.nudge();
                }
            }
            // Reported last: a client that sees the first rewrite end relies on `appendfsync` for all its writes.
            tracing::info!("Background AOF rewrite finished successfully");
            figures.rewrites.fetch_add(1, Relaxed);
        }
        Err(reason) => {
            if state.is_none() && first || *shared.stop.borrow() {
                tracing::info!("The AOF rewrite was given up");
            } else {
                tracing::warn!("Background AOF rewrite terminated with error: {reason}");
                failed(shared);
            }
            if first {
                abandon(shared, &mut state);
            }
        }
    }
}

pub(super) fn failed(shared: &Storage) {
    let figures = &shared.aof.figures;
    figures.last_rewrite_failed.store(true, Relaxed);
    let failures = figures.failures.fetch_add(1, Relaxed) + 1;
    if failures >= FAILURES_LIMIT {
        let doubled = 1i64 << (failures - FAILURES_LIMIT).min(10);
        let minutes = doubled.min(WAIT_MINUTES_MAX);
        shared.aof.not_before_ms.store(steady_ms() + minutes * 60_000, Relaxed);
        tracing::warn!(
            "Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {minutes} minutes"
        );
    }
}

/// If the append-only file still awaits its first base file, stops its appender, removes the incremental file begun for
/// it, and schedules another rewrite.
pub(super) fn abandon(shared: &Storage, state: &mut Option<ActiveAof>) {
    if let Some(running) = state.as_mut().filter(|running| running.awaits_base) {
        shared.aof.scheduled.store(true, Relaxed);
        if let Some(appender) = running.appender.take() {
            appender.end(shared);
            // What cannot be removed now is removed at the next start.
            let _ = running.directory.lock().remove_apart();
        }
    }
}
