//! Holds a new deployment back while a node that may have the data has not been heard.

use crate::driver::HaDriver;
use redoubt_consensus::PeerAnswer;
use redoubt_node::Founders;

impl HaDriver {
    /// Returns the number of nodes that begin the deployment; `None` while it must not begin.
    pub(crate) fn founders(&mut self) -> Option<usize> {
        let (founders, own) = (*self.ha().founders.lock(), &self.offered_address());
        let answer =
            |address: &str| if address == own { PeerAnswer::Alone } else { self.group.answer_at(address) };
        let has_begun = !self.node.is_alone();
        match founders {
            Founders::Configured => (has_begun
                || self.search.have_all_answered(|address| self.group.is_trying(address), answer))
            .then(|| self.context.server.values().ha.bootstrap_expect),
            Founders::Unknown => None,
            // The count covers the silent ones. Members beyond it get the time to answer.
            Founders::Counted(count) => {
                let has_listened =
                    self.search.has_listened_for(self.timing.with_slack(self.timing.node_timeout).into());
                (has_begun || (has_listened && !self.search.has_met_member(answer))).then_some(count)
            }
        }
    }
}
