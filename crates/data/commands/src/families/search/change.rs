//! FT.CREATE, FT.ALTER, FT.DROPINDEX and the commands that change aliases, synonyms and dictionaries.

use super::access::{BEHIND, check_agreed, permit, shards};
use super::agreement::{SHARD_WRITE, change_agreed};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::json::as_json;
use crate::search_call::ShardCaller;
use crate::shard_access::AskedSlots;
use redoubt_resp::Reply;
use redoubt_store::number::parse_i64;
use redoubt_store::search::{Catalog, CatalogChange, CatalogStanding, ChangeKind, SearchError, SearchIndex};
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
    let index = ctx.txn.change_indexes(change, !ctx.applies(), &permit(ctx, deletes))?;
    ctx.txn.counters.dirty += 1;
    match change.kind {
        ChangeKind::DropIndex => ctx
            .txn
            .effect(&CatalogChange { arguments: &[change.arguments[0], KEEP_DOCUMENTS], ..change }.to_call()),
        _ => ctx.txn.effect(&change.to_call()),
    }
    if let Some(index) = index.filter(|_| deletes) {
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

/// Carries out a change in the whole cluster. With `is_repeatable` it is no error if the change was made before or the name is taken.
fn change_everywhere(
    ctx: &Context<'_>,
    shards: &dyn ShardCaller,
    change: CatalogChange<'_>,
    is_repeatable: bool,
) -> Result<(), CommandError> {
    let deletes = deletes_documents(change)?;
    change_agreed(ctx.txn.keyspace().indexes(), shards, |catalog| {
        match catalog.apply(change, &permit(ctx, deletes)) {
            // First, because the shards need their index to find the documents.
            Ok(Some(index)) if deletes => {
                shards.call_all(SHARD_WRITE, &[b"DOCUMENTS", index.schema().name().as_bytes()]).map(drop)
            }
            Err(SearchError::Redundant(_) | SearchError::Taken(_)) if is_repeatable => Ok(()),
            outcome => Ok(outcome.map(drop)?),
        }
    })
}

/// Runs FT.CREATE, FT.ALTER, FT.DROPINDEX, FT.ALIASADD, FT.ALIASUPDATE, FT.ALIASDEL or FT.SYNUPDATE, on every shard if there are
/// several, and replies OK.
pub fn change(
    kind: ChangeKind,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let change = CatalogChange { kind, arguments: args.rest(1) };
    match shards(ctx)? {
        Some(shards) => change_everywhere(ctx, &*shards, change, false)?,
        None => change_here(ctx, change)?,
    }
    reply.ok();
    Ok(())
}

/// Runs FT.DICTADD or FT.DICTDEL, and replies with the number of words that it has added or removed.
pub fn change_dictionary(
    kind: ChangeKind,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let (change, indexes) = (CatalogChange { kind, arguments: args.rest(1) }, ctx.txn.keyspace().indexes());
    let len = |catalog: &Catalog| catalog.dictionary(args.get(1)).map_or(0, |words| words.len());
    let mut count = 0;
    if let Some(shards) = shards(ctx)? {
        change_agreed(indexes, &*shards, |catalog| {
            let before = len(catalog);
            catalog.apply(change, &|_| Ok(()))?;
            count = len(catalog).abs_diff(before);
            Ok(())
        })?;
    } else {
        let before = len(&indexes.catalog());
        change_here(ctx, change)?;
        count = len(&indexes.catalog()).abs_diff(before);
    }
    reply.int(count as i64);
    Ok(())
}

/// Runs FT._CREATEIFNX or a similar command of logs and tools. Replies OK also if the change was
/// made before or the name is taken, so the call may be repeated.
pub fn repeatable(
    kind: ChangeKind,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let change = CatalogChange { kind, arguments: args.rest(1) };
    match shards(ctx) {
        Ok(Some(shards)) => change_everywhere(ctx, &*shards, change, true)?,
        // Also in a transaction, in which a shard that gives slots away sends its definitions.
        _ => match change_here(ctx, change) {
            Ok(()) | Err(SearchError::Redundant(_) | SearchError::Taken(_)) => {}
            Err(error) => return Err(error.into()),
        },
    }
    reply.ok();
    Ok(())
}

/// Changes this shard's catalog to the agreed definitions, which must have at least this version.
fn follow_agreement(ctx: &mut Context<'_>, version: &[u8]) -> Result<(), CommandError> {
    let indexes = ctx.txn.keyspace().indexes();
    let (agreed, version) = (indexes.agreed(), parse_i64(version).ok_or(CommandError::Syntax)?);
    if agreed.version < version as u64 {
        return Err(BEHIND);
    }
    // A flush since this version stands.
    let Some(calls) = agreed.calls.as_ref().filter(|_| !agreed.admits(indexes.standing())) else {
        return Ok(());
    };
    let changes = indexes.catalog().changes_to(&Catalog::of_definitions(calls));
    for call in changes {
        let words: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
        change_here(ctx, CatalogChange::from_call(&words).ok_or(CommandError::Syntax)?)?;
    }
    indexes.set_standing(CatalogStanding::Follows(agreed.version));
    Ok(())
}

/// FT._SHARDWRITE slots AGREED version | DOCUMENTS index | call: this shard's part of a cluster-wide change. It follows the
/// agreed definitions, deletes the documents of an index, or runs a call on this shard alone. The reply is empty, or
/// for such a call that has changed nothing, the error text to use if no shard changes.
pub fn shard_write(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    AskedSlots::read(ctx, args.get(1))?;
    let mut unchanged = String::new();
    match args.rest(2) {
        [b"AGREED", version] => follow_agreement(ctx, version)?,
        [b"DOCUMENTS", name] => {
            ctx.txn.search_generation();
            let indexes = ctx.txn.keyspace().indexes();
            let index = indexes.catalog().get(name).cloned();
            check_agreed(indexes)?;
            index.into_iter().for_each(|index| delete_documents(ctx, &index));
        }
        call => match change_here(ctx, CatalogChange::from_call(call).ok_or(CommandError::Syntax)?) {
            Err(SearchError::Redundant(text)) => unchanged = text,
            outcome => outcome?,
        },
    }
    reply.bulk(unchanged.as_bytes());
    Ok(())
}
