//! Keys move to another shard while clients use them. Step by step what the server does in `deployment/cluster/moving`. What is agreed
//! on, and what came of it, is decided by `redoubt_ha::slot_move`.

use crate::active::ActiveProcess;
use crate::data::{KEYS, SimReply};
use crate::moves::{KeyExport, KeyImport, KeyMoveStage, MoveMessage, slot_of};
use crate::process::{Recipient, SimMessage};
use redoubt_ha::layout::{LayoutPlan, LayoutSettings};
use redoubt_ha::node::OperatorRequest;
use redoubt_ha::slot_move::{MoveCause, MoveOutcome, MoveProposal, SlotMove};
use redoubt_ha::stored_copy::PersistenceKind;
use redoubt_ha::{NodeId, SafetyRule, ShardId, TimeSpan};
use std::sync::Arc;

/// The source's timeout for an answer, after which the connection counts as broken.
const TIMEOUT: TimeSpan = TimeSpan::millis(400);

/// Between two proposals of a move: what was proposed first has arrived by then, or never will.
const AGAIN: TimeSpan = TimeSpan::millis(1_500);

/// Time to wait for a possible decision after the source has gone.
const GRACE: TimeSpan = TimeSpan::millis(200);

impl ActiveProcess<'_> {
    fn serves(&self) -> bool {
        self.running.data.can_acknowledge(self.local)
    }

    fn tell_other(&mut self, to: NodeId, message: MoveMessage) {
        self.send(Recipient::Node(to), SimMessage::Move(message));
    }

    /// Starts a move that an operator has asked for. A cluster that evens its slots out pins them.
    pub(crate) fn move_by_hand(&mut self, key: u8, to: ShardId) {
        let cause = if self.setup.changes.is_none() { MoveCause::Operator } else { MoveCause::Pinned };
        self.begin_move(key, to, cause);
    }

    /// Takes the next step that the cluster takes by itself: a handover for a drain, or a move of one key's slot or of slots without keys.
    fn rebalance(&mut self, settings: LayoutSettings) {
        let (facts, from) = (Arc::clone(&self.running.facts.topology), self.running.data.shard);
        if !self.serves() || !self.running.moves.are_over() {
            return;
        }
        let plan = LayoutPlan::from(self.running.facts.layout_inputs(&facts, settings, |_| true));
        if let Some(to) = plan.successors(from).pop() {
            self.request(OperatorRequest::FailOver { to: Some(to), leaving: false });
        }
        let Some((ranges, _, to)) = plan.transfers_from(from).pop() else {
            return;
        };
        let ((first, last), cause, shards) =
            (ranges[0], MoveCause::Automatic(plan.copies()), self.setup.shards);
        let keys = (0..(shards * KEYS as u64) as u8).map(|key| (slot_of(key, shards), key));
        match keys.filter(|(slot, _)| (first..=last).contains(slot)).min() {
            Some((slot, key)) if slot == first => self.begin_move(key, to, cause),
            next => {
                let slots = (first, next.map_or(last, |(slot, _)| slot - 1));
                let plan = SlotMove {
                    slots,
                    from: (from, facts.shards[&from].epoch),
                    to: (to, facts.shards[&to].epoch),
                };
                MoveProposal::new(plan, cause, &facts, self.setup.rules)
                    .into_iter()
                    .for_each(|one| self.propose_anywhere(one.entry.into()));
            }
        }
    }

    /// Starts migrating the key to shard `to`, if this node serves it and no other migration is running.
    fn begin_move(&mut self, key: u8, to: ShardId, cause: MoveCause) {
        let (facts, me) = (Arc::clone(&self.running.facts.topology), self.running.node.me());
        let from = self.running.data.shard;
        let (Some(source), Some(target)) = (facts.shards.get(&from), facts.shards.get(&to)) else { return };
        let is_here = self.serves() && self.running.has_key(key, self.setup) && source.primary == me;
        if !is_here || !self.running.moves.are_over() || from == to || target.replicas.is_empty() {
            return;
        }
        let slot = slot_of(key, self.setup.shards);
        let plan = SlotMove { slots: (slot, slot), from: (from, source.epoch), to: (to, target.epoch) };
        let Ok(proposal) = MoveProposal::new(plan, cause, &facts, self.setup.rules) else { return };
        let (token, target) = (self.rng.u64(..), target.primary.node);
        self.note(|| format!("moves key {key}: {plan:?}"));
        let (stage, asked, storing) = (KeyMoveStage::Copying, self.local, Default::default());
        let leaving =
            KeyExport { key, token, target, plan, proposal, stage, copied: 0, storing, number: 0, asked };
        self.running.moves.leaving = Some(leaving);
        self.tell_other(target, MoveMessage::Begin { source: me.node, token, key, plan });
    }

    pub(crate) fn on_move(&mut self, message: MoveMessage) {
        match message {
            MoveMessage::Begin { source, token, key, plan } => self.on_begin(source, token, key, plan),
            MoveMessage::Value { token, number, value } => self.on_value(token, number, value),
            MoveMessage::End { token, moved } => {
                let now = self.local;
                let fills = &mut self.running.moves.fills;
                fills.retain(|fill| fill.token != token || moved);
                let ended = fills.iter_mut().filter(|fill| fill.token == token);
                ended.for_each(|fill| fill.left = fill.left.or(Some(now)));
            }
            MoveMessage::Store { source, token, number } => {
                self.running.data.sync();
                self.tell_other(
                    source,
                    MoveMessage::Stored { node: self.running.node.me().node, token, number },
                );
            }
            MoveMessage::Stored { node, token, number } => {
                let leaving = self
                    .running
                    .moves
                    .leaving
                    .as_mut()
                    .filter(|one| one.token == token && one.storing.0 == number);
                if leaving.is_some_and(|leaving| leaving.storing.1.remove(&node)) {
                    self.on_answer(token, number, true);
                }
            }
            MoveMessage::Answer { token, number, done } => self.on_answer(token, number, done),
        }
    }

    fn on_begin(&mut self, source: NodeId, token: u64, key: u8, plan: SlotMove) {
        let me = self.running.node.me();
        let fills = &mut self.running.moves.fills;
        if fills.iter().any(|fill| fill.token == token) {
            return;
        }
        if self.setup.rules.hold(SafetyRule::LastFills) {
            let others = fills.iter_mut().filter(|fill| fill.key == key && fill.left.is_none());
            others.for_each(|fill| fill.left = Some(self.local));
        }
        let heard = self.local;
        fills.push(KeyImport { source, token, key, plan, number: 0, heard, left: None, until: None });
        // A server takes no slots that it owns. So a late duplicate of this message cannot clear a key that has arrived.
        let topology = &self.running.facts.topology;
        let is_asked = self.serves()
            && topology.leads(me, plan.to)
            && topology.owner_of(plan.slots.0) != Some(plan.to.0);
        // What an earlier move has left.
        self.fill(key, is_asked.then_some(0), (source, token, 0));
    }

    fn on_value(&mut self, token: u64, number: u32, value: u32) {
        let fill = self.running.moves.fills.iter_mut().find(|fill| fill.token == token);
        let Some(fill) = fill.filter(|fill| fill.number + 1 == number) else { return };
        (fill.number, fill.heard) = (number, self.local);
        let (key, source, is_heard) = (fill.key, fill.source, fill.left.is_none());
        self.fill(key, is_heard.then_some(value), (source, token, number));
    }

    /// Stores a migrating key's value, and confirms that to the source once it is replicated. Without a value, sends a
    /// refusal.
    fn fill(&mut self, key: u8, value: Option<u32>, (source, token, number): (NodeId, u64, u32)) {
        let mut out = Vec::new();
        let held = value.and_then(|value| self.running.data.fill(self.local, key, value, &mut out));
        self.send_data(out);
        let answer = MoveMessage::Answer { token, number, done: held.is_some() };
        match held {
            Some(held) => {
                self.running.moves.answers.push((held, self.running.data.log.len(), source, answer))
            }
            None => self.tell_other(source, answer),
        }
        self.after_request();
    }

    /// Confirms to the sources the values that all replicas have.
    pub(crate) fn answer_fills(&mut self) {
        for (held, records, source, answer) in std::mem::take(&mut self.running.moves.answers) {
            match self.running.data.frees(held) {
                Some(true) => {
                    if !held.is_nothing() && self.serves() {
                        self.step.imported = Some(records);
                    }
                    self.tell_other(source, answer);
                }
                Some(false) => self.running.moves.answers.push((held, records, source, answer)),
                // The connection is closed, and the source finds out by itself.
                None => {}
            }
        }
    }

    fn on_answer(&mut self, token: u64, number: u32, done: bool) {
        let serves = self.serves();
        let Some(leaving) = &mut self.running.moves.leaving else { return };
        if leaving.token != token || leaving.number != number || leaving.stage == KeyMoveStage::Agreeing {
            return;
        }
        if !done || !serves {
            return self.give_up("refused");
        }
        // The copy is stored while clients go on, and the last value only if the source has an append-only file.
        let must_store = match self.running.data.fsync.kind() {
            PersistenceKind::Off => false,
            PersistenceKind::Snapshots => number == 1,
            PersistenceKind::AppendOnly => number > 0,
        };
        if must_store && leaving.storing.0 != number && self.setup.rules.hold(SafetyRule::StoreMoved) {
            let target = &self.running.facts.topology.shards[&leaving.plan.to.0];
            (leaving.storing, leaving.asked) =
                ((number, target.in_sync.keys().copied().collect()), self.local);
            let ask = MoveMessage::Store { source: self.running.node.me().node, token, number };
            return leaving.storing.1.clone().into_iter().for_each(|node| self.tell_other(node, ask.clone()));
        }
        if !leaving.storing.1.is_empty() {
            return;
        }
        if leaving.stage == KeyMoveStage::Last {
            leaving.stage = KeyMoveStage::Agreeing;
            return self.propose_move();
        }
        if number > 0 {
            leaving.stage = KeyMoveStage::Last;
        }
        leaving.number += 1;
        leaving.asked = self.local;
        let (value, _) = self.running.data.latest(leaving.key);
        let (target, number) = (leaving.target, leaving.number);
        leaving.copied = if number == 1 { value } else { leaving.copied };
        self.tell_other(target, MoveMessage::Value { token, number, value });
    }

    /// Aborts a migration that is certain not to take effect.
    fn give_up(&mut self, why: &str) {
        let Some(leaving) = self.running.moves.leaving.take() else { return };
        self.note(|| format!("key {} stays: {why}", leaving.key));
        self.tell_other(leaving.target, MoveMessage::End { token: leaving.token, moved: false });
    }

    fn propose_move(&mut self) {
        let Some(leaving) = &mut self.running.moves.leaving else { return };
        leaving.asked = self.local;
        let entry = leaving.proposal.entry.clone();
        self.propose_anywhere(entry.into());
    }

    /// The answer to a client who asks for a key that is not here.
    pub(crate) fn redirect(&self, key: u8) -> SimReply {
        let facts = &self.running.facts.topology;
        let owner = facts.owner_of(slot_of(key, self.setup.shards)).filter(|_| self.setup.moves);
        let primary = owner.and_then(|owner| facts.shards.get(&owner)).map(|shard| shard.primary);
        let member = primary.filter(|primary| *primary != self.running.node.me());
        let member = member.and_then(|primary| facts.members.get(&primary.node));
        match member.map(|member| Recipient::at(&member.announcement.clients)) {
            Some(Recipient::Machine(machine)) => SimReply::Moved(machine),
            _ => SimReply::Refused,
        }
    }

    pub(crate) fn tick_moves(&mut self) {
        self.go_on_moving();
        self.end_fills();
        self.clean();
        if let Some(changes) = self.setup.changes.filter(|_| self.running.ticks.is_multiple_of(8)) {
            self.rebalance(changes.settings());
        }
    }

    fn go_on_moving(&mut self) {
        let Some(leaving) = &self.running.moves.leaving else { return };
        let (target, token, key) = (leaving.target, leaving.token, leaving.key);
        let waits_for = self.local.since(leaving.asked);
        if leaving.stage != KeyMoveStage::Agreeing {
            if waits_for > TIMEOUT || !self.serves() {
                self.give_up("no answer, or not the primary any more");
            }
            return;
        }
        match leaving.proposal.verdict(&self.running.facts.topology) {
            MoveOutcome::Moved => {
                self.note(|| format!("key {key} has moved"));
                self.running.moves.leaving = None;
                self.tell_other(target, MoveMessage::End { token, moved: true });
            }
            MoveOutcome::Void(why) => self.give_up(why),
            MoveOutcome::Open if waits_for > AGAIN => self.propose_move(),
            MoveOutcome::Open => {}
        }
    }

    /// Drops the imports whose outcome is certain.
    fn end_fills(&mut self) {
        let (now, applied) = (self.local, self.running.applied);
        let (topology, keeps_open) =
            (&self.running.facts.topology, self.setup.rules.hold(SafetyRule::OpenMoves));
        let fills = &mut self.running.moves.fills;
        let is_known = |fill: &KeyImport| fill.until.is_some_and(|until| until <= applied);
        let is_open = |fill: &KeyImport| keeps_open && fill.plan.verdict(topology) == MoveOutcome::Open;
        fills.retain(|fill| !is_known(fill) || is_open(fill));
        for fill in fills {
            if fill.left.is_none() && now.since(fill.heard) > TIMEOUT.times(2) {
                fill.left = Some(now);
            }
            self.step.settles |=
                fill.until.is_none() && fill.left.is_some_and(|left| now.since(left) > GRACE);
        }
    }

    /// Records that `agreed` Raft entries are committed. They include every decision made before the query.
    pub(crate) fn settle_fills(&mut self, agreed: usize) {
        let now = self.local;
        let left = self.running.moves.fills.iter_mut().filter(|fill| fill.until.is_none());
        let due = left.filter(|fill| fill.left.is_some_and(|left| now.since(left) > GRACE));
        due.for_each(|fill| fill.until = Some(agreed));
    }

    /// Removes keys of other shards that nobody fills.
    fn clean(&mut self) {
        let shards = self.setup.shards;
        for key in 0..(shards * KEYS as u64) as u8 {
            let running = &*self.running;
            let is_filled = running.moves.fills.iter().any(|fill| fill.key == key);
            let is_own = running.facts.topology.owner_of(slot_of(key, shards)) == Some(running.data.shard);
            if is_own || is_filled || running.data.latest(key).0 == 0 || !self.serves() {
                continue;
            }
            let mut out = Vec::new();
            // What is refused now is removed later.
            let _ = self.running.data.fill(self.local, key, 0, &mut out);
            self.send_data(out);
        }
    }
}
