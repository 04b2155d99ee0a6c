//! Carries out the requests that the rest of the server sends to the driver.

use super::{HaDriver, ResetReason};
use crate::network::leader::{Committed, propose_through_leader};
use crate::network::peers::HaRaftGroup;
use redoubt_consensus::ProposeError;
use redoubt_ha::DeploymentEntry;
use redoubt_ha::entry::{TopologyEntry, VoidReason};
use redoubt_ha::node;
use redoubt_node::{Done, Ha, Request};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The pause between two proposals of an entry during an election.
const PROPOSE_AGAIN: Duration = Duration::from_millis(10);

/// The channel for the index of a committed entry.
type IndexAnswer = oneshot::Sender<Result<u64, String>>;

impl HaDriver {
    pub(super) async fn on_request(&mut self, request: Request) {
        let (wanted, done) = match request {
            Request::Failover { to, leaving, done } => {
                (node::OperatorRequest::FailOver { to, leaving }, done)
            }
            Request::Force { done } => {
                let mut effects = Vec::new();
                self.node.force_failover(redoubt_consensus::now(), &mut effects);
                self.carry_out(effects).await;
                return answer(done, Ok(()));
            }
            Request::RollCall { done } => {
                self.node.call_roll(redoubt_consensus::now());
                return answer(done, Ok(()));
            }
            Request::Leave { stops: true, done } => (node::OperatorRequest::Leave, done),
            Request::Leave { stops: false, done } => (node::OperatorRequest::Stay, done),
            Request::Recall { done } => (node::OperatorRequest::Recall, done),
            Request::Forget { node, done } => (node::OperatorRequest::Forget(node), done),
            Request::Refound { cluster, done } => (node::OperatorRequest::Refound(cluster), done),
            Request::Find { address, done } => return answer(done, self.find(address).await),
            Request::Claim { slots, done } => {
                self.claims.extend(slots);
                self.asked_for_slots += 1;
                return answer(done, Ok(()));
            }
            Request::Set { name, value, done } => {
                return self.decide(TopologyEntry::Set { name, value }, done);
            }
            Request::Decide { entry, done } => return self.decide(entry, done),
            Request::Settle { entry, done } => return self.settle(entry, done),
            Request::BeginAnew { done } => {
                if self.node.topology().members.contains_key(&self.node.me().node) {
                    return answer(done, Err("this node is still a member".into()));
                }
                self.leave();
                return answer(done, Ok(()));
            }
            Request::Join { invitation, done } => {
                self.departure = Some(ResetReason::Invited(invitation));
                return answer(done, Ok(()));
            }
        };
        let mut effects = Vec::new();
        let outcome = self.node.request(redoubt_consensus::now(), wanted, &mut effects);
        self.carry_out(effects).await;
        answer(done, outcome.map_err(ToOwned::to_owned));
    }

    /// Commits an entry, even if it changes nothing, and answers with its index.
    fn settle(&self, entry: DeploymentEntry, done: IndexAnswer) {
        let (group, ha) = (self.group.clone(), self.ha().clone());
        tokio::spawn(async move {
            let outcome = match propose_patiently(&group, &ha, &entry).await {
                Ok((_, Err(why @ VoidReason::UserChanged))) => Err(why.to_string()),
                outcome => outcome.map(|(index, _)| index).map_err(|error| error.to_string()),
            };
            // The caller may have given up waiting.
            let _ = done.send(outcome);
        });
    }

    /// Notes that the deployment has removed this node.
    pub(super) fn leave(&mut self) {
        self.departure = Some(ResetReason::Forgotten { was_replica: self.was_replica });
    }

    /// Commits an entry through Raft that does not come from the controller.
    fn decide(&self, entry: TopologyEntry, done: Done) {
        let (group, ha) = (self.group.clone(), self.ha().clone());
        tokio::spawn(async move {
            let outcome = match propose_patiently(&group, &ha, &entry.clone().into()).await {
                Ok((_, Ok(_))) => Ok(()),
                // A setting is what it was.
                Ok((_, Err(VoidReason::NoChange))) if matches!(entry, TopologyEntry::Set { .. }) => Ok(()),
                Ok((_, Err(void))) => Err(void.to_string()),
                Err(error) => Err(error.to_string()),
            };
            answer(done, outcome);
        });
    }
}

/// Proposes an entry that a client waits for. During an election it waits as a write does, until a leader takes the entry, the majority
/// is lost, or the time for a failover is over. Only a proposal that is known to be in no log is repeated.
async fn propose_patiently(
    group: &HaRaftGroup,
    ha: &Ha,
    entry: &DeploymentEntry,
) -> Result<Committed, ProposeError> {
    let end = Instant::now() + ha.view().timing.handover.times(2).into();
    loop {
        match propose_through_leader(group, ha, entry).await {
            Err(ProposeError::NotLeader(_)) if Instant::now() < end && !ha.view().is_cut_off => {}
            outcome => return outcome,
        }
        tokio::time::sleep(PROPOSE_AGAIN).await;
    }
}

fn answer(done: Done, outcome: Result<(), String>) {
    // The caller may have given up waiting.
    let _ = done.send(outcome);
}
