//! Choice of the node that gets commands on keys of a hash slot.

use crate::ForwardingContext;
use crate::routing::client_modes::ForwardingState;
use crate::routing::placement::{CallTraits, Placement};
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_config::{ClusterValues, Values};
use redoubt_engine::admission::errors::READ_ONLY;
use redoubt_engine::session::Session;
use redoubt_node::slots::{REPLACED, UNSERVED, check_unflushed};
use redoubt_node::{Endpoint, Route, View};
use redoubt_node::{name_of, told_host};

/// The kind of access that a command needs to a slot.
#[derive(Clone, Copy, Debug, Default)]
struct SlotAccess {
    /// True if the command writes keys.
    writes: bool,
    /// The client reads from replicas, too.
    reads_here: bool,
    /// True if the command uses the slot's sharded channels, not its keys.
    has_channel: bool,
}

const DOWN: &str = "CLUSTERDOWN The cluster is down";
const ONLY_READS: &str = "CLUSTERDOWN The cluster is down and only accepts read commands";
const WATCHED_IN_OTHER_SHARD: CommandError =
    CommandError::text("CROSSSLOT Keys in request and watched keys are in different shards");
/// The answer to a command that has waited too long for a primary of its shard.
pub(crate) const LATE: CommandError = CommandError::text("CLUSTERDOWN The slot's shard has no primary yet");

/// Places a command on a slot that is moving: the source's stream runs here, and clients wait while the slot changes hands. `None`:
/// it goes where the slot's commands go.
///
/// # Errors
/// The reason for a refusal.
pub(crate) fn place_while_moving(
    context: &ForwardingContext,
    state: &ForwardingState,
    session: &Session,
    slot: u16,
) -> Result<Option<Placement>, CommandError> {
    if state.filled.is_some() && session.is_cut_off() {
        return Err(REPLACED);
    }
    if state.filled.is_some_and(|(first, last)| (first..=last).contains(&slot)) {
        check_unflushed(&context.core, state.flushes_before)?;
        return if context.ha.gate.is_serving() { Ok(Some(Placement::Here)) } else { Err(READ_ONLY) };
    }
    Ok(context.core.slots.as_ref().filter(|slots| slots.is_held(slot)).map(|_| Placement::Wait))
}

/// Returns the node for a command on keys of this slot.
///
/// # Errors
/// When nobody could run it, because keys of another shard are watched.
pub(crate) fn slot_route(
    context: &ForwardingContext,
    state: &ForwardingState,
    session: &Session,
    (command, call): (&Command, CallTraits),
    (view, slot): (&View, u16),
    values: &Values,
) -> Result<Route, CommandError> {
    let forwards = state.forwards(session.client(), values);
    // An EXEC that is forwarded can only check keys that are watched on the primary.
    let watches_there = call.is_watch && forwards;
    let intent = SlotAccess {
        // A message to a shard's channel goes the way of its writes.
        writes: call.needs.intersects(Needs::WRITE)
            || matches!(command.spec.run, Run::Engine(EngineOp::Spublish)),
        reads_here: state.reads_replica(session, view) && !watches_there && has_kept_keys(context, slot),
        has_channel: command.spec.flags.has(Flags::PUBSUB),
    };
    if !keeps_to_watched(state, session, (call, forwards), (view, slot)) {
        return Err(WATCHED_IN_OTHER_SHARD);
    }
    // The view may be older than a handover of the slot. Only the open slots, which a drain follows, let a write run here.
    let serves = context.core.has_slot(slot) && context.ha.gate.is_serving();
    Ok(direct(view, &values.ha.cluster, serves, slot, intent))
}

/// False if this replica may have removed the keys of a slot that its view still counts as its own.
fn has_kept_keys(context: &ForwardingContext, slot: u16) -> bool {
    let core = &context.core;
    core.slots.as_ref().is_some_and(|slots| slots.knows_removals_at(context.ha.applied()))
        && !core.keyspace.hidden().has(slot)
}

/// True unless a WATCH or EXEC is for another shard than the keys already watched, here or on another node. Only that shard can
/// check them.
fn keeps_to_watched(
    state: &ForwardingState,
    session: &Session,
    (call, forwards): (CallTraits, bool),
    (view, slot): (&View, u16),
) -> bool {
    let (watches, owner) = (session.transaction(), view.topology.owner_of(slot));
    let remote = state.watched.filter(|_| watches.has_remote_watches());
    // A client that is redirected takes its next WATCH to the other node. A watched key that has left counts as changed.
    let local = watches.watched_slots().filter(|slot| forwards && view.has_slot(*slot));
    !(call.is_exec || call.is_watch)
        || remote.into_iter().chain(local).all(|watched| view.topology.owner_of(watched) == owner)
}

/// The error that sends a client to the node that has a slot.
pub(crate) fn redirection(view: &View, slot: u16, to: &Endpoint, values: &Values) -> String {
    let name = name_of(&view.topology, to.node);
    let host = told_host(&to.host, name, values.ha.cluster.preferred_endpoint_type).unwrap_or_default();
    format!("MOVED {slot} {host}:{}", to.port)
}

/// Returns the MOVED error for a client blocked on a slot that now belongs to another shard.
pub fn moved(context: &ForwardingContext, slot: u16) -> Option<String> {
    let view = context.ha.view();
    let owner = view.topology.owner_of(slot)?;
    let shard = view.topology.shards.get(&owner).filter(|shard| !shard.replicas.contains(&view.me.node))?;
    Some(redirection(&view, slot, &view.endpoint(shard.primary.node)?, &context.core.values()))
}

fn direct(view: &View, values: &ClusterValues, serves: bool, slot: u16, intent: SlotAccess) -> Route {
    if view.is_starting() {
        return Route::Wait;
    }
    let now = redoubt_consensus::now();
    let Some(owner) = view.topology.owner_of(slot) else { return Route::Down(UNSERVED) };
    let Some(shard) = view.topology.shards.get(&owner) else { return Route::Down(UNSERVED) };
    let is_ours = shard.replicas.contains(&view.me.node);
    if view.is_cut_off || (values.require_full_coverage && !view.is_covered(now, values.node_timeout)) {
        return match intent {
            SlotAccess { has_channel: true, .. } if values.allow_pubsubshard_when_down && is_ours => {
                Route::Local
            }
            SlotAccess { has_channel: true, .. } => Route::Down(DOWN),
            _ if !values.allow_reads_when_down => Route::Down(DOWN),
            SlotAccess { writes: true, .. } => Route::Down(ONLY_READS),
            _ if is_ours && !view.awaits_first_sync => Route::Local,
            _ => lead_to(view, shard.primary.node),
        };
    }
    let follows = is_ours && shard.primary.node != view.me.node;
    if is_ours && !follows && serves {
        return Route::Local;
    }
    if follows && !intent.writes && (intent.reads_here || intent.has_channel) {
        return Route::Local;
    }
    if view.is_lost(shard, now) {
        return Route::Down(UNSERVED);
    }
    // A client that is sent to a node that is gone asks for the nodes anew, and finds the same one: it had better wait.
    let is_led = view.topology.is_current(shard.primary) && !view.is_down(shard.primary.node, now);
    if !is_led || shard.primary.node == view.me.node {
        return Route::Wait;
    }
    lead_to(view, shard.primary.node)
}

fn lead_to(view: &View, node: redoubt_ha::NodeId) -> Route {
    view.endpoint(node).map_or(Route::Wait, Route::To)
}
