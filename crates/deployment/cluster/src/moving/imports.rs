//! The target side of slot migrations, and cleanup of keys left in slots of other shards.

use super::task::{MigrationState, MigrationTask};
use crate::ClusterContext;
use redoubt_commands::CommandError;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::background::foreign_keys::{filled_slots, remove_slice};
use redoubt_engine::client::{Client, flag};
use redoubt_engine::commit::drain::FlushHold;
use redoubt_ha::Fact;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::slot_move::{MoveOutcome, SlotMove};
use redoubt_ha::topology::Topology;
use redoubt_locks::Mutex;
use redoubt_node::Ha;
use redoubt_node::slots::REPLACED;
use redoubt_replication::NodeCommand;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The last word of `slots-end` if the slots have not moved, and never will by what was sent.
pub const VOID: &str = "void";

/// Error of an import whose source has disconnected.
const GIVEN_UP: &str =
    "Connection lost to source. Check CLUSTER GETSLOTMIGRATIONS on the source node for more information.";

/// Error for a new import of slots whose earlier import is complete, and may still be committed through Raft.
const UNDECIDED: &str = "ERR the outcome of an earlier move of these slots is not known yet";

/// Time to wait for a pending change of owner after the source has disconnected.
const GRACE: Duration = Duration::from_secs(5);
/// Time between two attempts to remove keys while writes are paused.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The slot migrations into this node that are running or whose outcome is open.
#[derive(Default)]
pub struct SlotImports {
    pub(crate) all: Mutex<Vec<SlotImport>>,
}

/// The target's record of one incoming slot migration: the source primary's connection, the planned move, and when the
/// source left.
pub(crate) struct SlotImport {
    client: Arc<Client>,
    plan: SlotMove,
    /// The move that the import belongs to.
    task: Arc<MigrationTask>,
    /// Time at which the source left without ending the import, or was last asked for its outcome.
    left: Option<Instant>,
    /// True if this node has since caught up with all earlier Raft decisions.
    is_settled: bool,
    /// Set once the source may propose the change of owner.
    seal: Option<FlushHold>,
}

impl SlotImport {
    fn overlaps(&self, (first, last): SlotBounds) -> bool {
        self.plan.slots.0 <= last && first <= self.plan.slots.1
    }

    fn is_from(&self, client: u64) -> bool {
        self.client.id == client && self.left.is_none()
    }

    fn is_due(&self) -> bool {
        self.left.is_some_and(|left| left.elapsed() > GRACE)
    }

    /// True if the outcome of the migration is final. Until then the imported keys are kept: a partitioned source may
    /// still commit the migration when it is back.
    fn is_over(&self, topology: &Topology) -> bool {
        self.is_settled && self.plan.verdict(topology) != MoveOutcome::Open
    }
}

/// True if one of the two shards has had another primary since this move was planned. Unlike `MoveOutcome::Void`, that is certain
/// also on a node that has yet to apply some Raft entries.
fn is_outdated(plan: &SlotMove, topology: &Topology) -> bool {
    [plan.from, plan.to]
        .iter()
        .any(|(id, epoch)| topology.shards.get(id).is_some_and(|shard| shard.epoch > *epoch))
}

/// Returns the reason why the target must not empty and fill the slots of this move. The request may be late, or come from a
/// former primary.
fn obstacle(imports: &[SlotImport], plan: &SlotMove, topology: &Topology) -> Option<&'static str> {
    let may_commit = |import: &SlotImport| import.seal.is_some() && !is_outdated(&import.plan, topology);
    if (plan.slots.0..=plan.slots.1).any(|slot| topology.owner_of(slot) == Some(plan.to.0)) {
        Some("ERR this node already owns some of the slots")
    } else if is_outdated(plan, topology) {
        Some("ERR one of the two shards has another primary")
    } else if imports.iter().any(|import| import.overlaps(plan.slots) && may_commit(import)) {
        Some(UNDECIDED)
    } else {
        None
    }
}

/// Adds an import, and cuts off the other clients that fill the same slots. Returns true if there were any.
pub(crate) fn add_import(
    imports: &mut Vec<SlotImport>,
    client: &Arc<Client>,
    plan: SlotMove,
    task: Arc<MigrationTask>,
) -> bool {
    abandon(imports, client.id);
    imports.retain(|import| import.left.is_none() || import.plan != plan);
    let replaces = cut_off(imports, plan.slots);
    imports.push(SlotImport {
        client: Arc::clone(client),
        plan,
        task,
        left: None,
        is_settled: false,
        seal: None,
    });
    replaces
}

