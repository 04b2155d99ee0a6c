//! INCREX: a number that stays within bounds, with its expiry. <https://redis.io/docs/latest/commands/increx/>

use super::options::{StringCommand, StringOptions, TtlOption};
use super::set::{expiry, holds};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::number::{self, LongDouble};
use redoubt_resp::Reply;
use redoubt_store::{Class, Expiry, Key, Str};

/// Parsed arguments of INCREX.
struct IncrexArgs<'a> {
    /// BYFLOAT.
    is_float: bool,
    increment: &'a [u8],
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    /// ENX: a key that expires already goes on doing so.
    keeps_expiry: bool,
    options: StringOptions<'a>,
}

impl<'a> IncrexArgs<'a> {
    fn parse(args: &Args<'a>) -> Result<IncrexArgs<'a>, CommandError> {
        let options = StringOptions::NONE;
        let (mut increment, mut request) = (
            None,
            IncrexArgs {
                is_float: false,
                increment: b"1",
                lower: None,
                upper: None,
                saturates: false,
                keeps_expiry: false,
                options,
            },
        );
        let mut words = args.cursor(2);
        let once = |option: &mut Option<&'a [u8]>, word| match option.replace(word) {
            None => Ok(()),
            Some(_) => Err(CommandError::Syntax),
        };
        while !words.is_done() {
            if words.token("BYFLOAT") {
                request.is_float = true;
                once(&mut increment, words.word()?)?;
            } else if words.token("BYINT") {
                once(&mut increment, words.word()?)?;
            } else if words.token("LBOUND") {
                once(&mut request.lower, words.word()?)?;
            } else if words.token("UBOUND") {
                once(&mut request.upper, words.word()?)?;
            } else if words.token("SATURATE") {
                request.saturates = true;
            } else if words.token("ENX") {
                request.keeps_expiry = true;
            } else {
                request.options.take(&mut words, StringCommand::Increx)?;
            }
        }
        request.increment = increment.unwrap_or(request.increment);
        if request.keeps_expiry && request.options.lifetime == TtlOption::Persist {
            return Err(CommandError::Syntax);
        }
        Ok(request)
    }
}

