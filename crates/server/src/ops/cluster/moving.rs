//! Moves of slots that people ask for. Valkey 9 asks the primary that has them (<https://valkey.io/commands/cluster-migrateslots/>), Redis 8.4
//! the one that is to get them (<https://redis.io/docs/latest/commands/cluster-migration/>).

use super::{ServerCall, slot};
use redoubt_cluster::MigrationPlan;
use redoubt_commands::{Args, CommandError};
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_ha::NodeId;
use redoubt_node::View;
use redoubt_sentinel::run_id;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

const NOT_PRIMARY: CommandError = CommandError::text("ERR Slot migration can only be used on primary nodes.");

/// Each slot of some ranges.
fn each(ranges: &[SlotBounds]) -> impl Iterator<Item = u16> + '_ {
    ranges.iter().flat_map(|(first, last)| *first..=*last)
}

/// True if argument `at` is `word`, ignoring case and a trailing zero byte, which valkey-cli 9.1 sends.
fn is(args: &Args<'_>, at: usize, word: &str) -> bool {
    let said = args.get(at);
    said.strip_suffix(b"\0").unwrap_or(said).eq_ignore_ascii_case(word.as_bytes())
}

fn not_started(error: io::Error) -> CommandError {
    let cause = if error.kind() == io::ErrorKind::ResourceBusy { "" } else { "could not start a thread: " };
    CommandError::owned(format!("ERR {cause}{error}"))
}

/// Runs CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE id [...]: starts the migrations and replies at
/// once. A primary that asks for slots adds `NAME` and its name for the migration.
pub(super) fn begin(call: &mut ServerCall<'_, '_>, view: &View) -> Result<(), CommandError> {
    let own_shard = view.topology.shard_of(view.me.node).map(|(id, _)| id);
    if own_shard.is_none_or(|own_shard| view.topology.shards[&own_shard].primary != view.me) {
        return Err(NOT_PRIMARY);
    }
    let (plans, name) = plans(call.args, view)?;
    if name.is_some() {
        call.require_node()?;
    }
    let slots = || plans.iter().flat_map(|(ranges, _)| each(ranges));
    if !slots().all(|slot| view.topology.owner_of(slot) == own_shard) {
        return Err(CommandError::text("ERR Slots are not served by this node."));
    }
    let shared = Arc::clone(call.shared);
    if slots().any(|slot| shared.jobs.queue().announced(slot).is_some()) {
        return Err(CommandError::text("ERR Slots are being manually migrated"));
    }
    shared.jobs.start(&shared.node()?.cluster, plans, name, false).map_err(not_started)?;
    call.reply().ok();
    Ok(())
}

/// Reads the moves that a call asks for, and the name that comes last, if one does.
fn plans(args: &Args<'_>, view: &View) -> Result<(Vec<MigrationPlan>, Option<String>), CommandError> {
    let (mut plans, mut at): (Vec<MigrationPlan>, usize) = (Vec::new(), 2);
    while at < args.len() {
        if is(args, at, "NAME") && at + 2 == args.len() && plans.len() == 1 {
            return Ok((plans, Some(String::from_utf8_lossy(args.get(at + 1)).into_owned())));
        }
        if !is(args, at, "SLOTSRANGE") {
            return Err(CommandError::Syntax);
        }
        let end = (at + 1..args.len()).find(|at| is(args, *at, "NODE")).ok_or(CommandError::Syntax)?;
        if end + 1 >= args.len() {
            return Err(CommandError::Syntax);
        }
        let ranges = ranges(args, at + 1, end)?;
        let overlaps =
            |(other, _): &MigrationPlan| each(other).any(|slot| each(&ranges).any(|own| own == slot));
        if plans.iter().any(overlaps) {
            return Err(CommandError::text("ERR Slot ranges in migrations overlap"));
        }
        plans.push((ranges, target(args.get(end + 1), view)?));
        at = end + 2;
    }
    Ok((plans, None))
}

