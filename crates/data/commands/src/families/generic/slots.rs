//! CLUSTER subcommands that count and list the keys of one hash slot.

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::{Class, SLOTS};

fn slot(ctx: &Context<'_>, args: &Args<'_>, error: CommandError) -> Result<u16, CommandError> {
    if !ctx.settings.in_cluster {
        return Err(CommandError::NO_CLUSTER);
    }
    let slot = args.int(2)?;
    u16::try_from(slot).ok().filter(|slot| usize::from(*slot) < SLOTS).ok_or(error)
}

/// True unless the slot is hidden or is leaving this node. Only then are its keys shown to tools that move slots.
fn is_ours(ctx: &Context<'_>, slot: u16) -> bool {
    let space = ctx.txn.keyspace();
    !space.hidden().has(slot) && !space.leaving().has(slot)
}

/// CLUSTER COUNTKEYSINSLOT slot. <https://redis.io/docs/latest/commands/cluster-countkeysinslot/>
pub fn count(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let slot = slot(ctx, args, CommandError::text("ERR Invalid slot"))?;
    reply.int(if is_ours(ctx, slot) { ctx.txn.slot_len(slot) as i64 } else { 0 });
    Ok(())
}

/// CLUSTER GETKEYSINSLOT slot count. <https://redis.io/docs/latest/commands/cluster-getkeysinslot/>
pub fn keys(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    const INVALID: CommandError = CommandError::text("ERR Invalid slot or number of keys");
    let slot = slot(ctx, args, INVALID)?;
    let most = usize::try_from(args.int(3)?).map_err(|_| INVALID)?;
    let found = ctx.txn.slot_keys(slot, if is_ours(ctx, slot) { most } else { 0 });
    reply.bulk_array(&found);
    Ok(())
}

/// CLUSTER FLUSHSLOT slot [ASYNC | SYNC]: removes the keys of a slot. <https://valkey.io/commands/cluster-flushslot/>
pub fn flush(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let slot = slot(ctx, args, CommandError::BAD_SLOT)?;
    if args.len() > 4 || (args.len() == 4 && !args.is(3, "ASYNC") && !args.is(3, "SYNC")) {
        return Err(CommandError::Syntax);
    }
    let is_lazy = if args.len() == 4 { args.is(3, "ASYNC") } else { ctx.settings.lazy_user_flush };
    if !ctx.txn.keyspace().hidden().has(slot) {
        for name in ctx.txn.slot_keys(slot, usize::MAX) {
            let key = ctx.key(&name);
            let gone = if is_lazy { ctx.txn.unlink_key(&key) } else { ctx.txn.remove(&key) };
            if gone {
                ctx.txn.changed(&key, Class::Generic, "del");
                ctx.txn.effect(&[if is_lazy { b"UNLINK" } else { b"DEL" }, key.bytes]);
            }
        }
    }
    reply.ok();
    Ok(())
}
