//! DIGEST and DELEX.

use super::hash64;
use super::options::comparison;
use super::set::holds;
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::{Class, Key, ValueRef};
use std::borrow::Cow;

/// DIGEST key. <https://redis.io/docs/latest/commands/digest/>
pub fn digest(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let mut digits = itoa::Buffer::new();
    match ctx.string(&key)? {
        Some(string) => reply.bulk(format!("{:016x}", hash64::of(string.as_bytes(&mut digits))).as_bytes()),
        None => reply.null(),
    }
    Ok(())
}

/// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]. <https://redis.io/docs/latest/commands/delex/>
pub fn delex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if !matches!(args.len(), 2 | 4) {
        return Err(CommandError::WrongArity(Cow::Borrowed("delex")));
    }
    let key = ctx.key(args.get(1));
    let lazy = ctx.settings.lazy_user_del;
    let goes = ctx.txn.contains(&key) && (args.len() == 2 || meets_condition(ctx, &key, args)?);
    if goes {
        if lazy {
            ctx.txn.unlink_key(&key)
        } else {
            ctx.txn.remove(&key)
        };
        ctx.txn.changed(&key, Class::Generic, "del");
        // What was compared is no part of the state, and older replicas do not know this command.
        ctx.txn.effect(&[b"DEL", key.bytes]);
    }
    reply.int(i64::from(goes));
    Ok(())
}

/// True if the value of an existing key meets the condition of a DELEX call.
fn meets_condition(ctx: &mut Context<'_>, key: &Key<'_>, args: &Args<'_>) -> Result<bool, CommandError> {
    if !matches!(ctx.txn.view(key), Some(ValueRef::Str(_))) {
        return Err(CommandError::text("ERR Key should be of string type if conditions are specified"));
    }
    let unknown = CommandError::text("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    holds(ctx, key, comparison(&mut args.cursor(2))?.ok_or(unknown)?)
}