/// Cuts off the clients that fill any of these slots, and marks their imports as left. Returns true if there were any.
fn cut_off(imports: &mut [SlotImport], slots: SlotBounds) -> bool {
    let mut has_any = false;
    for import in imports.iter_mut().filter(|import| import.left.is_none() && import.overlaps(slots)) {
        import.client.set(flag::CUT_OFF, true);
        import.left = Some(Instant::now());
        has_any = true;
    }
    has_any
}

/// Marks the client's imports as left, with unknown outcome.
fn abandon(imports: &mut [SlotImport], client: u64) {
    let live = imports.iter_mut().filter(|import| import.is_from(client));
    live.for_each(|import| import.left = Some(Instant::now()));
}

impl SlotImports {
    /// Starts an import from this client. Returns true if another client was importing the same slots: its unread data
    /// is older and must not overwrite the new.
    ///
    /// # Errors
    /// When the keys that this node has in the slots may be the only ones.
    pub fn try_begin(
        &self,
        ha: &Ha,
        client: &Arc<Client>,
        plan: SlotMove,
        task: Arc<MigrationTask>,
    ) -> Result<bool, CommandError> {
        // The topology is read under the lock: a sealed import is removed only after the topology shows its outcome.
        let mut imports = self.all.lock();
        if let Some(why) = obstacle(&imports, &plan, &ha.view().topology) {
            if why == UNDECIDED {
                // The sealed import may have lost its connection without a close. It keeps its seal until `settle` has asked the source.
                cut_off(&mut imports, plan.slots);
            }
            task.fail(MigrationState::Failed, why);
            return Err(CommandError::text(why));
        }
        Ok(add_import(&mut imports, client, plan, task))
    }

