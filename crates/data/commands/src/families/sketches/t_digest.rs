//! Commands on t-digests.

use super::{announce_items, announce_passes, change, put, read, reply_info, view, wrong_arity};
use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::number;
use redoubt_resp::Reply;
use redoubt_store::sketches::TDigest;
use redoubt_store::sketches::t_digest::WEIGHT_MAX;

/// The default compression.
const COMPRESSION: u64 = 100;

const NO_KEY: CommandError = CommandError::text("ERR T-Digest: key does not exist");
const TOO_LARGE: CommandError = CommandError::text("ERR T-Digest: allocation failed");
const WRONG_KEYWORD: CommandError = CommandError::text("ERR T-Digest: wrong keyword");

fn parse_compression(args: &Args<'_>, at: usize) -> Result<u64, CommandError> {
    let unreadable = |_| CommandError::text("ERR T-Digest: error parsing compression parameter");
    let compression = u64::try_from(args.int(at).map_err(unreadable)?).ok().filter(|value| *value > 0);
    compression
        .ok_or(CommandError::text("ERR T-Digest: compression parameter needs to be a positive integer"))
}

/// Reads a number, or fails with this text.
fn float(word: &[u8], text: &'static str) -> Result<f64, CommandError> {
    number::parse_f64(word).ok_or(CommandError::text(text))
}

/// TDIGEST.CREATE key [COMPRESSION compression]. <https://redis.io/docs/latest/commands/tdigest.create/>
pub fn create(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if !matches!(args.len(), 2 | 4) {
        return Err(wrong_arity(args));
    }
    let key = ctx.key(args.get(1));
    if read::<TDigest>(ctx, &key)?.is_some() {
        return Err(CommandError::text("ERR T-Digest: key already exists"));
    }
    let compression = match args.len() {
        2 => COMPRESSION,
        _ if !args.is(2, "COMPRESSION") => return Err(WRONG_KEYWORD),
        _ => parse_compression(args, 3)?,
    };
    let digest = TDigest::new(compression, ctx.value_bytes_max()).map_err(|_| TOO_LARGE)?;
    put(ctx, &key, digest);
    reply.ok();
    Ok(())
}

/// TDIGEST.ADD key value [value ...]. <https://redis.io/docs/latest/commands/tdigest.add/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (key, budget, count) = (ctx.key(args.get(1)), ctx.budget(), args.len() - 2);
    let digest = change::<TDigest>(ctx, &key)?.ok_or(NO_KEY)?;
    // A digest that is full sorts all that it has.
    let nodes = count + digest.joined().len() + digest.gathered().len();
    budget.spend(if nodes as u64 >= digest.capacity() { nodes } else { count }, LOOK_UP_NS)?;
    let read = |word: &[u8]| {
        let value = float(word, "ERR T-Digest: error parsing val parameter")?;
        let infinite = CommandError::text("ERR T-Digest: val parameter needs to be a finite number");
        if value.is_finite() { Ok(value) } else { Err(infinite) }
    };
    // All are checked before the first is added.
    if let [word] = args.rest(2) {
        digest.add(read(word)?);
    } else {
        let values = args.rest(2).iter().map(|word| read(word)).collect::<Result<Vec<f64>, _>>()?;
        values.into_iter().for_each(|value| digest.add(value));
    }
    ctx.txn.modified(&key);
    reply.ok();
    Ok(())
}

/// TDIGEST.RESET key. <https://redis.io/docs/latest/commands/tdigest.reset/>
pub fn reset(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    change::<TDigest>(ctx, &key)?.ok_or(NO_KEY)?.clear();
    ctx.txn.modified(&key);
    reply.ok();
    Ok(())
}

