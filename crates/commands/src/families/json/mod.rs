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
use redoubt_store::json::{Document, Node, Path, TooLarge};
use redoubt_store::{Key, ValueMut, ValueRef};

/// The outermost value, where a call names no path.
const ROOT: &[u8] = b".";

const WRONG_TYPE: CommandError = CommandError::text("Existing key has wrong Redis type");
const NO_KEY: CommandError =
    CommandError::text("ERR could not perform this operation on a key that doesn't exist");
const NO_FORMAT: CommandError = CommandError::text("ERR FORMAT argument is not supported on RESP2");

/// Returns the root of the JSON document at a key; `None` if the key is missing. Fails for another type.
fn document<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<Node<'c>>, CommandError> {
    match ctx.txn.get(key) {
        None => Ok(None),
        Some(ValueRef::Json(document)) => Ok(Some(document)),
        Some(_) => Err(WRONG_TYPE),
    }
}

/// Returns the JSON document at a key for changing it; `None` if the key is missing. Fails for another type.
fn document_mut<'c>(
    ctx: &'c mut Context<'_>,
    key: &Key<'_>,
) -> Result<Option<&'c mut Document>, CommandError> {
    match ctx.txn.get_mut(key) {
        None => Ok(None),
        Some(ValueMut::Json(document)) => Ok(Some(document)),
        Some(_) => Err(WRONG_TYPE),
    }
}

/// Reads a path, which may compute a value instead of finding some.
fn any_path(word: &[u8]) -> Result<Path<'_>, CommandError> {
    Path::parse(word).map_err(|error| CommandError::owned(error.to_string()))
}

/// Parses a JSON path argument. Fails if the path is a projection, which computes a value instead of selecting values
/// of the document.
fn path(word: &[u8]) -> Result<Path<'_>, CommandError> {
    let path = any_path(word)?;
    if path.is_projection() {
        return Err(CommandError::text("ERR the path computes a value, and finds none in the document"));
    }
    Ok(path)
}

fn find(path: &Path<'_>, root: Node<'_>) -> Result<Places, CommandError> {
    path.find(root).map_err(|error| CommandError::owned(format!("ERR {error}")))
}

/// Parses an argument as JSON, ignoring any text after the first value.
fn value(word: &[u8]) -> Result<Document, CommandError> {
    Document::parse(word).map_err(|error| CommandError::owned(error.to_string()))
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
