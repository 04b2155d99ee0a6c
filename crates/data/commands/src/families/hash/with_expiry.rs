//! HGETDEL, HGETEX, HSETEX: fields read or set together with their expiry.

use super::apply_expiry::{self, FieldTtlUnit};
use super::edit::{change, insert_pairs};
use crate::args::Args;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::families::members::bulk;
use crate::families::part_expiry::{SetexOptions, SetexSyntax, with_list_last};
use redoubt_resp::Reply;
use redoubt_store::{Class, EncodingLimits, Hash, Key, ValueRef};
use smallvec::SmallVec;
use std::borrow::Cow;

/// Removes the expired ones among `fields`. Fails if the key holds another type.
fn expire_due(ctx: &mut Context<'_>, key: &Key<'_>, fields: &[&[u8]]) -> HandlerResult {
    let now_ms = ctx.judged_ms();
    if ctx.hash_mut(key)?.is_some_and(|hash| hash.has_due(now_ms)) {
        ctx.txn.expire_fields(key, fields);
    }
    Ok(())
}

/// HGETDEL key FIELDS count field [field ...]
pub(crate) fn hgetdel(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    ctx.hash_mut(&key)?;
    let fields = apply_expiry::fields(args, 2, "hgetdel")?;
    expire_due(ctx, &key, fields)?;
    take(ctx, &key, fields, reply)
}

/// Answers the values of the fields and removes them.
fn take(ctx: &mut Context<'_>, key: &Key<'_>, fields: &[&[u8]], reply: &mut Reply<'_>) -> HandlerResult {
    let now_ms = ctx.judged_ms();
    reply.array(fields.len());
    let Some(hash) = ctx.hash_mut(key)? else {
        fields.iter().for_each(|_| reply.null());
        return Ok(());
    };
    let mut gone: SmallVec<&[u8], 8> = SmallVec::new();
    for field in fields {
        // A field named twice is gone the second time.
        match hash.get(field, now_ms) {
            Some(value) => bulk(reply, value),
            None => {
                reply.null();
                continue;
            }
        }
        hash.remove(field);
        gone.push(field);
    }
    let empty = hash.is_empty();
    if !gone.is_empty() {
        apply_expiry::removed(ctx, key, &gone, empty);
    }
    Ok(())
}

/// The change that HGETEX makes to the expiry of hash fields: none, removal, or a new time.
enum HgetexExpiry {
    Nothing,
    Persist,
    At(i64),
}

/// HGETEX key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]
/// FIELDS count field [field ...]
pub(crate) fn hgetex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(args.get(1)));
    ctx.hash_mut(&key)?;
    let ordered = with_list_last(args, "FIELDS", 1);
    let args = &Args::new(ordered.as_deref().unwrap_or(args.words()));
    let (change, first) = match FieldTtlUnit::named(args.get(2)) {
        Some(unit) => (HgetexExpiry::At(unit.read(ctx, args, 3, "hgetex")?), 4),
        None if args.is(2, "PERSIST") => (HgetexExpiry::Persist, 3),
        None => (HgetexExpiry::Nothing, 2),
    };
    let fields = apply_expiry::fields(args, first, "hgetex")?;
    // The same field may be named many times, and the reply of a write is never cut off.
    if let Some(hash) = ctx.hash_view(&key)?.filter(|_| fields.len() > 1) {
        let mut digits = itoa::Buffer::new();
        let values = fields.iter().filter_map(|field| hash.get(field, now_ms));
        ctx.budget().take(values.map(|value| value.as_bytes(&mut digits).len()).sum())?;
    }
    expire_due(ctx, &key, fields)?;
    // As in Redis the option alone changes the encoding.
    if !matches!(change, HgetexExpiry::Nothing)
        && let Some(hash) = ctx.hash_mut(&key)?
    {
        hash.make_timed();
    }
    if matches!(change, HgetexExpiry::At(at) if at <= now_ms) {
        return take(ctx, &key, fields, reply);
    }
    let hash = ctx.hash_mut(&key)?;
    reply.array(fields.len());
    for field in fields {
        match hash.as_deref().and_then(|hash| hash.get(field, now_ms)) {
            Some(value) => bulk(reply, value),
            None => reply.null(),
        }
    }
    match change {
        HgetexExpiry::Nothing => Ok(()),
        HgetexExpiry::Persist => {
            let fields = apply_expiry::persist(ctx, &key, fields, |_| ())?;
            // Counted by field here, in Redis too.
            ctx.txn.counters.dirty += fields.saturating_sub(1) as u64;
            Ok(())
        }
        HgetexExpiry::At(at) => apply_expiry::expire(ctx, &key, fields, at, |_| true, |_| ()),
    }
}

const HSETEX: SetexSyntax = SetexSyntax {
    command: "hsetex",
    list: "FIELDS",
    only_new: "FNX",
    only_existing: "FXX",
    has_key_condition: true,
    two_conditions: CommandError::text("ERR Only one of FXX or FNX arguments can be specified"),
};

