//! AROP: one answer from many elements.

use super::{between, index, reply_u64};
use crate::args::Args;
use crate::budget::READ_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::number::parse_f64;
use redoubt_resp::{DoubleBuffer, Reply};
use redoubt_store::packed::{Needle, PackedValue};

/// The numeric value of an array element, for aggregation.
#[derive(Clone, Copy)]
enum ElementNumber {
    Int(i64),
    Float(f64),
}

impl ElementNumber {
    /// The number that an element is, if it is one.
    fn of(value: PackedValue<'_>) -> Option<ElementNumber> {
        match value {
            PackedValue::Int(number) => Some(ElementNumber::Int(number)),
            PackedValue::Bytes(text) => match crate::number::parse_i64(text) {
                Some(number) => Some(ElementNumber::Int(number)),
                None => parse_f64(text).map(ElementNumber::Float),
            },
        }
    }

    fn float(self) -> f64 {
        match self {
            ElementNumber::Int(number) => number as f64,
            ElementNumber::Float(number) => number,
        }
    }

    /// Returns the number truncated to an integer; `None` if that does not fit 64 bits.
    fn whole(self) -> Option<i64> {
        match self {
            ElementNumber::Int(number) => Some(number),
            ElementNumber::Float(number) => i64::try_from(number as i128).ok(),
        }
    }

    /// Returns the sum: an integer if both numbers are integers and it does not overflow, otherwise a float.
    fn plus(self, other: ElementNumber) -> ElementNumber {
        if let (ElementNumber::Int(one), ElementNumber::Int(other)) = (self, other)
            && let Some(sum) = one.checked_add(other)
        {
            return ElementNumber::Int(sum);
        }
        ElementNumber::Float(self.float() + other.float())
    }

    fn reply(self, reply: &mut Reply<'_>) {
        match self {
            ElementNumber::Int(number) => reply.bulk_int(number),
            ElementNumber::Float(number) => reply.bulk(DoubleBuffer::new().format(number).as_bytes()),
        }
    }
}

/// Function that combines two numbers when a range of an array is aggregated.
type Fold = fn(ElementNumber, ElementNumber) -> ElementNumber;
/// Function that combines two integers when a range of an array is aggregated.
type IntFold = fn(i64, i64) -> i64;

const FOLDS: [(&str, Fold); 3] = [
    ("SUM", ElementNumber::plus),
    ("MIN", |least, next| if next.float() < least.float() { next } else { least }),
    ("MAX", |greatest, next| if next.float() > greatest.float() { next } else { greatest }),
];
const INT_FOLDS: [(&str, IntFold); 3] =
    [("AND", |all, next| all & next), ("OR", |all, next| all | next), ("XOR", |all, next| all ^ next)];

/// Operation of an AROP call.
enum ArrayOperation<'a> {
    Match(&'a [u8]),
    Used,
    Numbers(Fold),
    Integers(IntFold),
}

impl<'a> ArrayOperation<'a> {
    fn parse(args: &Args<'a>) -> Result<ArrayOperation<'a>, CommandError> {
        let operation = if args.is(4, "MATCH") {
            return match args.rest(5) {
                [value] => Ok(ArrayOperation::Match(value)),
                _ => Err(CommandError::text("ERR MATCH requires a value argument")),
            };
        } else if args.is(4, "USED") {
            ArrayOperation::Used
        } else if let Some((_, fold)) = FOLDS.iter().find(|(name, _)| args.is(4, name)) {
            ArrayOperation::Numbers(*fold)
        } else if let Some((_, fold)) = INT_FOLDS.iter().find(|(name, _)| args.is(4, name)) {
            ArrayOperation::Integers(*fold)
        } else {
            return Err(CommandError::text("ERR unknown operation"));
        };
        if args.len() == 5 { Ok(operation) } else { Err(CommandError::WrongArity("arop".into())) }
    }
}

/// AROP key start end <SUM | MIN | MAX | AND | OR | XOR | MATCH value | USED>.
/// <https://redis.io/docs/latest/commands/arop/>
pub fn arop(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (start, end) = (index(args.get(2))?, index(args.get(3))?);
    let operation = ArrayOperation::parse(args)?;
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let array = ctx.array(&key)?;
    let values = array.into_iter().flat_map(|array| between(array, start.min(end), start.max(end)));
    let values = budget.meter(values, READ_NS).map(|(_, value)| value);
    match operation {
        ArrayOperation::Match(wanted) => {
            let wanted = Needle::new(wanted);
            reply_u64(reply, values.filter(|value| wanted.matches(*value)).count() as u64);
        }
        ArrayOperation::Used => reply_u64(reply, values.count() as u64),
        ArrayOperation::Numbers(fold) => match values.filter_map(ElementNumber::of).reduce(fold) {
            Some(number) => number.reply(reply),
            None => reply.null(),
        },
        ArrayOperation::Integers(fold) => {
            match values.filter_map(|value| ElementNumber::of(value)?.whole()).reduce(fold) {
                Some(number) => reply.int(number),
                None => reply.null(),
            }
        }
    }
    Ok(budget.check()?)
}
