//! JSON.SET, JSON.MSET and JSON.MERGE.

use super::change::{PathUpdate, change_all};
use super::get::parsed_again;
use super::{budget, document, document_mut, find, path, value};
use crate::args::Args;
use crate::budget::CallBudget;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::path::Missing;
use redoubt_store::json::{Change, Document, Float, JsonBudget, Node, Path, Place};
use redoubt_store::{Class, Value};
use std::borrow::Cow;
use std::collections::HashMap;

const NO_ROOT: CommandError = CommandError::text("ERR new objects must be created at the root");
const NO_ELEMENT: CommandError = CommandError::text("ERR array index out of range");
const UNCLEAR: CommandError = CommandError::text("Err wrong static path");

/// NX and XX options of JSON.SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JsonSetCondition {
    Any,
    Missing,
    Existing,
}

/// JSON.SET key path value [NX | XX] [FPHA type] [FORMAT format]. <https://redis.io/docs/latest/commands/json.set/>
pub fn set(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (mut only, mut float) = (JsonSetCondition::Any, None);
    let mut cursor = args.cursor(4);
    while !cursor.is_done() {
        if only == JsonSetCondition::Any && cursor.token("NX") {
            only = JsonSetCondition::Missing;
        } else if only == JsonSetCondition::Any && cursor.token("XX") {
            only = JsonSetCondition::Existing;
        } else if float.is_none() && cursor.token("FPHA") {
            float = Float::ALL.into_iter().find(|float| cursor.token(float.name()));
            float.ok_or(CommandError::Syntax)?;
        } else if cursor.token("FORMAT") {
            if !cursor.token("STRING") && !cursor.token("JSON") {
                return Err(CommandError::text("ERR wrong format"));
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let (key, path) = (ctx.key(args.get(1)), path(ctx, args.get(2))?);
    let value = match float {
        None => value(ctx, args.get(3))?,
        Some(float) => {
            let read = Document::parse_floats(args.get(3), float);
            read.map_err(|error| CommandError::owned(error.to_string()))?
        }
    };
    // Redis logs only calls that have set a value, so this key did not exist there: Redis 8 had deleted the emptied document.
    if only == JsonSetCondition::Missing
        && path.is_root()
        && ctx.applies()
        && document(ctx, &key)?.is_some_and(is_empty)
    {
        ctx.txn.remove(&key);
        ctx.txn.effect(&[b"DEL", key.bytes]);
    }
    // Older servers lack some of the options, so the log has their result.
    let rounded = float.map(|_| value.root().to_text());
    let words = [args.get(0), args.get(1), args.get(2), rounded.as_deref().unwrap_or(args.get(3))];
    let call = PathUpdate { key, path: &path, event: "json.set", words: Some(&words), budget: &budget };
    match put(ctx, &call, &value, only)? {
        true => reply.ok(),
        false => reply.null(),
    }
    Ok(())
}

/// True for an empty object or array.
fn is_empty(node: Node<'_>) -> bool {
    node.object().is_some_and(|object| object.is_empty())
        || node.array().is_some_and(|array| array.is_empty())
}

/// Sets the value at every match of the path, or creates it if nothing matches. Returns false if nothing was set,
/// because of NX or XX or because there is no object to add it to.
fn put(
    ctx: &mut Context<'_>,
    call: &PathUpdate<'_, '_>,
    value: &Document,
    only: JsonSetCondition,
) -> Result<bool, CommandError> {
    let (key, path) = (&call.key, call.path);
    let exists = document(ctx, key)?.is_some();
    if !exists || path.is_root() {
        if !exists && !path.is_root() && only != JsonSetCondition::Existing {
            return Err(NO_ROOT);
        }
        if only == if exists { JsonSetCondition::Missing } else { JsonSetCondition::Existing } {
            return Ok(false);
        }
        match document_mut(ctx, key)? {
            Some(document) => document.clone_from(value),
            None => ctx.txn.insert(key, Value::from(value.clone()), None),
        }
        ctx.txn.changed(key, Class::Module, call.event);
        log(ctx, call);
        return Ok(true);
    }
    let packed = value.root().document_bytes();
    let root = document(ctx, key)?.expect("it was there just now");
    if !find(path, root, call.budget)?.is_empty() {
        if only == JsonSetCondition::Missing {
            return if path.is_definite() { Ok(false) } else { Err(UNCLEAR) };
        }
        call.run(ctx, |_| Ok(Some((Change::Put(Cow::Borrowed(packed)), ()))))?;
        return Ok(true);
    }
    if only == JsonSetCondition::Existing {
        return Ok(false);
    }
    add(ctx, call, Cow::Borrowed(packed))
}

/// Adds the member that a path leads to, which is not there yet. False if there is no object for it.
fn add(
    ctx: &mut Context<'_>,
    call: &PathUpdate<'_, '_>,
    packed: Cow<'_, [u8]>,
) -> Result<bool, CommandError> {
    let document = document_mut(ctx, &call.key)?.expect("the caller has seen it");
    if !add_member(document, call.path, packed, call.budget)? {
        return Ok(false);
    }
    ctx.txn.changed(&call.key, Class::Module, call.event);
    log(ctx, call);
    Ok(true)
}

/// Returns the object and the name of the member that a path without a match would create; `None` if there is no such object.
fn new_member<'p>(path: &'p Path<'_>, root: Node<'_>) -> Result<Option<(Place, &'p [u8])>, CommandError> {
    match path.missing(root) {
        Missing::Member(parent, name) => Ok(Some((parent, name))),
        Missing::Parent => Ok(None),
        Missing::Element => Err(NO_ELEMENT),
        Missing::Unclear => Err(UNCLEAR),
    }
}

fn add_member(
    document: &mut Document,
    path: &Path<'_>,
    packed: Cow<'_, [u8]>,
    budget: &JsonBudget,
) -> Result<bool, CommandError> {
    let Some((parent, name)) = new_member(path, document.root())? else { return Ok(false) };
    let member = Change::Member(name, packed);
    change_all(document, &[parent], budget, |_| Ok(member.clone()))
}

/// Logs the call with the words that it has for the log. Its path leads to a single value.
fn log(ctx: &mut Context<'_>, call: &PathUpdate<'_, '_>) {
    ctx.txn.effect(call.words.expect("calls that put values have words for the log"));
}

/// JSON.MSET key path value [key path value ...]. <https://redis.io/docs/latest/commands/json.mset/>
pub fn mset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (triples, rest) = args.rest(1).as_chunks::<3>();
    if !rest.is_empty() {
        return Err(CommandError::WrongArity("json.mset".into()));
    }
    let values = triples.iter().map(|[_, word, text]| path(ctx, word).and_then(|_| value(ctx, text)));
    let values: Vec<Document> = values.collect::<Result<_, _>>()?;
    // As in Redis, each path has to fit the document as it is before the call.
    let mut changes_within = false;
    for [name, word, _] in triples {
        let (key, path) = (ctx.key(name), parsed_again(word));
        changes_within |= !path.is_root();
        match document(ctx, &key)? {
            None if !path.is_root() => return Err(NO_ROOT),
            Some(root) if find(&path, root, &budget)?.is_empty() => _ = new_member(&path, root)?,
            _ => {}
        }
    }
    if changes_within && triples.len() > 1 {
        rehearse(ctx, triples, &values, &budget)?;
    }
    // No change may be refused after the first.
    let budget = if triples.len() > 1 { JsonBudget::new(CallBudget::unlimited()) } else { budget };
    let mut has_set_all = true;
    for ([name, word, text], value) in triples.iter().zip(&values) {
        let (words, path): ([&[u8]; 4], _) = ([b"JSON.SET", name, word, text], parsed_again(word));
        let call = PathUpdate {
            key: ctx.key(name),
            path: &path,
            event: "json.mset",
            words: Some(&words),
            budget: &budget,
        };
        has_set_all &= put(ctx, &call, value, JsonSetCondition::Any)?;
    }
    if has_set_all {
        reply.ok()
    } else {
        reply.null()
    }
    Ok(())
}

/// Makes the changes of JSON.MSET on copies, and fails if one is refused. Each may depend on those before it.
fn rehearse(
    ctx: &mut Context<'_>,
    triples: &[[&[u8]; 3]],
    values: &[Document],
    budget: &JsonBudget,
) -> Result<(), CommandError> {
    let mut copies: HashMap<&[u8], Document> = HashMap::new();
    for ([name, word, _], value) in triples.iter().zip(values) {
        let (key, path) = (ctx.key(name), parsed_again(word));
        if path.is_root() {
            copies.insert(name, value.clone());
            continue;
        }
        if !copies.contains_key(name) {
            let root = ctx.txn.view(&key).and_then(super::as_json).ok_or(NO_ROOT)?;
            budget.build(root.size())?;
            copies.insert(name, root.to_document());
        }
        let (copy, packed) =
            (copies.get_mut(name).expect("it was just copied"), value.root().document_bytes());
        // The change itself finds its places twice.
        find(&path, copy.root(), budget)?;
        match find(&path, copy.root(), budget)? {
            places if places.is_empty() => add_member(copy, &path, packed.into(), budget)?,
            places => change_all(copy, &places, budget, |node| {
                Ok(node.map_or(Change::Keep, |_| Change::Put(packed.into())))
            })?,
        };
    }
    Ok(())
}

/// JSON.MERGE key path value. <https://redis.io/docs/latest/commands/json.merge/>
pub fn merge(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path, patch) = (ctx.key(args.get(1)), path(ctx, args.get(2))?, value(ctx, args.get(3))?);
    let call =
        PathUpdate { key, path: &path, event: "json.merge", words: Some(args.words()), budget: &budget };
    let Some(root) = document(ctx, &key)? else {
        put(ctx, &call, &patch, JsonSetCondition::Any)?;
        reply.ok();
        return Ok(());
    };
    // What is new stays as it came: only merging leaves out what is null.
    let done = if find(&path, root, &budget)?.is_empty() {
        add(ctx, &call, Cow::Borrowed(patch.root().document_bytes()))?
    } else {
        let merged = |node: Node<'_>| redoubt_store::json::merge(Some(node), patch.root()).into_bytes();
        call.run_inner_first(ctx, |node| {
            // Members of the patch that are null cost time, and add nothing to the result.
            budget.scan(4 * patch.root().size())?;
            Ok(Some((Change::Put(merged(node).into()), ())))
        })?;
        true
    };
    if done {
        reply.ok()
    } else {
        reply.null()
    }
    Ok(())
}
