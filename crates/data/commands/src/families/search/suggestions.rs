//! FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN. A list of suggestions is a key, and needs no index.

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::suggestions::{Suggestions, TEXT_BYTES_MAX};
use redoubt_store::{Extension, ExtensionRef, Key, ValueMut, ValueRef};

const BAD_SCORE: CommandError = CommandError::text("ERR invalid score");
/// Estimated time to score one text, nanoseconds.
const SCORE_NS: u64 = 150;

fn read<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<Option<&'c Suggestions>, CommandError> {
    match ctx.txn.get(key) {
        None => Ok(None),
        Some(ValueRef::Extension(ExtensionRef::Suggestions(list))) => Ok(Some(list)),
        Some(_) => Err(CommandError::WrongType),
    }
}

/// Returns the list at a key for changing it. A missing key gets an empty one.
fn change<'c>(ctx: &'c mut Context<'_>, key: &Key<'_>) -> Result<&'c mut Suggestions, CommandError> {
    match ctx.txn.get_or_insert(key, || Box::<Suggestions>::default().into()) {
        ValueMut::Extension(Extension::Suggestions(list)) => Ok(list),
        _ => Err(CommandError::WrongType),
    }
}

fn text(word: &[u8]) -> Result<&str, CommandError> {
    str::from_utf8(word).ok().filter(|text| text.len() <= TEXT_BYTES_MAX).ok_or_else(|| {
        CommandError::owned(format!("ERR a suggestion must be UTF-8 text of at most {TEXT_BYTES_MAX} bytes"))
    })
}

/// FT.SUGADD key string score \[INCR\] \[PAYLOAD payload\]. <https://redis.io/docs/latest/commands/ft.sugadd/>
pub fn add(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (mut options, mut adds, mut payload) = (args.cursor(4), false, &b""[..]);
    while let Some(word) = options.peek() {
        if options.token("INCR") {
            adds = true;
        } else if options.token("PAYLOAD") {
            let missing = CommandError::text("Invalid payload: Expected an argument, but none provided");
            payload = options.word().map_err(|_| missing)?;
        } else {
            return Err(CommandError::owned(format!("Unknown argument `{}`", String::from_utf8_lossy(word))));
        }
    }
    let (key, text) = (ctx.key(args.get(1)), text(args.get(2))?);
    let given = args.double(3).map_err(|_| BAD_SCORE)? as f32;
    let earlier = read(ctx, &key)?.and_then(|list| list.score(text)).filter(|_| adds);
    let score = Some(given + earlier.unwrap_or(0.0)).filter(|score| !score.is_nan()).ok_or(BAD_SCORE)?;
    let list = change(ctx, &key)?;
    // Redis ignores these calls.
    if !text.is_empty() && given != 0.0 {
        list.set(text, score, payload);
    }
    reply.int(list.count() as i64);
    ctx.txn.modified(&key);
    Ok(())
}

/// FT.SUGDEL key string. <https://redis.io/docs/latest/commands/ft.sugdel/>
pub fn delete(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (key, text) = (ctx.key(args.get(1)), str::from_utf8(args.get(2)).unwrap_or_default());
    let has = read(ctx, &key)?.is_some_and(|list| list.score(text).is_some());
    if has {
        change(ctx, &key)?.remove(text);
        ctx.txn.modified(&key);
    }
    reply.int(has.into());
    Ok(())
}

/// FT.SUGLEN key. <https://redis.io/docs/latest/commands/ft.suglen/>
pub fn len(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    reply.int(read(ctx, &key)?.map_or(0, Suggestions::count) as i64);
    Ok(())
}

/// FT.SUGGET key prefix \[FUZZY\] \[WITHSCORES\] \[WITHPAYLOADS\] \[TRIM\] \[MAX max\].
/// <https://redis.io/docs/latest/commands/ft.sugget/>
pub fn get(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    const SWITCHES: [&str; 4] = ["FUZZY", "WITHSCORES", "WITHPAYLOADS", "TRIM"];
    let (mut options, mut switches, mut count) = (args.cursor(3), [false; 4], 5);
    while let Some(word) = options.peek() {
        if let Some(at) = SWITCHES.iter().position(|name| options.token(name)) {
            switches[at] = true;
        } else if options.token("MAX") {
            let most =
                options.int().ok().and_then(|most| usize::try_from(most).ok()).filter(|most| *most > 0);
            count = most.ok_or(CommandError::text("MAX: Value is outside acceptable bounds"))?;
        } else {
            return Err(CommandError::owned(format!(
                "Unrecognized argument: {}",
                String::from_utf8_lossy(word)
            )));
        }
    }
    let [is_fuzzy, has_scores, has_payloads, trims] = switches;
    let (key, prefix, budget) = (ctx.key(args.get(1)), text(args.get(2))?, ctx.budget());
    let Some(list) = read(ctx, &key)? else {
        reply.null();
        return Ok(());
    };
    let mut found = list.complete(prefix, is_fuzzy, count, || budget.spend(1, SCORE_NS))?;
    if let Some(best) = found.first().map(|best| best.score).filter(|best| trims && *best > 0.0) {
        found.retain(|other| other.score >= best / 10.0);
    }
    reply.array(found.len() * (1 + usize::from(has_scores) + usize::from(has_payloads)));
    for found in found {
        reply.bulk(found.text.as_bytes());
        if has_scores {
            reply.double(found.score.into());
        }
        match found.payload {
            _ if !has_payloads => {}
            [] => reply.null(),
            payload => reply.bulk(payload),
        }
    }
    Ok(())
}
