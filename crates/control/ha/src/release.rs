//! Rule 3 for a single reply: the conditions under which it may be sent.
//!
//! A [`ReleaseSource`] must have what is in the log before a reply that tells of it leaves. A reply notes when it is written which
//! keepers are asked for then, and up to which offset ([`ReplyWait`]). It leaves when each of them has released that offset, and
//! for no other reason. Asking for a keeper no more concerns replies that are written later; the end of a tenure and another
//! run of the log make void what waits. So no order of these calls frees a reply.

use crate::rules::{SafetyRule, SafetyRules};

/// A party that must confirm a write before a reply may reveal it: the disk, the replicas or the lease granter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseSource {
    /// The disk of this machine.
    Disk,
    /// The other members of the in-sync set.
    Copies,
    /// The lease granter. Its offsets count this node's leases: a reply produced after one lease has expired waits for
    /// the next.
    Lease,
}

impl ReleaseSource {
    const ALL: [ReleaseSource; 3] = [ReleaseSource::Disk, ReleaseSource::Copies, ReleaseSource::Lease];

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// Progress of each release source: a log offset, or a number of leases.
pub type ReleaseOffsets = [u64; 3];

/// The condition that a held reply waits for. The default waits for nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReplyWait {
    offset: u64,
    /// The ledger's generation when the reply was written. The wait becomes void when that generation ends.
    life: u64,
    /// Bit mask of the release sources to wait for.
    sources: u8,
}

impl ReplyWait {
    /// Creates a wait for the sources in the bit mask `sources`, as returned by [`ReleaseLedger::asked`].
    #[inline]
    #[must_use]
    pub fn new(offset: u64, life: u64, sources: u8) -> ReplyWait {
        ReplyWait { offset, life, sources }
    }

    /// Creates a wait for the lease with this number.
    #[must_use]
    pub fn for_lease(number: u64, life: u64) -> ReplyWait {
        ReplyWait { offset: number, life, sources: ReleaseSource::Lease.bit() }
    }

    /// True if there is nothing to wait for.
    #[inline]
    #[must_use]
    pub fn is_nothing(self) -> bool {
        self.sources == 0
    }

    /// Returns this wait without the given release source.
    #[must_use]
    pub fn sparing(self, source: ReleaseSource) -> ReplyWait {
        ReplyWait { sources: self.sources & !source.bit(), ..self }
    }

    /// True if satisfying this wait also satisfies `other`.
    #[must_use]
    pub fn covers(self, other: ReplyWait) -> bool {
        let is_later = self.offset >= other.offset && self.life <= other.life;
        other.is_nothing() || (is_later && self.sources & other.sources == other.sources)
    }

    /// Returns a wait for both conditions.
    #[must_use]
    pub fn and(self, other: ReplyWait) -> ReplyWait {
        match (self.is_nothing(), other.is_nothing()) {
            (true, _) => other,
            (_, true) => self,
            _ => ReplyWait {
                offset: self.offset.max(other.offset),
                life: self.life.min(other.life),
                sources: self.sources | other.sources,
            },
        }
    }
}

/// The offset up to which each source has released the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Released {
    /// The offsets in the current generation.
    pub upto: ReleaseOffsets,
    /// The offsets at the end of the previous generation. Replies they released may still be in flight.
    pub ended: ReleaseOffsets,
    /// The current generation.
    pub life: u64,
}

impl Released {
    /// True if a reply with this wait may be sent.
    #[inline]
    #[must_use]
    pub fn frees(&self, held: ReplyWait) -> bool {
        let have_it = |offsets: &ReleaseOffsets| {
            ReleaseSource::ALL
                .iter()
                .all(|source| held.sources & source.bit() == 0 || held.offset <= offsets[*source as usize])
        };
        match self.life.wrapping_sub(held.life) {
            _ if held.is_nothing() => true,
            0 => have_it(&self.upto),
            1 => have_it(&self.ended),
            _ => false,
        }
    }

    /// Returns a source that has yet to release a wait of this generation, with the offset that it has to reach.
    #[must_use]
    pub fn awaited(&self, held: ReplyWait) -> Option<(ReleaseSource, u64)> {
        let lags = |source: &ReleaseSource| {
            held.sources & source.bit() != 0 && held.offset > self.upto[*source as usize]
        };
        ReleaseSource::ALL
            .into_iter()
            .find(lags)
            .filter(|_| held.life == self.life)
            .map(|source| (source, held.offset))
    }