/// TDIGEST.MERGE destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE].
/// <https://redis.io/docs/latest/commands/tdigest.merge/>
pub fn merge(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let before = read::<TDigest>(ctx, &key)?.map(TDigest::compression);
    let count = args.int(2).map_err(|_| CommandError::text("ERR T-Digest: error parsing numkeys"))?;
    if count <= 0 {
        return Err(CommandError::text("ERR T-Digest: numkeys needs to be a positive integer"));
    }
    let count = usize::try_from(count).ok().filter(|count| *count <= args.len() - 3);
    let end = 3 + count.ok_or_else(|| wrong_arity(args))?;
    let (mut compression, mut replaces, mut at) = (None, false, end);
    while at < args.len() {
        if args.is(at, "OVERRIDE") {
            replaces = true;
            at += 1;
        } else if !args.is(at, "COMPRESSION") {
            return Err(WRONG_KEYWORD);
        } else if at + 1 == args.len() {
            return Err(wrong_arity(args));
        } else {
            compression = Some(parse_compression(args, at + 1)?);
            at += 2;
        }
    }
    let before = before.filter(|_| !replaces);
    let sources: Vec<_> = args.words()[3..end].iter().map(|word| ctx.key(word)).collect();
    announce_passes(ctx, &[&[args.get(1)], &args.words()[3..end]].concat())?;
    let (mut greatest, mut weight) =
        (0, view::<TDigest>(ctx, &key)?.filter(|_| !replaces).map_or(0.0, TDigest::len));
    for source in &sources {
        let digest = read::<TDigest>(ctx, source)?.ok_or(NO_KEY)?;
        (greatest, weight) = (greatest.max(digest.compression()), weight + digest.len());
    }
    if weight > WEIGHT_MAX && !ctx.applies() {
        return Err(CommandError::text("ERR T-Digest: overflow detected"));
    }
    let compression = compression.or(before).unwrap_or(greatest);
    let mut digest = TDigest::new(compression, ctx.value_bytes_max()).map_err(|_| TOO_LARGE)?;
    let budget = ctx.budget();
    for source in before.map(|_| &key).into_iter().chain(&sources) {
        // Each source sorts all centroids so far.
        budget.spend(digest.joined().len() + digest.gathered().len(), LOOK_UP_NS)?;
        digest.merge(view::<TDigest>(ctx, source)?.ok_or(NO_KEY)?);
    }
    put(ctx, &key, digest);
    reply.ok();
    Ok(())
}

/// Replies with the number that `answer` computes from the t-digest at the call's key. Fails if the key is missing.
fn reply_one(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    answer: impl FnOnce(&TDigest) -> Result<f64, CommandError>,
) -> Result<(), CommandError> {
    announce_passes(ctx, &[args.get(1)])?;
    let key = ctx.key(args.get(1));
    reply.double(answer(read::<TDigest>(ctx, &key)?.ok_or(NO_KEY)?)?);
    Ok(())
}

