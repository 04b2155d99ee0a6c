//! FT.CREATE, FT.ALTER, FT.DROPINDEX and the commands on aliases.

use super::access::{AskedSlots, permit, shards};
use super::read::ask_shards;
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::json::as_json;
use crate::search_call::ShardCaller;
use redoubt_resp::Reply;
use redoubt_store::search::{CatalogChange, ChangeKind, Schema, SearchError, SearchIndex};
use redoubt_store::{Class, ValueRef};

/// The option with which Redis logs FT.DROPINDEX: the removals of documents are in the log by themselves.
const KEEP_DOCUMENTS: &[u8] = b"_FORCEKEEPDOCS";

/// True for FT.DROPINDEX with DD.
fn deletes_documents(change: CatalogChange<'_>) -> Result<bool, SearchError> {
    match (change.kind, change.arguments) {
        (ChangeKind::DropIndex, [_, option]) if option.eq_ignore_ascii_case(b"DD") => Ok(true),
        // Older client libraries send an empty word in place of DD.
        (ChangeKind::DropIndex, [_] | [_, KEEP_DOCUMENTS | b""]) => Ok(false),
        (ChangeKind::DropIndex, _) => Err(SearchError::Refused("Unknown argument".into())),
        _ => Ok(false),
    }
}

/// Carries out a change on this server, and logs it. All partitions are held.
fn change_here(ctx: &mut Context<'_>, change: CatalogChange<'_>) -> Result<(), SearchError> {
    if ctx.txn.db() != 0 && !ctx.applies() {
        return Err(SearchError::Refused("Cannot create index on db != 0".into()));
    }
    let deletes = deletes_documents(change)?;
    ctx.txn.search_generation();
    let index = ctx.txn.change_indexes(change, &permit(ctx, deletes))?;
    ctx.txn.counters.dirty += 1;
    match change.kind {
        ChangeKind::DropIndex => ctx
            .txn
            .effect(&CatalogChange { arguments: &[change.arguments[0], KEEP_DOCUMENTS], ..change }.to_call()),
        _ => ctx.txn.effect(&change.to_call()),
    }
    if deletes {
        delete_documents(ctx, &index);
    }
    Ok(())
}

fn delete_documents(ctx: &mut Context<'_>, index: &SearchIndex) {
    let (schema, mut names) = (index.schema(), index.keys());
    if index.scan().is_some() {
        ctx.txn.for_each(|name, value, _| {
            let is_document =
                if schema.is_json() { as_json(value).is_some() } else { matches!(value, ValueRef::Hash(_)) };
            names.extend((is_document && schema.covers(name)).then(|| name.into()));
        });
    }
    for name in &names {
        let key = ctx.key(name);
        if !ctx.txn.keyspace().hidden().has(key.slot) && ctx.txn.unlink_key(&key) {
            ctx.txn.changed(&key, Class::Generic, "del");
            ctx.txn.effect(&[b"UNLINK", name]);
        }
    }
}

/// Carries out a change on every shard that lacks it, so that repeating a call completes one that has failed halfway.
fn change_everywhere(
    ctx: &Context<'_>,
    shards: &dyn ShardCaller,
    change: CatalogChange<'_>,
) -> Result<(), CommandError> {
    let names = match change.kind {
        ChangeKind::Create => permit(ctx, false)(&Schema::parse(change.arguments)?).map(|()| 0)?,
        ChangeKind::AliasAdd | ChangeKind::AliasUpdate => 2,
        _ => 1,
    };
    // The shards see this node as their client, so the rights of the real one are checked here.
    for name in change.arguments.iter().take(names) {
        ask_shards(ctx, shards, &[b"INFO", name], deletes_documents(change)?)?;
    }
    match shards.call_all("FT._SHARDWRITE", &change.to_call(), true)?.iter().min() {
        Some(redundant) if !redundant.is_empty() => {
            Err(CommandError::owned(String::from_utf8_lossy(redundant).into_owned()))
        }
        _ => Ok(()),
    }
}

/// Runs FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.ALIASADD, FT.ALIASUPDATE or FT.ALIASDEL, on every shard if there are
/// several, and replies OK.
pub fn change(
    kind: ChangeKind,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let change = CatalogChange { kind, arguments: args.rest(1) };
    match shards(ctx)? {
        Some(shards) => change_everywhere(ctx, &*shards, change)?,
        None => change_here(ctx, change)?,
    }
    reply.ok();
    Ok(())
}

/// Runs FT._CREATEIFNX or a similar command of logs and tools, on this server only. Replies OK also if the change was
/// made before or the name is taken, so the call may be repeated.
pub fn repeatable(
    kind: ChangeKind,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    match change_here(ctx, CatalogChange { kind, arguments: args.rest(1) }) {
        Ok(()) | Err(SearchError::Redundant(_) | SearchError::Taken(_)) => reply.ok(),
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// FT._SHARDWRITE slots call: applies this shard's part of a cluster-wide index change. Replies with an empty string if
/// anything has changed, and otherwise with the error text for the caller to use if no shard changes.
pub fn shard_write(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    AskedSlots::read(ctx, args.get(1))?;
    match change_here(ctx, CatalogChange::from_call(args.rest(2)).ok_or(CommandError::Syntax)?) {
        Ok(()) => reply.bulk(b""),
        Err(SearchError::Redundant(text)) => reply.bulk(text.as_bytes()),
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
