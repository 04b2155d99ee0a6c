//! Follows an orchestrator that says how many nodes there are to be. All of them begin the deployment together, and those that
//! are no longer wanted leave it for good before they stop (`redoubt_ha::departure`).

pub(crate) mod workload_reports;

use crate::FailoverContext;
use crate::orchestration::workload_reports::{NodeWorkload, PeerReports};
use redoubt_ha::NodeId;
use redoubt_ha::departure::{Departure, DepartureStep, mark};
use redoubt_ha::entry::TopologyEntry;
use redoubt_locks::Mutex;
use redoubt_node::Founders;
use redoubt_node::{Ha, Request, View};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::{Duration, Instant};

/// Time between two questions of the Raft leader, and of a node that begins or stops.
const ASK_LEADING: Duration = Duration::from_secs(2);
const ASK_URGENTLY: Duration = Duration::from_millis(500);
/// Time between two looks at the view, of a node that runs and of one that stops.
const POLL_RUNNING: Duration = Duration::from_millis(250);
const POLL_STOPPING: Duration = Duration::from_millis(5);
/// Time for which a stop waits for an answer, unless the others need this node. Well below the shortest usual grace period.
const ANSWER_MAX: Duration = Duration::from_secs(15);
/// Time after which a node that still cannot stop says why.
const COMPLAINT: Duration = Duration::from_secs(10);

/// The program that starts and stops the nodes, such as Kubernetes.
pub trait Orchestrator: Send {
    /// Returns the workload of this node; `None` if it is being deleted.
    ///
    /// # Errors
    /// When the orchestrator does not say. The text is for the log.
    fn workload(&mut self) -> Result<Option<NodeWorkload>, String>;

    /// Called after `workload` for as long as this node belongs to no deployment.
    fn awaits_founders(&mut self) {}

    /// True if the orchestrator says that the account of the nodes was deleted, which happens when their workload is.
    fn is_revoked(&self) -> bool {
        false
    }
}

impl NodeWorkload {
    /// Splits an announced address into its ordinal and the rest.
    fn ordinal<'a>(&self, address: &'a str) -> Option<(u64, &'a str)> {
        let numbered = address.strip_prefix(&self.name)?.strip_prefix('-')?;
        let (digits, rest) = numbered.split_at(numbered.find(['.', ':'])?);
        Some((digits.parse().ok()?, rest))
    }

    /// True if the node at `address` is of the same workload as the one at `own`, and is no longer wanted.
    fn is_surplus(&self, address: &str, own: &str) -> bool {
        let both = self.ordinal(address).zip(self.ordinal(own));
        both.is_some_and(|((ordinal, rest), (_, own))| rest == own && !self.ordinals.contains(&ordinal))
    }
}

/// The state of a whole server, as `Handle::shared` returns it.
pub trait FailoverHost {
    /// Returns `None` unless failover is on.
    fn failover_context(&self) -> Option<&Arc<FailoverContext>>;
}

/// The orchestrator and its last answer.
struct WorkloadState {
    orchestrator: Box<dyn Orchestrator>,
    /// `None` if no node is to stay, or nothing is known.
    workload: Option<NodeWorkload>,
    asked: Option<Instant>,
    error: Option<String>,
    /// The start of this node's stop, from which on it asks the others too.
    stops_since: Option<Instant>,
    peers: PeerReports,
    /// True if the last question got an answer, from the orchestrator or from another node.
    is_answered: bool,
}

/// Keeps the members of the deployment in step with a workload.
pub struct WorkloadFollower {
    context: Arc<FailoverContext>,
    state: Mutex<WorkloadState>,
}

