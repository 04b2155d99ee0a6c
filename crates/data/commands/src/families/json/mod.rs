//! Commands on JSON documents. <https://redis.io/docs/latest/develop/data-types/json/>
//!
//! A path that begins with `$` gets an answer for each value that it finds. Any other path is about one value: the first that it finds
//! where a command reads, the last where it writes.

mod array;
mod change;
mod effects;
mod get;
mod number;
mod read;
mod reply;
mod set;

pub use array::{arrappend, arrindex, arrinsert, arrpop, arrtrim};
pub use change::{clear, del, strappend, toggle};
pub use get::{get, mget};
pub use number::{numincrby, nummultby, numpowby};
pub use read::{arrlen, debug_memory, objkeys, objlen, resp, strlen, r#type};
pub use set::{merge, mset, set};

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_store::json::path::Places;
use redoubt_store::json::{
    Document, JsonBudget, Node, ParseError, Path, PathFailure, PathFinder, TooLarge, as_utf8,
};
use redoubt_store::{Extension, ExtensionRef, Key, ValueMut, ValueRef};

/// The outermost value, where a call names no path.
const ROOT: &[u8] = b".";

const WRONG_TYPE: CommandError = CommandError::text("Existing key has wrong Redis type");
const NO_KEY: CommandError =
    CommandError::text("ERR could not perform this operation on a key that doesn't exist");
const NO_FORMAT: CommandError = CommandError::text("ERR FORMAT argument is not supported on RESP2");

/// Estimated time for a byte of a path or a value that is parsed or printed, nanoseconds.
const TEXT_BYTE_NS: u64 = 4;

impl From<PathFailure> for CommandError {
    fn from(failure: PathFailure) -> CommandError {
        match failure {
            PathFailure::Exceeded(exceeded) => exceeded.into(),
            other => CommandError::owned(format!("ERR {other}")),
        }
    }
}

/// Returns the budget of a call, less the time to parse its arguments.
fn budget(ctx: &Context<'_>, args: &Args<'_>) -> Result<JsonBudget, CommandError> {
    let budget = ctx.budget();
    budget.spend(args.rest(2).iter().map(|word| word.len()).sum(), TEXT_BYTE_NS)?;
    Ok(JsonBudget::new(budget))
}

/// Returns the root of a value if it is a JSON document.
pub(super) fn as_json(value: ValueRef<'_>) -> Option<Node<'_>> {
    match value {
        ValueRef::Extension(ExtensionRef::Json(packed)) => Some(Node::root(packed)),
        _ => None,
    }
}

/// Returns the root of the JSON document at a key; `None` if the key is missing. Fails for another type.
fn document<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<Node<'c>>, CommandError> {
    ctx.txn.get(key).map(|value| as_json(value).ok_or(WRONG_TYPE)).transpose()
}

/// Returns the JSON document at a key for changing it; `None` if the key is missing. Fails for another type.
fn document_mut<'c>(
    ctx: &'c mut Context<'_>,
    key: &Key<'_>,
) -> Result<Option<&'c mut Document>, CommandError> {
    match ctx.txn.get_mut(key) {
        None => Ok(None),
        Some(ValueMut::Extension(Extension::Json(document))) => Ok(Some(document)),
        Some(_) => Err(WRONG_TYPE),
    }
}

/// Reads a path, which may compute a value instead of finding some. Earlier versions have logged paths that are not UTF-8.
fn any_path<'w>(ctx: &Context<'_>, word: &'w [u8]) -> Result<Path<'w>, CommandError> {
    if !word.is_ascii() && str::from_utf8(word).is_err() && !ctx.applies() {
        return Err(CommandError::owned(ParseError::NotUtf8.to_string()));
    }
    Path::parse(word).map_err(|error| CommandError::owned(error.to_string()))
}

/// Parses a JSON path argument. Fails if the path is a projection, which computes a value instead of selecting values
/// of the document.
fn path<'w>(ctx: &Context<'_>, word: &'w [u8]) -> Result<Path<'w>, CommandError> {
    let path = any_path(ctx, word)?;
    if path.is_projection() {
        return Err(CommandError::text(
            "ERR the path computes a value instead of selecting one in the document",
        ));
    }
    Ok(path)
}

fn find(path: &Path<'_>, root: Node<'_>, budget: &JsonBudget) -> Result<Places, CommandError> {
    Ok(PathFinder::new(root, budget).find(path)?)
}

/// Parses an argument as JSON. Files and streams may have text behind the value, which Redis Stack ignores, and bytes that are not UTF-8.
fn value(ctx: &Context<'_>, word: &[u8]) -> Result<Document, CommandError> {
    let parse = if ctx.applies() { Document::parse } else { Document::parse_whole };
    let parsed = match parse(word) {
        Err(ParseError::NotUtf8) if ctx.applies() => parse(&as_utf8(word)),
        parsed => parsed,
    };
    parsed.map_err(|error| CommandError::owned(error.to_string()))
}

/// Reads a value that fills the word.
fn whole_value(word: &[u8]) -> Result<Document, CommandError> {
    Document::parse_whole(word).map_err(|error| CommandError::owned(format!("ERR {error}")))
}

/// The error reply of a failed change to a JSON document. It wraps `CommandError` so that `?` also converts `TooLarge`.
#[derive(Debug)]
struct JsonUpdateError(CommandError);

impl From<TooLarge> for JsonUpdateError {
    fn from(reason: TooLarge) -> JsonUpdateError {
        JsonUpdateError(CommandError::owned(format!("ERR {reason}")))
    }
}

impl From<CommandError> for JsonUpdateError {
    fn from(error: CommandError) -> JsonUpdateError {
        JsonUpdateError(error)
    }
}

/// Returns a path as error messages show it, beginning with `$`.
fn shown(word: &[u8]) -> String {
    let text = String::from_utf8_lossy(word);
    match word {
        b"." => "$".into(),
        b"$" | [b'$', b'.' | b'[', ..] => text.into_owned(),
        [b'.', ..] => format!("${text}"),
        _ => format!("$.{text}"),
    }
}

/// Returns the error `ERR Path '<path>' does not exist`, with `more` appended.
fn no_path(path: &str, more: &str) -> CommandError {
    CommandError::owned(format!("ERR Path '{path}' does not exist{more}"))
}

/// Returns the path argument at `index`, or the root path if the call has none.
fn word_or_root<'a>(args: &Args<'a>, index: usize) -> &'a [u8] {
    args.words().get(index).copied().unwrap_or(ROOT)
}

/// Fails with the arity error if the call has more than `words` words.
fn at_most(args: &Args<'_>, words: usize) -> Result<(), CommandError> {
    if args.len() <= words {
        return Ok(());
    }
    Err(CommandError::WrongArity(String::from_utf8_lossy(args.get(0)).to_lowercase().into()))
}
