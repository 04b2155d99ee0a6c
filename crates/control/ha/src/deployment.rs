//! All that the nodes agree on through Raft, and the entries that change it.
//!
//! [`DeploymentFacts`] holds the [`Topology`] and the facts beside it, and [`DeploymentEntry`] has their entries. Both are stored with
//! this nesting (docs/decisions/0028-node-protocol.md).

use crate::agreed_layout::{AgreedLayout, LayoutInputs, LayoutSettings};
use crate::ancestry::EpochAncestry;
use crate::entry::{TopologyChange, TopologyEntry, VoidReason};
use crate::event::FailoverCause;
use crate::fact::Fact;
use crate::ids::{Epoch, NodeId, ShardId, ShardPosition};
use crate::quorum_loss::Survivors;
use crate::record::record;
use crate::rules::SafetyRules;
use crate::steps::AutomaticStep;
use crate::topology::{ControlFormat, Topology};
use redoubt_agreement::{AgreedItem, LoginFact};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// The state that all nodes agree on through Raft. Its large parts are shared between its versions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeploymentFacts {
    /// The members, shards, slots, settings and users. A deleted user leaves nothing there.
    pub topology: Arc<Topology>,
    /// The facts that tell an edit of a file from a line that the deployment has had.
    pub logins: Arc<BTreeSet<LoginFact>>,
    /// The newest format of each program that has set `ha-control-format` by a command. It is stored, and no decision reads it.
    pub limit_setters: BTreeSet<ControlFormat>,
    /// The starts of each shard's last epochs.
    epochs: BTreeMap<ShardId, Arc<EpochAncestry>>,
    /// The number of databases of each member that holds data.
    pub databases: BTreeMap<NodeId, usize>,
    /// The number of users that were ever deleted.
    pub user_deletions: u64,
    /// The inputs of a cluster's plan.
    pub(crate) layout: Option<Arc<AgreedLayout>>,
    /// The users that were deleted before the switch to format 4, each until `logins` has a line of it. The oldest builds have recorded
    /// no lines, so only this tells such a user in a file from a new one. No entry's outcome depends on it, because 93318ed2 lacks it.
    pub deleted_earlier: Arc<BTreeSet<String>>,
}

record!(DeploymentFacts { required: 1 topology; optional: 2 logins, 3 limit_setters, 4 epochs, 5 databases, 6 user_deletions, 7 layout, 8 deleted_earlier });

/// An entry of the Raft log. The position of a variant is its number in files, so new ones go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeploymentEntry {
    /// Changes the topology.
    Topology(TopologyEntry),
    /// Adds a fact about logins.
    AddLogin(LoginFact),
    /// Removes a fact about logins.
    RemoveLogin(LoginFact),
    /// A program with this newest format is about to set `ha-control-format`.
    LimitSetter(ControlFormat),
    /// The primary of this epoch has taken over at this position. Void once the shard has another primary.
    EpochStart(ShardId, Epoch, ShardPosition),
    /// This member has so many databases.
    Databases(NodeId, usize),
    /// Creates a user with this name and these rules, for an edit of a file. Void unless `user_deletions` is still this number: another
    /// node may have read the same edit, and a command may have deleted the user since.
    CreateUser(String, String, u64),
    /// Replaces the inputs of a cluster's plan.
    Layout(AgreedLayout),
}

impl DeploymentEntry {
    /// The switch to the newest control format. It is the first entry of a new deployment.
    pub const SWITCH: DeploymentEntry =
        DeploymentEntry::Topology(TopologyEntry::Fact(Fact::Format(ControlFormat::NEWEST)));
}

impl From<Topology> for DeploymentFacts {
    fn from(topology: Topology) -> DeploymentFacts {
        DeploymentFacts { topology: Arc::new(topology), ..DeploymentFacts::default() }
    }
}

impl From<TopologyEntry> for DeploymentEntry {
    fn from(entry: TopologyEntry) -> DeploymentEntry {
        DeploymentEntry::Topology(entry)
    }
}

impl From<Fact> for DeploymentEntry {
    fn from(fact: Fact) -> DeploymentEntry {
        TopologyEntry::Fact(fact).into()
    }
}

/// The reason why an epoch has begun. The stored [`FailoverCause`] has no variant for a takeover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EpochCause {
    /// The cause that the topology names.
    Failover(FailoverCause),
    /// An operator has made the deployment go on without its majority.
    Takeover,
}

impl fmt::Display for EpochCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EpochCause::Failover(cause) => cause.fmt(f),
            EpochCause::Takeover => write!(f, "takeover without a majority"),
        }
    }
}

