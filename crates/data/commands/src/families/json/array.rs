//! Commands on the arrays of a document.

use super::change::PathUpdate;
use super::get::JsonReplyFormat;
use super::read::{PathErrors, measure};
use super::reply::{int, wrong_type};
use super::{ROOT, at_most, budget, no_path, path, shown, value, whole_value};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{Change, Document, Kind, Node, same};

const NOT_AN_ARRAY: &str = " or not an array";
const OUT_OF_BOUNDS: CommandError = CommandError::text("ERR index out of bounds");

fn integer(word: &[u8]) -> Result<i64, CommandError> {
    crate::number::parse_i64(word).ok_or(CommandError::text("Couldn't parse as integer"))
}

/// Converts an index argument to a position in an array: negative ones count from the end, and the result is at most `len`.
fn clamp(index: i64, len: usize) -> usize {
    let len = len as i64;
    (if index < 0 { (len.saturating_add(index)).max(0) } else { index.min(len) }) as usize
}

/// JSON.ARRAPPEND key path value [value ...]. <https://redis.io/docs/latest/commands/json.arrappend/>
pub fn arrappend(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, args.get(2))?);
    let added: Vec<Document> = args.rest(3).iter().map(|word| value(ctx, word)).collect::<Result<_, _>>()?;
    let call =
        PathUpdate { key, path: &path, event: "json.arrappend", words: Some(args.words()), budget: &budget };
    let outcome = call.run_inner_first(ctx, |node| {
        let change = |from| Change::Splice { from, removed: 0, added: &added };
        Ok(node.array().map(|array| (change(array.len()), (array.len() + added.len()) as i64)))
    })?;
    // It shows the path as it came.
    let none = || no_path(&String::from_utf8_lossy(args.get(2)), NOT_AN_ARRAY);
    outcome.answer(reply, &path, none, int)
}

/// JSON.ARRINSERT key path index value [value ...]. <https://redis.io/docs/latest/commands/json.arrinsert/>
pub fn arrinsert(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path, index) = (ctx.key(args.get(1)), path(ctx, args.get(2))?, integer(args.get(3))?);
    let added: Vec<Document> = args.rest(4).iter().map(|word| value(ctx, word)).collect::<Result<_, _>>()?;
    let call =
        PathUpdate { key, path: &path, event: "json.arrinsert", words: Some(args.words()), budget: &budget };
    let outcome = call.run_inner_first(ctx, |node| {
        let Some(array) = node.array() else { return Ok(None) };
        let len = array.len() as i64;
        if !(-len..=len).contains(&index) {
            return Err(OUT_OF_BOUNDS);
        }
        let change = Change::Splice { from: clamp(index, array.len()), removed: 0, added: &added };
        Ok(Some((change, len + added.len() as i64)))
    })?;
    outcome.answer(reply, &path, || no_path(&shown(args.get(2)), NOT_AN_ARRAY), int)
}

/// JSON.ARRTRIM key path start stop. <https://redis.io/docs/latest/commands/json.arrtrim/>
pub fn arrtrim(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, args.get(2))?);
    let (start, stop) = (integer(args.get(3))?, integer(args.get(4))?);
    let call =
        PathUpdate { key, path: &path, event: "json.arrtrim", words: Some(args.words()), budget: &budget };
    let outcome = call.run_inner_first(ctx, |node| {
        let Some(array) = node.array() else { return Ok(None) };
        let last = array.len().saturating_sub(1);
        let end = if array.is_empty() { 0 } else { clamp(stop, array.len()).min(last) + 1 };
        let range = clamp(start, array.len()).min(end)..end;
        Ok(Some((Change::Put(array.slice(range.clone()).into()), range.len() as i64)))
    })?;
    outcome.answer(reply, &path, || no_path(&shown(args.get(2)), NOT_AN_ARRAY), int)
}

/// JSON.ARRPOP key [FORMAT format] [path [index]]. <https://redis.io/docs/latest/commands/json.arrpop/>
pub fn arrpop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (mut cursor, mut shape) = (args.cursor(2), JsonReplyFormat::Text);
    if cursor.remaining() > 1 && cursor.token("FORMAT") {
        shape = JsonReplyFormat::read(&mut cursor, "STRINGS", reply.is_resp3())?;
    }
    // Whoever follows the log has no use for the answer, and speaks RESP2.
    let words = [&args.words()[..2], args.rest(cursor.position())].concat();
    let word = if cursor.is_done() { ROOT } else { cursor.word()? };
    // What is no number means the last element.
    let index = if cursor.is_done() { -1 } else { integer(cursor.word()?).unwrap_or(-1) };
    if !cursor.is_done() {
        return Err(CommandError::WrongArity("json.arrpop".into()));
    }
    let (key, path) = (ctx.key(args.get(1)), path(ctx, word)?);
    if path.is_legacy() && shape != JsonReplyFormat::Text {
        return Err(CommandError::text("Legacy paths are supported only with FORMAT STRINGS"));
    }
    let call = PathUpdate { key, path: &path, event: "json.arrpop", words: Some(&words), budget: &budget };
    let outcome = call.run(ctx, |node| {
        let Some(array) = node.array() else { return Ok(None) };
        let from = clamp(index, array.len()).min(array.len().saturating_sub(1));
        let popped = array.get(from);
        budget.build(popped.map_or(0, Node::size))?;
        Ok(Some(match popped {
            Some(popped) => (Change::Splice { from, removed: 1, added: &[] }, Some(popped.to_document())),
            None => (Change::Keep, None),
        }))
    })?;
    outcome.answer(
        reply,
        &path,
        || no_path(&shown(word), NOT_AN_ARRAY),
        |reply, popped| match popped {
            None => reply.null(),
            Some(popped) if shape == JsonReplyFormat::Text => reply.bulk(&popped.root().to_text()),
            Some(popped) => shape.write(reply, popped.root()),
        },
    )
}

/// JSON.ARRINDEX key path value [start [stop]]. <https://redis.io/docs/latest/commands/json.arrindex/>
pub fn arrindex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 6)?;
    let wanted = whole_value(args.get(3))?;
    let bound = |index: usize| args.words().get(index).map_or(Ok(0), |word| integer(word));
    let (start, stop) = (bound(4)?, bound(5)?);
    let position = |node: Node<'_>| {
        let array = node.array()?;
        // No end, and the end 0, mean up to the last element.
        let end = if stop == 0 { array.len() } else { clamp(stop, array.len()) };
        let start = clamp(start, array.len()).min(array.len().saturating_sub(1));
        let mut range = array.iter().enumerate().take(end).skip(start);
        Some(range.find(|(_, element)| same(*element, wanted.root())).map_or(-1, |(at, _)| at as i64))
    };
    let errors = PathErrors {
        no_key: no_path(&String::from_utf8_lossy(args.get(2)), ""),
        or_null: false,
        no_value: Some(no_path(&shown(args.get(2)), "")),
        other_type: &|node| wrong_type(Kind::Array, node.kind().name()),
    };
    measure(ctx, args, reply, (position, true), int, errors)
}
