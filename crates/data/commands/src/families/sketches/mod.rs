//! Commands on sketches. <https://redis.io/docs/latest/develop/data-types/probabilistic/>

pub mod bloom;
pub mod count_min;
pub mod cuckoo;
pub mod t_digest;
pub mod top_k;

use crate::args::{Args, Cursor};
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::sketches::{Family, FilterSettings};
use redoubt_store::{Extension, ExtensionRef, Key, Value, ValueMut, ValueRef};
use std::borrow::Cow;

/// There is no filter at the key.
const NOT_FOUND: CommandError = CommandError::text("ERR not found");
/// There is something at the key already.
const EXISTS: CommandError = CommandError::text("ERR item exists");
/// The filter would take more memory than a value may.
const TOO_LARGE: CommandError = CommandError::text("ERR Insufficient memory to create filter");
/// An option that INSERT does not know.
const UNKNOWN_ARGUMENT: CommandError = CommandError::text("Unknown argument received");

/// The sketch at a key for reading, or wrong type.
fn read<'c, S: Family>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<&'c S>, CommandError> {
    of_family(ctx.txn.get(key))
}

/// Returns the sketch at a key that this call has already looked up. Several such references can be held at once.
fn view<'c, S: Family>(ctx: &'c Context<'_>, key: &Key<'_>) -> Result<Option<&'c S>, CommandError> {
    of_family(ctx.txn.view(key))
}

fn of_family<S: Family>(value: Option<ValueRef<'_>>) -> Result<Option<&S>, CommandError> {
    match value {
        None => Ok(None),
        Some(ValueRef::Extension(ExtensionRef::Sketch(sketch))) => {
            S::of(sketch).map(Some).ok_or(CommandError::WrongType)
        }
        Some(_) => Err(CommandError::WrongType),
    }
}

/// Returns the sketch at a key for changing it; `None` if the key is missing. Fails for another type.
fn change<'c, S: Family>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<&'c mut S>, CommandError> {
    ctx.txn.get_mut(key).map(of_family_mut).transpose()
}

/// As `change`; a missing key gets `new` first.
fn change_or_create<'c, S: Family>(
    ctx: &'c mut Context<'_>,
    key: &Key<'_>,
    new: impl FnOnce() -> S,
) -> Result<&'c mut S, CommandError> {
    of_family_mut(ctx.txn.get_or_insert(key, || Value::Extension(Extension::Sketch(new().into()))))
}

fn of_family_mut<S: Family>(value: ValueMut<'_>) -> Result<&mut S, CommandError> {
    match value {
        ValueMut::Extension(Extension::Sketch(sketch)) => S::of_mut(sketch).ok_or(CommandError::WrongType),
        _ => Err(CommandError::WrongType),
    }
}

/// Stores a sketch at a key without an expiry, replacing any value that is there.
fn put(ctx: &mut Context<'_>, key: &Key<'_>, sketch: impl Family) {
    ctx.txn.insert(key, Value::Extension(Extension::Sketch(sketch.into())), None);
    ctx.txn.modified(key);
}

/// Returns the settings for a client's new filter, if they are not the defaults. A replayed call always takes the defaults, so
/// the log needs a RESERVE for such a filter.
#[inline]
fn changed_settings(ctx: &Context<'_>) -> Option<FilterSettings> {
    Some(ctx.settings.extensions.filters)
        .filter(|settings| *settings != FilterSettings::default() && !ctx.applies())
}

/// Logs `command key`, followed by the words of `options`.
fn log_reserve(ctx: &mut Context<'_>, command: &str, key: &Key<'_>, options: &str) {
    let words: Vec<&[u8]> =
        [command.as_bytes(), key.bytes].into_iter().chain(options.split(' ').map(str::as_bytes)).collect();
    ctx.txn.effect(&words);
}

/// Announces the work on the items of a call, which are its words behind the key, before the sketch is looked up.
#[inline]
fn announce_items(ctx: &Context<'_>, args: &Args<'_>) -> Result<(), CommandError> {
    let each_ns = match ctx.txn.view(&ctx.key(args.get(1))) {
        Some(ValueRef::Extension(ExtensionRef::Sketch(sketch))) => sketch.item_ns(),
        _ => LOOK_UP_NS,
    };
    Ok(ctx.budget().spend(args.len() - 2, each_ns)?)
}

/// Announces one pass over each of the sketches at these keys.
fn announce_passes(ctx: &Context<'_>, names: &[&[u8]]) -> Result<(), CommandError> {
    /// Estimated time for a byte that is sorted, summed or moved to another bucket, nanoseconds.
    const BYTE_NS: u64 = 3;
    let budget = ctx.budget();
    for name in names {
        if let Some(ValueRef::Extension(ExtensionRef::Sketch(sketch))) = ctx.txn.view(&ctx.key(name)) {
            budget.spend(sketch.mem_usage(), BYTE_NS)?;
        }
    }
    Ok(())
}

/// Fails if a call has more words than its command takes.
fn at_most(args: &Args<'_>, words: usize) -> Result<(), CommandError> {
    if args.len() <= words { Ok(()) } else { Err(wrong_arity(args)) }
}

fn wrong_arity(args: &Args<'_>) -> CommandError {
    CommandError::WrongArity(Cow::Owned(String::from_utf8_lossy(args.get(0)).to_lowercase()))
}

/// Parses the options before ITEMS by calling `option` for each, and returns the position of the first item, or the
/// number of arguments if there is no ITEMS. Fails if `option` returns false, which means that the option is unknown.
fn items<'a>(
    args: &Args<'a>,
    mut option: impl FnMut(&mut Cursor<'a>) -> Result<bool, CommandError>,
) -> Result<usize, CommandError> {
    let mut cursor = args.cursor(2);
    while !cursor.is_done() && !cursor.token("ITEMS") {
        if !option(&mut cursor)? {
            return Err(UNKNOWN_ARGUMENT);
        }
    }
    Ok(cursor.position())
}

/// Writes the reply of a sketch's INFO command.
fn reply_info(reply: &mut Reply<'_>, fields: &[(&str, u64)]) {
    reply.map(fields.len());
    for (name, value) in fields {
        reply.simple(name);
        reply.int(*value as i64);
    }
}
