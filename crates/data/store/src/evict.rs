//! Expiry cycles and eviction by sampling.
//! Rules: <https://redis.io/docs/latest/develop/reference/eviction/>

use crate::entry::KeyEntry;
use crate::key::slot_of;
use crate::keyspace::Keyspace;
use crate::table::KeyTable;
use crate::txn::Txn;
use smallvec::SmallVec;
use std::ops::ControlFlow;

/// The value of `maxmemory-policy`: which keys may be evicted when memory is full, and how they are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[expect(missing_docs, reason = "the published names")]
pub enum EvictionPolicy {
    #[default]
    NoEviction,
    AllkeysLru,
    AllkeysLfu,
    AllkeysLrm,
    AllkeysRandom,
    VolatileLru,
    VolatileLfu,
    VolatileLrm,
    VolatileRandom,
    VolatileTtl,
}

impl EvictionPolicy {
    /// True if the policy evicts only keys with an expiry.
    pub fn is_volatile(self) -> bool {
        use EvictionPolicy::{VolatileLfu, VolatileLrm, VolatileLru, VolatileRandom, VolatileTtl};
        matches!(self, VolatileLru | VolatileLfu | VolatileLrm | VolatileRandom | VolatileTtl)
    }
}

/// A key that may be evicted; the higher the score, the sooner.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Database.
    pub db: usize,
    /// Key.
    pub key: Box<[u8]>,
    /// Rank under the policy.
    pub score: u64,
}

/// Candidates that an eviction pool keeps, as in Redis.
const POOL_MAX: usize = 16;

/// Attempts to draw a key with an expiry from a table that has some.
const DRAWS_MAX: usize = 16;
/// Most keys of a table that is walked to find its few evictable ones.
const WALKED_KEYS_MAX: usize = 64;
/// Partitions that are drawn before their keys are counted again.
const DRAWS_PER_COUNT: usize = 16;
/// Keys that can be looked at in the time of one removal.
const LOOKS_PER_REMOVAL: usize = 16;

/// The best candidates for eviction that were sampled so far, over all partitions.
#[derive(Debug, Default)]
pub struct EvictionPool {
    policy: EvictionPolicy,
    /// By ascending score.
    candidates: Vec<Candidate>,
    /// Partitions that were drawn for the next samples.
    partitions: Vec<usize>,
}

impl EvictionPool {
    /// Returns a partition to sample. Its chance follows the number of its evictable keys, which a hash tag makes uneven.
    pub fn draw_partition(
        &mut self,
        space: &Keyspace,
        policy: EvictionPolicy,
        rng: &mut fastrand::Rng,
    ) -> usize {
        if self.partitions.is_empty() {
            let (databases, guard) = (Vec::from_iter(space.used_from(0)), crossbeam_epoch::pin());
            let mut total = 0;
            let sum_up_to = |partition: usize| {
                let parts = databases.iter().filter_map(|(_, database)| database.peek(partition, &guard));
                total += parts.map(|part| part.evictable(policy.is_volatile())).sum::<usize>();
                total
            };
            let sums: Vec<usize> = (0..space.partitions()).map(sum_up_to).collect();
            let ranks = (0..DRAWS_PER_COUNT).filter(|_| total > 0).map(|_| rng.usize(0..total));
            self.partitions.extend(ranks.map(|rank| sums.partition_point(|sum| *sum <= rank)));
        }
        self.partitions.pop().unwrap_or(0)
    }

    /// Takes the best candidate out.
    pub fn pop(&mut self) -> Option<Candidate> {
        self.candidates.pop()
    }

    fn offer(&mut self, db: usize, key: &[u8], score: u64) {
        let is_full = self.candidates.len() == POOL_MAX;
        if is_full && score <= self.candidates[0].score {
            return;
        }
        if self.candidates.iter().any(|known| known.db == db && *known.key == *key) {
            return;
        }
        if is_full {
            self.candidates.remove(0);
        }
        let at = self.candidates.partition_point(|known| known.score < score);
        self.candidates.insert(at, Candidate { db, key: key.into(), score });
    }
}