    /// True if a reply with this wait can never be sent.
    #[must_use]
    pub fn voids(&self, held: ReplyWait) -> bool {
        held.life != self.life && !self.frees(held)
    }
}

/// Tracks the sources that replies must wait for and the offsets they have released. Offsets are valid only within one
/// run of the log.
#[derive(Debug, Clone)]
pub struct ReleaseLedger {
    rules: SafetyRules,
    asked: u8,
    released: Released,
    run: u64,
}

impl ReleaseLedger {
    /// Creates a ledger with no required source and nothing released.
    #[must_use]
    pub fn new(rules: SafetyRules) -> ReleaseLedger {
        ReleaseLedger { rules, asked: 0, released: Released { upto: [0; 3], ended: [0; 3], life: 1 }, run: 0 }
    }

    /// Returns the bit mask of the required release sources.
    #[must_use]
    pub fn asked(&self) -> u8 {
        self.asked
    }

    /// True if replies must wait for this source.
    #[must_use]
    pub fn asks(&self, source: ReleaseSource) -> bool {
        self.asked & source.bit() != 0
    }

    /// Returns the released offsets.
    #[must_use]
    pub fn released(&self) -> Released {
        self.released
    }

    /// Returns the number of the log's current run.
    #[must_use]
    pub fn run(&self) -> u64 {
        self.run
    }

    /// Returns the wait for a reply that is written now and reflects the log up to `offset`.
    #[must_use]
    pub fn held(&self, offset: u64) -> ReplyWait {
        ReplyWait::new(offset, self.released.life, self.asked)
    }

    /// Sets whether replies written from now on wait for this source.
    pub fn ask(&mut self, source: ReleaseSource, on: bool) {
        self.asked = if on { self.asked | source.bit() } else { self.asked & !source.bit() };
        if !self.rules.hold(SafetyRule::OnlyReleased) {
            self.released.upto[source as usize] = if on { 0 } else { u64::MAX };
        }
    }

    /// Records that `source` has the log up to `offset`, so that replies up to there no longer wait for it. A report
    /// for another run of the log, or for a lower offset, is ignored.
    pub fn release(&mut self, source: ReleaseSource, run: u64, offset: u64) {
        let upto = &mut self.released.upto[source as usize];
        if run == self.run {
            *upto = offset.max(*upto);
        }
    }

    /// Ends the generation: waiting replies become void, released ones may still be sent.
    pub fn end_life(&mut self) {
        self.released.ended = self.released.upto;
        self.released.life += 1;
    }

