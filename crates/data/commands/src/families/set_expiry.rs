//! Members of sets that expire: SADDEX, SEXPIRE and its kin, STTL and its kin, SPERSIST.
//! <https://redis.io/docs/latest/commands/sexpire/>

use super::part_expiry::{
    FieldListSyntax, FieldTtlCondition, FieldTtlUnit, SetexOptions, SetexSyntax, code, listed, log_listed,
    to_seconds, ttl_reply, with_list_last,
};
use crate::args::Args;
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use redoubt_resp::Reply;
use redoubt_store::{Class, Key};
use smallvec::SmallVec;

/// A list of set members borrowed from the arguments of a call. Up to eight need no allocation.
type MemberList<'a> = SmallVec<&'a [u8], 8>;

const NO_MEMBERS: CommandError =
    CommandError::text("ERR Mandatory argument MEMBERS is missing or not at the right position");

/// The members of `MEMBERS count member [member ...]`, which begins at `at` and ends the call.
fn members<'a>(args: &Args<'a>, at: usize, command: &'static str) -> Result<&'a [&'a [u8]], CommandError> {
    let errors = FieldListSyntax {
        word: "MEMBERS",
        missing: NO_MEMBERS,
        bad_count: CommandError::NO_MEMBERS,
        mismatch: CommandError::OTHER_MEMBERS,
    };
    listed(args, at, command, errors)
}

/// SEXPIRE key seconds [NX | XX | GT | LT] MEMBERS count member [member ...]
pub fn sexpire(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "sexpire", FieldTtlUnit::SECONDS)
}

/// SPEXPIRE key milliseconds [NX | XX | GT | LT] MEMBERS count member [member ...]
pub fn spexpire(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "spexpire", FieldTtlUnit::MILLISECONDS)
}

/// SEXPIREAT key unix-seconds [NX | XX | GT | LT] MEMBERS count member [member ...]
pub fn sexpireat(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "sexpireat", FieldTtlUnit::AT_SECONDS)
}

/// SPEXPIREAT key unix-milliseconds [NX | XX | GT | LT] MEMBERS count member [member ...]
pub fn spexpireat(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    expire(ctx, args, reply, "spexpireat", FieldTtlUnit::AT_MILLISECONDS)
}

fn expire(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    command: &'static str,
    unit: FieldTtlUnit,
) -> HandlerResult {
    let key = ctx.key(args.get(1));
    ctx.set_mut(&key)?;
    let ordered = with_list_last(args, "MEMBERS", 1);
    let args = &Args::new(ordered.as_deref().unwrap_or(args.words()));
    let at = unit.read(ctx, args, 2, command)?;
    let (condition, first) = FieldTtlCondition::read(args, 3);
    let names = members(args, first, command)?;
    let past = at <= ctx.judged_ms();
    reply.array(names.len());
    let Some(set) = ctx.set_mut(&key)? else {
        names.iter().for_each(|_| reply.int(code::MISSING));
        return Ok(());
    };
    let mut changed = MemberList::new();
    for name in names {
        let code = match set.expiry_of(name) {
            None => code::MISSING,
            Some(before) if !condition.holds(before, at) => code::REFUSED,
            Some(_) if past => {
                set.remove(name);
                code::REMOVED
            }
            Some(_) => {
                set.set_expiry(name, Some(at));
                code::CHANGED
            }
        };
        if code > 0 {
            changed.push(name);
        }
        reply.int(code);
    }
    if changed.is_empty() {
        return Ok(());
    }
    if past {
        removed(ctx, &key, &changed);
    } else {
        expires(ctx, &key, at, &changed);
    }
    Ok(())
}

/// Publishes and logs that members expire at `at`.
fn expires(ctx: &mut Context<'_>, key: &Key<'_>, at: i64, names: &[&[u8]]) {
    ctx.txn.fields_expire(key);
    ctx.txn.changed_times(key, Class::Set, "sexpire", names.len());
    let mut digits = itoa::Buffer::new();
    log_listed(ctx, &[b"SPEXPIREAT", key.bytes, digits.format(at).as_bytes()], b"MEMBERS", names);
}

/// Publishes and logs the removal of members, and removes the key if they were the last.
fn removed(ctx: &mut Context<'_>, key: &Key<'_>, names: &[&[u8]]) {
    ctx.txn.changed_times(key, Class::Set, "srem", names.len());
    if ctx.txn.effects.is_enabled() {
        ctx.txn.effect(&[&[b"SREM", key.bytes], names].concat());
    }
    if ctx.txn.remove_if_empty(key) {
        ctx.txn.changed_too(key, Class::Generic, "del");
    }
}

/// STTL key MEMBERS count member [member ...]: seconds left, rounded up; -1 without expiry, -2 without member.
pub fn sttl(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let now_ms = ctx.now_ms();
    answer(ctx, args, reply, "sttl", |at| to_seconds(at - now_ms))
}

/// SPTTL key MEMBERS count member [member ...]: milliseconds left.
pub fn spttl(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let now_ms = ctx.now_ms();
    answer(ctx, args, reply, "spttl", |at| at - now_ms)
}