/// Replies with an array of what `answer` computes from the t-digest for each argument after the key.
fn reply_each<T, A>(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    parse: impl Fn(&[u8]) -> Result<T, CommandError>,
    answer: impl Fn(&TDigest, T) -> A,
    write: impl Fn(&mut Reply<'_>, A),
) -> Result<(), CommandError> {
    announce_items(ctx, args)?;
    announce_passes(ctx, &[args.get(1)])?;
    let key = ctx.key(args.get(1));
    let digest = read::<TDigest>(ctx, &key)?.ok_or(NO_KEY)?;
    reply.array(args.len() - 2);
    for word in args.rest(2) {
        write(reply, answer(digest, parse(word)?));
    }
    Ok(())
}

/// TDIGEST.MIN key. <https://redis.io/docs/latest/commands/tdigest.min/>
pub fn min(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_one(ctx, args, reply, |digest| Ok(digest.min()))
}

/// TDIGEST.MAX key. <https://redis.io/docs/latest/commands/tdigest.max/>
pub fn max(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_one(ctx, args, reply, |digest| Ok(digest.max()))
}

/// TDIGEST.TRIMMED_MEAN key low_cut_quantile high_cut_quantile.
/// <https://redis.io/docs/latest/commands/tdigest.trimmed_mean/>
pub fn trimmed_mean(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    reply_one(ctx, args, reply, |digest| {
        let low = float(args.get(2), "ERR T-Digest: error parsing low_cut_percentile")?;
        let high = float(args.get(3), "ERR T-Digest: error parsing high_cut_percentile")?;
        if !(0.0..=1.0).contains(&low) || !(0.0..=1.0).contains(&high) {
            let text = "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]";
            return Err(CommandError::text(text));
        }
        if low >= high {
            let text = "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile";
            return Err(CommandError::text(text));
        }
        Ok(digest.trimmed_mean(low, high))
    })
}

/// TDIGEST.QUANTILE key quantile [quantile ...]. <https://redis.io/docs/latest/commands/tdigest.quantile/>
pub fn quantile(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let parse = |word: &[u8]| {
        let part = float(word, "ERR T-Digest: error parsing quantile")?;
        let is_part = (0.0..=1.0).contains(&part);
        if is_part { Ok(part) } else { Err(CommandError::text("ERR T-Digest: quantile should be in [0,1]")) }
    };
    reply_each(ctx, args, reply, parse, TDigest::quantile, |reply, value| reply.double(value))
}

/// TDIGEST.CDF key value [value ...]. <https://redis.io/docs/latest/commands/tdigest.cdf/>
pub fn cdf(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let parse = |word: &[u8]| float(word, "ERR T-Digest: error parsing cdf");
    reply_each(ctx, args, reply, parse, TDigest::cdf, |reply, value| reply.double(value))
}

/// Reads a value whose rank is asked for.
fn ranked(word: &[u8]) -> Result<f64, CommandError> {
    float(word, "ERR T-Digest: error parsing value")
}

/// TDIGEST.RANK key value [value ...]. <https://redis.io/docs/latest/commands/tdigest.rank/>
pub fn rank(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_each(ctx, args, reply, ranked, TDigest::rank, |reply, rank| reply.int(rank))
}

/// TDIGEST.REVRANK key value [value ...]. <https://redis.io/docs/latest/commands/tdigest.revrank/>
pub fn revrank(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_each(ctx, args, reply, ranked, TDigest::reverse_rank, |reply, rank| reply.int(rank))
}

fn parse_rank(word: &[u8]) -> Result<u64, CommandError> {
    let rank = number::parse_i64(word).ok_or(CommandError::text("ERR T-Digest: error parsing rank"))?;
    u64::try_from(rank).map_err(|_| CommandError::text("ERR T-Digest: rank needs to be non negative"))
}

/// TDIGEST.BYRANK key rank [rank ...]. <https://redis.io/docs/latest/commands/tdigest.byrank/>
pub fn byrank(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_each(ctx, args, reply, parse_rank, TDigest::by_rank, |reply, value| reply.double(value))
}

/// TDIGEST.BYREVRANK key reverse_rank [reverse_rank ...]. <https://redis.io/docs/latest/commands/tdigest.byrevrank/>
pub fn byrevrank(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    reply_each(ctx, args, reply, parse_rank, TDigest::by_reverse_rank, |reply, value| reply.double(value))
}

/// TDIGEST.INFO key. <https://redis.io/docs/latest/commands/tdigest.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    let digest = read::<TDigest>(ctx, &key)?.ok_or(NO_KEY)?;
    let (joined, gathered) = (digest.joined(), digest.gathered().len());
    let joined_weight = joined.iter().map(|centroid| centroid.weight).sum::<f64>();
    reply_info(
        reply,
        &[
            ("Compression", digest.compression()),
            ("Capacity", digest.capacity()),
            ("Merged nodes", joined.len() as u64),
            ("Unmerged nodes", gathered as u64),
            ("Merged weight", joined_weight as u64),
            ("Unmerged weight", (digest.len() - joined_weight) as u64),
            ("Observations", digest.len() as u64),
            ("Total compressions", digest.joins()),
            ("Memory usage", (size_of::<TDigest>() + digest.mem_usage()) as u64),
        ],
    );
    Ok(())
}