    /// Removes the keys that an earlier move has left in the slots of this client's import. Waits while writes are paused.
    ///
    /// # Errors
    /// When another import takes the slots meanwhile, or this node ceases to be the primary.
    pub fn remove_leftovers(
        &self,
        context: &ClusterContext,
        client: u64,
        slots: SlotBounds,
    ) -> Result<(), CommandError> {
        let remove_some = |slot| {
            let imports = self.all.lock();
            let own = imports.iter().find(|import| import.is_from(client)).ok_or(REPLACED)?;
            match obstacle(&imports, &own.plan, &context.ha.view().topology) {
                Some(why) => Err(CommandError::text(why)),
                None => Ok(remove_slice(&context.core, slot, false)),
            }
        };
        let filled = || filled_slots(&context.core, |slot| (slots.0..=slots.1).contains(&slot));
        let mut left = announced(context, filled());
        loop {
            for slot in left {
                while remove_some(slot)? {}
            }
            left = filled();
            if left.is_empty() {
                return Ok(());
            }
            if !context.ha.gate.is_serving() || *context.core.stop.borrow() {
                return Err(CommandError::text("ERR this node is not the primary any more"));
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Keeps the hold until the outcome of this client's import is known. False if the client has none any more.
    pub(super) fn seal(&self, client: u64, hold: FlushHold) -> bool {
        let mut imports = self.all.lock();
        let import =
            imports.iter_mut().find(|import| import.is_from(client) && !import.client.has(flag::CUT_OFF));
        import.map(|import| import.seal = Some(hold)).is_some()
    }

    /// Ends an import. `have_come`: its slots belong to this node's shard now.
    pub fn end(&self, client: u64, have_come: bool) {
        let mut imports = self.all.lock();
        for import in imports.iter().filter(|import| import.is_from(client)) {
            let (task, (first, last)) = (&import.task, import.plan.slots);
            if have_come {
                task.has_moved(u64::from(last - first) + 1);
            }
            match have_come {
                true if task.left() == 0 => task.enter(MigrationState::Success, String::new()),
                true => {}
                false => task.fail(MigrationState::Failed, GIVEN_UP),
            }
        }
        imports.retain(|import| !import.is_from(client));
    }

    /// Fails the imports of a client that has disconnected.
    pub fn leave(&self, client: u64) {
        let mut imports = self.all.lock();
        let live = imports.iter().filter(|import| import.is_from(client));
        live.for_each(|import| import.task.fail(MigrationState::Failed, GIVEN_UP));
        abandon(&mut imports, client);
    }

    /// Cancels this import and cuts off the clients that send its data.
    pub(super) fn refuse(&self, task: &Arc<MigrationTask>) {
        for import in self.all.lock().iter().filter(|import| Arc::ptr_eq(&import.task, task)) {
            import.client.set(flag::CUT_OFF, true);
        }
        task.fail(MigrationState::Cancelled, "");
    }

    /// True if an interrupted import is ready to be resolved.
    fn are_due(&self, topology: &Topology) -> bool {
        self.all.lock().iter().any(|import| import.is_due() || import.is_over(topology))
    }

    /// Removes the imports whose source has disconnected, once their outcome is certain.
    fn settle(&self, context: &Arc<ClusterContext>) {
        let ha = &context.ha;
        let name = |import: &SlotImport| (import.client.id, import.plan, import.left);
        let due: Vec<_> = self.all.lock().iter().filter(|import| import.is_due()).map(name).collect();
        let is_new = self.all.lock().iter().any(|import| !import.is_settled && due.contains(&name(import)));
        let is_known = !is_new || knows_all(context);
        let given_up: Vec<_> = due.iter().filter(|(_, plan, _)| source_keeps(context, plan)).collect();
        let (view, mut imports) = (ha.view(), self.all.lock());
        imports.retain(|import| !given_up.contains(&&name(import)));
        for import in imports.iter_mut().filter(|import| is_known && due.contains(&name(import))) {
            (import.is_settled, import.left) = (true, Some(Instant::now()));
        }
        imports.retain(|import| !import.is_over(&view.topology));
    }
}

/// True if the source confirms that it serves the slots of an open move. It has given the move up then, because it holds
/// them from the seal until the outcome is known.
fn source_keeps(context: &Arc<ClusterContext>, plan: &SlotMove) -> bool {
    let view = Some(context.ha.view()).filter(|view| plan.verdict(&view.topology) == MoveOutcome::Open);
    let source = view.and_then(|view| view.endpoint(view.topology.shards.get(&plan.from.0)?.primary.node));
    let numbers = [plan.from.0.0, plan.from.1.0, plan.slots.0.into()].map(|number| number.to_string());
    let link = source.and_then(|source| context.ha.peers.connect_blocking(&source).ok());
    let words = numbers.each_ref().map(String::as_bytes);
    link.is_some_and(|mut link| link.run(&NodeCommand::SlotsKept.request(&words)).is_ok())
}

/// Commits a no-op entry and waits until it is applied here, so that this node knows all earlier decisions.
fn knows_all(context: &ClusterContext) -> bool {
    let ha = &context.ha;
    let Ok(index) = ha.commit_blocking(TopologyEntry::Fact(Fact::Nothing)) else { return false };
    ha.wait_for(GRACE, || ha.applied() >= index)
}

/// Removes keys in slots that another shard has, in the background if there are any.
pub fn clean(context: &Arc<ClusterContext>) {
    let ha = &context.ha;
    let imports = context.migrations.imports();
    let is_needed = || imports.are_due(&ha.view().topology) || !foreign_slots(context).is_empty();
    if !ha.gate.is_serving()
        || context.core.slots.is_none()
        || !is_needed()
        || context.core.background.is_busy("slots-clean")
    {
        return;
    }
    let own = Arc::clone(context);
    context.core.in_background("slots-clean", move || {
        own.migrations.imports().settle(&own);
        announced(&own, foreign_slots(&own)).into_iter().for_each(|slot| clean_slot(&own, slot));
    });
}

fn foreign_slots(context: &ClusterContext) -> Vec<u16> {
    match context.core.keyspace.hidden().is_empty() {
        true => Vec::new(),
        false => filled_slots(&context.core, |slot| context.core.keyspace.hidden().has(slot)),
    }
}

/// Announces in the replication stream that the keys of these slots will be deleted, and returns the slots. A replica may apply
/// the Raft entry of the move later than the deletions.
pub(crate) fn announced(context: &ClusterContext, slots: Vec<u16>) -> Vec<u16> {
    if !slots.is_empty() {
        context.replicated.replication.announce_removal(&context.replicated, context.ha.received());
    }
    slots
}

/// Removes the keys of a slot in batches, checking before each that the slot is not being imported again.
fn clean_slot(context: &ClusterContext, slot: u16) {
    let leads = || context.ha.gate.is_serving();
    loop {
        let imports = context.migrations.imports().all.lock();
        let is_foreign = context.core.keyspace.hidden().has(slot) && leads();
        if !is_foreign
            || imports.iter().any(|import| import.overlaps((slot, slot)))
            || !remove_slice(&context.core, slot, false)
        {
            return;
        }
    }
}