impl DeploymentFacts {
    /// Applies one committed entry. Every node applies the same entries in the same order and reaches the same facts.
    ///
    /// # Errors
    /// Returns why the entry is void; then nothing has changed.
    pub fn apply(
        &mut self,
        entry: &DeploymentEntry,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        match entry {
            DeploymentEntry::Topology(entry) => return self.change_topology(entry, rules),
            DeploymentEntry::AddLogin(fact) => {
                if let LoginFact::Line(AgreedItem::User(name), _) = fact
                    && self.deleted_earlier.contains(name)
                {
                    Arc::make_mut(&mut self.deleted_earlier).remove(name);
                }
                Arc::make_mut(&mut self.logins).insert(fact.clone());
            }
            DeploymentEntry::RemoveLogin(fact) => _ = Arc::make_mut(&mut self.logins).remove(fact),
            DeploymentEntry::LimitSetter(format) => _ = self.limit_setters.insert(*format),
            DeploymentEntry::EpochStart(shard, epoch, start) => {
                let ancestry = self.epochs.get_mut(shard).filter(|ancestry| ancestry.awaits(*epoch));
                Arc::make_mut(ancestry.ok_or(VoidReason::OldEpoch)?).store_start(*epoch, *start);
            }
            DeploymentEntry::CreateUser(_, _, deletions) if *deletions != self.user_deletions => {
                return Err(VoidReason::UserChanged);
            }
            DeploymentEntry::CreateUser(name, rules_of_user, _) => {
                let entry = TopologyEntry::EditUser {
                    name: name.clone(),
                    former: None,
                    rules: rules_of_user.clone(),
                };
                return self.change_topology(&entry, rules);
            }
            DeploymentEntry::Layout(layout) => self.layout = Some(Arc::new(layout.clone())),
            DeploymentEntry::Databases(node, _) if !self.topology.members.contains_key(node) => {
                return Err(VoidReason::Unknown);
            }
            DeploymentEntry::Databases(node, count) => _ = self.databases.insert(*node, *count),
        }
        Ok(TopologyChange::Settings)
    }

    /// Returns the inputs of the plan for a topology. This node's `own` settings and `is_live` count only until the nodes have agreed on theirs.
    #[must_use]
    pub fn layout_inputs(
        &self,
        topology: &Arc<Topology>,
        own: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> LayoutInputs {
        match &self.layout {
            Some(agreed) => LayoutInputs::agreed(topology, agreed, own),
            None => LayoutInputs::observed(topology, own.resolved(topology, None), is_live),
        }
    }

    /// True until the deployment has switched to the newest control format. A node decides nothing meanwhile, and only elects.
    #[must_use]
    pub fn awaits_switch(&self) -> bool {
        self.topology.format < ControlFormat::NEWEST
    }

    fn change_topology(
        &mut self,
        entry: &TopologyEntry,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        if matches!(entry, TopologyEntry::Fact(Fact::Nothing)) {
            return Ok(TopologyChange::Settings);
        }
        let topology = Arc::make_mut(&mut self.topology);
        if let TopologyEntry::Automatic { step: AutomaticStep::MoveSlots(plan, versions), .. } = entry
            && self.layout.as_ref().is_some_and(|layout| !layout.assigns(plan.slots, plan.to.0))
        {
            return topology.refuse_move(plan, *versions);
        }
        let users = topology.users.len();
        let change = topology.apply(entry, rules)?;
        if topology.format < ControlFormat::V4 {
            return Ok(change);
        }
        match change {
            TopologyChange::Primary(id) => {
                let shard = &topology.shards[&id];
                Arc::make_mut(self.epochs.entry(id).or_default()).begin(shard.epoch, shard.cause);
            }
            // A user without rules is deleted.
            TopologyChange::Settings => {
                let deleted = Vec::from_iter(topology.users.extract_if(.., |_, rules| rules.is_empty()));
                if matches!(entry, TopologyEntry::Fact(Fact::Format(_))) {
                    Arc::make_mut(&mut self.deleted_earlier)
                        .extend(deleted.into_iter().map(|(name, _)| name));
                }
                self.user_deletions += users.saturating_sub(topology.users.len()) as u64;
            }
            _ => self.forget_former_members(),
        }
        Ok(change)
    }

    /// Drops the facts about nodes that are no members, and about shards that have none.
    fn forget_former_members(&mut self) {
        let topology = &self.topology;
        self.databases.retain(|node, _| topology.members.contains_key(node));
        self.epochs.retain(|id, _| topology.shards.get(id).is_some_and(|shard| !shard.replicas.is_empty()));
    }

    /// Goes on with these nodes alone, because an operator has given up the majority.
    pub fn take_over(&mut self, left: &Survivors) {
        // No majority is left to commit the switch. The entry is void if it has happened.
        _ = self.apply(&DeploymentEntry::SWITCH, SafetyRules::default());
        Arc::make_mut(&mut self.topology).keep_only(left);
        for id in self.topology.shards.keys() {
            Arc::make_mut(self.epochs.entry(*id).or_default()).take_over();
        }
        self.forget_former_members();
    }

    /// Returns the reason why the present epoch of a shard has begun.
    #[must_use]
    pub fn cause(&self, id: ShardId) -> Option<EpochCause> {
        let shard = self.topology.shards.get(&id)?;
        let is_takeover = self.ancestry(id).is_some_and(|ancestry| ancestry.is_takeover(shard.epoch));
        Some(if is_takeover { EpochCause::Takeover } else { EpochCause::Failover(shard.cause) })
    }

    pub(crate) fn ancestry(&self, id: ShardId) -> Option<&EpochAncestry> {
        self.epochs.get(&id).map(|ancestry| &**ancestry)
    }

    /// True if the primary of this epoch gets no lease, because the start of its epoch is not stored yet.
    pub(crate) fn awaits_start(&self, id: ShardId, epoch: Epoch) -> bool {
        self.ancestry(id).is_some_and(|ancestry| ancestry.awaits(epoch))
    }
}