/// The numeric type, integer or float, in which an INCREX call computes.
trait IncrexNumber: Copy {
    const ZERO: Self;
    /// End of the error for an argument that is no such number.
    const INVALID: &str;
    fn parse(text: &[u8]) -> Result<Self, CommandError>;
    fn of(string: Str<'_>) -> Result<Self, CommandError>;
    fn add(self, other: Self) -> Option<Self>;
    fn subtract(self, other: Self) -> Result<Self, CommandError>;
    fn is_below(self, other: Self) -> bool;
    /// Returns the bound of the type in the direction of `increment`: the minimum if it is negative, otherwise the
    /// maximum. Fails for floats, which have no such bound.
    fn limit(increment: Self) -> Result<Self, CommandError>;
    fn text(self) -> String;
    fn write(self, reply: &mut Reply<'_>);
}

impl IncrexNumber for i64 {
    const ZERO: i64 = 0;
    const INVALID: &str = "is not an integer or out of range";

    fn parse(text: &[u8]) -> Result<i64, CommandError> {
        number::parse_i64(text).ok_or(CommandError::NotAnInteger)
    }

    fn of(string: Str<'_>) -> Result<i64, CommandError> {
        match string {
            Str::Int(value) => Ok(value),
            Str::Bytes(text) => IncrexNumber::parse(text),
        }
    }

    fn add(self, other: i64) -> Option<i64> {
        self.checked_add(other)
    }

    fn subtract(self, other: i64) -> Result<i64, CommandError> {
        self.checked_sub(other).ok_or(CommandError::text("ERR applied increment would overflow"))
    }

    fn is_below(self, other: i64) -> bool {
        self < other
    }

    fn limit(increment: i64) -> Result<i64, CommandError> {
        Ok(if increment < 0 { i64::MIN } else { i64::MAX })
    }

    fn text(self) -> String {
        self.to_string()
    }

    fn write(self, reply: &mut Reply<'_>) {
        reply.int(self);
    }
}

impl IncrexNumber for LongDouble {
    const ZERO: LongDouble = LongDouble::ZERO;
    const INVALID: &str = "is not a valid float";

    fn parse(text: &[u8]) -> Result<LongDouble, CommandError> {
        LongDouble::parse(text).ok_or(CommandError::NotAFloat)
    }

    fn of(string: Str<'_>) -> Result<LongDouble, CommandError> {
        match string {
            Str::Int(value) => Ok(LongDouble::from(value)),
            Str::Bytes(text) => IncrexNumber::parse(text),
        }
    }

    fn add(self, other: LongDouble) -> Option<LongDouble> {
        self.checked_add(other)
    }

    fn subtract(self, other: LongDouble) -> Result<LongDouble, CommandError> {
        self.checked_add(other.negated()).ok_or(CommandError::text("ERR applied increment would be Infinity"))
    }

    fn is_below(self, other: LongDouble) -> bool {
        self.is_below(other)
    }

    fn limit(_: LongDouble) -> Result<LongDouble, CommandError> {
        Err(CommandError::InfiniteIncrement)
    }

    fn text(self) -> String {
        self.to_text()
    }

    fn write(self, reply: &mut Reply<'_>) {
        reply.double_text(&self.to_text());
    }
}

/// The increment and the lower and upper bounds of an INCREX call, parsed as numbers.
struct BoundedIncrement<N> {
    increment: N,
    lower: Option<N>,
    upper: Option<N>,
}

impl<N: IncrexNumber> BoundedIncrement<N> {
    fn of(request: &IncrexArgs<'_>) -> Result<BoundedIncrement<N>, CommandError> {
        let read = |name, text| {
            N::parse(text).map_err(|_| CommandError::owned(format!("ERR {name} {}", N::INVALID)))
        };
        let increment = read("Increment", request.increment)?;
        if increment.add(N::ZERO).is_none() {
            return Err(CommandError::text("ERR BYFLOAT increment cannot be Infinity"));
        }
        let lower = request.lower.map(|text| read("LBOUND", text)).transpose()?;
        let upper = request.upper.map(|text| read("UBOUND", text)).transpose()?;
        if lower.zip(upper).is_some_and(|(lower, upper)| upper.is_below(lower)) {
            return Err(CommandError::text("ERR LBOUND can't be greater than UBOUND"));
        }
        Ok(BoundedIncrement { increment, lower, upper })
    }
}

/// Returns the new value and the applied increment; `None` if the value is out of bounds and stays as it is.
fn step<N: IncrexNumber>(
    request: &IncrexArgs<'_>,
    numbers: BoundedIncrement<N>,
    value: N,
) -> Result<Option<(N, N)>, CommandError> {
    let BoundedIncrement { increment, lower, upper } = numbers;
    let below = |sum: N| lower.filter(|lower| sum.is_below(*lower));
    let above = |sum: N| upper.filter(|upper| upper.is_below(sum));
    let (sum, is_within) = match value.add(increment) {
        Some(sum) => (sum, below(sum).or(above(sum)).is_none()),
        None if !request.saturates => return Ok(None),
        None => (N::limit(increment)?, false),
    };
    if !is_within && !request.saturates {
        return Ok(None);
    }
    let sum = below(sum).or(above(sum)).unwrap_or(sum);
    Ok(Some((sum, sum.subtract(value)?)))
}

/// INCREX key [BYFLOAT increment | BYINT increment] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound]
/// [EX|PX|EXAT|PXAT n | PERSIST] [ENX] [NX | XX]
pub fn increx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let request = IncrexArgs::parse(args)?;
    if request.is_float {
        run::<LongDouble>(ctx, args, &request, "incrbyfloat", reply)
    } else {
        run::<i64>(ctx, args, &request, "incrby", reply)
    }
}

fn run<N: IncrexNumber>(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    request: &IncrexArgs<'_>,
    event: &'static str,
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    let numbers = BoundedIncrement::of(request)?;
    if request.keeps_expiry && !matches!(request.options.lifetime, TtlOption::Expire(..)) {
        return Err(CommandError::text("ERR ENX flag requires an expiration"));
    }
    let expiry = expiry(ctx, &request.options, "increx")?;
    let key = ctx.key(args.get(1));
    let value = ctx.string(&key)?.map_or(Ok(N::ZERO), N::of)?;
    let step = step(request, numbers, value)?;
    let step = if holds(ctx, &key, request.options.condition)? { step } else { None };
    if let Some((sum, _)) = step {
        store(ctx, &key, &sum.text(), request, expiry, event);
    }
    let (sum, applied) = step.unwrap_or((value, N::ZERO));
    reply.array(2);
    sum.write(reply);
    applied.write(reply);
    Ok(())
}

/// Stores INCREX's result with the expiry that the options ask for, and logs it as SET, with an absolute time if it
/// sets one.
fn store(
    ctx: &mut Context<'_>,
    key: &Key<'_>,
    text: &str,
    request: &IncrexArgs<'_>,
    expiry: Expiry,
    event: &'static str,
) {
    let expires = ctx.txn.expire_at(key).flatten().is_some();
    let expiry = match request.options.lifetime {
        TtlOption::Expire(..) if !(request.keeps_expiry && expires) => expiry,
        TtlOption::Persist => Expiry::Clear,
        _ => Expiry::Keep,
    };
    ctx.txn.renew_string(key, text.as_bytes(), expiry);
    ctx.txn.changed(key, Class::String, event);
    match expiry {
        Expiry::At(at) => {
            ctx.txn.event(key, Class::Generic, "expire");
            let mut digits = itoa::Buffer::new();
            ctx.txn.effect(&[b"SET", key.bytes, text.as_bytes(), b"PXAT", digits.format(at).as_bytes()]);
        }
        Expiry::Keep => ctx.txn.effect(&[b"SET", key.bytes, text.as_bytes(), b"KEEPTTL"]),
        Expiry::Clear => {
            if expires {
                ctx.txn.event(key, Class::Generic, "persist");
            }
            ctx.txn.effect(&[b"SET", key.bytes, text.as_bytes()]);
        }
    }
}
