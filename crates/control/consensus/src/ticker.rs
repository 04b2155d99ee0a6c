//! The heartbeats of the group's leader. openraft's own timer can neither slow down while the deployment is idle, nor align
//! the nodes.

use super::storage::StateMachine;
use super::types::Types;
use openraft::Raft;
use redoubt_ha::Timing;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::{Instant, Sleep};

/// Triggers the leader's heartbeats.
pub(super) struct RaftTicker {
    raft: Raft<Types, StateMachine>,
    heartbeat: Duration,
    idle_heartbeat: Duration,
    is_idle: Arc<AtomicBool>,
    timer: AlignedTimer,
}

impl RaftTicker {
    pub(super) fn new(
        raft: Raft<Types, StateMachine>,
        timing: &Timing,
        is_idle: Arc<AtomicBool>,
    ) -> RaftTicker {
        let [heartbeat, idle_heartbeat] =
            [timing.heartbeat, timing.idle_heartbeat()].map(|span| Duration::from_micros(span.0));
        RaftTicker { raft, heartbeat, idle_heartbeat, is_idle, timer: AlignedTimer::new(idle_heartbeat) }
    }

    /// Waits until the next heartbeat is due.
    pub(super) async fn due(&mut self) {
        self.timer.tick(if self.is_idle.load(Relaxed) { self.idle_heartbeat } else { self.heartbeat }).await;
    }

    /// Sends a heartbeat if this node leads.
    pub(super) async fn beat(&self, leads: bool) {
        if leads {
            // A node that has ended says so in its metrics.
            let _ = self.raft.trigger().heartbeat().await;
        }
    }
}

/// Returns the start of the next period, aligned across nodes as far as their clocks agree, so that their messages
/// arrive together and wake each node once.
#[must_use]
pub fn next_beat(period: Duration) -> tokio::time::Instant {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let into = now.as_micros() % period.as_micros().max(1);
    tokio::time::Instant::now() + period - Duration::from_micros(into as u64)
}

/// Periodic timer that ticks at multiples of its period, counted from a [`next_beat`]. A late tick does not shift the next
/// ones, so the timers of all tasks and nodes stay together.
#[derive(Debug)]
pub struct AlignedTimer {
    /// A moment at which a period of every length begins.
    origin: Instant,
    last_tick: Instant,
    sleep: Pin<Box<Sleep>>,
}

impl AlignedTimer {
    /// Creates a timer for periods that divide `longest`.
    #[must_use]
    pub fn new(longest: Duration) -> AlignedTimer {
        let (next, now) = (next_beat(longest), Instant::now());
        let origin = next.checked_sub(longest).unwrap_or(now);
        AlignedTimer { origin, last_tick: now, sleep: Box::pin(tokio::time::sleep_until(now)) }
    }

    /// Waits for the first multiple of `period` after the last tick. Cancelling it loses no tick.
    pub async fn tick(&mut self, period: Duration) {
        let period = period.max(Duration::from_millis(1));
        let into = (self.last_tick - self.origin).as_nanos() % period.as_nanos();
        let deadline = self.last_tick + (period - Duration::from_nanos(into as u64));
        if self.sleep.deadline() != deadline {
            self.sleep.as_mut().reset(deadline);
        }
        self.sleep.as_mut().await;
        self.last_tick = Instant::now().max(deadline);
    }
}
