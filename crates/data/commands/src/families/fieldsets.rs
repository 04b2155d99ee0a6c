//! HIMPORT: hashes whose field names a connection has given before. <https://redis.io/docs/latest/commands/himport/>

use crate::args::Args;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::generic::log_protection;
use redoubt_resp::Reply;
use redoubt_store::{Class, Hash, Value};

/// HIMPORT PREPARE fieldset field [field ...]
pub fn prepare(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let fields = args.rest(3).iter().map(|field| (*field).into()).collect();
    if !ctx.fieldsets.get_or_insert_default().add(args.get(2), fields) {
        return Err(CommandError::text("ERR the fieldsets of this connection are too large"));
    }
    reply.ok();
    Ok(())
}

/// HIMPORT DISCARD fieldset
pub fn discard(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    reply.int(ctx.fieldsets.as_mut().is_some_and(|known| known.remove(args.get(2))).into());
    Ok(())
}

/// HIMPORT DISCARDALL
pub fn discard_all(ctx: &mut Context<'_>, _args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    reply.int(ctx.fieldsets.take().map_or(0, |known| known.len() as i64));
    Ok(())
}

/// HIMPORT SET key fieldset value [value ...]: the hash takes the place of one that is there.
pub fn set(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let known = ctx.fieldsets.take();
    let fields = known.as_ref().and_then(|known| known.get(args.get(3)));
    let outcome = match fields {
        Some(fields) => import(ctx, args, fields),
        None => Err(CommandError::text("ERR no such fieldset")),
    };
    ctx.fieldsets = known;
    outcome.map(|()| reply.ok())
}

fn import(ctx: &mut Context<'_>, args: &Args<'_>, fields: &[Box<[u8]>]) -> HandlerResult {
    let (key, values) = (ctx.key(args.get(2)), args.rest(4));
    if values.len() != fields.len() {
        return Err(CommandError::text(
            "ERR the number of values does not match the number of fields in the fieldset",
        ));
    }
    let exists = ctx.hash_mut(&key)?.is_some();
    let limits = &ctx.settings.encoding;
    let mut hash = Hash::new();
    hash.reserve(fields.len(), limits);
    for (field, value) in fields.iter().zip(values) {
        hash.insert(field, value, limits);
    }
    if ctx.txn.effects.is_enabled() {
        if exists {
            ctx.txn.effect(&[b"DEL", key.bytes]);
        }
        let mut words: Vec<&[u8]> = vec![b"HSET", key.bytes];
        fields.iter().zip(values).for_each(|(field, value)| words.extend([&**field, *value]));
        ctx.txn.effect(&words);
        log_protection(ctx, &key);
    }
    ctx.txn.insert(&key, Value::Hash(hash), None);
    ctx.txn.changed_times(&key, Class::Hash, "hset", fields.len());
    Ok(())
}
