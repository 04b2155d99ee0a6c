//! BITOP. <https://redis.io/docs/latest/commands/bitop/>

use crate::args::Args;
use crate::budget::{BYTES_PER_LOOK_UP, LOOK_UP_NS};
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::bitmap::{self, Operation};
use redoubt_store::{Class, Value, ValueRef};

/// Operation that BITOP applies to the bits of its sources.
#[derive(Clone, Copy)]
enum BitopKind {
    /// One after the other.
    Fold(Operation),
    /// The first one and the union of the others, byte by byte.
    Split(fn(u8, u8) -> u8),
    /// Ones that only one source has.
    One,
}

const COMBINATIONS: [(&str, BitopKind); 8] = [
    ("AND", BitopKind::Fold(Operation::And)),
    ("OR", BitopKind::Fold(Operation::Or)),
    ("XOR", BitopKind::Fold(Operation::Xor)),
    ("NOT", BitopKind::Fold(Operation::Not)),
    ("DIFF", BitopKind::Split(|first, others| first & !others)),
    ("DIFF1", BitopKind::Split(|first, others| !first & others)),
    ("ANDOR", BitopKind::Split(|first, others| first & others)),
    ("ONE", BitopKind::One),
];

/// BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destkey key [key ...].
pub fn bitop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let combination = combination(args)?;
    let sources = args.rest(3);
    let mut len = 0;
    for bytes in sources {
        let key = ctx.key(bytes);
        len = len.max(ctx.string(&key)?.map_or(0, |string| string.len()));
    }
    let destination = ctx.key(args.get(2));
    ctx.budget_to_replace(&destination).spend(len / BYTES_PER_LOOK_UP, sources.len() as u64 * LOOK_UP_NS)?;
    if len > 0 {
        let result = combine(ctx, combination, sources, len);
        // The removal of an expired destination must be logged before the result.
        ctx.txn.contains(&destination);
        match combination {
            BitopKind::Fold(_) => ctx.txn.effect(args.words()),
            // Redis before 8.2 does not know the others.
            BitopKind::Split(_) | BitopKind::One => {
                ctx.txn.effect(&[b"SET", destination.bytes, &result]);
            }
        }
        ctx.txn.insert(&destination, Value::Raw(result), None);
        ctx.txn.changed(&destination, Class::String, "set");
    } else if ctx.txn.remove(&destination) {
        ctx.txn.effect(&[b"DEL", destination.bytes]);
        ctx.txn.changed(&destination, Class::Generic, "del");
    }
    reply.int(len as i64);
    Ok(())
}

fn combination(args: &Args<'_>) -> Result<BitopKind, CommandError> {
    let found = COMBINATIONS.iter().find(|(name, _)| args.is(1, name));
    let (name, combination) = found.ok_or(CommandError::Syntax)?;
    match combination {
        BitopKind::Fold(Operation::Not) if args.len() != 4 => Err(CommandError::BitopNotOneSource),
        BitopKind::Split(_) if args.len() < 5 => Err(CommandError::owned(format!(
            "ERR BITOP {name} must be called with at least two source keys."
        ))),
        combination => Ok(*combination),
    }
}

/// Returns the result of BITOP over source keys that were already looked up and may be missing. `len` is the length of
/// the longest string.
fn combine(ctx: &Context<'_>, combination: BitopKind, sources: &[&[u8]], len: usize) -> Vec<u8> {
    match combination {
        BitopKind::Fold(operation) => fold(ctx, operation, sources, len),
        BitopKind::Split(join) => {
            let mut result = fold(ctx, Operation::Or, &sources[..1], len);
            let others = fold(ctx, Operation::Or, &sources[1..], len);
            result.iter_mut().zip(others).for_each(|(byte, other)| *byte = join(*byte, other));
            result
        }
        BitopKind::One => {
            let mut digits = vec![itoa::Buffer::new(); sources.len()];
            let sources = sources.iter().zip(&mut digits).map(|(bytes, digits)| source(ctx, bytes, digits));
            bitmap::exactly_one(sources, len)
        }
    }
}

fn source<'s>(ctx: &'s Context<'_>, bytes: &[u8], digits: &'s mut itoa::Buffer) -> &'s [u8] {
    match ctx.txn.view(&ctx.key(bytes)) {
        Some(ValueRef::Str(string)) => string.as_bytes(digits),
        _ => b"",
    }
}

fn fold(ctx: &Context<'_>, operation: Operation, sources: &[&[u8]], len: usize) -> Vec<u8> {
    let mut result = Vec::new();
    for (index, bytes) in sources.iter().enumerate() {
        let mut digits = itoa::Buffer::new();
        let source = source(ctx, bytes, &mut digits);
        if index == 0 {
            result = bitmap::operation_first(operation, source, len);
        } else {
            bitmap::operation_next(operation, &mut result, source);
        }
    }
    result
}
