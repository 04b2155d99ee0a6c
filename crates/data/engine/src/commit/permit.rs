//! Permits: the right to commit. Only the rules of admission grant one, and the commit consumes it.

use crate::admission::gate::{LeaseCheck, Tenure};
use crate::admission::situation::Situation;
use crate::admission::{AdmissionVerdict, decide};
use crate::commit::stages::{CallStage, reach};
use crate::core::Core;
use crate::pool::PoolTicket;
use redoubt_clock::unix_ms;
use redoubt_commands::needs::Needs;
use redoubt_store::{CallKind, PartitionSet, Txn};
use std::cell::Cell;
use std::time::Duration;

/// Calls with any of these needs change data or show them, so their replies wait for the log and the lease.
pub(crate) const ON_DATA: Needs = Needs::WRITE.union(Needs::READ).union(Needs::LOG);

/// The primary's tenure, with the generation of held replies that its end makes void.
#[derive(Clone, Copy)]
pub(crate) struct PermitTenure {
    pub(crate) tenure: Tenure,
    pub(crate) life: u64,
}

impl PermitTenure {
    /// Returns the present tenure; none without built-in failover. Read before admission, which a fence closes first.
    #[inline]
    pub(crate) fn now(core: &Core) -> Option<PermitTenure> {
        core.gate.as_ref().map(|gate| PermitTenure { tenure: gate.tenure(), life: core.log.life() })
    }
}

/// The right of one call to run to its end and commit. The call is judged once, by the conditions at its admission.
/// Code that changes these waits for the permits that are out (`Core::drain`).
#[must_use = "a call ends with a commit"]
pub struct Permit {
    tenure: Option<PermitTenure>,
    /// The instant that the whole call sees, Unix ms.
    now_ms: i64,
    /// The reply of TIME, Unix microseconds; 0 until the call asks for it.
    time_us: Cell<u64>,
    situation: Situation,
    needs: Needs,
    has_written: bool,
    shows_log: bool,
}

impl Permit {
    /// Grants a permit if the rules let a call with these needs run in this situation, and returns their verdict if not.
    #[inline(always)]
    pub(crate) fn request(
        needs: Needs,
        situation: Situation,
        tenure: Option<PermitTenure>,
        now_ms: i64,
    ) -> Result<Permit, &'static AdmissionVerdict> {
        let verdict = if situation.is_empty() { &AdmissionVerdict::Run } else { decide(needs, situation) };
        match verdict {
            AdmissionVerdict::Run => {
                let time_us = Cell::new(0);
                Ok(Permit { tenure, now_ms, time_us, situation, needs, has_written: false, shows_log: false })
            }
            verdict => Err(verdict),
        }
    }

    /// Returns the tenure under which alone the reply may leave, if the call needs one.
    #[inline]
    pub(crate) fn tenure(&self) -> Option<PermitTenure> {
        self.tenure.filter(|_| self.needs.intersects(ON_DATA))
    }

    /// True if the tenure has ended or the log takes no more, so that the call will never be answered.
    pub(crate) fn is_void(&self, core: &Core) -> bool {
        let checked = self.tenure.zip(core.gate.as_ref()).map(|(own, gate)| gate.confirm(own.tenure));
        checked == Some(LeaseCheck::Fenced) || core.situation.any(Situation::TORN)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Keeps the instant that a call has taken under its locks, for the runs in which it goes on.
    pub(crate) fn keep_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
    }

    /// Returns the Unix time for TIME, which stands still within a script or a transaction. The clock is read at the first use,
    /// when the keys are locked, so the scripts on one key see times in the order in which they run.
    pub fn time(&self) -> Duration {
        if self.time_us.get() == 0 {
            self.time_us.set(redoubt_clock::steps::unix_us() as u64);
        }
        Duration::from_micros(self.time_us.get())
    }

    /// Returns the conditions at the admission.
    pub(crate) fn situation(&self) -> Situation {
        self.situation
    }

    /// True once a script or transaction has called a write command. Nothing stops it then.
    pub(crate) fn has_written(&self) -> bool {
        self.has_written
    }

    pub(crate) fn note_write(&mut self) {
        self.has_written = true;
    }

    /// Adds the needs of the commands that the call runs, for its reply.
    pub(crate) fn add_needs(&mut self, needs: Needs) {
        self.needs |= needs;
    }

    /// Makes the reply wait for the whole log, because it shows what no partition covers: scripts, libraries, indexes, messages.
    pub(crate) fn show_log(&mut self) {
        self.shows_log = true;
    }

    /// Returns the offset of the log that the reply waits for, given that of its partitions.
    #[inline]
    pub(crate) fn shown_offset(&self, core: &Core, of_keys: impl FnOnce() -> u64) -> Option<u64> {
        if self.shows_log { Some(core.log.end()) } else { self.needs.intersects(ON_DATA).then(of_keys) }
    }
}

/// A permit for a change that the server makes by itself, such as an expiry or an eviction, and its place among the
/// permits that drains wait for.
pub(crate) struct UpkeepPermit {
    pub(crate) permit: Permit,
    pub(crate) _ticket: PoolTicket,
}

impl UpkeepPermit {
    /// Grants a permit for a change in a partition, unless the data have to stay as they are now.
    pub(crate) fn request(core: &Core, partition: usize) -> Result<UpkeepPermit, &'static AdmissionVerdict> {
        // First: a drain either finds the ticket, or has set its condition already.
        let _ticket = core.pool.enter(CallKind::Upkeep, PartitionSet::of(partition));
        let tenure = PermitTenure::now(core);
        let permit = Permit::request(Needs::LOG, core.write_conditions(), tenure, unix_ms())?;
        Ok(UpkeepPermit { permit, _ticket })
    }

    /// As `request`, and locks the partition. With `waits`, a pause or a handover only delays that.
    pub(crate) fn lock(
        core: &Core,
        txn: &mut Txn<'_>,
        partition: usize,
        waits: bool,
    ) -> Option<UpkeepPermit> {
        let waits = || waits && !*core.stop.borrow();
        loop {
            match UpkeepPermit::request(core, partition).inspect(|_| reach(CallStage::Admitted, "expiry")) {
                Ok(permit) if core.lock_in_turn(txn, partition).is_ok() => {
                    txn.effects.enable(core.log.is_active());
                    return Some(permit);
                }
                Ok(_) | Err(AdmissionVerdict::AwaitPause | AdmissionVerdict::AwaitHandover) if waits() => {}
                _ => return None,
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
