//! Whether replies may leave that need a lease. Looked at by the threads that serve clients, set by whoever has the lease.
//!
//! A reply may leave once there was a moment, after its command was executed, at which everything it could have seen was
//! committed and the lease was live. So a thread looks at the clock after executing. What is not committed then, or was
//! executed after the end of the lease, waits in the log, which goes on only while the lease is live: for the next lease, or
//! for a fence, which makes void what waits there.

use crate::situation::Situation;
use redoubt_ha::agent::Writes;
use redoubt_ha::{Span, Time};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{Ordering::AcqRel, Ordering::Acquire, Ordering::Release};

/// A time of serving, from a grant of the first lease to the next fence, and the lease in it. Replies belong to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    fences: u64,
    leases: u64,
    serves: bool,
}

/// What replies need to leave, as far as the lease is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// Nothing more.
    Sound,
    /// The lease of this number: the last one ended before they were executed.
    ByLease(u64),
    /// They never leave.
    Void,
}

/// The lease of this server, as the threads that serve clients see it.
#[derive(Debug, Default)]
pub struct Gate {
    /// Flags and the number of fences in one word, so that readers never see half a change.
    state: AtomicU64,
    /// The end of the lease, microseconds of the clock of leases.
    until: AtomicU64,
    /// How many leases there were.
    leases: AtomicU64,
}

/// Bits of `Gate::state`. The fences are counted above them.
const SERVES: u64 = 1;
const HOLDS_WRITES: u64 = 1 << 1;
const REFUSES_WRITES: u64 = 1 << 2;
/// Another server is known to lead, whose data this one has.
const FOLLOWS: u64 = 1 << 3;
/// The lease is over, and what was executed under it waits for the next.
const LAPSED: u64 = 1 << 4;
const FENCE: u64 = 1 << 5;

impl Gate {
    /// Clears some bits and sets others. Returns the state before.
    fn change(&self, clear: u64, set: u64) -> u64 {
        let changed = |state: u64| Some((state & !clear) | set);
        self.state.fetch_update(AcqRel, Acquire, changed).unwrap_or_else(|state| state)
    }

    fn has(&self, bits: u64, values: u64) -> bool {
        self.state.load(Acquire) & bits == values
    }

    /// The lease lasts until then. Says whether there was one before.
    pub fn serve(&self, until: Time) -> bool {
        self.until.store(until.0, Release);
        self.leases.fetch_add(1, AcqRel);
        self.change(LAPSED, SERVES) & SERVES != 0
    }

    /// How many leases there were.
    pub fn leases(&self) -> u64 {
        self.leases.load(Acquire)
    }

    /// The lease is over. Nothing begins before the next, and what was executed waits for it.
    pub fn lapse(&self) {
        self.change(SERVES, LAPSED);
    }

    /// Nothing that is executed from now on is answered.
    pub fn fence(&self) {
        let fenced = |state: u64| Some((state & !(SERVES | LAPSED)).wrapping_add(FENCE));
        let _ = self.state.fetch_update(AcqRel, Acquire, fenced);
    }

    /// What becomes of new writes, while this node serves.
    pub fn set_writes(&self, writes: Writes) {
        let bits = match writes {
            Writes::Allowed => 0,
            Writes::ReplyWait => HOLDS_WRITES,
            Writes::Refused => REFUSES_WRITES,
        };
        self.change(HOLDS_WRITES | REFUSES_WRITES, bits);
    }

    /// Whether another server is known to lead, whose data this one has.
    pub fn set_follows(&self, on: bool) {
        self.change(FOLLOWS, if on { FOLLOWS } else { 0 });
    }

    /// Whether this server may answer as a replica does while it does not serve.
    pub fn follows(&self) -> bool {
        self.has(FOLLOWS, FOLLOWS)
    }

    /// Whether nothing has to be looked at more closely.
    pub fn is_open(&self) -> bool {
        self.has(SERVES | HOLDS_WRITES | REFUSES_WRITES, SERVES)
    }

    /// Whether writes wait for the end of a handover.
    pub fn holds_writes(&self) -> bool {
        self.has(SERVES | HOLDS_WRITES, SERVES | HOLDS_WRITES)
    }

    /// Whether writes are refused: rule 7, too few copies.
    pub fn refuses_writes(&self) -> bool {
        self.has(SERVES | REFUSES_WRITES, SERVES | REFUSES_WRITES)
    }

    /// Returns the conditions that the lease and the deployment impose on calls.
    pub fn situation(&self) -> Situation {
        let state = self.state.load(Acquire);
        let is = |bit: u64| state & bit != 0;
        match is(SERVES) {
            true if is(REFUSES_WRITES) => Situation::FEW_REPLICAS,
            true if is(HOLDS_WRITES) => Situation::HANDOVER,
            true => Situation::empty(),
            // Messages of its clients are for its own subscribers, as on a replica of Redis.
            false if is(FOLLOWS) => Situation::READ_ONLY,
            false => Situation::UNLED,
        }
    }

    /// Whether commands on data may be executed here, as far as is known without looking at the clock.
    #[inline]
    pub fn is_serving(&self) -> bool {
        self.state.load(Acquire) & SERVES != 0
    }

