//! Options of SET, MSETEX and GETEX.

use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use crate::number;

/// How an expiry was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// EX: seconds from now.
    Seconds,
    /// PX: milliseconds from now.
    Milliseconds,
    /// EXAT: Unix seconds.
    AtSeconds,
    /// PXAT: Unix milliseconds.
    AtMilliseconds,
}

impl Unit {
    /// Whether the expiry is a point in time, not a distance.
    pub(super) fn is_absolute(self) -> bool {
        matches!(self, Unit::AtSeconds | Unit::AtMilliseconds)
    }

    /// Reads an expiry as Unix milliseconds; "ERR invalid expire time in '...' command" unless it is positive and
    /// fits 64 bits.
    pub(super) fn deadline(
        self,
        ctx: &Context<'_>,
        text: &[u8],
        command: &'static str,
    ) -> Result<i64, CommandError> {
        let value = number::parse_i64(text).ok_or(CommandError::NotAnInteger)?;
        let factor = if matches!(self, Unit::Seconds | Unit::AtSeconds) { 1000 } else { 1 };
        let base = if self.is_absolute() { 0 } else { ctx.now_ms() };
        let at = value.checked_mul(factor).and_then(|ms| ms.checked_add(base));
        at.filter(|_| value > 0).ok_or(CommandError::InvalidExpire(command))
    }
}

/// What becomes of the expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime<'a> {
    /// Nothing was said.
    Default,
    /// KEEPTTL.
    Keep,
    /// PERSIST.
    Persist,
    /// An expiry, its number not read yet.
    Expire(Unit, &'a [u8]),
}

/// What must hold of the key for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition<'a> {
    /// Nothing was said.
    Always,
    /// NX.
    Missing,
    /// XX.
    Present,
    /// IFEQ: it has this value.
    Equal(&'a [u8]),
    /// IFNE: it has another value, or none.
    Unequal(&'a [u8]),
    /// IFDEQ (true) and IFDNE: what its value's digest is, or is not.
    Digest(bool, &'a [u8]),
}

/// Which command the options belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Set,
    Msetex,
    Getex,
    Increx,
}

/// The options of one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options<'a> {
    /// When to write.
    pub(super) condition: Condition<'a>,
    /// GET: answer the old value.
    pub(super) get: bool,
    /// Expiry.
    pub(super) lifetime: Lifetime<'a>,
}

impl<'a> Options<'a> {
    /// Reads the words from `first` on. An option may be repeated, the last one counts; two that exclude each other
    /// are a syntax error.
    pub(super) fn parse(
        args: &Args<'a>,
        first: usize,
        dialect: Dialect,
    ) -> Result<Options<'a>, CommandError> {
        let mut options = Options { condition: Condition::Always, get: false, lifetime: Lifetime::Default };
        let mut cursor = args.cursor(first);
        while !cursor.is_done() {
            options.take(&mut cursor, dialect)?;
        }
        Ok(options)
    }

    /// Reads the next option.
    pub(super) fn take(&mut self, cursor: &mut Cursor<'a>, dialect: Dialect) -> Result<(), CommandError> {
        let may_keep = matches!(dialect, Dialect::Set | Dialect::Msetex);
        if dialect != Dialect::Getex
            && let Some(condition) = condition(cursor, dialect)?
        {
            self.demand(condition)
        } else if dialect == Dialect::Set && cursor.token("GET") {
            self.get = true;
            Ok(())
        } else if may_keep && cursor.token("KEEPTTL") {
            self.choose(Lifetime::Keep)
        } else if !may_keep && cursor.token("PERSIST") {
            self.choose(Lifetime::Persist)
        } else {
            let unit = unit(cursor.word()?).ok_or(CommandError::Syntax)?;
            self.choose(Lifetime::Expire(unit, cursor.word()?))
        }
    }

    fn demand(&mut self, condition: Condition<'a>) -> Result<(), CommandError> {
        let before = std::mem::replace(&mut self.condition, condition);
        let same = match (before, condition) {
            (Condition::Digest(before, _), Condition::Digest(now, _)) => before == now,
            _ => std::mem::discriminant(&before) == std::mem::discriminant(&condition),
        };
        if before == Condition::Always || same { Ok(()) } else { Err(CommandError::Syntax) }
    }

    fn choose(&mut self, lifetime: Lifetime<'a>) -> Result<(), CommandError> {
        let again = match (self.lifetime, lifetime) {
            (Lifetime::Default, _) => true,
            (Lifetime::Expire(before, _), Lifetime::Expire(now, _)) => before == now,
            (before, now) => before == now,
        };
        self.lifetime = lifetime;
        if again { Ok(()) } else { Err(CommandError::Syntax) }
    }
}

/// Takes a condition, if one comes next.
fn condition<'a>(cursor: &mut Cursor<'a>, dialect: Dialect) -> Result<Option<Condition<'a>>, CommandError> {
    Ok(if cursor.token("NX") {
        Some(Condition::Missing)
    } else if cursor.token("XX") {
        Some(Condition::Present)
    } else if dialect == Dialect::Set {
        comparison(cursor)?
    } else {
        None
    })
}

/// Takes a condition on the value, if one comes next.
pub(super) fn comparison<'a>(cursor: &mut Cursor<'a>) -> Result<Option<Condition<'a>>, CommandError> {
    Ok(Some(if cursor.token("IFEQ") {
        Condition::Equal(cursor.word()?)
    } else if cursor.token("IFNE") {
        Condition::Unequal(cursor.word()?)
    } else if cursor.token("IFDEQ") {
        Condition::Digest(true, cursor.word()?)
    } else if cursor.token("IFDNE") {
        Condition::Digest(false, cursor.word()?)
    } else {
        return Ok(None);
    }))
}

fn unit(word: &[u8]) -> Option<Unit> {
    const UNITS: [(&[u8], Unit); 4] = [
        (b"EX", Unit::Seconds),
        (b"PX", Unit::Milliseconds),
        (b"EXAT", Unit::AtSeconds),
        (b"PXAT", Unit::AtMilliseconds),
    ];
    UNITS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name)).map(|(_, unit)| *unit)
}
