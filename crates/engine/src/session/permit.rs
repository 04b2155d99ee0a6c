//! Permits: scripts and transactions are admitted once, and then run to their end.

use super::Session;
use crate::admission::{AdmissionVerdict, decide};
use crate::core::Core;
use crate::errors::FOREIGN_KEY;
use crate::situation::Situation;
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;
use redoubt_config::Values;
use redoubt_store::SlotSnapshot;

/// Permission for a script or a transaction to write, granted by the conditions at its beginning, when it has locked the partitions
/// of its keys.
///
/// The first write may be refused, the later ones never: new conditions stop no work halfway. A fence and a slot move lock the
/// partitions too, and so wait for the end.
pub(super) struct Permit {
    situation: Situation,
    /// The hash slots that this server had then; none outside of a cluster.
    slots: Option<Box<SlotSnapshot>>,
    has_written: bool,
}

impl Session {
    /// Returns the permit for a script or transaction that begins now, with the partitions of its keys locked.
    pub(super) fn new_permit(&self, values: &Values) -> Permit {
        // Scripts wait for nobody, and who the client is has been looked at.
        const PASSED: Situation = Situation::SUBSCRIBED
            .union(Situation::OBSERVER)
            .union(Situation::HANDOVER)
            .union(Situation::PAUSED)
            .union(Situation::WRITES_PAUSED);
        Permit { situation: self.situation(values).difference(PASSED), slots: None, has_written: false }
    }

    /// Checks whether a call may run as part of the script or transaction with this permit.
    pub(super) fn check_permit(&self, permit: &Permit, needs: Needs) -> Result<(), CommandError> {
        if permit.has_written || permit.situation.is_empty() {
            return Ok(());
        }
        // In scripts, Redis looks at memory last.
        for needs in [needs - Needs::HEALTH - Needs::MEMORY, needs - Needs::HEALTH] {
            match decide(needs, permit.situation) {
                AdmissionVerdict::Refuse(error) => return Err(error.clone()),
                AdmissionVerdict::RefuseForDisk => self.core.refusal.error().map_or(Ok(()), Err)?,
                _ => {}
            }
        }
        Ok(())
    }
}

impl Permit {
    /// The situation at the beginning.
    pub(super) fn situation(&self) -> Situation {
        self.situation
    }

    /// True after the first write.
    pub(super) fn has_written(&self) -> bool {
        self.has_written
    }

    /// Notes a call that may have written.
    #[inline]
    pub(super) fn note_write(&mut self) {
        self.has_written = true;
    }

    /// Notes which hash slots this server has, for the calls of a script. `was_admitted`: slots that are held by now count too.
    pub(super) fn keep_slots(&mut self, core: &Core, was_admitted: bool) {
        if self.slots.is_none() {
            self.slots = core.slots.as_ref().map(|slots| Box::new(slots.snapshot(was_admitted)));
        }
    }

    /// Refuses keys of slots that this server did not have at the beginning.
    pub(super) fn check_slot(&self, slot: u16) -> Result<(), CommandError> {
        match &self.slots {
            Some(slots) if !slots.has(slot) => Err(FOREIGN_KEY),
            _ => Ok(()),
        }
    }
}
