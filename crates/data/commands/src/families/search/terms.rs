//! Commands that read terms and words: FT.TAGVALS, FT.SPELLCHECK, FT.SYNDUMP and FT.DICTDUMP.

use super::access::{defaults, shards, with_catalog};
use super::agreement::SHARD_READ;
use super::read::{describe, look_up_here, with_scope};
use crate::args::Args;
use crate::budget::READ_NS;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::search::codec::{decode, encode};
use redoubt_store::search::{SpellCheck, TermCounts, TermQuery};

const NO_INDEX: CommandError = CommandError::text("Unknown Index name");

/// Looks terms up on all shards.
fn look_up(ctx: &mut Context<'_>, name: &[u8], query: &TermQuery) -> Result<TermCounts, CommandError> {
    let Some(shards) = shards(ctx)? else { return look_up_here(ctx, name, query) };
    let mut sum = TermCounts::new();
    for answer in shards.call_all(SHARD_READ, &[b"TERMS", name, &encode(query)])? {
        decode::<TermCounts>(&answer)?
            .into_iter()
            .for_each(|(term, count)| *sum.entry(term).or_default() += count);
    }
    Ok(sum)
}

/// FT.TAGVALS index field. <https://redis.io/docs/latest/commands/ft.tagvals/>
pub fn tag_values(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (schema, _) = describe(ctx, args.get(1))?.ok_or(NO_INDEX)?;
    let tags = look_up(ctx, args.get(1), &TermQuery::tags(&schema, args.get(2))?)?;
    reply.set(tags.len());
    tags.keys().for_each(|tag| reply.bulk(tag));
    Ok(())
}

/// FT.SPELLCHECK index query \[options\]. <https://redis.io/docs/latest/commands/ft.spellcheck/>
pub fn spell_check(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    ctx.budget().spend(args.rest(2).iter().map(|word| 20 + word.len()).sum(), 5)?;
    let (schema, statistics) = describe(ctx, args.get(1))?.ok_or(NO_INDEX)?;
    let dialect = defaults(ctx).dialect;
    let check = with_catalog(ctx, |catalog| SpellCheck::parse(&schema, catalog, args.rest(2), dialect))?;
    let terms = look_up(ctx, args.get(1), &check.query())?;
    Ok(with_scope(ctx, None, |_, scope| check.reply(&terms, statistics.documents, scope, reply))?)
}

/// FT.SYNDUMP index. <https://redis.io/docs/latest/commands/ft.syndump/>
pub fn synonyms(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (schema, _) = describe(ctx, args.get(1))?.ok_or(CommandError::text("Unknown index name"))?;
    with_catalog(ctx, |catalog| catalog.synonyms(schema.name())).unwrap_or_default().reply(reply);
    Ok(())
}

/// FT.DICTDUMP dictionary. <https://redis.io/docs/latest/commands/ft.dictdump/>
pub fn dictionary(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let words = with_catalog(ctx, |catalog| catalog.dictionary(args.get(1))).unwrap_or_default();
    ctx.budget().spend(words.len(), READ_NS)?;
    reply.set(words.len());
    words.iter().for_each(|word| reply.bulk(word));
    Ok(())
}
