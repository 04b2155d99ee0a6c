//! Detects workers that are stuck, for the liveness probe.
//!
//! A worker is stuck if it leaves a question unanswered for `ha-stall-timeout`, while neither it nor a thread that it may be
//! waiting for computes. A restart helps against that, but would only interrupt a slow command or a load.

use crate::state::Shared;
use redoubt_os::process::{ThreadUse, threads};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot::{Receiver, error::TryRecvError};

/// Time between two looks at the workers. The timeout is counted in looks, so a suspended process does not use it up.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Share of a core from which a thread counts as computing. One that only polls uses less.
const COMPUTING_SHARE: f64 = 0.025;
/// Threads that do the work of a command, for which a worker may have to wait.
const HELPERS: [&str; 3] = ["long-call", "search", "snapshot"];

/// The verdict of the last look at the workers.
#[derive(Default)]
pub(super) struct StuckWorkers(AtomicBool);

/// The workers that have not answered yet: their numbers, and the channels of their answers.
type SilentWorkers = Vec<(usize, Receiver<()>)>;

impl StuckWorkers {
    pub(super) fn any(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Keeps the verdict current, for ever. It logs nothing, because the log may be what blocks the workers.
    pub(super) async fn watch(&self, shared: &Shared) {
        let timeout = Duration::from_micros(shared.values().ha.timing.stall_timeout.0).max(LOOK_EVERY);
        loop {
            let mut silent: SilentWorkers = shared.ask_workers().into_iter().enumerate().collect();
            await_answers(&mut silent, LOOK_EVERY).await;
            while !silent.is_empty() {
                let before = threads();
                await_answers(&mut silent, timeout).await;
                let is_idle = |before: Vec<_>| !has_computed(shared, &silent, &before, timeout);
                self.0.store(!silent.is_empty() && before.is_some_and(is_idle), Relaxed);
            }
        }
    }
}

/// Removes the workers that answer within `timeout`. Takes at least one look.
async fn await_answers(silent: &mut SilentWorkers, timeout: Duration) {
    for _ in 0..timeout.as_millis().div_ceil(LOOK_EVERY.as_millis()) {
        tokio::time::sleep(LOOK_EVERY).await;
        silent.retain_mut(|(_, answer)| answer.try_recv() == Err(TryRecvError::Empty));
        if silent.is_empty() {
            return;
        }
    }
}

/// True if a silent worker, or a thread that it may be waiting for, has computed in the `time` since `before`.
fn has_computed(shared: &Shared, silent: &SilentWorkers, before: &[ThreadUse], time: Duration) -> bool {
    let applies_for = Duration::from_micros(shared.replication.applies_for().0);
    let is_awaited = |name: &str| match name.strip_prefix("worker-") {
        Some(number) => silent.iter().any(|(silent, _)| number.parse() == Ok(*silent)),
        None => HELPERS.contains(&name) || shared.is_loading() || applies_for > LOOK_EVERY,
    };
    let computes = |now: &ThreadUse| {
        let earlier =
            before.iter().find(|earlier| earlier.id == now.id).map_or(0.0, |earlier| earlier.seconds);
        now.seconds - earlier >= time.as_secs_f64() * COMPUTING_SHARE
    };
    threads().is_none_or(|all| all.iter().any(|thread| is_awaited(&thread.name) && computes(thread)))
}
