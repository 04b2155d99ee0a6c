//! Routing of commands in a cluster: all keys of a call are in one hash slot, which determines the server that runs it.

use super::{Admission, Batch, Session};
use crate::admission::errors::{ACROSS_SHARDS, CROSS_SLOT};
use crate::admission::slots::OwnedSlots;
use crate::client::flag;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::{EngineOp, FunctionOp, ScriptOp, ServerOp};
use redoubt_commands::spec::{CommandSpec, Run};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_store::slot_of;

/// Returns the hash slot of a call's keys, or `None` if it has no keys.
///
/// # Errors
/// When the keys are in several slots.
pub(super) fn slot_of_call(spec: &CommandSpec, args: &Args<'_>) -> Result<Option<u16>, CommandError> {
    if spec.keys.is_empty() {
        return Ok(None);
    }
    let mut keys = KeyList::new();
    // Arguments that contradict the key specs make the handler answer with its own error.
    let _ = keys_of(spec, args, &mut keys);
    keys.iter().map(|key| slot_of(args.get(key.index))).try_fold(None, same_slot)
}

fn same_slot(before: Option<u16>, slot: u16) -> Result<Option<u16>, CommandError> {
    match before {
        Some(other) if other != slot => Err(CROSS_SLOT),
        _ => Ok(Some(slot)),
    }
}

impl Session {
    /// Routes a command in a cluster; `None`: it runs here. `serves`: this server may answer for its slots.
    pub(super) fn admit_placed(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        serves: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Admission>, CommandError> {
        let values = batch.values;
        let concerns_all = self.client.has(flag::ONE_SERVER) && command.concerns_all_shards();
        if concerns_all && self.multi().is_some() {
            return Err(ACROSS_SHARDS);
        }
        let slot = self.slot_of(command, args);
        if slot.as_ref().map_or(true, |slot| concerns_all && slot.is_none())
            && batch.host.as_ref().is_some_and(|host| host.spreads(self, (command, args), values))
        {
            return Ok(Some(Admission::Forward));
        }
        let slot = slot?;
        // What is watched on another server is compared there.
        let watches = matches!(command.spec.run, Run::Engine(EngineOp::Exec | EngineOp::Watch));
        if serves
            && slot.is_none_or(|slot| self.core.has_slot(slot))
            && !(watches && self.transaction.has_remote_watches())
        {
            return Ok(None);
        }
        batch.host.as_mut().map_or(Ok(None), |host| host.route(self, command, slot, values))
    }

    /// Returns the hash slot of a call's keys, or `None` if it has no keys. For EXEC, uses the keys of the queued commands.
    /// For a client that sees one server, a scan has the slot of its cursor.
    ///
    /// # Errors
    /// When there are several.
    pub fn slot_of(&self, command: &Command, args: &Args<'_>) -> Result<Option<u16>, CommandError> {
        match command.spec.run {
            Run::Engine(EngineOp::Exec) => self.slot_of_queue(),
            _ if !self.client.has(flag::ONE_SERVER) => slot_of_call(command.spec, args),
            // Its node gets the sharded channels of all shards.
            Run::Server(ServerOp::Pubsub(_)) => Ok(None),
            _ => Ok(slot_of_call(command.spec, args)?
                .or_else(|| command.scanned_slot(args))
                .or_else(|| self.slot_with_code(command))),
        }
    }

    /// Returns a slot of another shard for a call that needs functions or scripts, if this shard has no slots. Their changes pass it by.
    fn slot_with_code(&self, command: &Command) -> Option<u16> {
        let uses_code = matches!(
            command.spec.run,
            Run::Engine(
                EngineOp::Function(FunctionOp::List | FunctionOp::Dump)
                    | EngineOp::Script(
                        ScriptOp::Evalsha | ScriptOp::EvalshaRo | ScriptOp::Fcall | ScriptOp::FcallRo
                    )
            )
        );
        let has_none = || {
            self.core.slots.as_ref().is_some_and(OwnedSlots::is_empty) && self.core.keyspace.hidden().has(0)
        };
        (uses_code && self.multi().is_none() && has_none()).then_some(0)
    }

    /// Returns the hash slot of the queued commands' keys, or `None` if they have none or EXEC is doomed. Fails if the
    /// slots differ.
    fn slot_of_queue(&self) -> Result<Option<u16>, CommandError> {
        let queue = self.multi().filter(|multi| !multi.is_doomed()).map_or(&[][..], |multi| multi.queue());
        queue.iter().try_fold(None, |before, queued| {
            let slot = slot_of_call(queued.command().spec, &Args::new(&queued.words()))?;
            slot.map_or(Ok(before), |slot| same_slot(before, slot))
        })
    }
}

/// True for cluster routing errors such as MOVED. EXEC returns them unchanged, so that clients can act on them.
pub(super) fn says_where(error: &str) -> bool {
    ["MOVED ", "ASK ", "CROSSSLOT ", "TRYAGAIN ", "CLUSTERDOWN "].iter().any(|word| error.starts_with(word))
}
