//! One requested slot migration and its progress.

use redoubt_clock::unix_ms;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_ha::NodeId;
use redoubt_locks::Mutex;
use redoubt_node::run_id;
use redoubt_resp::Reply;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The slot ranges of a migration, and its target node.
pub type MigrationPlan = (Vec<SlotBounds>, NodeId);

/// Direction of a slot migration, seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MigrationDirection {
    /// This node gets the slots.
    Import,
    /// This node gives them away.
    Export,
}

/// The status of a slot migration: waiting, moving, succeeded, failed or cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MigrationState {
    Waiting,
    Moving,
    Success,
    Failed,
    Cancelled,
}

impl MigrationState {
    /// Returns the state's name in Valkey and in Redis.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            MigrationState::Waiting => ("waiting", "none"),
            MigrationState::Moving => ("moving", "streaming-buffer"),
            MigrationState::Success => ("success", "completed"),
            MigrationState::Failed => ("failed", "failed"),
            MigrationState::Cancelled => ("cancelled", "canceled"),
        }
    }
}

/// The record of one requested slot migration: its slots, source and target node, status, times and progress counters.
pub struct MigrationTask {
    name: String,
    pub(super) direction: MigrationDirection,
    pub(super) slots: Vec<SlotBounds>,
    pub(super) source: NodeId,
    pub(super) target: NodeId,
    /// Unix ms, as the next ones; 0 before it has begun.
    created: i64,
    began: AtomicI64,
    updated: AtomicI64,
    state: Mutex<(MigrationState, String)>,
    cancelled: AtomicBool,
    /// Slots that have not moved yet.
    left: AtomicU64,
    keys: AtomicU64,
    bytes: AtomicU64,
    /// Bytes of changes that are not sent yet.
    lag: AtomicU64,
    /// The longest time for which clients have waited, ms.
    held: AtomicU64,
}

/// A name that no other move has, 40 digits.
pub fn new_name() -> String {
    let mut rng = fastrand::Rng::new();
    (0..40).map(|_| char::from(b"0123456789abcdef"[rng.usize(0..16)])).collect()
}

impl MigrationTask {
    pub(super) fn new(
        name: String,
        direction: MigrationDirection,
        (slots, target): MigrationPlan,
        source: NodeId,
    ) -> MigrationTask {
        let count = |(first, last): &SlotBounds| u64::from(last - first) + 1;
        let now = unix_ms();
        MigrationTask {
            left: AtomicU64::new(slots.iter().map(count).sum()),
            name,
            direction,
            slots,
            source,
            target,
            created: now,
            began: AtomicI64::new(0),
            updated: AtomicI64::new(now),
            state: Mutex::new((MigrationState::Waiting, String::new())),
            cancelled: AtomicBool::new(false),
            keys: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            lag: AtomicU64::new(0),
            held: AtomicU64::new(0),
        }
    }

    pub(super) fn enter(&self, state: MigrationState, message: String) {
        let now = unix_ms();
        if state == MigrationState::Moving {
            self.began.store(now, Relaxed);
        }
        *self.state.lock() = (state, message);
        self.updated.store(now, Relaxed);
    }

    /// Enters a final state with this message, unless the migration has already ended.
    pub(super) fn fail(&self, state: MigrationState, why: &str) {
        if !self.is_over() {
            self.enter(state, why.to_owned());
        }
    }

    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Counts one sent key and its bytes.
    pub(super) fn count(&self, bytes: usize) {
        self.keys.fetch_add(1, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn note_lag(&self, bytes: u64) {
        self.lag.store(bytes, Relaxed);
    }

    /// Records how long clients had to wait for the slots, keeping the longest time.
    pub(super) fn note_held(&self, time: Duration) {
        self.held.fetch_max(time.as_millis() as u64, Relaxed);
    }

    pub(super) fn has_moved(&self, slots: u64) {
        self.left.fetch_sub(slots, Relaxed);
    }

    pub(super) fn left(&self) -> u64 {
        self.left.load(Relaxed)
    }

    /// Returns the numbers of keys and bytes sent.
    pub(super) fn sent(&self) -> (u64, u64) {
        (self.keys.load(Relaxed), self.bytes.load(Relaxed))
    }

    pub(super) fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Relaxed)
    }

    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().0 != MigrationState::Waiting
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(
            self.state.lock().0,
            MigrationState::Success | MigrationState::Failed | MigrationState::Cancelled
        )
    }

    /// Returns the slot ranges as text, each as `first-last`, separated by `between`.
    pub(super) fn ranges(&self, between: &str) -> String {
        let ranges = self.slots.iter().map(|(first, last)| format!("{first}-{last}"));
        ranges.collect::<Vec<_>>().join(between)
    }

    /// Writes the task's entry of CLUSTER GETSLOTMIGRATIONS, as in Valkey 9, with the amount sent.
    pub(super) fn describe(&self, reply: &mut Reply<'_>) {
        let (state, message) = self.state.lock().clone();
        let updated = self.updated.load(Relaxed) / 1000;
        let operation = if self.direction == MigrationDirection::Import { "IMPORT" } else { "EXPORT" };
        reply.map(14);
        reply.bulk_field("name", &self.name);
        reply.bulk_field("operation", operation);
        reply.bulk_field("slot_ranges", self.ranges(" "));
        reply.bulk_field("target_node", run_id(self.target));
        reply.bulk_field("source_node", run_id(self.source));
        reply.int_field("create_time", self.created / 1000);
        reply.int_field("last_update_time", updated);
        reply.int_field("last_ack_time", updated);
        reply.bulk_field("state", state.names().0);
        reply.bulk_field("message", &message);
        // Nothing forks.
        reply.int_field("cow_size", 0);
        reply.int_field("remaining_repl_size", self.lag.load(Relaxed) as i64);
        reply.int_field("keys_sent", self.keys.load(Relaxed) as i64);
        reply.int_field("bytes_sent", self.bytes.load(Relaxed) as i64);
    }

    /// Writes the task's entry of CLUSTER MIGRATION STATUS, as in Redis 8.4.
    pub(super) fn describe_task(&self, reply: &mut Reply<'_>) {
        let (state, message) = self.state.lock().clone();
        let ended = if self.is_over() { self.updated.load(Relaxed) } else { 0 };
        let operation = if self.direction == MigrationDirection::Import { "import" } else { "migrate" };
        reply.map(12);
        reply.bulk_field("id", &self.name);
        reply.bulk_field("slots", self.ranges(" "));
        reply.bulk_field("source", run_id(self.source));
        reply.bulk_field("dest", run_id(self.target));
        reply.bulk_field("operation", operation);
        reply.bulk_field("state", state.names().1);
        reply.bulk_field("last_error", &message);
        // What fails stays so until somebody asks for it again.
        reply.int_field("retries", 0);
        reply.int_field("create_time", self.created);
        reply.int_field("start_time", self.began.load(Relaxed));
        reply.int_field("end_time", ended);
        reply.int_field("write_pause_ms", self.held.load(Relaxed) as i64);
    }
}