    /// Starts a new run of the log with nothing released, and voids all waiting replies. Returns the number of the run.
    pub fn restart(&mut self) -> u64 {
        self.run += 1;
        // One life is left out: nothing was released in it.
        self.released = Released { upto: [0; 3], ended: [0; 3], life: self.released.life + 2 };
        self.run
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn ledger() -> ReleaseLedger {
        ReleaseLedger::new(SafetyRules::default())
    }

    /// Replies to one client share a wait. None may leave earlier for it.
    #[test]
    fn a_wait_that_stands_for_others_frees_none_of_them_early() {
        let bits = |number: u64, place: u64| (number >> place) & 1;
        let waits: Vec<ReplyWait> = (0..16)
            .map(|number| ReplyWait::new(1 + bits(number, 0), 1 + bits(number, 1), (number >> 2) as u8))
            .collect();
        // Of the second life, in which at least as much is released as at the end of the first.
        let state = |number: u64| {
            let ended = [1 + bits(number, 0), 1 + bits(number, 1), 0];
            Released { ended, upto: [ended[0] + bits(number, 2), ended[1] + bits(number, 3), 0], life: 2 }
        };
        for released in (0..16).map(state) {
            for (one, other) in waits.iter().flat_map(|one| waits.iter().map(move |other| (*one, *other))) {
                let frees_both = released.frees(one) && released.frees(other);
                assert!(
                    frees_both || !released.frees(one.and(other)),
                    "{one:?} and {other:?} in {released:?}"
                );
                assert!(
                    frees_both || !(one.covers(other) && released.frees(one)),
                    "{one:?} covers {other:?}"
                );
            }
        }
    }

    #[test]
    fn a_reply_waits_for_all_who_are_asked_when_it_is_written() {
        let mut ledger = ledger();
        assert!(ledger.held(u64::MAX).is_nothing());
        ledger.ask(ReleaseSource::Disk, true);
        let first = ledger.held(5);
        ledger.ask(ReleaseSource::Copies, true);
        let both = ledger.held(5);
        ledger.release(ReleaseSource::Disk, 0, 10);
        assert!(ledger.released().frees(first) && !ledger.released().frees(both));
        assert!(!ledger.released().frees(both.sparing(ReleaseSource::Disk)));
        ledger.release(ReleaseSource::Copies, 0, 5);
        assert!(ledger.released().frees(both) && !ledger.released().frees(ledger.held(6)));
    }

    #[test]
    fn another_run_of_the_log_begins_with_nothing() {
        let mut ledger = ledger();
        ledger.ask(ReleaseSource::Copies, true);
        ledger.release(ReleaseSource::Copies, 0, 1000);
        let before = ledger.held(900);
        let run = ledger.restart();
        assert!(ledger.released().voids(before));
        ledger.release(ReleaseSource::Copies, 0, 1000);
        let held = ledger.held(50);
        assert!(!ledger.released().frees(held) && !ledger.released().voids(held));
        ledger.release(ReleaseSource::Copies, run, 50);
        assert!(ledger.released().frees(held));
    }

    #[test]
    fn what_was_released_may_leave_one_life_more() {
        let mut ledger = ledger();
        ledger.ask(ReleaseSource::Copies, true);
        let (released, waits) = (ledger.held(4), ledger.held(5));
        ledger.release(ReleaseSource::Copies, 0, 4);
        ledger.end_life();
        ledger.release(ReleaseSource::Copies, 0, 9);
        assert!(ledger.released().frees(released) && ledger.released().voids(waits));
        ledger.end_life();
        assert!(ledger.released().voids(released), "two lives ago nobody knows");
    }

    /// One random operation on a `ReleaseLedger` in the property test.
    #[derive(Clone, Debug)]
    enum LedgerOp {
        Ask(bool, bool),
        Release(bool, u64),
        Write(u64),
        EndLife,
        Restart,
    }

    fn step() -> impl Strategy<Value = LedgerOp> {
        prop_oneof![
            2 => any::<(bool, bool)>().prop_map(|(disk, on)| LedgerOp::Ask(disk, on)),
            4 => (any::<bool>(), 0..50u64).prop_map(|(disk, offset)| LedgerOp::Release(disk, offset)),
            4 => (0..50u64).prop_map(LedgerOp::Write),
            1 => Just(LedgerOp::EndLife),
            1 => Just(LedgerOp::Restart),
        ]
    }

    proptest! {
        /// In any order of events, a reply is sent only if each required source has confirmed its offset since the log
        /// began.
        #[test]
        fn nothing_leaves_that_was_not_released(steps in proptest::collection::vec(step(), 1..60)) {
            let mut ledger = ledger();
            let mut asked = [false; 2];
            let mut said = [0; 2];
            let mut waiting: Vec<(ReplyWait, u64, [bool; 2])> = Vec::new();
            for step in steps {
                let source = |disk| if disk { ReleaseSource::Disk } else { ReleaseSource::Copies };
                match step {
                    LedgerOp::Ask(disk, on) => {
                        ledger.ask(source(disk), on);
                        asked[source(disk) as usize] = on;
                    }
                    LedgerOp::Release(disk, offset) => {
                        ledger.release(source(disk), ledger.run(), offset);
                        said[source(disk) as usize] = offset.max(said[source(disk) as usize]);
                    }
                    LedgerOp::Write(offset) => waiting.push((ledger.held(offset), offset, asked)),
                    LedgerOp::EndLife => ledger.end_life(),
                    LedgerOp::Restart => {
                        ledger.restart();
                        said = [0; 2];
                        let released = ledger.released();
                        prop_assert!(waiting.iter().all(|(held, ..)| held.is_nothing() || released.voids(*held)));
                        waiting.clear();
                    }
                }
                let released = ledger.released();
                for (held, offset, asked) in &waiting {
                    let have_it = (0..2).all(|one| !asked[one] || *offset <= said[one]);
                    prop_assert!(have_it || !released.frees(*held));
                    prop_assert!(!have_it || released.frees(*held) || released.voids(*held));
                }
            }
        }
    }
}
