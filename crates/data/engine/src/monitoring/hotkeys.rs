//! HOTKEYS: finds the keys that take the most time and traffic. <https://redis.io/docs/latest/commands/hotkeys/>

use redoubt_locks::Mutex;
use redoubt_store::slot_of;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Keys that are watched for each that is answered. The more there are, the less a key can hide behind others that share its place.
const WATCHED_EACH: usize = 16;
const WATCHED_MIN: usize = 256;

/// A function that returns the user and the system CPU time of the process, in milliseconds.
pub type CpuClock = fn() -> [u64; 2];

/// Options of HOTKEYS START.
#[derive(Clone, Debug)]
pub struct HotKeysOptions {
    /// By the time that calls on them take.
    pub by_time: bool,
    /// By the bytes of the calls and their replies.
    pub by_bytes: bool,
    /// Keys answered at most.
    pub count: usize,
    /// Milliseconds after which it ends by itself.
    pub duration_ms: Option<i64>,
    /// One in so many calls is looked at.
    pub sample: u64,
    /// Only keys of these slots, if there are any; sorted.
    pub slots: Vec<u16>,
}

/// Total time and network bytes of some calls, for HOTKEYS.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallCost {
    /// Time they took.
    pub nanos: u64,
    /// Bytes of calls and replies.
    pub bytes: u64,
}

impl CallCost {
    fn add(&mut self, nanos: u64, bytes: u64) {
        self.nanos += nanos;
        self.bytes += bytes;
    }
}

/// An approximate, bounded table of the keys with the largest sums of time or bytes, for HOTKEYS. When it is full, a
/// new key replaces the least one and inherits its sum.
#[derive(Debug)]
struct TopKeys {
    sums: HashMap<Box<[u8]>, u64, foldhash::quality::RandomState>,
    capacity: usize,
}

impl TopKeys {
    fn new(capacity: usize) -> TopKeys {
        TopKeys { sums: HashMap::default(), capacity }
    }

    fn add(&mut self, key: &[u8], amount: u64) {
        if let Some(sum) = self.sums.get_mut(key) {
            *sum += amount;
            return;
        }
        let mut taken = 0;
        if self.sums.len() >= self.capacity
            && let Some((least, sum)) = self.sums.iter().min_by_key(|(_, sum)| **sum)
        {
            let least = least.clone();
            taken = *sum;
            self.sums.remove(&least);
        }
        self.sums.insert(key.into(), taken + amount);
    }

    /// Returns up to `count` keys with their sums, largest first.
    fn largest(&self, count: usize) -> Vec<(Box<[u8]>, u64)> {
        let mut all: Vec<(Box<[u8]>, u64)> = self.sums.iter().map(|(key, sum)| (key.clone(), *sum)).collect();
        all.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        all.truncate(count);
        all
    }
}

/// The data of one HOTKEYS collection: its options, start and end, total costs, and the top keys by time and by bytes.
struct HotKeysSession {
    options: HotKeysOptions,
    cpu: CpuClock,
    started_ms: i64,
    cpu_before: [u64; 2],
    /// End time of the collection, and the processor time at that point.
    ended: Option<(i64, [u64; 2])>,
    all: CallCost,
    selected: CallCost,
    sampled: CallCost,
    calls: u64,
    by_time: TopKeys,
    by_bytes: TopKeys,
}

/// The data for the reply to HOTKEYS GET: the options, duration, total costs and top keys of a collection.
#[derive(Debug)]
pub struct HotKeysReport {
    /// True while collection runs.
    pub is_active: bool,
    /// Options that the collection was started with.
    pub options: HotKeysOptions,
    /// Unix ms.
    pub started_ms: i64,
    /// Milliseconds.
    pub duration_ms: i64,
    /// Processor time since the start: in the server's own code and in the system's, milliseconds.
    pub cpu_ms: [u64; 2],
    /// Cost of all calls.
    pub all: CallCost,
    /// Cost of the calls on keys of the selected slots.
    pub selected: CallCost,
    /// Cost of the calls that were sampled.
    pub sampled: CallCost,
    /// Keys with their nanoseconds, the largest first.
    pub by_time: Vec<(Box<[u8]>, u64)>,
    /// Keys with their bytes, the largest first.
    pub by_bytes: Vec<(Box<[u8]>, u64)>,
}

/// The current or most recent HOTKEYS collection.
#[derive(Default)]
pub struct HotKeys {
    active: AtomicBool,
    session: Mutex<Option<HotKeysSession>>,
}

