//! JSON.SET, JSON.MSET and JSON.MERGE.

use super::change::PathUpdate;
use super::{JsonUpdateError, document, document_mut, find, path, value};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::path::Missing;
use redoubt_store::json::{Change, Document, Float, Node, Path};
use redoubt_store::{Class, Key, Value};
use std::borrow::Cow;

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
    let (key, path) = (ctx.key(args.get(1)), path(args.get(2))?);
    let value = match float {
        None => value(args.get(3))?,
        Some(float) => {
            let read = Document::parse_floats(args.get(3), float);
            read.map_err(|error| CommandError::owned(error.to_string()))?
        }
    };
    // Not everybody knows all options: the log has what came of them.
    let rounded = float.map(|_| value.root().to_text());
    let words = [args.get(0), args.get(1), args.get(2), rounded.as_deref().unwrap_or(args.get(3))];
    let call = PathUpdate { key, path: &path, event: "json.set", words: Some(&words) };
    match put(ctx, &call, &value, only)? {
        true => reply.ok(),
        false => reply.null(),
    }
    Ok(())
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
            None => ctx.txn.insert(key, Value::Json(value.clone()), None),
        }
        ctx.txn.changed(key, Class::Module, call.event);
        log(ctx, call);
        return Ok(true);
    }
    let packed = value.root().document_bytes();
    let root = document(ctx, key)?.expect("it was there just now");
    if !find(path, root)?.is_empty() {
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
    let (parent, name) = match call.path.missing(document.root()) {
        Missing::Member(parent, name) => (parent, name),
        Missing::Parent => return Ok(false),
        Missing::Element => return Err(NO_ELEMENT),
        Missing::Unclear => return Err(UNCLEAR),
    };
    let member = Change::Member(name, packed);
    let added = document.change(&[parent], |_| -> Result<Change<'_>, JsonUpdateError> { Ok(member.clone()) });
    added.map_err(|JsonUpdateError(error)| error)?;
    ctx.txn.changed(&call.key, Class::Module, call.event);
    log(ctx, call);
    Ok(true)
}

/// Logs the call with the words that it has for the log. Its path leads to a single value.
fn log(ctx: &mut Context<'_>, call: &PathUpdate<'_, '_>) {
    ctx.txn.effect(call.words.expect("calls that put values have words for the log"));
}

/// JSON.MSET key path value [key path value ...]. <https://redis.io/docs/latest/commands/json.mset/>
pub fn mset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (triples, rest) = args.rest(1).as_chunks::<3>();
    if !rest.is_empty() {
        return Err(CommandError::WrongArity("json.mset".into()));
    }
    // Nothing changes unless all of it can.
    let mut values: Vec<(Key<'_>, Path<'_>, Document)> = Vec::with_capacity(triples.len());
    for [key, word, text] in triples {
        values.push((ctx.key(key), path(word)?, value(text)?));
    }
    for (key, path, _) in &values {
        check(path, document(ctx, key)?)?;
    }
    for ((key, path, value), [name, word, text]) in values.iter().zip(triples) {
        let words: [&[u8]; 4] = [b"JSON.SET", name, word, text];
        let call = PathUpdate { key: *key, path, event: "json.mset", words: Some(&words) };
        put(ctx, &call, value, JsonSetCondition::Any)?;
    }
    reply.ok();
    Ok(())
}

/// Returns an error if JSON.SET cannot create a value at this path.
fn check(path: &Path<'_>, root: Option<Node<'_>>) -> Result<(), CommandError> {
    let Some(root) = root else { return if path.is_root() { Ok(()) } else { Err(NO_ROOT) } };
    if !find(path, root)?.is_empty() {
        return Ok(());
    }
    match path.missing(root) {
        Missing::Member(..) | Missing::Parent => Ok(()),
        Missing::Element => Err(NO_ELEMENT),
        Missing::Unclear => Err(UNCLEAR),
    }
}

/// JSON.MERGE key path value. <https://redis.io/docs/latest/commands/json.merge/>
pub fn merge(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (key, path, patch) = (ctx.key(args.get(1)), path(args.get(2))?, value(args.get(3))?);
    let call = PathUpdate { key, path: &path, event: "json.merge", words: Some(args.words()) };
    let Some(root) = document(ctx, &key)? else {
        put(ctx, &call, &patch, JsonSetCondition::Any)?;
        reply.ok();
        return Ok(());
    };
    // What is new stays as it came: only merging leaves out what is null.
    let done = if find(&path, root)?.is_empty() {
        add(ctx, &call, Cow::Borrowed(patch.root().document_bytes()))?
    } else {
        let merged = |node: Node<'_>| redoubt_store::json::merge(Some(node), patch.root()).into_bytes();
        call.run(ctx, |node| Ok(Some((Change::Put(merged(node).into()), ()))))?;
        true
    };
    if done {
        reply.ok()
    } else {
        reply.null()
    }
    Ok(())
}
