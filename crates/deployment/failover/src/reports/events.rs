//! Log messages for the events of a deployment.

use redoubt_config::HaValues;
use redoubt_ha::NodeId;
use redoubt_ha::bootstrap::BootstrapDecision;
use redoubt_ha::event::{FailoverBlocker, FailoverCause, FenceReason, HaEvent};
use redoubt_ha::group::GroupStep;
use redoubt_ha::topology::Topology;
use redoubt_node::{Founders, View};

/// Logs an event. `view` is the deployment just before it.
pub(crate) fn tell(event: &HaEvent, view: &View) {
    let name = |node| name(&view.topology, node);
    match event {
        HaEvent::FailoverTimedOut => tracing::warn!(
            "The failover did not happen: a command still runs on the primary, or the replica lacks too much"
        ),
        HaEvent::Spreading(node, shard) => {
            let leads = view.topology.shard_of(*node).is_some_and(|(own, _)| own == *shard);
            tracing::info!(
                "For a better spread over the zones, {} is to {} shard {shard}",
                name(*node),
                if leads { "lead" } else { "move to" }
            );
        }
        HaEvent::UsingSpare(node, shard) if *shard == view.topology.next_shard() => {
            tracing::info!("{} begins another shard: there are enough replicas for one", name(*node));
        }
        HaEvent::UsingSpare(node, _) => {
            tracing::info!("{} is to hold a copy of another shard, which has too few", name(*node));
        }
        HaEvent::TookOffice => tracing::info!("This node is the Raft leader"),
        HaEvent::FailingOver { to, cause, .. } => {
            let to = name(to.node);
            match reason(*cause) {
                None if *cause == FailoverCause::Planned => tracing::info!("Planned handover to {to}"),
                None => tracing::info!("{to} is the first primary"),
                Some(why) => tracing::warn!("Failover to {to}: the primary {why}"),
            }
        }
        HaEvent::NoCandidate { why: FailoverBlocker::ForMember(node), .. } => {
            tracing::warn!(
                "No primary: waiting for {}, which may have acknowledged writes that the others lack",
                name(*node)
            );
        }
        HaEvent::NoCandidate { why: FailoverBlocker::ForCandidate, .. } => {
            tracing::warn!("No primary: the nodes in sync have replica-priority 0, hang, or load their data");
        }
        HaEvent::NoCandidate { why: FailoverBlocker::ForFounders, .. } => {
            tracing::info!("No primary yet: waiting for all nodes of the deployment to be ready");
        }
        HaEvent::PossibleLoss { from, .. } => tracing::error!(
            "All nodes with the newest data have restarted: going on from {from}, the best copy there is. Acknowledged \
             writes after it that were in no intact file are lost"
        ),
        HaEvent::Leading { epoch } => tracing::info!("This node is the primary of epoch {epoch}"),
        HaEvent::Following { primary, epoch } => {
            tracing::info!("This node is a replica of {} in epoch {epoch}", name(primary.node));
        }
        HaEvent::Fenced(FenceReason::LeaseLost) => {
            tracing::warn!("Refusing writes: {}", unreachable(view));
        }
        HaEvent::Fenced(FenceReason::Deposed) => {
            tracing::warn!("Refusing writes: another node is the primary now")
        }
        HaEvent::Fenced(FenceReason::HandedOver) => {
            tracing::info!("This node has handed over and takes no more writes")
        }
        HaEvent::HandoverFailed => tracing::warn!("The handover was aborted: this node stays the primary"),
    }
}

/// Logs changes of the format and of the verdict on clocks.
pub(crate) fn log_facts(before: &Topology, after: &Topology) {
    if after.format != before.format {
        tracing::info!("The deployment uses control format {}", after.format.0);
    }
    for node in after.wrong_clocks.difference(&before.wrong_clocks) {
        tracing::warn!(
            "The clock of {} is far from those of the majority. It leads only if no other node can",
            name(after, *node)
        );
    }
    for node in before.wrong_clocks.difference(&after.wrong_clocks) {
        tracing::info!("The clock of {} no longer counts as wrong", name(before, *node));
    }
}

/// Logs that a majority cannot be reached any more, or can be again.
pub(crate) fn log_majority(before: &View, is_lost: bool) {
    match is_lost {
        true => tracing::warn!(
            "No majority: {}. No failover is possible until they are back",
            unreachable(before)
        ),
        false => tracing::info!("A majority of the nodes can be reached again"),
    }
}

