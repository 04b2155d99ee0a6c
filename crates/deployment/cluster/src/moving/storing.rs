//! The target of a move has the keys in its files before it owns their slots, on every node of its in-sync set. The source asks each
//! of them until it has answered that it does.

use crate::ClusterContext;
use redoubt_client::PeerError;
use redoubt_commands::CommandError;
use redoubt_ha::topology::Topology;
use redoubt_ha::{Epoch, NodeId, Process, ShardId};
use redoubt_node::view::Role;
use redoubt_replication::NodeCommand;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The answers of a node whose append-only file has the log, whose snapshot has it, that is not that far yet, and that has no persistence.
const STORED: &str = "stored";
const SAVED: &str = "saved";
const PENDING: &str = "pending";
const VOLATILE: &str = "volatile";
const NO_PERSISTENCE: &str =
    "the keys are on disk here, and their target has no persistence: give it appendonly or save";
/// The shortest and the longest time between two questions.
const ASK_AGAIN: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));

/// Source and target shard of a slot migration, with their epochs at the time of the decision.
#[derive(Clone, Copy, Debug)]
pub(super) struct MigrationRoute {
    pub(super) from: (ShardId, Epoch),
    pub(super) to: (ShardId, Epoch),
}

/// The arguments of `NodeCommand::Store`.
pub struct StoreRequest {
    shard: ShardId,
    epoch: Epoch,
    offset: Option<u64>,
}

impl StoreRequest {
    /// Reads the words behind the deployment's id.
    pub fn parse(words: &[&[u8]]) -> Option<StoreRequest> {
        let numbers = words.iter().map(|word| str::from_utf8(word).ok()?.parse().ok());
        let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
        let ([shard, epoch] | [shard, epoch, _]) = numbers[..] else { return None };
        Some(StoreRequest { shard: ShardId(shard), epoch: Epoch(epoch), offset: numbers.get(2).copied() })
    }

    /// Has this node store its log, and returns the answer. Blocks for a sync.
    ///
    /// # Errors
    /// When its files cannot be written.
    pub fn answer(&self, context: &ClusterContext) -> Result<String, CommandError> {
        let (view, storage) = (context.ha.view(), &context.replicated);
        let offset = self.offset.unwrap_or_else(|| storage.log.end());
        // An offset means something only in its own stream. The source may have heard of that before this node.
        let is_in_stream = matches!(view.role, Role::Primary { epoch, .. } | Role::Replica { epoch, .. } if epoch == self.epoch)
            && view
                .topology
                .shard_of(view.me.node)
                .is_some_and(|(id, shard)| id == self.shard && shard.is_in_sync(view.me));
        let answer = match () {
            () if !is_in_stream => PENDING,
            () if !storage.is_persistent() => VOLATILE,
            () if storage.store_up_to(offset).map_err(|why| CommandError::owned(format!("ERR {why}")))? => {
                if storage.values().appendonly {
                    STORED
                } else {
                    SAVED
                }
            }
            () => PENDING,
        };
        Ok(format!("{answer} {offset}"))
    }
}

/// The source's record of what the target of one group of slots has stored.
pub(super) struct TargetFiles<'m> {
    context: &'m ClusterContext,
    route: MigrationRoute,
    /// `SlotStream::writes` when the group began, and when the target last stored it.
    began: u64,
    stored: u64,
    /// The processes that have done so, each with its answer, and the time that they took.
    holders: BTreeMap<Process, String>,
    took: Duration,
}

