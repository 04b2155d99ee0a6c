//! What the data threads are told: whether they serve, until when, what is released, what becomes of writes.

use super::{Effect, Node, Order};
use crate::agent::{self, Writes};
use crate::ids::Epoch;
use crate::message::Message;
use crate::rules::Rule;
use crate::time::Time;

/// Leading an epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leading {
    /// The order to the data plane.
    order: u64,
    epoch: Epoch,
    /// The end of the lease, once there is one.
    lease: Option<Time>,
    /// What is committed.
    committed: u64,
}

/// What the data threads know. At first nothing is known of them: a node of the same process may have led before.
#[derive(Debug, Default)]
pub(super) struct KnownToDataThreads {
    /// What the agent wants to become of writes.
    wanted: Option<Writes>,
    writes: Option<Writes>,
    released: Option<u64>,
    /// Until when they serve; nothing: they do not.
    until: Option<Time>,
    holds: Option<bool>,
    watches: Option<bool>,
}

impl KnownToDataThreads {
    /// The log has begun anew. What is released counts for a hold that began after that.
    pub(super) fn log_has_begun(&mut self) {
        self.holds = None;
    }
}

impl Node {
    /// Whether the data threads serve clients, as far as they were told.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.told.until.is_some()
    }

    /// Everything that is committed in the epoch this node leads in.
    #[must_use]
    pub fn committed(&self) -> Option<u64> {
        self.agent.committed()
    }

    pub(super) fn step_agent(&mut self, now: Time, input: agent::Input, effects: &mut Vec<Effect>) {
        let ends_drain = matches!(input, agent::Input::HandOver { .. });
        let mut wanted = Vec::new();
        self.agent.step(now, input, &mut wanted);
        // Before an offer leaves, replies wait for who is offered. They wait until a fence has fallen: what was executed
        // before it has no reply yet.
        if self.is_to_hold() || !self.rules.hold(Rule::OnlyReleased) {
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
        self.tell_data(effects);
    }

    fn on_agent(&mut self, now: Time, effect: agent::Effect, effects: &mut Vec<Effect>) {
        use agent::Effect as Wanted;
        let me = self.me();
        let changes_role = matches!(effect, Wanted::Lead { .. } | Wanted::Follow { .. } | Wanted::Rest);
        let drops_data = matches!(effect, Wanted::NewLife(_) | Wanted::Discard | Wanted::Empty);
        assert!(!(self.is_serving() && (changes_role || drops_data)), "a fence comes before {effect:?}");
        match effect {
            Wanted::Heartbeat(heartbeat) => self.send_heartbeat(now, heartbeat, effects),
            Wanted::Lead { shard, epoch } => {
                let order = self.order(Order::Lead { me, shard, epoch }, effects);
                self.leading = Some(Leading { order, epoch, lease: None, committed: 0 });
                self.told.released = None;
            }
            Wanted::Follow { shard, primary, epoch } => {
                self.leading = None;
                self.order(Order::Follow { me, shard, primary, epoch }, effects);
            }
            Wanted::Rest => {
                self.leading = None;
                self.order(Order::Rest, effects);
            }
            Wanted::Serve { epoch, until } => {
                if let Some(leading) = self.leading.as_mut().filter(|leading| leading.epoch == epoch) {
                    leading.lease = Some(until);
                }
            }
            Wanted::Lapse => self.stop_serving(Effect::Lapse, effects),
            Wanted::Fence => self.stop_serving(Effect::Fence, effects),
            Wanted::Commit { epoch, offset } => {
                if let Some(leading) = &mut self.leading {
                    assert_eq!(epoch, leading.epoch, "rule 5: offsets count in their own epoch only");
                    assert!(offset >= leading.committed, "the commit offset never goes back");
                    leading.committed = offset;
                }
                // Before a fence that may come of it: these replies are told the truth.
                if self.is_serving() {
                    self.release(offset, effects);
                }
            }
            Wanted::Writes(writes) => self.told.wanted = Some(writes),
            Wanted::NewLife(incarnation) => {
                effects.push(Effect::NewLife(incarnation));
                self.order(Order::NewLife(me), effects);
            }
            Wanted::Discard => self.discard = self.order(Order::Discard, effects),
            Wanted::Empty => self.empty(effects),
            Wanted::Event(event) => effects.push(Effect::Event(event)),
        }
    }

    fn stop_serving(&mut self, how: Effect, effects: &mut Vec<Effect>) {
        if let Some(leading) = &mut self.leading {
            leading.lease = None;
        }
        self.told.until = None;
        effects.push(how);
    }

    fn is_to_hold(&self) -> bool {
        self.agent.leads().is_some() && !self.agent.acknowledges_at_once()
    }

    /// Rule 3: replies wait for the commit offset while this node leads, unless they are not to wait for anybody. Where no
    /// acknowledgement moves that offset, every write is looked at.
    fn hold_as_needed(&mut self, effects: &mut Vec<Effect>) {
        let holds = self.is_to_hold();
        if self.told.holds != Some(holds) {
            self.told.holds = Some(holds);
            // Whoever begins to hold has heard of no release.
            self.told.released = None;
            effects.push(Effect::Hold(holds));
        }
        let watches = holds && self.agent.is_alone();
        if self.told.watches != Some(watches) {
            self.told.watches = Some(watches);
            effects.push(Effect::WatchEnd(watches));
        }
    }

    /// A lease counts once the data plane leads in its epoch. What it means for clients comes last.
    pub(super) fn tell_data(&mut self, effects: &mut Vec<Effect>) {
        let writes = if self.drain.is_some() { Some(Writes::ReplyWait) } else { self.told.wanted };
        if writes != self.told.writes {
            self.told.writes = writes;
            effects.extend(writes.map(Effect::Writes));
        }
        let Some(Leading { order, lease: Some(until), committed, .. }) = self.leading else { return };
        if self.done < order {
            return;
        }
        debug_assert!(self.agent.leads().is_some(), "rule 1: only a primary serves");
        self.release(committed, effects);
        if self.told.until != Some(until) {
            self.told.until = Some(until);
            effects.push(Effect::Serve(until));
        }
    }

    fn release(&mut self, committed: u64, effects: &mut Vec<Effect>) {
        if self.told.released.is_none_or(|released| released < committed) {
            self.told.released = Some(committed);
            effects.push(Effect::Release(committed));
        }
    }

    /// Sends one message to one node.
    pub(super) fn tell(node: crate::ids::NodeId, message: Message) -> Effect {
        Effect::Tell(vec![node], message)
    }
}
