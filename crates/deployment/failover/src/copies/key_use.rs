//! Tells the replicas which keys are read on the primary, so that the hot ones stay after a failover.
//!
//! While clients read, a thread walks over the keys at a fixed pace and sends the use of those that were accessed since its last walk. This
//! is no data, so it goes beside the replication stream (docs/decisions/0036-caches.md).

use crate::FailoverContext;
use redoubt_clock::unix_ms;
use redoubt_commands::CommandError;
use redoubt_config::Values;
use redoubt_replication::NodeCommand;
use redoubt_store::{KeyWalk, Txn};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The pause after each report.
const PAUSE: Duration = Duration::from_millis(100);
/// Most keys that are looked at for one report.
const LOOKS_MAX: usize = 20_000;
/// Size at which a report is sent, bytes. Longer keys are left out.
const REPORT_BYTES: usize = 32 * 1024;
/// Least time between the starts of two walks. The clock of LRU counts seconds.
const WALK_EVERY: Duration = Duration::from_secs(1);

/// Returns `lru` or `lfu` if `maxmemory` is set and the eviction policy is of that kind.
fn measure(values: &Values) -> Option<&'static str> {
    let (_, measure) = values.maxmemory_policy.split_once('-')?;
    (values.maxmemory > 0 && ["lru", "lfu"].contains(&measure)).then_some(measure)
}

fn new_txn<'k>(context: &'k FailoverContext, values: &Values) -> Txn<'k> {
    let mut txn = Txn::new(&context.server.keyspace, unix_ms(), fastrand::Rng::new());
    (txn.clock.lfu, txn.clock.decay_minutes) = (values.commands.lfu, values.lfu_decay_time);
    txn
}

/// Starts a walk when keys were read since the last one began.
#[derive(Default)]
pub struct KeyUseSender {
    /// The start of the last walk that all replicas have stored, and `keyspace_hits` then.
    stored: Option<(Instant, u64)>,
    /// The start of the last walk.
    began: Option<Instant>,
    /// The answer of the running walk: the next value of `stored`, if it gets that far.
    running: Option<oneshot::Receiver<Option<(Instant, u64)>>>,
}

impl KeyUseSender {
    /// Starts a walk if this primary has replicas and keys were read since the last walk.
    pub fn start_if_due(&mut self, context: &Arc<FailoverContext>) {
        match self.running.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(Some(stored))) => self.stored = Some(stored),
            _ => {}
        }
        self.running = None;
        if context.ha.view().replicas().next().is_none()
            || !context.ha.gate.is_serving()
            || measure(&context.server.values()).is_none()
        {
            return;
        }
        let hits = context.server.stats.hits();
        let is_early = self.began.is_some_and(|began| began.elapsed() < WALK_EVERY);
        if hits == self.stored.map_or(0, |(_, hits)| hits) || is_early {
            return;
        }
        let (own, now, since) = (Arc::clone(context), Instant::now(), self.stored.map(|(at, _)| at));
        self.began = Some(now);
        let job = move || walk(&own, since).then_some((now, hits));
        self.running = Some(context.server.in_background("key-use", job));
    }
}

/// Reports the keys that were accessed since a time, or ever. Returns true if each replica that is up has stored all reports.
fn walk(context: &Arc<FailoverContext>, since: Option<Instant>) -> bool {
    let (mut walk, mut is_over, mut is_stored) = (KeyWalk::default(), false, true);
    while !is_over && context.ha.gate.is_serving() && !*context.server.stop.borrow() {
        let values = context.server.values();
        let (ha, Some(measure)) = (&context.ha, measure(&values)) else { return false };
        let seconds = since.map_or(u32::MAX, |since| since.elapsed().as_secs() as u32 + 1);
        let (mut txn, mut report, mut looks) = (new_txn(context, &values), Vec::new(), 0);
        while !is_over && looks < LOOKS_MAX && report.len() < REPORT_BYTES {
            let seen = txn.walk_used(&mut walk, seconds, |db, key, used| add(&mut report, (db, key, used)));
            // A step that finds its partition busy counts too.
            (is_over, looks) = (seen.is_none(), looks + seen.unwrap_or(0).max(LOOKS_MAX / 1000));
        }
        if !report.is_empty() {
            let (view, now) = (ha.view(), redoubt_consensus::now());
            let replicas = Vec::from_iter(
                view.replicas().map(|(node, _)| node).filter(|node| !view.is_down(*node, now)),
            );
            let request = ha.node_request(NodeCommand::KeyUse, &[measure.as_bytes(), &report]);
            is_stored &= ha.ask_some(|node| replicas.contains(&node), &request).len() == replicas.len();
        }
        std::thread::sleep(PAUSE);
    }
    is_over && is_stored
}

/// The database, name and use of a key.
type ReportedKey<'r> = (usize, &'r [u8], u32);

/// Adds a key to a report: its database and the length of its name in two bytes each, its use in four, all big-endian, and its name.
fn add(report: &mut Vec<u8>, (db, key, used): ReportedKey<'_>) {
    if key.len() <= REPORT_BYTES {
        report.extend((db as u16).to_be_bytes().into_iter().chain((key.len() as u16).to_be_bytes()));
        report.extend(used.to_be_bytes());
        report.extend_from_slice(key);
    }
}

/// Takes the first key out of a report.
fn take<'r>(report: &mut &'r [u8]) -> Option<ReportedKey<'r>> {
    let (&[db_high, db_low, len_high, len_low, used @ ..], rest) = report.split_first_chunk::<8>()?;
    let key;
    (key, *report) = rest.split_at_checked(u16::from_be_bytes([len_high, len_low]).into())?;
    Some((u16::from_be_bytes([db_high, db_low]).into(), key, u32::from_be_bytes(used)))
}

/// Stores the primary's LRU or LFU values in this replica's keys, unless its eviction policy differs.
///
/// # Errors
/// When the report is malformed, or a partition's lock is not free in time. The primary's next walk then has these keys again.
pub fn store_report(context: &FailoverContext, told: &[u8], mut report: &[u8]) -> Result<(), CommandError> {
    let values = context.server.values();
    let mut txn = new_txn(context, &values);
    let is_alike = measure(&values).is_some_and(|measure| measure.as_bytes() == told);
    while is_alike && !report.is_empty() {
        let (db, name, used) = take(&mut report).ok_or(CommandError::Syntax)?;
        let key = txn.key(name);
        let partition = context.server.keyspace.partition_of(key.slot);
        if !txn.holds_only(partition) {
            txn.release();
            if !txn.acquire_one_in_time(partition) {
                return Err(CommandError::text("TRYAGAIN A long call holds the keys of this report"));
            }
        }
        if db < context.server.keyspace.databases() {
            txn.set_db(db);
            txn.note_use(&key, used);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_read_as_they_are_written() {
        let (keys, mut report) = ([(32767, &b""[..], 0), (0, &[0xff; 300], 1 << 23)], Vec::new());
        keys.into_iter().for_each(|key| add(&mut report, key));
        add(&mut report, (0, &[0; REPORT_BYTES + 1], 0));
        let (mut whole, mut cut) = (&report[..], &report[..report.len() - 1]);
        assert!(std::iter::from_fn(|| take(&mut whole)).eq(keys) && whole.is_empty());
        assert_eq!(std::iter::from_fn(|| take(&mut cut)).count(), 1);
    }
}
