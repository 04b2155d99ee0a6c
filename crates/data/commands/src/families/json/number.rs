//! Arithmetic on the numbers of a document.

use super::change::PathUpdate;
use super::reply::{each, reply_number};
use super::{budget, no_path, path, shown, whole_value};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::json::{Change, Number};

/// JSON.NUMINCRBY key path value. <https://redis.io/docs/latest/commands/json.numincrby/>
pub fn numincrby(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    calculate(ctx, args, reply, "json.numincrby", Number::plus)
}

/// JSON.NUMMULTBY key path value. <https://redis.io/docs/latest/commands/json.nummultby/>
pub fn nummultby(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    calculate(ctx, args, reply, "json.nummultby", Number::times)
}

/// JSON.NUMPOWBY key path value: raises numbers to a power.
pub fn numpowby(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    calculate(ctx, args, reply, "json.numpowby", Number::power)
}

fn calculate(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
    event: &'static str,
    operation: fn(Number, Number) -> Option<Number>,
) -> Result<(), CommandError> {
    let budget = budget(ctx, args)?;
    let (key, path) = (ctx.key(args.get(1)), path(ctx, args.get(2))?);
    let operand = whole_value(args.get(3))?;
    let operand = operand.root().number().ok_or(CommandError::text("bad input number"))?;
    // Another machine may round otherwise, and other servers go beyond 64 bits in their own way: the log has the result.
    let call = PathUpdate { key, path: &path, event, words: None, budget: &budget };
    let outcome = call.run(ctx, |node| {
        let Some(number) = node.number() else { return Ok(None) };
        let result = operation(number, operand).ok_or(CommandError::text("ERR result is not a number"))?;
        Ok(Some((Change::Number(result), result)))
    })?;
    if reply.is_resp3() {
        each(reply, &outcome.values, |reply, number| reply_number(reply, *number));
        return Ok(());
    }
    if path.is_legacy() {
        let none = || no_path(&shown(args.get(2)), " or does not contains a number");
        return outcome.answer(reply, &path, none, |reply, number| {
            let mut text = Vec::new();
            number.write(&mut text);
            reply.bulk(&text);
        });
    }
    let mut text = vec![b'['];
    for (index, value) in outcome.values.iter().enumerate() {
        if index > 0 {
            text.push(b',');
        }
        match value {
            Some(number) => number.write(&mut text),
            None => text.extend_from_slice(b"null"),
        }
    }
    text.push(b']');
    reply.bulk(&text);
    Ok(())
}