impl WorkloadFollower {
    /// Starts the thread that asks the orchestrator. It ends with the server, which must be a node.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(
        server: &Arc<impl FailoverHost>,
        orchestrator: Box<dyn Orchestrator>,
    ) -> std::io::Result<Arc<WorkloadFollower>> {
        let context = server
            .failover_context()
            .ok_or_else(|| std::io::Error::other("only a node follows a workload"))?;
        let state = Mutex::new(WorkloadState {
            orchestrator,
            workload: None,
            asked: None,
            error: None,
            stops_since: None,
            peers: PeerReports::default(),
            is_answered: false,
        });
        let follower = Arc::new(WorkloadFollower { context: Arc::clone(context), state });
        let own = Arc::clone(&follower);
        redoubt_threads::spawn("workload", move || {
            while !*own.context.server.stop.borrow() {
                own.reconcile();
                std::thread::sleep(POLL_RUNNING);
            }
        })?;
        Ok(follower)
    }

    fn ha(&self) -> &Ha {
        &self.context.ha
    }

    fn reconcile(&self) {
        let (mut state, view) = (self.state.lock(), self.ha().view());
        let is_wanted = self.context.workload.lock().is_wanted;
        state.stops_since = None;
        if is_wanted || view.topology.shards.is_empty() {
            self.ask(&mut state, ASK_URGENTLY);
        } else if view.standing.leads || state.asked.is_none() {
            self.ask(&mut state, ASK_LEADING);
        }
        if self.ha().leaves_for_good.load(Relaxed) {
            return;
        }
        if view.topology.departure_of(view.me.node) == Some(Departure::Replaced) {
            // The stop was taken back, or the disk has outlived it.
            self.propose(mark(view.me.node, None));
        }
        self.take_steps(&view, false);
    }

    /// Asks the orchestrator if the last time was `every` ago, and marks the members that it no longer wants.
    fn ask(&self, state: &mut WorkloadState, every: Duration) {
        if state.asked.is_some_and(|asked| asked.elapsed() < every) {
            return;
        }
        // Before the question: a node that joins after it may be wanted by then.
        let view = self.ha().view();
        let answer = self.find_workload(state, &view);
        (state.asked, state.is_answered) = (Some(Instant::now()), answer.is_some());
        let Some(workload) = answer else { return self.ha().set_founders(Founders::Unknown) };
        let workload = workload.filter(|workload| !workload.ordinals.is_empty());
        let founders = workload.as_ref().map(|workload| Founders::Counted(workload.founders));
        self.ha().set_founders(founders.unwrap_or(Founders::Unknown));
        if view.cluster.is_none() {
            state.orchestrator.awaits_founders();
        }
        if let (Some(own), false) = (&view.own, view.is_cut_off || view.is_witness()) {
            let is_surplus =
                |address: &str| workload.as_ref().is_some_and(|all| all.is_surplus(address, &own.peers));
            view.topology.marks_for(is_surplus).into_iter().for_each(|entry| _ = self.propose(entry));
        }
        state.workload = workload;
    }

    /// Returns the answer of the orchestrator, or for a node that stops a fresh one to another node; `None` if there is neither.
    fn find_workload(&self, state: &mut WorkloadState, view: &View) -> Option<Option<NodeWorkload>> {
        let began = Instant::now();
        self.context.workload.lock().is_wanted = false;
        let error = match state.orchestrator.workload() {
            Ok(workload) => {
                self.context.workload.lock().answer = workload.clone().map(|workload| (began, workload));
                state.error = None;
                return Some(workload);
            }
            Err(error) => error,
        };
        if state.error.replace(error.clone()).as_ref() != Some(&error) {
            tracing::warn!("The number of nodes is not known: {error}");
        }
        let (age, own) =
            (state.stops_since?.elapsed().min(began.elapsed() + ASK_LEADING), view.own.as_ref()?);
        state
            .peers
            .ask(self.ha(), age)
            .into_iter()
            .find(|workload| view.is_witness() || workload.ordinal(&own.peers).is_some())
            .map(Some)
    }

    /// Returns true if the entry has been applied and was not void. One that fails is decided anew.
    fn propose(&self, entry: TopologyEntry) -> bool {
        self.ha().request_blocking(|done| Request::Decide { entry, done }).is_ok()
    }

    /// Takes the next step of each marked node for which this one acts: itself, and on the Raft leader those that are silent.
    /// A node that runs keeps its copy until it `stops`, because its clients are served until then. Returns true once this node is
    /// forgotten.
    fn take_steps(&self, view: &View, stops: bool) -> bool {
        let now = redoubt_consensus::now();
        let is_live = |node: NodeId| !view.is_down(node, now);
        for (node, _) in view.topology.departures().filter(|_| !view.is_cut_off && view.standing.settled) {
            let is_me = node == view.me.node;
            let plan = self.ha().layout(view, &self.context.server.values());
            match plan.departure_step(node, &view.standing.voters, is_live) {
                DepartureStep::HandOver(successors) if is_me => {
                    let _ = successors.into_iter().find(|to| self.ha().fail_over(Some(*to)).is_ok());
                }
                DepartureStep::Propose(entry) if is_me && stops => {
                    let is_last = matches!(entry, TopologyEntry::Forget { .. });
                    return self.propose(entry) && is_last;
                }
                DepartureStep::Propose(entry) if view.standing.leads && !is_live(node) => {
                    _ = self.propose(entry)
                }
                _ => {}
            }
        }
        false
    }

    /// Blocks until this node may stop, while it goes on serving. A node that will not come back with its data leaves the
    /// deployment for good, and any other waits for those that do. Only `is_hurried` or the orchestrator ends the wait early.
    pub fn prepare_stop(&self, is_hurried: impl Fn() -> bool) {
        let (mut state, mut complained) = (self.state.lock(), Instant::now());
        let (began, mut is_answered) = (Instant::now(), false);
        (state.asked, state.stops_since) = (None, Some(began));
        while !is_hurried() {
            self.ask(&mut state, ASK_URGENTLY);
            is_answered |= state.is_answered;
            let view = self.ha().view();
            // A node that is merely silent may be running, and may need this copy.
            let is_uninstalled =
                state.orchestrator.is_revoked() && state.peers.may_stay(&view).next().is_none();
            if is_uninstalled || !view.topology.members.contains_key(&view.me.node) {
                return;
            }
            // If all nodes stop and keep their disks, nobody is left to miss this one.
            let is_missed = state.peers.need_this_node(&view)
                && (state.peers.may_stay(&view).next().is_some()
                    || state.workload.as_ref().is_none_or(|workload| !workload.keeps_disks));
            let obstacle = state.workload.as_ref().and_then(|workload| self.obstacle(workload));
            let is_unknown = !is_answered
                && !self.ha().leaves_for_good.load(Relaxed)
                && (is_missed || began.elapsed() < ANSWER_MAX);
            let Some(why) = obstacle.or(is_unknown.then_some("it is not known whether it will come back"))
            else {
                return;
            };
            if complained.elapsed() > COMPLAINT {
                complained = Instant::now();
                let plan = self.ha().layout(&view, &self.context.server.values());
                let detail = plan.obstacle().or_else(|| plan.summary()).map(|text| format!(" ({text})"));
                tracing::warn!("This node does not stop yet: {why}{}", detail.unwrap_or_default());
            }
            std::thread::sleep(POLL_STOPPING);
        }
    }

    /// Lets this node join again if it was forgotten, after a stop that has failed.
    pub fn cancel_stop(&self) {
        self.ha().leaves_for_good.store(false, Release);
    }

    /// Takes the next step towards this node's stop. Returns the reason why it cannot stop yet, if any.
    fn obstacle(&self, workload: &NodeWorkload) -> Option<&'static str> {
        let (view, now) = (self.ha().view(), redoubt_consensus::now());
        let (me, topology) = (view.me.node, &view.topology);
        if !topology.members.contains_key(&me) {
            return None;
        }
        let is_surplus =
            |address: &str| view.own.as_ref().is_some_and(|own| workload.is_surplus(address, &own.peers));
        let is_removed = is_surplus(&topology.members[&me].announcement.peers);
        // A witness stops together with a server at each rollout, so it gives its vote up first.
        let comes_back = workload.keeps_disks && !view.is_witness();
        if !is_removed && (comes_back || !self.can_be_replaced(&view, workload)) {
            self.take_steps(&view, false);
            let mut others = topology.members.iter().filter(|(node, _)| !view.is_down(**node, now));
            let leaves = others.any(|(_, member)| is_surplus(&member.announcement.peers));
            return (leaves && !view.is_cut_off)
                .then_some("other nodes are leaving for good, and need this one");
        }
        if !self.ha().leaves_for_good.swap(true, Release) {
            tracing::info!(
                "This node will not come back with its data: it leaves the deployment before it stops"
            );
        }
        if view.is_cut_off {
            let why = "it has all data, and no majority. If the others have lost their disks, send it CLUSTER FAILOVER TAKEOVER";
            return topology.counts_as_copy(me).then_some(why);
        }
        if !is_removed && topology.departure_of(me).is_none() {
            self.propose(mark(me, Some(Departure::Replaced)));
        }
        (!self.take_steps(&view, true))
            .then_some("the nodes that stay have not taken over its data and its vote")
    }

    /// True if another node can hold this one's data while its successor starts.
    fn can_be_replaced(&self, view: &View, workload: &NodeWorkload) -> bool {
        let shards = view.topology.shards.values().filter(|shard| !shard.replicas.is_empty()).count();
        shards > 0 && workload.ordinals.end - workload.ordinals.start >= 2 * shards as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_of_the_same_workload_are_surplus() {
        let workload = NodeWorkload { name: "db".into(), ordinals: 0..3, founders: 3, keeps_disks: true };
        let is_surplus = |address| workload.is_surplus(address, "db-0.db-nodes.shop.svc:16379");
        assert!(is_surplus("db-3.db-nodes.shop.svc:16379") && is_surplus("db-10.db-nodes.shop.svc:16379"));
        for other in
            ["db-2.db-nodes.shop.svc:16379", "db-3.db-nodes.bank.svc:16379", "db-x-3.a:1", "10.0.0.3:16379"]
        {
            assert!(!is_surplus(other), "{other}");
        }
    }
}
