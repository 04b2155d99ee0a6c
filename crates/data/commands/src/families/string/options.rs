//! Options of SET, MSETEX and GETEX.

use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use crate::number;

/// The form of an expiry argument: EX, PX, EXAT or PXAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TtlUnit {
    /// EX: seconds from now.
    Seconds,
    /// PX: milliseconds from now.
    Milliseconds,
    /// EXAT: Unix seconds.
    AtSeconds,
    /// PXAT: Unix milliseconds.
    AtMilliseconds,
}

impl TtlUnit {
    /// True if the expiry is a timestamp, not a duration.
    pub(super) fn is_absolute(self) -> bool {
        matches!(self, TtlUnit::AtSeconds | TtlUnit::AtMilliseconds)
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
        let factor = if matches!(self, TtlUnit::Seconds | TtlUnit::AtSeconds) { 1000 } else { 1 };
        let base = if self.is_absolute() { 0 } else { ctx.now_ms() };
        let at = value.checked_mul(factor).and_then(|ms| ms.checked_add(base));
        at.filter(|_| value > 0).ok_or(CommandError::InvalidExpire(command))
    }
}

/// The change to a key's expiry that a call asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TtlOption<'a> {
    /// Nothing was said.
    Default,
    /// KEEPTTL.
    Keep,
    /// PERSIST.
    Persist,
    /// An expiry, its number not read yet.
    Expire(TtlUnit, &'a [u8]),
}

/// The condition that a string key must meet to be written: NX, XX, or a comparison of its value or digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SetCondition<'a> {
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

/// The string command whose options are parsed: SET, MSETEX, GETEX or INCREX.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StringCommand {
    Set,
    Msetex,
    Getex,
    Increx,
}

/// Parsed options of SET, MSETEX, GETEX or INCREX.
#[derive(Clone, Copy, Debug)]
pub(super) struct StringOptions<'a> {
    /// NX or XX.
    pub(super) condition: SetCondition<'a>,
    /// IFEQ and its kin, which only SET has.
    pub(super) comparison: SetCondition<'a>,
    /// GET: answer the old value.
    pub(super) get: bool,
    /// Expiry.
    pub(super) lifetime: TtlOption<'a>,
}

impl<'a> StringOptions<'a> {
    pub(super) const NONE: StringOptions<'a> = StringOptions {
        condition: SetCondition::Always,
        comparison: SetCondition::Always,
        get: false,
        lifetime: TtlOption::Default,
    };

    /// Reads the words from `first` on. An option may be repeated, the last one counts; two that exclude each other
    /// are a syntax error.
    pub(super) fn parse(
        args: &Args<'a>,
        first: usize,
        dialect: StringCommand,
    ) -> Result<StringOptions<'a>, CommandError> {
        let mut options = StringOptions::NONE;
        let mut cursor = args.cursor(first);
        while !cursor.is_done() {
            options.take(&mut cursor, dialect)?;
        }
        Ok(options)
    }

    /// Reads the next option.
    pub(super) fn take(
        &mut self,
        cursor: &mut Cursor<'a>,
        dialect: StringCommand,
    ) -> Result<(), CommandError> {
        let may_keep = matches!(dialect, StringCommand::Set | StringCommand::Msetex);
        if dialect != StringCommand::Getex
            && let Some(condition) = condition(cursor, dialect)?
        {
            self.demand(condition)
        } else if dialect == StringCommand::Set && cursor.token("GET") {
            self.get = true;
            Ok(())
        } else if may_keep && cursor.token("KEEPTTL") {
            self.choose(TtlOption::Keep)
        } else if !may_keep && cursor.token("PERSIST") {
            self.choose(TtlOption::Persist)
        } else {
            let unit = unit(cursor.word()?).ok_or(CommandError::Syntax)?;
            self.choose(TtlOption::Expire(unit, cursor.word()?))
        }
    }

    fn demand(&mut self, condition: SetCondition<'a>) -> Result<(), CommandError> {
        // Redis takes NX or XX after a comparison, and passes both on to its replicas. It refuses the other order.
        let place = match condition {
            SetCondition::Missing | SetCondition::Present => &mut self.condition,
            _ if self.condition == SetCondition::Always => &mut self.comparison,
            _ => return Err(CommandError::Syntax),
        };
        let before = std::mem::replace(place, condition);
        let same = match (before, condition) {
            (SetCondition::Digest(before, _), SetCondition::Digest(now, _)) => before == now,
            _ => std::mem::discriminant(&before) == std::mem::discriminant(&condition),
        };
        if before == SetCondition::Always || same { Ok(()) } else { Err(CommandError::Syntax) }
    }

    fn choose(&mut self, lifetime: TtlOption<'a>) -> Result<(), CommandError> {
        let again = match (self.lifetime, lifetime) {
            (TtlOption::Default, _) => true,
            (TtlOption::Expire(before, _), TtlOption::Expire(now, _)) => before == now,
            (before, now) => before == now,
        };
        self.lifetime = lifetime;
        if again { Ok(()) } else { Err(CommandError::Syntax) }
    }
}

/// Parses and returns NX or XX, or for SET also a condition on the value, if one comes next.
fn condition<'a>(
    cursor: &mut Cursor<'a>,
    dialect: StringCommand,
) -> Result<Option<SetCondition<'a>>, CommandError> {
    Ok(if cursor.token("NX") {
        Some(SetCondition::Missing)
    } else if cursor.token("XX") {
        Some(SetCondition::Present)
    } else if dialect == StringCommand::Set {
        comparison(cursor)?
    } else {
        None
    })
}

/// Parses and returns IFEQ, IFNE, IFDEQ or IFDNE with its argument, if one comes next.
pub(super) fn comparison<'a>(cursor: &mut Cursor<'a>) -> Result<Option<SetCondition<'a>>, CommandError> {
    Ok(Some(if cursor.token("IFEQ") {
        SetCondition::Equal(cursor.word()?)
    } else if cursor.token("IFNE") {
        SetCondition::Unequal(cursor.word()?)
    } else if cursor.token("IFDEQ") {
        SetCondition::Digest(true, cursor.word()?)
    } else if cursor.token("IFDNE") {
        SetCondition::Digest(false, cursor.word()?)
    } else {
        return Ok(None);
    }))
}

fn unit(word: &[u8]) -> Option<TtlUnit> {
    const UNITS: [(&[u8], TtlUnit); 4] = [
        (b"EX", TtlUnit::Seconds),
        (b"PX", TtlUnit::Milliseconds),
        (b"EXAT", TtlUnit::AtSeconds),
        (b"PXAT", TtlUnit::AtMilliseconds),
    ];
    UNITS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name)).map(|(_, unit)| *unit)
}
