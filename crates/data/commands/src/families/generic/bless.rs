//! BLESS: keys that are never evicted. <https://redis.io/docs/latest/commands/bless/>

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::scan;
use redoubt_resp::Reply;
use redoubt_store::{Class, Key};

/// The only kind of protection there is.
const FLAG: &str = "NO-EVICT";
/// Keys that a call of BLESS SCAN looks at where COUNT does not say.
const COUNT: usize = 1024;

/// BLESS SET key NO-EVICT. <https://redis.io/docs/latest/commands/bless-set/>
pub fn bless_set(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    protect(ctx, args, reply, true)
}

/// BLESS CLEAR key NO-EVICT. <https://redis.io/docs/latest/commands/bless-clear/>
pub fn bless_clear(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    protect(ctx, args, reply, false)
}

fn protect(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    on: bool,
) -> Result<(), CommandError> {
    if !args.is(3, FLAG) {
        return Err(CommandError::Syntax);
    }
    let key = ctx.key(args.get(2));
    if !ctx.txn.contains(&key) {
        return Err(CommandError::NoSuchKey);
    }
    let is_change = ctx.txn.bless(&key, on);
    if is_change {
        ctx.txn.changed(&key, Class::Generic, if on { "bless" } else { "unbless" });
    }
    reply.int(is_change.into());
    Ok(())
}

/// BLESS GET key. <https://redis.io/docs/latest/commands/bless-get/>
pub fn bless_get(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(2));
    if !ctx.txn.contains(&key) {
        return Err(CommandError::NoSuchKey);
    }
    let is_blessed = ctx.txn.is_blessed(&key);
    reply.array(is_blessed.into());
    if is_blessed {
        reply.bulk(FLAG.as_bytes());
    }
    Ok(())
}

/// BLESS SCAN cursor NO-EVICT [COUNT count]. <https://redis.io/docs/latest/commands/bless-scan/>
pub fn bless_scan(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let cursor = scan::cursor(args.get(2))?;
    let mut options = args.cursor(3);
    if !options.token(FLAG) {
        return Err(CommandError::Syntax);
    }
    let count = if options.token("COUNT") {
        usize::try_from(options.int()?).ok().filter(|count| *count > 0).ok_or(CommandError::Syntax)?
    } else {
        COUNT
    };
    if !options.is_done() {
        return Err(CommandError::Syntax);
    }
    let mut found: Vec<Box<[u8]>> = Vec::new();
    let next = scan::over_keys(ctx, cursor, |txn, cursor| {
        txn.scan_blessed(cursor, count, |key| found.push(key.into()))
    });
    scan::reply(reply, next, &found);
    Ok(())
}

/// Logs the protection of a key, if it has one, after its new value was logged as DEL and other commands. DEL ends it on replicas.
pub(crate) fn log_protection(ctx: &mut Context<'_>, key: &Key<'_>) {
    if ctx.txn.effects.is_enabled() && ctx.txn.is_blessed(key) {
        ctx.txn.effect(&[b"BLESS", b"SET", key.bytes, b"NO-EVICT"]);
    }
}
