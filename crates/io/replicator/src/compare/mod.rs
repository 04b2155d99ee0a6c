//! Digests of the same data at the same offset of the stream, on a primary and its replicas (docs/decisions/0047-repair.md).
//!
//! The primary tells its replicas a sample beside the stream. It then computes its digests and appends a mark to the log, while it
//! holds the sample's partition. Each replica computes its own when it reaches the mark.

mod sample;
mod walk;

pub use sample::DataSample;
pub use walk::SampleWalk;

use crate::Replicated;
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::log::frame;
use redoubt_store::{SLOTS, Txn};
use serde::{Deserialize, Serialize};

/// The message of PING that marks an offset, before the number of the sample.
const MARK: &str = "redoubt-compare:";

/// A replica's answer about one sample.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum SampleOutcome {
    /// The replica has not reached the mark.
    Pending,
    /// The replica could not compute the digests at the mark.
    #[default]
    Missed,
    /// One digest for each slot.
    Digests(Vec<u64>),
}

/// The last sample that this replica was told, with its number.
#[derive(Default)]
pub(crate) struct ExpectedSample {
    number: u64,
    sample: Option<DataSample>,
    outcome: SampleOutcome,
}

/// Locks the partition of a slot, unless a long call has it or the data are not whole. Expired keys stay visible, since each copy has
/// them until the stream removes them.
fn lock(shared: &Replicated, slot: u16) -> Option<Txn<'_>> {
    let mut txn = Txn::new(&shared.keyspace, redoubt_clock::unix_ms(), fastrand::Rng::new());
    txn.judge_nothing();
    txn.keep_expired = true;
    let is_locked = usize::from(slot) < SLOTS && txn.acquire_one_in_time(shared.keyspace.partition_of(slot));
    (is_locked && !shared.is_loading() && !shared.situation.any(Situation::TORN)).then_some(txn)
}

/// Returns the walk's next sample, which may be empty; `None` if it has to wait.
pub fn next_sample(shared: &Replicated, walk: &mut SampleWalk, is_thorough: bool) -> Option<DataSample> {
    let room = is_thorough.then(|| shared.memory.room().unwrap_or(0));
    lock(shared, walk.next_slot()).map(|mut txn| walk.next(&mut txn, room))
}

/// On a primary, returns the digests and marks their offset; `None` if that is not possible now.
pub fn mark(shared: &Replicated, number: u64, sample: &DataSample) -> Option<Vec<u64>> {
    let (mut txn, mut record) = (lock(shared, *sample.slots.first()?)?, Vec::new());
    // A handover waits for its replica to be at the very end.
    let digests =
        sample.digests(&mut txn).filter(|_| shared.gate.as_ref().is_some_and(|gate| gate.is_open()))?;
    frame(&mut record, &[b"PING", format!("{MARK}{number}").as_bytes()]);
    shared.log.append_word(&record);
    drop(txn);
    shared.log.wake_reader();
    Some(digests)
}

/// On a replica, notes the sample for the mark with this number.
pub fn expect(shared: &Replicated, number: u64, sample: DataSample) {
    *shared.replication.replica.expected.lock() =
        ExpectedSample { number, sample: Some(sample), outcome: SampleOutcome::Pending };
}

/// On a replica, returns what has become of a sample.
pub fn outcome(shared: &Replicated, number: u64) -> SampleOutcome {
    let expected = shared.replication.replica.expected.lock();
    if expected.number == number { expected.outcome.clone() } else { SampleOutcome::Missed }
}

/// Handles a message of PING in the stream. A mark is never inside a transaction, so no partition is held.
pub(crate) fn note_record(shared: &Replicated, message: &[u8]) {
    let number = message
        .strip_prefix(MARK.as_bytes())
        .and_then(|digits| str::from_utf8(digits).ok()?.parse::<u64>().ok());
    let expected = || {
        number.and_then(|number| {
            Some(shared.replication.replica.expected.lock()).filter(|expected| expected.number == number)
        })
    };
    let Some(sample) = expected().and_then(|mut expected| expected.sample.take()) else { return };
    let digests = sample.slots.first().and_then(|slot| sample.digests(&mut lock(shared, *slot)?));
    if let Some(mut expected) = expected() {
        expected.outcome = digests.map_or(SampleOutcome::Missed, SampleOutcome::Digests);
    }
}
