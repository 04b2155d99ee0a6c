//! Instructions to the data threads: the lease deadline, the rule for commits and the admission of writes.

use super::{DataOrder, HaNode, NodeEffect};
use crate::agent::{self, WriteAdmission};
use crate::commit::CommitRule;
use crate::ids::Epoch;
use crate::message::ControlMessage;
use crate::rules::SafetyRule;
use crate::time::Time;

/// The epoch in which this node is primary, with its lease.
#[derive(Debug, Clone, Copy)]
pub(super) struct PrimaryEpoch {
    /// The order to the data plane.
    pub(super) order: u64,
    epoch: Epoch,
    /// The end of the lease, once there is one.
    lease: Option<Time>,
}

/// The instructions last sent to the data threads. Unknown at first, because an earlier node in this process may have
/// been primary.
#[derive(Debug, Default)]
pub(super) struct ServingState {
    /// The admission of writes that the agent asks for.
    wanted: Option<WriteAdmission>,
    writes: Option<WriteAdmission>,
    rule: Option<CommitRule>,
    /// Time until which the data threads serve; `None` if they do not.
    until: Option<Time>,
    holds: Option<bool>,
}

impl ServingState {
    /// Records that the log has restarted. Releases count only for a hold that began afterwards.
    pub(super) fn log_has_begun(&mut self) {
        self.holds = None;
    }
}

impl HaNode {
    /// True if the data threads were told to serve clients.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.told.until.is_some()
    }

    pub(super) fn step_agent(&mut self, now: Time, input: agent::AgentInput, effects: &mut Vec<NodeEffect>) {
        let ends_drain = matches!(input, agent::AgentInput::HandOver { .. });
        let mut wanted = Vec::new();
        self.agent.step(now, input, &mut wanted);
        // Before an offer leaves, replies wait for who is offered. They wait until a fence has fallen: what was executed
        // before it has no reply yet.
        if self.is_to_hold() || !self.rules.hold(SafetyRule::OnlyReleased) {
            self.hold_as_needed(effects);
        }
        for effect in wanted {
            self.on_agent(now, effect, effects);
        }
        self.hold_as_needed(effects);
        if ends_drain {
            // What becomes of writes is the agent's to say again.
            self.drain = None;
        }
        self.instruct_data_threads(now, effects);
    }

    fn on_agent(&mut self, now: Time, effect: agent::AgentEffect, effects: &mut Vec<NodeEffect>) {
        use agent::AgentEffect as Wanted;
        let me = self.me();
        let changes_role = matches!(effect, Wanted::Lead { .. } | Wanted::Follow { .. } | Wanted::Rest);
        let drops_data = matches!(effect, Wanted::PersistIncarnation(_) | Wanted::Discard | Wanted::Empty);
        assert!(!(self.is_serving() && (changes_role || drops_data)), "a fence comes before {effect:?}");
        match effect {
            Wanted::Heartbeat(heartbeat) => self.send_heartbeat(now, heartbeat, effects),
            Wanted::Lead { shard, epoch } => {
                // The last epoch may have had the same number, in another shard.
                self.set_commit_rule(CommitRule::default(), effects);
                let order = self.order(DataOrder::Lead { me, shard, epoch }, effects);
                self.leading = Some(PrimaryEpoch { order, epoch, lease: None });
            }
            Wanted::Follow { shard, primary, epoch } => {
                self.leading = None;
                self.order(DataOrder::Follow { me, shard, primary, epoch }, effects);
            }
            Wanted::Rest => {
                self.leading = None;
                self.order(DataOrder::Rest, effects);
            }
            Wanted::Serve { epoch, until } => {
                if let Some(leading) = self.leading.as_mut().filter(|leading| leading.epoch == epoch) {
                    leading.lease = Some(until);
                }
            }
            Wanted::ExpireLease => self.stop_serving(NodeEffect::ExpireLease, effects),
            Wanted::Fence => self.stop_serving(NodeEffect::Fence, effects),
            Wanted::AdmitWrites(writes) => self.told.wanted = Some(writes),
            Wanted::PersistIncarnation(incarnation) => {
                effects.push(NodeEffect::PersistIncarnation(incarnation));
                self.order(DataOrder::SetIncarnation(me), effects);
            }
            Wanted::Discard => _ = self.order(DataOrder::Discard, effects),
            Wanted::Empty => self.empty(effects),
            Wanted::LogEvent(event) => effects.push(NodeEffect::LogEvent(event)),
        }
    }

    fn stop_serving(&mut self, how: NodeEffect, effects: &mut Vec<NodeEffect>) {
        if let Some(leading) = &mut self.leading {
            leading.lease = None;
        }
        self.told.until = None;
        effects.push(how);
    }

    fn is_to_hold(&self) -> bool {
        self.agent.leads().is_some() && !self.agent.acknowledges_at_once()
    }

    /// Rule 3: makes replies wait for the commit offset while this node is primary, unless acknowledgements are local.
    fn hold_as_needed(&mut self, effects: &mut Vec<NodeEffect>) {
        let holds = self.is_to_hold();
        if self.told.holds != Some(holds) {
            self.told.holds = Some(holds);
            // A new hold has released nothing until it gets the rule.
            self.told.rule = None;
            effects.push(NodeEffect::HoldReplies(holds));
        }
    }

    /// Sends changed instructions to the data threads. A lease counts once the data plane leads in its epoch, and is
    /// passed on last.
    pub(super) fn instruct_data_threads(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let writes = if self.drain.is_some() { Some(WriteAdmission::Held) } else { self.told.wanted };
        if writes != self.told.writes {
            self.told.writes = writes;
            effects.extend(writes.map(NodeEffect::AdmitWrites));
        }
        let leading = self.leading.filter(|leading| self.done >= leading.order);
        let mut rule = self.agent.commit_rule(now);
        if self.awaits_file(effects) || leading.is_none() || self.position.is_none() {
            // The data threads are not ready for this epoch, or for this in-sync set.
            rule.required = None;
        }
        self.set_commit_rule(rule, effects);
        let Some(PrimaryEpoch { lease: Some(until), .. }) = leading else { return };
        debug_assert!(self.agent.leads().is_some(), "rule 1: only a primary serves");
        if self.told.until != Some(until) {
            self.told.until = Some(until);
            effects.push(NodeEffect::Serve(until));
        }
    }

    fn set_commit_rule(&mut self, rule: CommitRule, effects: &mut Vec<NodeEffect>) {
        if self.told.rule.as_ref() != Some(&rule) {
            self.told.rule = Some(rule.clone());
            effects.push(NodeEffect::SetCommitRule(rule));
        }
    }

    /// Sends one message to one node.
    pub(super) fn tell(node: crate::ids::NodeId, message: ControlMessage) -> NodeEffect {
        NodeEffect::Send(vec![node], message)
    }
}
