//! Forwarding in a cluster: routes the requests of a client that is not cluster-aware to the shards that own its keys.
//!
//! Requests for one shard go together, and those for the next when these are answered. So replies keep their order.

use super::ClientConnection;
use super::reading::ParsedRequest;
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_deployment::forward::SplitCall;
use redoubt_engine::scripts::Script;
use redoubt_ha::ids::ShardId;
use redoubt_resp::Reply;
use smallvec::SmallVec;
use std::sync::Arc;

/// Routing facts of a request in a cluster: its hash slot and, if it calls a script by hash, that script with the name
/// of the command that runs it by its text.
type RequestTarget = (Option<u16>, Option<(&'static [u8], Arc<Script>)>);

/// The shard that a client's forwarded requests currently go to in a cluster, with one of its slots.
#[derive(Default)]
pub(super) struct TargetShard {
    /// A slot of it; nothing: it is this node's own.
    pub(super) slot: Option<u16>,
    shard: Option<ShardId>,
}

impl ClientConnection {
    /// Returns the shard of the requests in flight. If there are none, the next request decides.
    pub(super) fn aim(&self) -> TargetShard {
        let shared = &self.state.shared;
        let Some(relay) = self.relay.as_ref().filter(|_| shared.slots.is_some()) else {
            return TargetShard::default();
        };
        let Some(ha) = shared.ha.as_ref().filter(|_| !relay.machine.is_idle()) else {
            return TargetShard::default();
        };
        let view = ha.view();
        let shard = match relay.slot() {
            Some(slot) => view.topology.owner_of(slot),
            None => view.topology.shard_of(view.me.node).map(|(shard, _)| shard),
        };
        TargetShard { slot: relay.slot(), shard }
    }

    /// Returns the slot of a request if it goes to the same shard as those before it, or is the first and goes to another
    /// node.
    pub(super) fn slot_along(
        &self,
        aim: &mut TargetShard,
        command: &Command,
        request: ParsedRequest,
    ) -> Option<u16> {
        let (slots, ha) = self.state.shared.slots.as_ref().zip(self.state.shared.ha.as_ref())?;
        let Ok((Some(slot), None)) = self.place_of(command, request) else { return None };
        let view = ha.view();
        let shard = view.topology.owner_of(slot);
        // The session knows what becomes of the others.
        let is_elsewhere = || !view.has_slot(slot) || !ha.gate.is_serving();
        if aim.shard.is_none() && is_elsewhere() && !slots.is_held(slot) {
            *aim = TargetShard { slot: Some(slot), shard };
        }
        (shard.is_some() && aim.shard == shard).then_some(slot)
    }

    /// Returns the slot of a request's keys and the script that it names by hash; neither outside cluster mode. Each shard
    /// has its own script cache, so another shard must be sent the script's text.
    pub(super) fn place_of(
        &self,
        command: &Command,
        request: ParsedRequest,
    ) -> Result<RequestTarget, CommandError> {
        if self.state.shared.slots.is_none() {
            return Ok((None, None));
        }
        let words: SmallVec<[&[u8]; 8]> = self.requests.words_of(request).collect();
        let args = Args::new(&words);
        let slot = self.session.slot_of(command, &args)?;
        Ok((slot, slot.and_then(|_| self.session.script_by_hash(command, &args))))
    }

    /// Splits a call whose keys are in several hash slots into one request per slot, and starts to forward these
    /// requests.
    pub(super) fn carry_apart(&mut self, command: &Command, request: ParsedRequest, muted: bool) {
        let words = self.requests.words_of(request).collect::<Vec<_>>();
        let split = SplitCall::new(command, &words);
        let Some(split) = split else { return };
        self.go_on_with(Box::new(split), muted);
        self.note_carried(1);
    }

    /// Sends the next parts of a call that is done in parts, or answers it.
    pub(super) fn go_on_with(&mut self, mut split: Box<SplitCall>, muted: bool) {
        split.take_replies();
        let Some(relay) = &mut self.relay else { return };
        if let Some(split) = relay.carry_parts(split, muted).filter(|_| !muted) {
            split.answer(&mut Reply::new(&mut self.replies.output.buffer, self.session.resp3()));
        }
    }
}