/// SEXPIRETIME key MEMBERS count member [member ...]: Unix time in seconds, rounded up.
pub fn sexpiretime(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(ctx, args, reply, "sexpiretime", to_seconds)
}

/// SPEXPIRETIME key MEMBERS count member [member ...]: Unix time in milliseconds.
pub fn spexpiretime(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    answer(ctx, args, reply, "spexpiretime", |at| at)
}

fn answer(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    command: &'static str,
    show: impl Fn(i64) -> i64,
) -> HandlerResult {
    let (now_ms, key) = (ctx.judged_ms(), ctx.key(args.get(1)));
    let set = ctx.set(&key)?;
    let names = members(args, 2, command)?;
    reply.array(names.len());
    for name in names {
        reply.int(ttl_reply(set.and_then(|set| set.expiry_of(name)), now_ms, &show));
    }
    Ok(())
}

/// SPERSIST key MEMBERS count member [member ...]
pub fn spersist(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(1));
    ctx.set_mut(&key)?;
    let names = members(args, 2, "spersist")?;
    reply.array(names.len());
    let Some(set) = ctx.set_mut(&key)? else {
        names.iter().for_each(|_| reply.int(code::MISSING));
        return Ok(());
    };
    let mut changed = MemberList::new();
    for name in names {
        reply.int(match set.expiry_of(name) {
            None => code::MISSING,
            Some(None) => code::WITHOUT,
            Some(Some(_)) => {
                set.set_expiry(name, None);
                changed.push(name);
                code::CHANGED
            }
        });
    }
    if !changed.is_empty() {
        ctx.txn.changed(&key, Class::Set, "spersist");
        log_listed(ctx, &[b"SPERSIST", key.bytes], b"MEMBERS", &changed);
    }
    Ok(())
}

const SADDEX: SetexSyntax = SetexSyntax {
    command: "saddex",
    list: "MEMBERS",
    only_new: "MNX",
    only_existing: "MXX",
    has_key_condition: false,
    two_conditions: CommandError::text("ERR Only one of MXX or MNX arguments can be specified"),
};

/// Adds the members. Returns whether that has changed anything.
fn add_members(
    options: &SetexOptions,
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    names: &[&[u8]],
) -> Result<bool, CommandError> {
    let limits = &ctx.settings.encoding;
    let set = ctx.set_or_create(key)?;
    set.prepare(names[0], names.len(), limits);
    let (mut added, mut freed) = (MemberList::new(), MemberList::new());
    for name in names {
        if set.insert(name, limits) {
            added.push(name);
        } else if options.at.is_none() && !options.keep && set.expiry_of(name).flatten().is_some() {
            set.set_expiry(name, None);
            freed.push(name);
        }
        if options.at.is_some() {
            set.set_expiry(name, options.at);
        }
    }
    if !added.is_empty() {
        ctx.txn.changed_times(key, Class::Set, "sadd", added.len());
        if ctx.txn.effects.is_enabled() {
            ctx.txn.effect(&[&[b"SADD", key.bytes], &added[..]].concat());
        }
    }
    if !freed.is_empty() {
        ctx.txn.changed(key, Class::Set, "spersist");
        log_listed(ctx, &[b"SPERSIST", key.bytes], b"MEMBERS", &freed);
    }
    if let Some(at) = options.at {
        expires(ctx, key, at, names);
    }
    Ok(options.at.is_some() || !added.is_empty() || !freed.is_empty())
}

/// SADDEX key [MNX | MXX] [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]
/// MEMBERS count member [member ...]
pub fn saddex(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let ordered = with_list_last(args, "MEMBERS", 1);
    let args = &Args::new(ordered.as_deref().unwrap_or(args.words()));
    let (options, first) = SetexOptions::parse(ctx, args, SADDEX)?;
    let names = members(args, first, "saddex")?;
    let key = ctx.key(args.get(1));
    let set = ctx.set_mut(&key)?;
    let has = |name: &&[u8]| set.as_deref().is_some_and(|set| set.contains(name));
    let allowed = options.must_exist.is_none_or(|exists| names.iter().all(|name| has(name) == exists));
    let past = options.at.is_some_and(|at| at <= ctx.judged_ms());
    let changed = allowed
        && if past { remove_at_once(ctx, &key, names)? } else { add_members(&options, ctx, &key, names)? };
    reply.int(i64::from(changed));
    Ok(())
}

/// Removes members whose new expiry is in the past, and publishes and logs that. Returns true if any of them existed.
fn remove_at_once(ctx: &mut Context<'_>, key: &Key<'_>, names: &[&[u8]]) -> Result<bool, CommandError> {
    let Some(set) = ctx.set_mut(key)? else { return Ok(false) };
    let gone: MemberList<'_> = names.iter().copied().filter(|name| set.remove(name)).collect();
    if !gone.is_empty() {
        removed(ctx, key, &gone);
    }
    Ok(!gone.is_empty())
}