/// Describes a completed membership change.
pub(crate) fn regrouped(step: &GroupStep, name: impl Fn(NodeId) -> String) -> String {
    match step {
        GroupStep::End => "The last change of who votes is complete".into(),
        GroupStep::Learn(process, _) => {
            format!("{} is in the deployment, without a vote yet", name(process.node))
        }
        GroupStep::LearnAll(all) => {
            format!("{} more nodes are in the deployment, without a vote yet", all.len())
        }
        GroupStep::Vote(voters) => {
            let names: Vec<String> = voters.iter().map(|node| name(*node)).collect();
            format!("These nodes vote: {}", names.join(", "))
        }
        GroupStep::Remove(node) => format!("{} is not in the deployment any more", name(*node)),
    }
}

/// A node as people know it: by its address.
pub(crate) fn name(topology: &Topology, node: NodeId) -> String {
    let member = topology.members.get(&node);
    member.map_or_else(|| format!("node {:016x}", node.0), |member| member.announcement.clients.clone())
}

fn unreachable(view: &View) -> String {
    // In a large cluster only the Raft leader hears the nodes that do not vote.
    let (now, is_large) = (redoubt_consensus::now(), view.topology.is_large());
    let watched =
        || view.topology.members.keys().filter(|node| !is_large || view.standing.voters.contains(node));
    match watched().filter(|node| view.is_down(**node, now)).count() {
        0 => "too few of the other nodes answer in time".into(),
        count if is_large => format!("{count} of {} voters unreachable", watched().count()),
        count => format!("{count} of {} nodes unreachable", watched().count()),
    }
}

/// Describes the fault of the old primary that caused a failover; `None` if there was no fault.
fn reason(cause: FailoverCause) -> Option<String> {
    Some(match cause {
        FailoverCause::First | FailoverCause::Planned => return None,
        FailoverCause::Silent(span) => format!("was silent for {span}"),
        FailoverCause::Restarted => "has restarted".into(),
        FailoverCause::Forgotten => "is no longer a member".into(),
        FailoverCause::Stalled(span) => format!("has not served its clients for {span}"),
        FailoverCause::Blocked(span) => format!("has reached no replica for {span}"),
        FailoverCause::AllRestarted => "and all nodes in sync have restarted".into(),
        FailoverCause::Unwritable => "cannot write to its disk".into(),
    })
}

/// Logs the progress of bootstrapping a deployment.
pub(crate) fn log_bootstrap(decision: &BootstrapDecision, values: &HaValues, founders: Founders) {
    match decision {
        BootstrapDecision::Wait(heard) if let Founders::Counted(count) = founders => {
            tracing::info!("Waiting for the nodes of the deployment: {heard} of {count} are reachable");
        }
        BootstrapDecision::Wait(heard) => tracing::info!("{}", waiting(*heard, values)),
        BootstrapDecision::Join(_) => tracing::info!("Joining an existing deployment"),
        BootstrapDecision::Initialise(_) => {}
    }
}

fn waiting(heard: usize, values: &HaValues) -> String {
    let named = values.peers.iter().filter(|peer| !values.joining.contains(peer)).count();
    let expect = values.bootstrap_expect;
    let text = format!("Waiting for the nodes of the deployment: {heard} of {expect} are reachable");
    // One name may stand for many nodes, several hardly do.
    if named > 1 && heard >= named && heard < expect {
        return format!("{text}. If there are no more, set 'ha-bootstrap-expect {heard}' on all of them");
    }
    text
}

#[cfg(test)]
mod tests {
    use redoubt_config::Config;

    #[test]
    fn two_nodes_that_wait_for_a_third_are_told_what_to_set() {
        let text = |peers: &str, heard| {
            let config = Config::new().with("ha-peers", peers).expect("a good setting");
            super::waiting(heard, &config.values().ha)
        };
        assert!(
            text("a:1,b:1", 2).ends_with("If there are no more, set 'ha-bootstrap-expect 2' on all of them")
        );
        for (peers, heard) in [("a:1,b:1", 1), ("a:1,b:1,c:1", 2), ("redoubt-nodes:1", 2)] {
            assert!(text(peers, heard).ends_with("of 3 are reachable"), "{peers}");
        }
    }
}
