//! Read commands that return properties of values: type, length, member names.

use super::get::found;
use super::reply::{charged, int, reply_number, wrong_type};
use super::{NO_KEY, any_path, at_most, budget, document, find, no_path, path, shown, word_or_root};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{Kind, Node, PathFinder, View};

/// The replies that a JSON read command gives for a missing key, a path without a match, and a value of the wrong type.
pub(super) struct PathErrors<'e> {
    /// The error for a missing key.
    pub(super) no_key: CommandError,
    /// A missing key is null for a path of the old kind.
    pub(super) or_null: bool,
    /// Error if the path matches nothing; `None`: the reply is null.
    pub(super) no_value: Option<CommandError>,
    /// Error if the value has the wrong type.
    pub(super) other_type: &'e dyn Fn(Node<'_>) -> CommandError,
}

/// Replies with one property of each matched value that has it. `scans`: finding it takes a pass over the value.
pub(super) fn measure<T>(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    (measure, scans): (impl Fn(Node<'_>) -> Option<T>, bool),
    write: impl Fn(&mut Reply<'_>, &T),
    errors: PathErrors<'_>,
) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, word_or_root(args, 2))?);
    let Some(root) = document(ctx, &key)? else {
        if !path.is_legacy() || !errors.or_null {
            return Err(errors.no_key);
        }
        reply.null();
        return Ok(());
    };
    let places = find(&path, root, &budget)?;
    let mut nodes = places.iter().map(|place| root.other(*place));
    if scans {
        nodes.clone().try_for_each(|node| budget.scan(4 * node.size()))?;
    }
    if !path.is_legacy() {
        reply.array(places.len());
        for value in nodes.map(measure) {
            match value {
                Some(value) => write(reply, &value),
                None => reply.null(),
            }
        }
        return Ok(());
    }
    match (nodes.next(), errors.no_value) {
        (Some(node), _) => write(reply, &measure(node).ok_or_else(|| (errors.other_type)(node))?),
        (None, Some(error)) => return Err(error),
        (None, None) => reply.null(),
    }
    Ok(())
}

/// JSON.STRLEN key [path]. <https://redis.io/docs/latest/commands/json.strlen/>
pub fn strlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 3)?;
    let len = |node: Node<'_>| node.string().map(|text| text.len() as i64);
    let errors = PathErrors {
        no_key: NO_KEY,
        or_null: true,
        no_value: Some(no_path(&shown(word_or_root(args, 2)), "")),
        other_type: &|node| wrong_type(Kind::String, node.kind().name()),
    };
    measure(ctx, args, reply, (len, false), int, errors)
}

/// JSON.OBJLEN key [path]. <https://redis.io/docs/latest/commands/json.objlen/>
pub fn objlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 3)?;
    let len = |node: Node<'_>| node.object().map(|object| object.len() as i64);
    let errors = PathErrors {
        no_key: no_path(&shown(word_or_root(args, 2)), " or not an object"),
        or_null: true,
        no_value: None,
        other_type: &|node| wrong_type(Kind::Object, node.kind().name()),
    };
    measure(ctx, args, reply, (len, false), int, errors)
}

/// JSON.OBJKEYS key [path]. <https://redis.io/docs/latest/commands/json.objkeys/>
pub fn objkeys(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 3)?;
    let names =
        |node: Node<'_>| Some(node.object()?.iter().map(|(name, _)| name.to_vec()).collect::<Vec<_>>());
    let write = |reply: &mut Reply<'_>, names: &Vec<Vec<u8>>| reply.bulk_array(names);
    let other_type = |_: Node<'_>| no_path(&shown(word_or_root(args, 2)), " or not an object");
    measure(
        ctx,
        args,
        reply,
        (names, true),
        write,
        PathErrors { no_key: NO_KEY, or_null: true, no_value: None, other_type: &other_type },
    )
}