/// Returns true if the key satisfies NX or XX, and its fields FNX or FXX.
fn condition_holds(
    options: &SetexOptions,
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    fields: &[&[u8]],
) -> Result<bool, CommandError> {
    if options.key_must_exist.is_some_and(|must_exist| must_exist != ctx.txn.contains(key)) {
        return Ok(false);
    }
    let Some(must_exist) = options.must_exist else { return Ok(true) };
    expire_due(ctx, key, fields)?;
    let now_ms = ctx.judged_ms();
    let hash = ctx.hash_mut(key)?;
    let there = |field: &&[u8]| hash.as_deref().is_some_and(|hash| hash.contains(field, now_ms));
    Ok(fields.iter().all(|field| there(field) == must_exist))
}

/// Sets the pairs and their expiry.
fn set_pairs(options: &SetexOptions, hash: &mut Hash, pairs: &[&[u8]], limits: &EncodingLimits) {
    if options.at.is_some() {
        hash.make_timed();
    }
    if !options.keep {
        insert_pairs(hash, pairs, limits);
    } else {
        hash.reserve(pairs.len() / 2, limits);
        for pair in pairs.as_chunks::<2>().0 {
            hash.insert_keeping(pair[0], pair[1], limits);
        }
    }
    if options.at.is_some() {
        for field in pairs.iter().step_by(2) {
            hash.set_expiry(field, options.at);
        }
    }
}

/// Logs what was done in the words of redis 7.4, which lacks HSETEX. HSET takes the expiry off.
fn log_hsetex(
    options: &SetexOptions,
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    pairs: &[&[u8]],
) -> HandlerResult {
    if !ctx.txn.effects.is_enabled() {
        return Ok(());
    }
    ctx.txn.effect(&[&[b"HSET", key.bytes], pairs].concat());
    let fields = pairs.iter().step_by(2).copied();
    let mut expiries: Vec<(i64, &[u8])> = match (options.at, ctx.hash_mut(key)?) {
        (Some(at), _) => fields.map(|field| (at, field)).collect(),
        (None, Some(hash)) if options.keep => {
            fields.filter_map(|field| Some((hash.expiry_of(field)??, field))).collect()
        }
        _ => Vec::new(),
    };
    expiries.sort_unstable();
    for of_one_time in expiries.chunk_by(|a, b| a.0 == b.0) {
        let fields: SmallVec<&[u8], 8> = of_one_time.iter().map(|(_, field)| *field).collect();
        apply_expiry::log_expiry(ctx, key, of_one_time[0].0, &fields);
    }
    Ok(())
}

/// The pairs of `FIELDS count field value [field value ...]`, which begins at `at` and ends the call.
fn pairs<'a>(args: &Args<'a>, at: usize) -> Result<&'a [&'a [u8]], CommandError> {
    const ARITY: CommandError = CommandError::WrongArity(Cow::Borrowed("hsetex"));
    if args.len() < at + 4 {
        return Err(ARITY);
    }
    let count = args.int(at + 1).ok().and_then(|count| i32::try_from(count).ok());
    let count = count.filter(|count| *count > 0).ok_or(CommandError::text("ERR invalid number of fields"))?;
    let pairs = args.rest(at + 2);
    if pairs.len() as u64 != 2 * count.unsigned_abs() as u64 { Err(ARITY) } else { Ok(pairs) }
}

/// HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]
/// FIELDS count field value [field value ...]
pub(crate) fn hsetex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let ordered = with_list_last(args, "FIELDS", 2);
    let args = &Args::new(ordered.as_deref().unwrap_or(args.words()));
    let (options, first) = SetexOptions::parse(ctx, args, HSETEX)?;
    let pairs = pairs(args, first)?;
    let key = ctx.key(args.get(1));
    if !matches!(ctx.txn.peek(&key), None | Some(ValueRef::Hash(_))) {
        return Err(CommandError::WrongType);
    }
    let fields: SmallVec<&[u8], 8> = pairs.iter().step_by(2).copied().collect();
    let allowed = condition_holds(&options, ctx, &key, &fields)?;
    reply.int(i64::from(allowed));
    if !allowed {
        return Ok(());
    }
    let past = options.at.is_some_and(|at| at <= ctx.judged_ms());
    let limits = &ctx.settings.encoding;
    let empty = change(ctx, &key, |hash: &mut Hash| {
        set_pairs(&options, hash, pairs, limits);
        if past {
            for field in &fields {
                hash.remove(field);
            }
        }
        hash.is_empty()
    })?;
    if past {
        ctx.txn.changed_too(&key, Class::Hash, "hset");
        apply_expiry::removed(ctx, &key, &fields, empty);
        return Ok(());
    }
    ctx.txn.changed_times(&key, Class::Hash, "hset", fields.len());
    if options.at.is_some() {
        ctx.txn.fields_expire(&key);
        ctx.txn.changed_too(&key, Class::Hash, "hexpire");
    }
    log_hsetex(&options, ctx, &key, pairs)
}
