//! Tells the controller when it leads, and holds it back until the deployment has switched to the newest control format.
//!
//! A node reads the entries of every format, and decides only in the newest. The switch is an entry of the log, because each node must
//! apply each entry by the same rules. A node that converted its folder at the start would do so up to another entry than its peers.

use super::{HaNode, NodeEffect};
use crate::controller::ControllerInput;
use crate::ids::NodeId;
use crate::time::Time;

/// The state of the Raft group that the controller knows of, and the last proposal of the switch.
#[derive(Debug, Default)]
pub(super) struct OfficeGate {
    /// The term in which the controller has been told that it leads.
    term: Option<u64>,
    /// True if the controller has yet to learn of the node's present place in the group.
    has_news: bool,
    /// The leader that has last been asked for the switch, and when.
    proposed: Option<(NodeId, Time)>,
}

impl OfficeGate {
    pub(super) fn note_standing(&mut self) {
        self.has_news = true;
    }
}

impl HaNode {
    /// Asks for the switch while it is missing, and passes the Raft status on to the controller.
    pub(super) fn follow_leadership(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let awaits_switch = self.facts.awaits_switch();
        if let Some(leader) = self.standing.leader.filter(|_| awaits_switch) {
            // A follower that only lags behind asks too, and its entry is void.
            let is_due = |(asked, at): (NodeId, Time)| asked != leader || now.since(at) >= self.timing.retry;
            if self.office.proposed.is_none_or(is_due) {
                self.office.proposed = Some((leader, now));
                effects.push(NodeEffect::SwitchFormat);
            }
        }
        let term = (self.standing.leads && !awaits_switch).then_some(self.standing.term);
        let former = std::mem::replace(&mut self.office.term, term);
        if former != term {
            if former.is_some() {
                self.controller_input(ControllerInput::Deposed);
            }
            if term.is_some() {
                self.controller_input(ControllerInput::Elected { by_transfer: self.standing.by_transfer });
            }
        } else if !self.office.has_news {
            return;
        }
        self.office.has_news = false;
        if former != term || *self.controller.voters() != self.standing.voters {
            self.controller_input(ControllerInput::Voters(self.standing.voters.clone()));
        }
        if let Some(sent) = self.standing.quorum {
            self.controller_input(ControllerInput::Quorum { sent });
        }
    }
}