impl<'m> TargetFiles<'m> {
    pub(super) fn new(context: &'m ClusterContext, route: MigrationRoute, writes: u64) -> TargetFiles<'m> {
        TargetFiles {
            context,
            route,
            began: writes,
            stored: writes,
            holders: BTreeMap::new(),
            took: Duration::ZERO,
        }
    }

    /// True if the in-sync set of the target has yet to store the keys that the source's files may have. Snapshots are not expected to
    /// have the changes since the copy was complete. A group without keys is stored too: the target's files may have some from the
    /// time when it last owned the slots.
    pub(super) fn lack(&self, topology: &Topology, writes: u64) -> bool {
        let has_new_holder = self.members(topology).iter().any(|member| !self.holders.contains_key(member));
        // A primary without persistence cannot tell which kind its replicas have.
        let appends = self.context.core.values().appendonly || !self.context.replicated.is_persistent();
        let has_changes = writes != self.stored && appends;
        self.source_stores(topology) && (has_new_holder || has_changes)
    }

    /// True if a node that counts as a copy of the source has persistence, or is not known yet to have none. One that is away still
    /// has its files.
    fn source_stores(&self, topology: &Topology) -> bool {
        let (me, source) = (self.context.ha.view().me.node, &topology.shards[&self.route.from.0]);
        let stores = |node: &NodeId| match *node == me {
            true => self.context.replicated.is_persistent(),
            false => !topology.caches.contains(node),
        };
        source.replicas.difference(&topology.uncounted).chain(source.in_sync.keys()).any(stores)
    }

    /// True if storing once more would mean a snapshot, and the last one took longer than `limit`.
    pub(super) fn saves_too_slowly(&self, limit: Duration) -> bool {
        self.took > limit && !self.holders.values().any(|answer| answer == STORED)
    }

    fn members(&self, topology: &Topology) -> BTreeSet<Process> {
        topology.current_in_sync(&topology.shards[&self.route.to.0]).collect()
    }

    /// Returns when the target's in-sync set has stored all that its primary has answered. Calls `meanwhile` between the questions.
    ///
    /// # Errors
    /// When a node cannot store it or is silent, none has persistence, or `meanwhile` fails.
    pub(super) fn store(
        &mut self,
        writes: u64,
        mut meanwhile: impl FnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let (began, mut offset, mut answers) = (Instant::now(), None, BTreeMap::new());
        loop {
            let view = self.context.ha.view();
            let target = &view.topology.shards[&self.route.to.0];
            if target.epoch != self.route.to.1 || !view.topology.is_current(target.primary) {
                return Err("the other node is not the primary any more".into());
            }
            let mut asked = self.members(&view.topology);
            // The primary names the offset.
            asked.retain(|process| {
                !answers.contains_key(process) && (offset.is_some() || *process == target.primary)
            });
            if asked.is_empty() {
                break;
            }
            let done = answers.len();
            // Beside an append-only file with the last changes, a snapshot without them will do.
            let had = |process: &Process, answer| self.holders.get(process).is_some_and(|had| had == answer);
            let is_appended = self.members(&view.topology).iter().any(|process| had(process, STORED));
            for (process, (answer, reached)) in
                asked.iter().zip(self.ask(&asked, offset)?).filter_map(|(one, answer)| Some((one, answer?)))
            {
                offset.get_or_insert(reached);
                let answer = if is_appended && had(process, SAVED) { SAVED.to_owned() } else { answer };
                answers.extend((answer != PENDING).then_some((*process, answer)));
            }
            if answers.len() == done {
                meanwhile()?;
                std::thread::sleep((began.elapsed() / 4).clamp(ASK_AGAIN.0, ASK_AGAIN.1));
            }
        }
        let ha = &self.context.ha;
        let is_volatile = writes != self.began && answers.values().all(|answer| answer == VOLATILE);
        while is_volatile && self.source_stores(&ha.view().topology) {
            // A replica that has just started counts as persistent until a Raft entry says otherwise.
            if self.context.replicated.is_persistent() || began.elapsed() > ha.view().timing.handover.into() {
                return Err(NO_PERSISTENCE.into());
            }
            meanwhile()?;
            std::thread::sleep(ASK_AGAIN.1);
        }
        (self.stored, self.holders, self.took) = (writes, answers, began.elapsed());
        Ok(())
    }

    /// Returns the answer of each node with its offset; `None` for one that has left the in-sync set meanwhile.
    fn ask(
        &self,
        nodes: &BTreeSet<Process>,
        offset: Option<u64>,
    ) -> Result<Vec<Option<(String, u64)>>, String> {
        let (ha, view, (shard, epoch)) = (&self.context.ha, self.context.ha.view(), self.route.to);
        let numbers =
            Vec::from_iter([shard.0, epoch.0].into_iter().chain(offset).map(|number| number.to_string()));
        let request =
            ha.node_request(NodeCommand::Store, &Vec::from_iter(numbers.iter().map(String::as_bytes)));
        let endpoints = nodes
            .iter()
            .map(|process| view.endpoint(process.node).ok_or("a node of the target has no address"));
        let endpoints: Vec<_> = endpoints.collect::<Result<_, _>>()?;
        let end = Instant::now() + view.timing.handover.into();
        let is_member = |node| ha.view().topology.shards[&shard].in_sync.contains_key(&node);
        let answers = ha.ask_each(endpoints.iter().map(|to| (to.clone(), request.clone())), |node| {
            is_member(node) && Instant::now() < end
        });
        let read = |(to, answer): (&redoubt_node::Endpoint, Result<Vec<u8>, PeerError>)| match answer {
            Err(PeerError::Reply(why)) => {
                Err(format!("{}:{} cannot store the keys: {why}", to.host, to.port))
            }
            Err(_) if ha.wait_for(end.saturating_duration_since(Instant::now()), || !is_member(to.node)) => {
                Ok(None)
            }
            Err(why) => {
                Err(format!("{}:{} does not say that it has stored the keys: {why}", to.host, to.port))
            }
            Ok(text) => {
                let text = String::from_utf8_lossy(&text);
                let answer = text
                    .split_once(' ')
                    .and_then(|(answer, offset)| Some((answer.to_owned(), offset.parse().ok()?)));
                answer.map(Some).ok_or_else(|| format!("{}:{} has answered '{text}'", to.host, to.port))
            }
        };
        endpoints.iter().zip(answers).map(read).collect()
    }
}