impl HotKeys {
    /// True while HOTKEYS collects commands.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Relaxed)
    }

    /// Starts a new collection. False if one is running.
    pub fn start(&self, options: HotKeysOptions, now_ms: i64, cpu: CpuClock) -> bool {
        let mut session = self.session.lock();
        self.end_in_time(&mut session, now_ms);
        if session.as_ref().is_some_and(|session| session.ended.is_none()) {
            return false;
        }
        let capacity = WATCHED_MIN.max(options.count * WATCHED_EACH);
        *session = Some(HotKeysSession {
            options,
            cpu,
            started_ms: now_ms,
            cpu_before: cpu(),
            ended: None,
            all: CallCost::default(),
            selected: CallCost::default(),
            sampled: CallCost::default(),
            calls: 0,
            by_time: TopKeys::new(capacity),
            by_bytes: TopKeys::new(capacity),
        });
        self.active.store(true, Relaxed);
        true
    }

    /// Stops the collection. False if none is running.
    pub fn stop(&self, now_ms: i64) -> bool {
        let mut session = self.session.lock();
        self.end_in_time(&mut session, now_ms);
        match session.as_mut().filter(|session| session.ended.is_none()) {
            Some(session) => {
                session.ended = Some((now_ms, (session.cpu)()));
                self.active.store(false, Relaxed);
                true
            }
            None => false,
        }
    }

    /// Discards the results. False if the collection is still running.
    pub fn reset(&self, now_ms: i64) -> bool {
        let mut session = self.session.lock();
        self.end_in_time(&mut session, now_ms);
        let ended = session.as_ref().is_none_or(|session| session.ended.is_some());
        if ended {
            *session = None;
        }
        ended
    }

    fn end_in_time(&self, session: &mut Option<HotKeysSession>, now_ms: i64) {
        if let Some(session) = session
            && session.ended.is_none()
            && let Some(end) = session.options.duration_ms.map(|duration| session.started_ms + duration)
            && now_ms >= end
        {
            session.ended = Some((end, (session.cpu)()));
            self.active.store(false, Relaxed);
        }
    }

    /// Notes a call on these keys, each of which gets an equal share of it.
    pub fn note(&self, keys: &[&[u8]], cost: CallCost, now_ms: i64) {
        let mut session = self.session.lock();
        self.end_in_time(&mut session, now_ms);
        let Some(session) = session.as_mut().filter(|session| session.ended.is_none()) else { return };
        session.all.add(cost.nanos, cost.bytes);
        let slots = &session.options.slots;
        let is_selected = |key: &&&[u8]| slots.is_empty() || slots.binary_search(&slot_of(key)).is_ok();
        let keys: Vec<&&[u8]> = keys.iter().filter(is_selected).collect();
        if keys.is_empty() {
            return;
        }
        session.selected.add(cost.nanos, cost.bytes);
        session.calls += 1;
        if !session.calls.is_multiple_of(session.options.sample) {
            return;
        }
        session.sampled.add(cost.nanos, cost.bytes);
        let share = keys.len() as u64;
        for key in keys {
            if session.options.by_time {
                session.by_time.add(key, cost.nanos / share);
            }
            if session.options.by_bytes {
                session.by_bytes.add(key, cost.bytes / share);
            }
        }
    }

    /// Returns the collected keys; `None` if collection was never started.
    pub fn report(&self, now_ms: i64) -> Option<HotKeysReport> {
        let mut session = self.session.lock();
        self.end_in_time(&mut session, now_ms);
        let session = session.as_ref()?;
        let (until_ms, cpu) = session.ended.unwrap_or_else(|| (now_ms, (session.cpu)()));
        let count = session.options.count;
        Some(HotKeysReport {
            is_active: session.ended.is_none(),
            options: session.options.clone(),
            started_ms: session.started_ms,
            duration_ms: until_ms - session.started_ms,
            cpu_ms: [0, 1].map(|at| cpu[at].saturating_sub(session.cpu_before[at])),
            all: session.all,
            selected: session.selected,
            sampled: session.sampled,
            by_time: session.by_time.largest(count),
            by_bytes: session.by_bytes.largest(count),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options() -> HotKeysOptions {
        HotKeysOptions {
            by_time: true,
            by_bytes: true,
            count: 2,
            duration_ms: None,
            sample: 1,
            slots: Vec::new(),
        }
    }

    #[test]
    fn the_keys_that_cost_most_are_found_among_many() {
        let hot = HotKeys::default();
        assert!(hot.start(options(), 1000, || [0, 0]) && !hot.start(options(), 1000, || [0, 0]));
        for round in 0..5000u64 {
            let cold = round.to_string();
            hot.note(&[cold.as_bytes()], CallCost { nanos: 10, bytes: 1 }, 1001);
            hot.note(&[b"slow"], CallCost { nanos: 1000, bytes: 1 }, 1001);
            hot.note(&[b"large", b"larger"], CallCost { nanos: 2, bytes: 9000 }, 1001);
            hot.note(&[b"larger"], CallCost { nanos: 2, bytes: 100 }, 1001);
        }
        assert!(!hot.reset(1010) && hot.stop(1010) && !hot.stop(1020));
        hot.note(&[b"late"], CallCost { nanos: 1 << 40, bytes: 0 }, 1020);
        let report = hot.report(2000).expect("it has run");
        assert_eq!((report.is_active, report.duration_ms), (false, 10));
        assert_eq!(&*report.by_time[0].0, b"slow");
        let names: Vec<&[u8]> = report.by_bytes.iter().map(|(key, _)| &**key).collect();
        assert_eq!(names, [b"larger", &b"large"[..]]);
        assert!(hot.reset(2000) && hot.report(2000).is_none());
    }

    #[test]
    fn slots_samples_and_time_limit_what_is_noted() {
        let hot = HotKeys::default();
        let slots = vec![slot_of(b"a")];
        hot.start(HotKeysOptions { sample: 10, duration_ms: Some(50), slots, ..options() }, 1000, || [0, 0]);
        for _ in 0..100 {
            hot.note(&[b"a"], CallCost { nanos: 1, bytes: 2 }, 1049);
            hot.note(&[b"b"], CallCost { nanos: 1, bytes: 2 }, 1049);
        }
        hot.note(&[b"a"], CallCost { nanos: 1, bytes: 2 }, 1050);
        assert!(!hot.is_active());
        let report = hot.report(1060).expect("it has run");
        assert_eq!((report.all.nanos, report.selected.nanos, report.sampled.nanos), (200, 100, 10));
        assert_eq!(report.by_bytes, [(b"a"[..].into(), 20)]);
        assert_eq!(report.duration_ms, 50);
    }
}