    /// Whether this server is the primary of its epoch: it serves, or did and waits for its next lease.
    #[inline]
    pub fn leads(&self) -> bool {
        self.state.load(Acquire) & (SERVES | LAPSED) != 0
    }

    /// How long the lease lasts.
    pub fn lease_left(&self) -> Span {
        if self.is_serving() {
            Time(self.until.load(Acquire)).since(redoubt_clock::lease_now())
        } else {
            Span(0)
        }
    }

    /// To be noted before commands are executed.
    #[inline]
    pub fn tenure(&self) -> Tenure {
        let leases = self.leases.load(Acquire);
        let state = self.state.load(Acquire);
        Tenure { fences: state / FENCE, leases, serves: state & SERVES != 0 }
    }

    /// What replies need to leave that were executed since the tenure was noted, until now: nothing if no fence fell, and
    /// where this node serves, the lease lasts. Looks at the clock.
    #[inline]
    pub fn confirm(&self, tenure: Tenure) -> Confirmation {
        // First: what is granted after this is granted after the execution.
        let leases = self.leases.load(Acquire);
        let until = self.until.load(Acquire);
        let state = self.state.load(Acquire);
        let serves = state & SERVES != 0;
        debug_assert!(!serves || state & LAPSED == 0, "a lease is live or over, not both");
        debug_assert!(
            tenure.leases <= leases && tenure.fences <= state / FENCE,
            "leases and fences only count up"
        );
        let needs_none = !serves && !tenure.serves && tenure.leases == leases;
        match () {
            () if tenure.fences != state / FENCE => Confirmation::Void,
            () if needs_none || (serves && redoubt_clock::lease_now() < Time(until)) => Confirmation::Sound,
            () => Confirmation::ByLease(leases + 1),
        }
    }

    /// Whether what was executed since the tenure was noted, until now, may be answered as far as it is committed.
    pub fn is_sound(&self, tenure: Tenure) -> bool {
        self.confirm(tenure) == Confirmation::Sound
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn soon() -> Time {
        redoubt_clock::lease_now().plus(Span::millis(60_000))
    }

    #[test]
    fn nothing_is_answered_after_the_lease() {
        let gate = Gate::default();
        assert!(!gate.is_serving() && gate.is_sound(gate.tenure()), "what needs no lease is answered");
        gate.serve(soon());
        assert!(gate.is_sound(gate.tenure()) && gate.is_open());
        gate.serve(Time(0));
        assert!(
            gate.is_serving() && !gate.is_sound(gate.tenure()),
            "the lease ran out, and nobody has fenced yet"
        );
    }

    #[test]
    fn a_tenure_ends_with_the_fence() {
        let gate = Gate::default();
        gate.serve(soon());
        let tenure = gate.tenure();
        gate.fence();
        assert!(!gate.is_sound(tenure));
        gate.serve(soon());
        assert!(!gate.is_sound(tenure) && gate.is_sound(gate.tenure()));
    }

    #[test]
    fn what_is_executed_after_a_lease_waits_for_the_next_or_is_void() {
        let gate = Gate::default();
        gate.serve(soon());
        let tenure = gate.tenure();
        gate.lapse();
        assert!(!gate.is_serving() && gate.leads());
        let unserved = gate.tenure();
        assert_eq!(gate.confirm(unserved), Confirmation::Sound, "what needs no lease");
        assert_eq!(gate.confirm(tenure), Confirmation::ByLease(2));
        gate.serve(soon());
        assert_eq!((gate.leases(), gate.confirm(tenure)), (2, Confirmation::Sound));
        gate.lapse();
        assert_eq!(
            gate.confirm(unserved),
            Confirmation::ByLease(3),
            "it may have been executed under the second"
        );
        gate.fence();
        assert!(gate.confirm(tenure) == Confirmation::Void && !gate.leads());
    }

    #[test]
    fn nobody_sees_a_fence_that_is_not_counted() {
        let gate = Gate::default();
        let (ends, fences) = (std::sync::atomic::AtomicBool::new(false), 20_000);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for _ in 0..fences {
                    gate.serve(soon());
                    gate.fence();
                }
                ends.store(true, Release);
            });
            while !ends.load(Acquire) {
                let tenure = gate.tenure();
                // Who has served, and does not serve any more, has been fenced since.
                if gate.is_serving() && !gate.is_serving() {
                    assert!(!gate.is_sound(tenure));
                }
            }
        });
        assert_eq!(gate.tenure().fences, fences);
    }

    #[test]
    fn writes_wait_or_are_refused_only_while_serving() {
        let gate = Gate::default();
        gate.set_writes(Writes::ReplyWait);
        assert!(!gate.holds_writes() && gate.situation() == Situation::UNLED);
        gate.set_follows(true);
        assert_eq!(gate.situation(), Situation::READ_ONLY);
        gate.serve(soon());
        assert!(gate.holds_writes() && !gate.is_open() && !gate.refuses_writes());
        assert_eq!(gate.situation(), Situation::HANDOVER);
        gate.set_writes(Writes::Refused);
        assert!(gate.refuses_writes() && !gate.holds_writes());
        assert_eq!(gate.situation(), Situation::FEW_REPLICAS);
        gate.set_writes(Writes::Allowed);
        assert!(gate.is_open() && gate.situation().is_empty());
    }
}