/// Parses the arguments from `from` up to `end` as slot ranges, each a first and a last slot.
fn ranges(args: &Args<'_>, from: usize, end: usize) -> Result<Vec<SlotBounds>, CommandError> {
    let mut seen = BTreeSet::new();
    for at in (from..end).step_by(2) {
        // An odd word is followed by one that is no slot.
        add((slot(args, at)?, slot(args, at + 1)?), &mut seen)?;
    }
    if seen.is_empty() { Err(CommandError::Syntax) } else { Ok(seen.into_iter().collect()) }
}

fn add((first, last): SlotBounds, seen: &mut BTreeSet<SlotBounds>) -> Result<(), CommandError> {
    if first > last {
        let text = format!("ERR Start slot number {first} is greater than end slot number {last}.");
        return Err(CommandError::owned(text));
    }
    if let Some((other, end)) = seen.iter().find(|(other, end)| first <= *end && last >= *other) {
        let text = format!("ERR Slot range {first}-{last} overlaps with previous range {other}-{end}.");
        return Err(CommandError::owned(text));
    }
    seen.insert((first, last));
    Ok(())
}

/// Returns the node with this id as the target of a migration. Fails if it is unknown, this node, or not a primary.
fn target(id: &[u8], view: &View) -> Result<NodeId, CommandError> {
    let is_it = |node: &&NodeId| run_id(**node).as_bytes().eq_ignore_ascii_case(id);
    let node = view.topology.members.keys().find(is_it).copied();
    let is_id = id.len() == 40 && id.iter().all(u8::is_ascii_hexdigit);
    let node = node.ok_or_else(|| {
        let what = if is_id { "Unknown" } else { "Invalid" };
        CommandError::owned(format!("ERR {what} node name: {}", String::from_utf8_lossy(id)))
    })?;
    if node == view.me.node {
        return Err(CommandError::text("ERR Target node can not be this node."));
    }
    if view.topology.shard_of(node).is_none_or(|(_, shard)| shard.primary.node != node) {
        return Err(CommandError::text("ERR Target node is not a primary."));
    }
    Ok(node)
}

/// CLUSTER MIGRATION, of Redis 8.4.
pub(super) fn migration(call: &mut ServerCall<'_, '_>, view: &View) -> Result<(), CommandError> {
    let (args, shared) = (call.args, Arc::clone(call.shared));
    if args.is(2, "IMPORT") {
        let (slots, source) = wanted(args, view)?;
        let name = shared.jobs.fetch(&shared.node()?.cluster, slots, source).map_err(not_started)?;
        call.reply().bulk(name.as_bytes());
        return Ok(());
    }
    let name = match args.len() {
        4 if args.is(3, "ALL") => None,
        5 if args.is(3, "ID") => Some(String::from_utf8_lossy(args.get(4)).into_owned()),
        _ => return Err(CommandError::Syntax),
    };
    if args.is(2, "CANCEL") {
        call.reply().int(shared.jobs.cancel(name.as_deref()) as i64);
    } else if args.is(2, "STATUS") {
        shared.jobs.describe_tasks(name.as_deref(), &mut call.reply());
    } else {
        return Err(CommandError::Syntax);
    }
    Ok(())
}

/// Parses the slot ranges that this node is asked to import, and returns them with the primary that owns them.
fn wanted(args: &Args<'_>, view: &View) -> Result<(Vec<SlotBounds>, NodeId), CommandError> {
    if args.len().is_multiple_of(2) {
        return Err(CommandError::WrongArity("cluster|migration".into()));
    }
    let slots = ranges(args, 3, args.len())?;
    let topology = &view.topology;
    let own_shard = topology.shard_of(view.me.node).filter(|(_, shard)| shard.primary == view.me);
    let (own_shard, _) = own_shard.ok_or(NOT_PRIMARY)?;
    let mut source = None;
    for slot in each(&slots) {
        let owner = topology.server_of(slot);
        let owner = owner.ok_or_else(|| CommandError::owned(format!("ERR slot has no owner: {slot}")))?;
        if owner == own_shard {
            let text = format!("ERR this node is already the owner of the slot: {slot}");
            return Err(CommandError::owned(text));
        }
        if *source.get_or_insert(owner) != owner {
            return Err(CommandError::text("ERR slots belong to different source nodes"));
        }
    }
    let source = source.ok_or(CommandError::Syntax)?;
    Ok((slots, topology.shards[&source].primary.node))
}
