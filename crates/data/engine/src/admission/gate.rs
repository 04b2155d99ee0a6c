//! Decides if the lease allows replies to be sent. Read by the worker threads, updated by the failover driver.
//!
//! A reply may leave once there was a moment, after its command was executed, at which everything it could have seen was
//! committed and the lease was live. So a thread looks at the clock after executing. What is not committed then, or was
//! executed after the end of the lease, waits in the log, which goes on only while the lease is live: for the next lease, or
//! for a fence, which makes void what waits there.

use crate::admission::situation::Situation;
use crate::client::Client;
use redoubt_ha::agent::WriteAdmission;
use redoubt_ha::{Time, TimeSpan};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{Ordering::AcqRel, Ordering::Acquire, Ordering::Release};

/// Identifies the serving period (from the first lease to the next fence) and the lease under which commands were
/// executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenure {
    fences: u64,
    leases: u64,
    serves: bool,
}

impl Tenure {
    /// Lets the client's commands run only on this node, and only until this serving period ends.
    pub fn bind(self, client: &Client) {
        client.serving_period.get_or_init(|| self.fences);
    }
}

/// Result of checking replies against the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseCheck {
    /// The replies may be sent.
    Valid,
    /// The replies wait for the lease with this number: the previous one ended before they were executed.
    Expired(u64),
    /// The replies must never be sent.
    Fenced,
}

/// The failover lease of this server, which decides whether replies may be sent: its end, state flags, and the counts
/// of fences and leases. Read by the threads that serve clients.
#[derive(Debug, Default)]
pub struct Gate {
    /// Flags and the number of fences in one word, so that readers never see half a change.
    state: AtomicU64,
    /// The end of the lease, microseconds of the clock of leases.
    until: AtomicU64,
    /// Number of leases granted so far.
    leases: AtomicU64,
}

/// Bits of `Gate::state`. The fences are counted above them.
const SERVES: u64 = 1;
const HOLDS_WRITES: u64 = 1 << 1;
const REFUSES_WRITES: u64 = 1 << 2;
/// Another server is known to lead, whose data this one has.
const FOLLOWS: u64 = 1 << 3;
/// The lease is over, and what was executed under it waits for the next.
const EXPIRED: u64 = 1 << 4;
/// The barrier of a change of role is up.
const BARRED: u64 = 1 << 5;
const FENCE: u64 = 1 << 6;

impl Gate {
    /// Clears some bits and sets others. Returns the state before.
    fn change(&self, clear: u64, set: u64) -> u64 {
        let changed = |state: u64| Some((state & !clear) | set);
        self.state.try_update(AcqRel, Acquire, changed).unwrap_or_else(|state| state)
    }

    fn has(&self, bits: u64, values: u64) -> bool {
        self.state.load(Acquire) & bits == values
    }

    /// Starts or extends the lease to `until`. Returns true if the server was already serving.
    pub fn serve(&self, until: Time) -> bool {
        self.until.store(until.0, Release);
        self.leases.fetch_add(1, AcqRel);
        self.change(EXPIRED, SERVES) & SERVES != 0
    }

    /// Returns the number of leases granted so far.
    pub fn leases(&self) -> u64 {
        self.leases.load(Acquire)
    }

    /// Marks the lease as expired. New commands, and the replies of executed ones, wait for the next lease.
    pub fn lapse(&self) {
        self.change(SERVES, EXPIRED);
    }

    /// Fences the server: commands executed from now on get no reply.
    pub fn fence(&self) {
        let fenced = |state: u64| Some((state & !(SERVES | EXPIRED)).wrapping_add(FENCE));
        let _ = self.state.try_update(AcqRel, Acquire, fenced);
    }

    /// Sets whether new writes are allowed, held or refused while this node serves.
    pub fn set_writes(&self, writes: WriteAdmission) {
        let bits = match writes {
            WriteAdmission::Allowed => 0,
            WriteAdmission::Held => HOLDS_WRITES,
            WriteAdmission::Refused => REFUSES_WRITES,
        };
        self.change(HOLDS_WRITES | REFUSES_WRITES, bits);
    }

    /// Records whether this server has the data of another server that is known to be the primary.
    pub fn set_follows(&self, on: bool) {
        self.change(FOLLOWS, if on { FOLLOWS } else { 0 });
    }

    /// Raises or lowers the barrier, behind which all calls on data wait while this node changes its role.
    pub fn set_barred(&self, on: bool) {
        self.change(BARRED, if on { BARRED } else { 0 });
    }

    /// True while the barrier is up.
    pub fn is_barred(&self) -> bool {
        self.has(BARRED, BARRED)
    }

    /// True if this server may answer as a replica while it does not serve.
    pub fn follows(&self) -> bool {
        self.has(FOLLOWS, FOLLOWS)
    }

    /// True if this node serves and neither holds nor refuses writes, so that no further check is needed.
    pub fn is_open(&self) -> bool {
        self.has(SERVES | HOLDS_WRITES | REFUSES_WRITES | BARRED, SERVES)
    }

