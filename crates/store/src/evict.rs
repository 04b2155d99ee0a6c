//! Expiry cycles and eviction by sampling.
//! Rules: <https://redis.io/docs/latest/develop/reference/eviction/>

use crate::entry::KeyEntry;
use crate::key::slot_of;
use crate::table::KeyTable;
use crate::txn::Txn;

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

/// The best candidates for eviction that were sampled so far, over all partitions.
#[derive(Debug, Default)]
pub struct EvictionPool {
    policy: EvictionPolicy,
    /// By ascending score.
    candidates: Vec<Candidate>,
}

impl EvictionPool {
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
            *pool = EvictionPool { policy, candidates: Vec::new() };
        }
        let mut is_any = false;
        for db in 0..self.keyspace().databases() {
            self.draw(db, policy, samples, &mut |key, score| {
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
    /// with each key and its eviction score.
    fn draw(&mut self, db: usize, policy: EvictionPolicy, samples: usize, found: &mut dyn FnMut(&[u8], u64)) {
        let Some(database) = self.database_of(db) else { return };
        let volatile = policy.is_volatile();
        let held: Vec<usize> = self
            .held()
            .iter()
            .filter(|p| {
                let count = &database.counts[*p];
                if volatile { count.expires.get() > 0 } else { count.keys.get() > 0 }
            })
            .collect();
        if held.is_empty() {
            return;
        }
        let partition = held[self.rng.usize(0..held.len())];
        let tables = &database.tables[self.keyspace().slots_of(partition)];
        let count = &database.counts[partition];
        let hidden = self.keyspace().hidden();
        // Of what comes from another server, that decides.
        let is_own = |entry: &KeyEntry| hidden.is_empty() || !hidden.has(slot_of(entry.key()));
        let fits = |entry: &KeyEntry| {
            (!volatile || entry.expire_ms().is_some()) && !entry.is_blessed() && is_own(entry)
        };
        let mut drawn = Vec::with_capacity(samples);
        if (if volatile { count.expires.get() } else { count.keys.get() }) <= samples {
            let mut add = |entry| drawn.extend(Some(entry).filter(fits));
            tables.iter().for_each(|table| table.for_each(&mut add));
        } else {
            // A slot has few keys, so each comes from another one.
            for _ in 0..samples {
                let start = self.rng.usize(0..tables.len());
                let mut from_there = tables[start..].iter().chain(&tables[..start]);
                let has_any =
                    |table: &&KeyTable| if volatile { table.expires() > 0 } else { table.len() > 0 };
                let Some(table) = from_there.find(has_any) else { break };
                drawn.extend((0..DRAWS_MAX).find_map(|_| table.random(&mut self.rng).filter(fits)));
            }
        }
        drawn.into_iter().for_each(|entry| found(entry.key(), self.score(entry, policy)));
    }

    /// Samples up to `samples` keys with an expiry from a database's held partitions. Returns how many of them have not
    /// expired, and the sum of their times to live in milliseconds.
    pub fn sample_ttl(&mut self, db: usize, samples: usize) -> (i64, i64) {
        let (now, mut alive) = (self.now_ms(), (0, 0i64));
        self.draw(db, EvictionPolicy::VolatileTtl, samples, &mut |_, score| {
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

    /// Removes expired keys and hash fields from one locked partition of every database, up to `removals_max`. Returns
    /// the number removed and whether more may remain.
    pub fn expire_partition(&mut self, partition: usize, removals_max: usize) -> (usize, bool) {
        let mut removed = 0;
        let before = self.db();
        for db in 0..self.keyspace().databases() {
            self.set_db(db);
            removed += self.expire_keys(partition, removals_max - removed);
            if removed < removals_max {
                removed += self.expire_fields_of(partition, removals_max - removed);
            }
            if removed >= removals_max {
                break;
            }
        }
        self.set_db(before);
        (removed, removed >= removals_max)
    }

    /// Removes expired keys of the current database. May exceed `removals_max` by the keys of one slot.
    fn expire_keys(&mut self, partition: usize, removals_max: usize) -> usize {
        let database = self.database_of(self.db());
        if database.is_none_or(|database| database.counts[partition].expires.get() == 0) {
            return 0;
        }
        let mut removed = 0;
        let hidden = self.keyspace().hidden();
        for slot in self.keyspace().slots_of(partition).filter(|slot| !hidden.has(*slot as u16)) {
            removed += self.expire_slot(slot);
            if removed >= removals_max {
                break;
            }
        }
        removed
    }
}
