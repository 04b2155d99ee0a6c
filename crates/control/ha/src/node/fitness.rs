//! Gathers the evidence for this node's verdict on itself, and answers questions about the verdicts of all members.

use super::HaNode;
use crate::fitness::{FitnessEvidence, HealthSigns, MemberFitness, Verdict};
use crate::ids::NodeId;
use crate::time::{Time, TimeSpan};
use std::collections::BTreeMap;

impl HaNode {
    /// Sets the outcomes of this node's recent work. The next tick judges them.
    pub fn set_health(&mut self, signs: HealthSigns) {
        self.signs = signs;
    }

    /// Returns this node's verdict on itself.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        self.judge.verdict()
    }

    /// Returns the members that are heard and not fit, this node included.
    #[must_use]
    pub fn ailing_members(&self, now: Time) -> BTreeMap<NodeId, MemberFitness> {
        let verdicts =
            self.topology.members.keys().map(|node| (*node, self.controller.verdict_of(now, *node)));
        let with_consequence = |(node, verdict)| {
            (node, MemberFitness { verdict, is_stood_down: self.controller.is_stood_down(now, node) })
        };
        verdicts.filter(|(_, verdict)| *verdict != Verdict::Fit).map(with_consequence).collect()
    }

    /// Judges this node anew, and tells the agent the verdicts of its shard.
    pub(super) fn review_fitness(&mut self, now: Time) {
        let me = self.me().node;
        // One other node alone cannot tell whose fault a broken link is.
        let fails_with_all = |fails: &dyn Fn(NodeId) -> bool| {
            !self.contacts.faulty.is_empty()
                && self.probed_members().count() >= 2
                && self.probed_members().all(fails)
        };
        let evidence = FitnessEvidence {
            signs: HealthSigns {
                disk_refuses: self.signs.disk_refuses || self.status.lacks_space,
                ..self.signs
            },
            cannot_dial: fails_with_all(&|node| self.contacts.fails_to_dial((me, node), &self.timing)),
            cannot_accept: fails_with_all(&|node| self.contacts.fails_to_accept(node, &self.timing)),
            has_wrong_clock: self.topology.wrong_clocks.contains(&me),
            stalled_for: if self.agent.leads().is_some() { TimeSpan(0) } else { self.status.stalled_for },
        };
        let former = self.verdict();
        self.judge.review(now, &evidence, &self.timing);
        if self.verdict() != former {
            self.agent.hurry_heartbeat();
        }
        if let Some(shard) = self.led_shard() {
            let verdicts = shard.replicas.iter().map(|node| (*node, self.controller.verdict_of(now, *node)));
            let ailing = verdicts.filter(|(_, verdict)| *verdict != Verdict::Fit).collect();
            self.agent.set_verdicts(ailing, self.controller.unreliable_members(now, shard));
        }
    }
}
