//! Commands on top-k lists.

use super::{announce_items, announce_passes, change, put, read, wrong_arity};
use crate::args::Args;
use crate::budget::READ_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::number;
use redoubt_resp::Reply;
use redoubt_store::sketches::TopK;

const NO_KEY: CommandError = CommandError::text("TopK: key does not exist");
/// Most that an item is counted at once.
const INCREMENT_MAX: i64 = 100_000;
/// Refusal of an increment, with the blanks that Redis has in it.
const BAD_INCREMENT: &str = "TopK: increment must be an integer greater or equal to 0                            and smaller or equal to 100,000";

/// TOPK.RESERVE key topk [width depth decay]. <https://redis.io/docs/latest/commands/topk.reserve/>
pub fn reserve(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if !matches!(args.len(), 3 | 6) {
        return Err(wrong_arity(args));
    }
    let key = ctx.key(args.get(1));
    if ctx.txn.contains(&key) {
        return Err(CommandError::text("TopK: key already exists"));
    }
    let size = |at: usize, text| {
        let size = args.int(at).ok().and_then(|size| u64::try_from(size).ok());
        size.filter(|size| *size > 0).ok_or(CommandError::text(text))
    };
    let k = size(2, "TopK: invalid k")?;
    let (width, depth, decay) = if args.len() == 3 {
        (8, 7, 0.9)
    } else {
        let decay = number::parse_f64(args.get(5)).filter(|decay| *decay > 0.0 && *decay <= 1.0);
        let bad_decay = CommandError::text("TopK: invalid decay value. must be '<= 1' & '> 0'");
        (size(3, "TopK: invalid width")?, size(4, "TopK: invalid depth")?, decay.ok_or(bad_decay)?)
    };
    ctx.budget().spend(k as usize, READ_NS)?;
    let list = TopK::new(k, width, depth, decay, ctx.value_bytes_max());
    put(ctx, &key, list.map_err(|_| CommandError::text("TopK: insufficient memory to create the key"))?);
    reply.ok();
    Ok(())
}

/// Replies with the item that was expelled from the top-k list, or null if none was.
fn reply_dropped(reply: &mut Reply<'_>, dropped: Option<Box<[u8]>>) {
    match dropped {
        Some(item) => reply.bulk(&item),
        None => reply.null(),
    }
}

/// TOPK.ADD key item [item ...]. <https://redis.io/docs/latest/commands/topk.add/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let list = change::<TopK>(ctx, &key)?.ok_or(NO_KEY)?;
    reply.array(args.len() - 2);
    for item in args.rest(2) {
        reply_dropped(reply, list.add(item, 1));
    }
    ctx.txn.modified(&key);
    Ok(())
}

/// TOPK.INCRBY key item increment [item increment ...]. <https://redis.io/docs/latest/commands/topk.incrby/>
pub fn incrby(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(args));
    }
    let key = ctx.key(args.get(1));
    announce_items(ctx, args)?;
    let budget = ctx.budget();
    let list = change::<TopK>(ctx, &key)?.ok_or(NO_KEY)?;
    // Each step of an increment may lower the count of another item in each row.
    let steps =
        (3..args.len()).step_by(2).map(|at| args.int(at).unwrap_or(0).clamp(0, INCREMENT_MAX) as usize);
    budget.spend(steps.sum(), list.shape().depth.into())?;
    let (replies, mut count) = (reply.open(), 0);
    for at in (2..args.len()).step_by(2) {
        count += 1;
        match args.int(at + 1) {
            Ok(by @ 0..=INCREMENT_MAX) => reply_dropped(reply, list.add(args.get(at), by as u32)),
            // Those behind it are not counted either.
            _ => {
                reply.error(BAD_INCREMENT);
                break;
            }
        }
    }
    reply.close_array(replies, count);
    ctx.txn.modified(&key);
    Ok(())
}

/// TOPK.QUERY key item [item ...]. <https://redis.io/docs/latest/commands/topk.query/>
pub fn query(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let list = read::<TopK>(ctx, &key)?.ok_or(NO_KEY)?;
    reply.array(args.len() - 2);
    args.rest(2).iter().for_each(|item| reply.boolean(list.contains(item)));
    Ok(())
}

/// TOPK.COUNT key item [item ...]. <https://redis.io/docs/latest/commands/topk.count/>
pub fn count(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let list = read::<TopK>(ctx, &key)?.ok_or(NO_KEY)?;
    reply.array(args.len() - 2);
    args.rest(2).iter().for_each(|item| reply.int(list.count(item).into()));
    Ok(())
}

/// TOPK.LIST key [WITHCOUNT]. <https://redis.io/docs/latest/commands/topk.list/>
pub fn list(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_passes(ctx, &[args.get(1)])?;
    super::at_most(args, 3)?;
    let with_counts = args.len() == 3;
    if with_counts && !args.is(2, "WITHCOUNT") {
        return Err(CommandError::text("WITHCOUNT keyword expected"));
    }
    let key = ctx.key(args.get(1));
    let list = read::<TopK>(ctx, &key)?.ok_or(NO_KEY)?.list();
    reply.array(if with_counts { 2 * list.len() } else { list.len() });
    for (item, count) in list {
        reply.bulk(item);
        if with_counts {
            reply.int(count.into());
        }
    }
    Ok(())
}

/// TOPK.INFO key. <https://redis.io/docs/latest/commands/topk.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let shape = read::<TopK>(ctx, &key)?.ok_or(NO_KEY)?.shape();
    reply.map(4);
    for (name, value) in [("k", shape.k), ("width", shape.width), ("depth", shape.depth)] {
        reply.simple(name);
        reply.int(value.into());
    }
    reply.simple("decay");
    reply.double(shape.decay);
    Ok(())
}
