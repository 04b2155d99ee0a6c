//! Commands on count-min sketches.

use super::{announce_items, announce_passes, change, put, read, reply_info, view};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::number;
use redoubt_resp::Reply;
use redoubt_store::sketches::CountMin;
use redoubt_store::sketches::count_min::MergeError;

const NO_KEY: CommandError = CommandError::text("CMS: key does not exist");
const TOO_LARGE: CommandError = CommandError::text("CMS: Insufficient memory to create the key");
const WRONG_SIZE: CommandError = CommandError::text("CMS: width/depth is not equal");
const MERGE_OVERFLOW: CommandError = CommandError::text("CMS: MERGE overflow");

fn create(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    make: impl FnOnce(usize) -> Result<CountMin, CommandError>,
) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    if ctx.txn.contains(&key) {
        return Err(CommandError::text("CMS: key already exists"));
    }
    let sketch = make(ctx.value_bytes_max())?;
    put(ctx, &key, sketch);
    reply.ok();
    Ok(())
}

/// CMS.INITBYDIM key width depth. <https://redis.io/docs/latest/commands/cms.initbydim/>
pub fn initbydim(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    create(ctx, args, reply, |limit| {
        let size = |at: usize, text| {
            let size = args.int(at).ok().and_then(|size| u64::try_from(size).ok());
            size.filter(|size| *size > 0).ok_or(CommandError::text(text))
        };
        let (width, depth) = (size(2, "CMS: invalid width")?, size(3, "CMS: invalid depth")?);
        if width.checked_mul(depth).is_none() {
            return Err(CommandError::text("CMS: invalid init arguments"));
        }
        CountMin::new(width, depth, limit).map_err(|_| TOO_LARGE)
    })
}

/// CMS.INITBYPROB key error probability. <https://redis.io/docs/latest/commands/cms.initbyprob/>
pub fn initbyprob(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    create(ctx, args, reply, |limit| {
        let part = |at: usize, text| {
            let part = number::parse_f64(args.get(at)).filter(|part| *part > 0.0 && *part < 1.0);
            part.ok_or(CommandError::text(text))
        };
        let error = part(2, "CMS: invalid overestimation value")?;
        let probability = part(3, "CMS: invalid prob value")?;
        CountMin::by_probability(error, probability, limit).map_err(|_| TOO_LARGE)
    })
}

/// CMS.INCRBY key item increment [item increment ...]. <https://redis.io/docs/latest/commands/cms.incrby/>
pub fn incrby(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    if !args.len().is_multiple_of(2) {
        return Err(super::wrong_arity(args));
    }
    let key = ctx.key(args.get(1));
    let sketch = change::<CountMin>(ctx, &key)?.ok_or(NO_KEY)?;
    // All are checked before the first is counted.
    for at in (3..args.len()).step_by(2) {
        if args.int(at).map_err(|_| CommandError::text("CMS: Cannot parse number"))? < 0 {
            return Err(CommandError::text("CMS: Number cannot be negative"));
        }
    }
    reply.array(args.len() / 2 - 1);
    for at in (2..args.len()).step_by(2) {
        match sketch.increment(args.get(at), args.int(at + 1)? as u64) {
            u32::MAX => reply.error("CMS: INCRBY overflow"),
            count => reply.int(count.into()),
        }
    }
    ctx.txn.modified(&key);
    Ok(())
}

/// CMS.QUERY key item [item ...]. <https://redis.io/docs/latest/commands/cms.query/>
pub fn query(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    let key = ctx.key(args.get(1));
    let sketch = read::<CountMin>(ctx, &key)?.ok_or(NO_KEY)?;
    reply.array(args.len() - 2);
    args.rest(2).iter().for_each(|item| reply.int(sketch.get(item).into()));
    Ok(())
}

/// CMS.INFO key. <https://redis.io/docs/latest/commands/cms.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let sketch = read::<CountMin>(ctx, &key)?.ok_or(NO_KEY)?;
    let (width, depth) = (sketch.width().into(), sketch.depth().into());
    reply_info(reply, &[("width", width), ("depth", depth), ("count", sketch.count())]);
    Ok(())
}

/// True if the weighted sum of the sketches' counts is not negative, and each step to it fits into a signed 64-bit integer.
fn total_fits(parts: &[(&CountMin, i64)]) -> bool {
    let add = |total: i64, (sketch, weight): &(&CountMin, i64)| {
        total.checked_add(i64::try_from(i128::from(sketch.count()) * i128::from(*weight)).ok()?)
    };
    parts.iter().try_fold(0, add).is_some_and(|total| total >= 0)
}

/// CMS.MERGE destination numkeys source [source ...] [WEIGHTS weight [weight ...]].
/// <https://redis.io/docs/latest/commands/cms.merge/>
pub fn merge(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let destination = read::<CountMin>(ctx, &key)?.ok_or(NO_KEY)?;
    let size = (destination.width(), destination.depth());
    let count = args.int(2).map_err(|_| CommandError::text("CMS: invalid numkeys"))?;
    if count <= 0 {
        return Err(CommandError::text("CMS: Number of keys must be positive"));
    }
    let count = usize::try_from(count).ok().filter(|count| *count <= args.len() - 3);
    let end = 3 + count.ok_or(CommandError::text("CMS: wrong number of keys"))?;
    let weights = match args.rest(end) {
        [] => Vec::new(),
        [word, weights @ ..] if word.eq_ignore_ascii_case(b"WEIGHTS") => {
            if weights.len() != end - 3 {
                return Err(CommandError::text("CMS: wrong number of keys/weights"));
            }
            let weights =
                weights.iter().map(|weight| number::parse_i64(weight)).collect::<Option<Vec<i64>>>();
            weights.ok_or(CommandError::text("CMS: invalid weight value"))?
        }
        _ => return Err(CommandError::text("CMS: wrong number of keys")),
    };
    announce_passes(ctx, &args.words()[3..end])?;
    let sources: Vec<_> = args.words()[3..end].iter().map(|word| ctx.key(word)).collect();
    for source in &sources {
        let sketch = read::<CountMin>(ctx, source)?.ok_or(NO_KEY)?;
        if (sketch.width(), sketch.depth()) != size {
            return Err(WRONG_SIZE);
        }
    }
    let mut parts = Vec::with_capacity(sources.len());
    for (at, source) in sources.iter().enumerate() {
        let sketch = view::<CountMin>(ctx, source)?.ok_or(NO_KEY)?;
        parts.push((sketch, weights.get(at).copied().unwrap_or(1)));
    }
    // Files and primaries of earlier versions have merges whose total wraps.
    if !ctx.applies() && !total_fits(&parts) {
        return Err(MERGE_OVERFLOW);
    }
    let sum = CountMin::sum(&parts).map_err(|error| match error {
        MergeError::Shape => WRONG_SIZE,
        MergeError::Overflow => MERGE_OVERFLOW,
    })?;
    *change(ctx, &key)?.ok_or(NO_KEY)? = sum;
    ctx.txn.modified(&key);
    reply.ok();
    Ok(())
}