/// JSON.ARRLEN key [path]. <https://redis.io/docs/latest/commands/json.arrlen/>
pub fn arrlen(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    at_most(args, 3)?;
    // It shows the path as it came.
    let word = String::from_utf8_lossy(word_or_root(args, 2));
    let len = |node: Node<'_>| node.array().map(|array| array.len() as i64);
    let other_type = |_: Node<'_>| no_path(&word, " or not an array");
    let errors = PathErrors {
        no_key: NO_KEY,
        or_null: true,
        no_value: Some(no_path(&word, "")),
        other_type: &other_type,
    };
    measure(ctx, args, reply, (len, false), int, errors)
}

/// JSON.TYPE key [path]. <https://redis.io/docs/latest/commands/json.type/>
pub fn r#type(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 3)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, word_or_root(args, 2))?);
    let found = match document(ctx, &key)? {
        None => None,
        Some(root) => Some(
            find(&path, root, &budget)?.iter().map(|place| root.other(*place).kind()).collect::<Vec<_>>(),
        ),
    };
    if reply.is_resp3() {
        reply.array(1);
    }
    match found {
        Some(kinds) if !path.is_legacy() => {
            reply.array(kinds.len());
            kinds.iter().for_each(|kind| reply.bulk(kind.name().as_bytes()));
        }
        found => match found.and_then(|kinds| kinds.first().copied()) {
            Some(kind) => reply.bulk(kind.name().as_bytes()),
            None => reply.null(),
        },
    }
    Ok(())
}

/// JSON.RESP key [path]. <https://redis.io/docs/latest/commands/json.resp/>
pub fn resp(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 3)?;
    let word = word_or_root(args, 2);
    let path = any_path(ctx, word)?;
    let key = ctx.key(args.get(1));
    let Some(root) = document(ctx, &key)? else {
        reply.null();
        return Ok(());
    };
    let mut made = Vec::new();
    let mut nodes = found(&PathFinder::new(root, &budget), &path, &mut made)?;
    match path.is_legacy() {
        true if nodes.is_empty() => return Err(no_path(&shown(word), "")),
        true => nodes.truncate(1),
        false => reply.array(nodes.len()),
    }
    nodes.into_iter().try_for_each(|node| charged(reply, node, &budget, as_resp))
}

/// Writes a value as JSON.RESP does: arrays and objects become RESP arrays that begin with an opening bracket or brace.
fn as_resp(reply: &mut Reply<'_>, node: Node<'_>) {
    match node.view() {
        View::Null => reply.null(),
        View::Bool(value) => reply.simple(if value { "true" } else { "false" }),
        View::Number(number) => reply_number(reply, number),
        View::String(text) => reply.bulk(text),
        View::Array(array) => {
            reply.array(1 + array.len());
            reply.simple("[");
            array.iter().for_each(|element| as_resp(reply, element));
        }
        View::Object(object) => {
            reply.array(1 + 2 * object.len());
            reply.simple("{");
            for (name, value) in object.iter() {
                reply.bulk(name);
                as_resp(reply, value);
            }
        }
    }
}

/// JSON.DEBUG MEMORY key [path]. <https://redis.io/docs/latest/commands/json.debug-memory/>
pub fn debug_memory(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    at_most(args, 4)?;
    let word = word_or_root(args, 3);
    let (key, path) = (ctx.key(args.get(2)), path(ctx, word)?);
    let sizes: Vec<i64> = match document(ctx, &key)? {
        None => Vec::new(),
        Some(root) => {
            let places = find(&path, root, &budget)?;
            if path.is_legacy() && places.is_empty() {
                return Err(no_path(&shown(word), ""));
            }
            places.iter().map(|place| root.other(*place).size() as i64).collect()
        }
    };
    if path.is_legacy() {
        reply.int(sizes.first().copied().unwrap_or(0));
    } else {
        reply.array(sizes.len());
        sizes.iter().for_each(|size| reply.int(*size));
    }
    Ok(())
}