    /// True if writes wait for the end of a handover.
    pub fn holds_writes(&self) -> bool {
        self.has(SERVES | HOLDS_WRITES, SERVES | HOLDS_WRITES)
    }

    /// True if writes are refused because there are too few copies (rule 7).
    pub fn refuses_writes(&self) -> bool {
        self.has(SERVES | REFUSES_WRITES, SERVES | REFUSES_WRITES)
    }

    /// Returns the conditions that the lease and the deployment impose on calls.
    pub fn situation(&self) -> Situation {
        let state = self.state.load(Acquire);
        let is = |bit: u64| state & bit != 0;
        let mut situation = match is(SERVES) {
            true if is(REFUSES_WRITES) => Situation::FEW_REPLICAS | Situation::NO_COMMIT,
            true if is(HOLDS_WRITES) => Situation::HANDOVER,
            true => Situation::empty(),
            // Messages of its clients are for its own subscribers, as on a replica of Redis.
            false if is(FOLLOWS) => Situation::READ_ONLY,
            false if is(BARRED) => Situation::empty(),
            false => Situation::UNLED,
        };
        situation.add_if(is(BARRED), Situation::BARRIER);
        situation
    }

    /// True if data commands may be executed here. Does not check the lease against the clock.
    #[inline]
    pub fn is_serving(&self) -> bool {
        self.state.load(Acquire) & SERVES != 0
    }

    /// True if this server is the primary of its epoch: it serves, or did and waits for its next lease.
    #[inline]
    pub fn leads(&self) -> bool {
        self.state.load(Acquire) & (SERVES | EXPIRED) != 0
    }

    /// Returns the remaining time of the lease.
    pub fn lease_left(&self) -> TimeSpan {
        if self.is_serving() {
            Time(self.until.load(Acquire)).since(redoubt_clock::lease_now())
        } else {
            TimeSpan(0)
        }
    }

    /// Returns the current serving period and lease. Call it before executing commands.
    #[inline]
    pub fn tenure(&self) -> Tenure {
        let leases = self.leases.load(Acquire);
        let state = self.state.load(Acquire);
        Tenure { fences: state / FENCE, leases, serves: state & SERVES != 0 }
    }

    /// Decides if the replies of commands executed since `tenure` was taken may be sent now, must wait for the next
    /// lease because the lease has expired, or must be dropped because the node was fenced. Reads the clock.
    #[inline]
    pub fn confirm(&self, tenure: Tenure) -> LeaseCheck {
        // First: what is granted after this is granted after the execution.
        let leases = self.leases.load(Acquire);
        let until = self.until.load(Acquire);
        let state = self.state.load(Acquire);
        let serves = state & SERVES != 0;
        debug_assert!(!serves || state & EXPIRED == 0, "a lease is live or over, not both");
        debug_assert!(
            tenure.leases <= leases && tenure.fences <= state / FENCE,
            "leases and fences only count up"
        );
        let needs_none = !serves && !tenure.serves && tenure.leases == leases;
        match () {
            () if tenure.fences != state / FENCE => LeaseCheck::Fenced,
            () if needs_none || (serves && redoubt_clock::lease_now() < Time(until)) => LeaseCheck::Valid,
            () => LeaseCheck::Expired(leases + 1),
        }
    }

    /// True if commands executed since `tenure` was taken may be answered once they are committed.
    pub fn is_sound(&self, tenure: Tenure) -> bool {
        self.confirm(tenure) == LeaseCheck::Valid
    }

    /// True if the serving period with this number goes on, and its lease is live. Reads the clock.
    pub(crate) fn serves_in(&self, period: u64) -> bool {
        let now = self.tenure();
        now.serves && now.fences == period && self.is_sound(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn soon() -> Time {
        redoubt_clock::lease_now().plus(TimeSpan::millis(60_000))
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
        assert_eq!(gate.confirm(unserved), LeaseCheck::Valid, "what needs no lease");
        assert_eq!(gate.confirm(tenure), LeaseCheck::Expired(2));
        gate.serve(soon());
        assert_eq!((gate.leases(), gate.confirm(tenure)), (2, LeaseCheck::Valid));
        gate.lapse();
        assert_eq!(
            gate.confirm(unserved),
            LeaseCheck::Expired(3),
            "it may have been executed under the second"
        );
        gate.fence();
        assert!(gate.confirm(tenure) == LeaseCheck::Fenced && !gate.leads());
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
        gate.set_writes(WriteAdmission::Held);
        assert!(!gate.holds_writes() && gate.situation() == Situation::UNLED);
        gate.set_follows(true);
        assert_eq!(gate.situation(), Situation::READ_ONLY);
        gate.serve(soon());
        assert!(gate.holds_writes() && !gate.is_open() && !gate.refuses_writes());
        assert_eq!(gate.situation(), Situation::HANDOVER);
        gate.set_writes(WriteAdmission::Refused);
        assert!(gate.refuses_writes() && !gate.holds_writes());
        assert_eq!(gate.situation(), Situation::FEW_REPLICAS | Situation::NO_COMMIT);
        gate.set_writes(WriteAdmission::Allowed);
        assert!(gate.is_open() && gate.situation().is_empty());
    }
}