impl Txn<'_> {
    /// Samples up to `samples` keys of each database from the held partitions and offers them to the eviction pool.
    /// Returns false if it found none.
    pub fn sample(&mut self, policy: EvictionPolicy, samples: usize, pool: &mut EvictionPool) -> bool {
        if pool.policy != policy {
            // Scores of different policies cannot be compared.
            *pool = EvictionPool { policy, ..EvictionPool::default() };
        }
        let mut is_any = false;
        for db in self.databases() {
            self.draw(db, (policy, samples), true, &mut |key, score| {
                is_any = true;
                pool.offer(db, key, score);
            });
        }
        is_any
    }

    /// Evicts a sampled key and returns true. Returns false if the key is gone, is protected from eviction (blessed),
    /// or has become a worse candidate since it was sampled, for example by being used.
    pub fn evict_candidate(&mut self, policy: EvictionPolicy, candidate: &Candidate) -> bool {
        self.set_db(candidate.db);
        let key = self.key(&candidate.key);
        let Some(entry) = self.find_entry(&key) else { return false };
        let is_random = matches!(policy, EvictionPolicy::AllkeysRandom | EvictionPolicy::VolatileRandom);
        let is_kept = entry.is_blessed() || !is_random && self.score(entry, policy) < candidate.score;
        !is_kept && self.evict(&candidate.key)
    }

    /// Draws up to `samples` evictable keys of a database at random from one of the held partitions, and calls `found`
    /// with each key and its eviction score. If it `insists`, it searches a large slot in which few keys have an expiry.
    fn draw(
        &mut self,
        db: usize,
        (policy, samples): (EvictionPolicy, usize),
        insists: bool,
        found: &mut dyn FnMut(&[u8], u64),
    ) {
        let Some(database) = self.database_of(db) else { return };
        let volatile = policy.is_volatile();
        let parts = self.held().iter().filter_map(|partition| database.part(partition));
        let held: Vec<_> = parts.filter(|part| part.evictable(volatile) > 0).collect();
        if held.is_empty() {
            return;
        }
        let part = held[self.rng.usize(0..held.len())];
        let total = part.evictable(volatile);
        let hidden = self.keyspace().hidden();
        // Of what comes from another server, that decides.
        let is_own = |entry: &KeyEntry| hidden.is_empty() || !hidden.has(slot_of(entry.key()));
        let fits = |entry: &KeyEntry| {
            (!volatile || entry.expire_ms().is_some()) && !entry.is_blessed() && is_own(entry)
        };
        // Each key has the same chance, however many its slot has.
        let mut ranks: Vec<usize> = match total <= samples {
            true => (0..total).collect(),
            false => (0..samples).map(|_| self.rng.usize(0..total)).collect(),
        };
        ranks.sort_unstable();
        let (mut drawn, mut picks) = (SmallVec::<KeyEntry, 16>::new(), SmallVec::<_, 16>::new());
        let (mut ranks, mut passed) = (&ranks[..], 0);
        for (_, table) in part.tables_from(0) {
            let Some(next) = ranks.first() else { break };
            let evictable = if volatile { table.expires() } else { table.len() };
            passed += evictable;
            if *next < passed {
                let wanted = ranks.partition_point(|rank| *rank < passed);
                if wanted >= evictable && table.len() <= WALKED_KEYS_MAX {
                    table.for_each(|entry| drawn.extend(Some(entry).filter(fits)));
                } else {
                    picks.extend(
                        (0..wanted).map(|_| (table, evictable, table.prefetch_random(&mut self.rng))),
                    );
                }
                ranks = &ranks[wanted..];
            }
        }
        // In stages, so that the cache misses of all picks overlap.
        let firsts: SmallVec<_, 16> =
            picks.iter().map(|(table, _, hash)| table.random_at(*hash, &mut self.rng)).collect();
        for ((table, evictable, _), first) in picks.into_iter().zip(firsts) {
            let again = || (1..DRAWS_MAX).find_map(|_| table.random(&mut self.rng).filter(fits));
            drawn.extend(first.filter(fits).or_else(again));
            if insists && drawn.is_empty() && evictable < table.len() / 2 {
                drawn.extend(search(table, &fits, &mut self.rng));
            }
        }
        drawn.into_iter().for_each(|entry| found(entry.key(), self.score(entry, policy)));
    }

    /// Samples up to `samples` keys with an expiry from a database's held partitions. Returns how many of them have not
    /// expired, and the sum of their times to live in milliseconds.
    pub fn sample_ttl(&mut self, db: usize, samples: usize) -> (i64, i64) {
        let (now, mut alive) = (self.now_ms(), (0, 0i64));
        self.draw(db, (EvictionPolicy::VolatileTtl, samples), false, &mut |_, score| {
            let left = (u64::MAX - score) as i64 - now;
            if left > 0 {
                alive = (alive.0 + 1, alive.1.saturating_add(left));
            }
        });
        alive
    }

    fn score(&mut self, entry: KeyEntry, policy: EvictionPolicy) -> u64 {
        use EvictionPolicy as P;
        match policy {
            P::AllkeysLru | P::VolatileLru | P::AllkeysLrm | P::VolatileLrm => {
                u64::from(self.clock.idle_seconds(entry.clock()))
            }
            P::AllkeysLfu | P::VolatileLfu => 255 - u64::from(self.clock.frequency(entry.clock())),
            P::VolatileTtl => u64::MAX - entry.expire_ms().unwrap_or(i64::MAX).max(0) as u64,
            P::AllkeysRandom | P::VolatileRandom | P::NoEviction => self.rng.u64(..),
        }
    }

    /// Removes expired keys and hash fields from one locked partition of every database, about `removals_max` of them. Returns
    /// the number removed and whether more may remain.
    pub fn expire_partition(&mut self, partition: usize, removals_max: usize) -> (usize, bool) {
        let (mut work, before) = (ExpiryWork::default(), self.db());
        for db in self.databases() {
            self.set_db(db);
            self.expire_keys(partition, removals_max, &mut work);
            if work.reaches(removals_max) {
                break;
            }
            work.removed += self.expire_fields_of(partition, removals_max - work.removed);
        }
        self.set_db(before);
        (work.removed, work.reaches(removals_max))
    }

    /// Removes expired keys of the current database. May exceed `removals_max` by the keys of a small slot.
    fn expire_keys(&mut self, partition: usize, removals_max: usize, work: &mut ExpiryWork) {
        let Some(part) = self.part_of(self.db(), partition).filter(|part| part.expires.get() > 0) else {
            return;
        };
        let hidden = self.keyspace().hidden();
        for (slot, next_expiry) in part.next_expiries().filter(|(slot, _)| !hidden.has(*slot)) {
            while next_expiry.get() <= self.judged_ms() && !work.reaches(removals_max) {
                let (removed, seen) = self.expire_in_slot(part, slot);
                *work = ExpiryWork { removed: work.removed + removed, seen: work.seen + seen + 1 };
            }
        }
    }
}

/// Numbers of the keys that a step of expiry has removed, and of those that it has looked at.
#[derive(Default)]
struct ExpiryWork {
    removed: usize,
    seen: usize,
}

impl ExpiryWork {
    /// True if the work has taken as long as this many removals.
    fn reaches(&self, removals: usize) -> bool {
        self.removed + self.seen / LOOKS_PER_REMOVAL >= removals
    }
}

/// Returns the first key that fits from a random place of a table on.
fn search(table: &KeyTable, fits: &impl Fn(&KeyEntry) -> bool, rng: &mut fastrand::Rng) -> Option<KeyEntry> {
    let start = rng.u64(1..1 << 32);
    [start..1 << 32, 0..start].into_iter().find_map(|places| {
        let mut found = None;
        table.visit_places(places, &mut |entry| {
            found = Some(entry).filter(fits);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        found
    })
}
