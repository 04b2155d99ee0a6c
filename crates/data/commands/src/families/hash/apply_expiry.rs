//! Expiry of fields: what setting it does. Texts are those of redis 8.0.

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::part_expiry::{self, FieldListSyntax, log_listed};
pub(super) use crate::families::part_expiry::{FieldTtlUnit, code};
use redoubt_store::{Class, Key};
use smallvec::SmallVec;

/// The word FIELDS must stand here.
pub(super) const NO_FIELDS: CommandError =
    CommandError::text("ERR Mandatory argument FIELDS is missing or not at the right position");

/// The fields of `FIELDS count field [field ...]`, which begins at `at` and ends the call.
pub(super) fn fields<'a>(
    args: &Args<'a>,
    at: usize,
    command: &'static str,
) -> Result<&'a [&'a [u8]], CommandError> {
    const BAD_COUNT: CommandError = CommandError::text("ERR Number of fields must be a positive integer");
    fields_or(args, at, command, BAD_COUNT)
}

/// Parses `FIELDS count field ...` like `fields`, but fails with `bad_count` if the count is not a positive integer.
pub(super) fn fields_or<'a>(
    args: &Args<'a>,
    at: usize,
    command: &'static str,
    bad_count: CommandError,
) -> Result<&'a [&'a [u8]], CommandError> {
    let listed = FieldListSyntax {
        word: "FIELDS",
        missing: NO_FIELDS,
        bad_count,
        mismatch: CommandError::text("ERR The `numfields` parameter must match the number of arguments"),
    };
    part_expiry::listed(args, at, command, listed)
}

/// Sets the expiry `at` on the fields whose present expiry `allows` it; removes them when that is past. Calls `answer`
/// with
/// a code for each field.
///
/// As in Redis a field that is due but still there counts as there, and gets its time extended.
pub(super) fn expire(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    fields: &[&[u8]],
    at: i64,
    allows: impl Fn(Option<i64>) -> bool,
    mut answer: impl FnMut(i64),
) -> Result<(), CommandError> {
    let past = at <= ctx.judged_ms();
    let Some(hash) = ctx.hash_mut(key)? else {
        fields.iter().for_each(|_| answer(code::MISSING));
        return Ok(());
    };
    hash.make_timed();
    let mut changed: SmallVec<&[u8], 8> = SmallVec::new();
    for field in fields {
        let code = match hash.change_expiry(field, at, past, &allows) {
            None => code::MISSING,
            Some(false) => code::REFUSED,
            Some(true) if past => code::REMOVED,
            Some(true) => code::CHANGED,
        };
        if code > 0 {
            changed.push(field);
        }
        answer(code);
    }
    let empty = hash.is_empty();
    if changed.is_empty() {
        return Ok(());
    }
    if past {
        removed(ctx, key, &changed, empty);
    } else {
        ctx.txn.fields_expire(key);
        ctx.txn.changed_times(key, Class::Hash, "hexpire", changed.len());
        log_expiry(ctx, key, at, &changed);
    }
    Ok(())
}

/// Takes the expiry off the fields that have one, which counts as one change. Calls `answer` with a code for each field
/// and returns how many had one.
pub(super) fn persist(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    fields: &[&[u8]],
    mut answer: impl FnMut(i64),
) -> Result<usize, CommandError> {
    let now_ms = ctx.judged_ms();
    let Some(hash) = ctx.hash_mut(key)? else {
        fields.iter().for_each(|_| answer(code::MISSING));
        return Ok(0);
    };
    let mut changed: SmallVec<&[u8], 8> = SmallVec::new();
    for field in fields {
        answer(match hash.expiry_of(field) {
            None => code::MISSING,
            Some(None) => code::WITHOUT,
            Some(Some(at)) if at <= now_ms => code::MISSING,
            Some(Some(_)) => {
                hash.set_expiry(field, None);
                changed.push(field);
                code::CHANGED
            }
        });
    }
    if !changed.is_empty() {
        ctx.txn.changed(key, Class::Hash, "hpersist");
        log_listed(ctx, &[b"HPERSIST", key.bytes], b"FIELDS", &changed);
    }
    Ok(changed.len())
}

/// Publishes and logs the removal of fields, and removes the key if they were the last.
pub(super) fn removed(ctx: &mut Context<'_>, key: &Key<'_>, fields: &[&[u8]], empty: bool) {
    ctx.txn.changed_times(key, Class::Hash, "hdel", fields.len());
    if ctx.txn.effects.is_enabled() {
        let words: Vec<&[u8]> = [&[b"HDEL", key.bytes], fields].concat();
        ctx.txn.effect(&words);
    }
    if empty {
        ctx.txn.remove(key);
        ctx.txn.event(key, Class::Generic, "del");
    }
}

/// Logs that the fields expire at `at`.
pub(super) fn log_expiry(ctx: &mut Context<'_>, key: &Key<'_>, at: i64, fields: &[&[u8]]) {
    let mut digits = itoa::Buffer::new();
    log_listed(ctx, &[b"HPEXPIREAT", key.bytes, digits.format(at).as_bytes()], b"FIELDS", fields);
}
