//! Expiry of parts of a value, which are fields of a hash or members of a set: how calls name the time, a condition and the
//! parts, and what they are answered. Times are those of redis 8.0.

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use std::borrow::Cow;

/// Latest expiry of a part, Unix ms.
pub(crate) const LATEST_MS: i64 = (1 << 46) - 1;
/// The same in a snapshot, and in the log of a primary: Valkey allows later times than Redis.
const LATEST_STORED_MS: i64 = (1 << 48) - 2;

/// Time format of a command on the expiry of hash fields or set members: seconds or milliseconds, relative or absolute.
#[derive(Clone, Copy)]
pub(crate) struct FieldTtlUnit {
    /// Milliseconds per unit.
    factor: i64,
    /// Counted from now.
    relative: bool,
}

impl FieldTtlUnit {
    /// Seconds from now.
    pub(crate) const SECONDS: FieldTtlUnit = FieldTtlUnit { factor: 1000, relative: true };
    /// Milliseconds from now.
    pub(crate) const MILLISECONDS: FieldTtlUnit = FieldTtlUnit { factor: 1, relative: true };
    /// Unix seconds.
    pub(crate) const AT_SECONDS: FieldTtlUnit = FieldTtlUnit { factor: 1000, relative: false };
    /// Unix milliseconds.
    pub(crate) const AT_MILLISECONDS: FieldTtlUnit = FieldTtlUnit { factor: 1, relative: false };

    /// The unit that an option word names.
    pub(crate) fn named(word: &[u8]) -> Option<FieldTtlUnit> {
        const NAMES: [(&[u8], FieldTtlUnit); 4] = [
            (b"EX", FieldTtlUnit::SECONDS),
            (b"PX", FieldTtlUnit::MILLISECONDS),
            (b"EXAT", FieldTtlUnit::AT_SECONDS),
            (b"PXAT", FieldTtlUnit::AT_MILLISECONDS),
        ];
        NAMES.iter().find(|(name, _)| word.eq_ignore_ascii_case(name)).map(|(_, unit)| *unit)
    }

    /// Reads a time as Unix ms.
    pub(crate) fn read(
        self,
        ctx: &Context<'_>,
        args: &Args<'_>,
        at: usize,
        command: &'static str,
    ) -> Result<i64, CommandError> {
        let value = args.int(at)?;
        if value < 0 {
            return Err(CommandError::text("ERR invalid expire time, must be >= 0"));
        }
        let base = if self.relative { ctx.now_ms() } else { 0 };
        let time = value.checked_mul(self.factor).and_then(|time| time.checked_add(base));
        let latest = if ctx.applies() { LATEST_STORED_MS } else { LATEST_MS };
        time.filter(|time| *time <= latest).ok_or(CommandError::InvalidExpire(command))
    }
}

/// The NX, XX, GT or LT condition for setting the expiry of a hash field or set member. No expiry counts as infinite.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldTtlCondition {
    Always,
    IfNone,
    IfSome,
    IfLater,
    IfSooner,
    /// XX together with LT.
    IfSomeAndSooner,
}

impl FieldTtlCondition {
    /// The condition that a word names.
    fn named(word: &[u8]) -> Option<FieldTtlCondition> {
        const NAMES: [(&[u8], FieldTtlCondition); 4] = [
            (b"NX", FieldTtlCondition::IfNone),
            (b"XX", FieldTtlCondition::IfSome),
            (b"GT", FieldTtlCondition::IfLater),
            (b"LT", FieldTtlCondition::IfSooner),
        ];
        NAMES.iter().find(|(name, _)| word.eq_ignore_ascii_case(name)).map(|(_, condition)| *condition)
    }

    /// Reads the conditions from position `at` on, and returns the position behind them. Redis and Valkey take a repeated one, and
    /// Valkey takes XX with GT or LT.
    pub(crate) fn read(args: &Args<'_>, mut at: usize) -> (FieldTtlCondition, usize) {
        use FieldTtlCondition::{Always, IfLater, IfSome, IfSomeAndSooner, IfSooner};
        let mut all = Always;
        for next in args.rest(at).iter().map_while(|word| FieldTtlCondition::named(word)) {
            all = match (all, next) {
                _ if all == Always || all == next => next,
                (IfSome | IfLater, IfSome | IfLater) => IfLater,
                (IfSome | IfSooner | IfSomeAndSooner, IfSome | IfSooner) => IfSomeAndSooner,
                _ => break,
            };
            at += 1;
        }
        (all, at)
    }

    /// True if the NX, XX, GT or LT option allows `at` to replace the present expiry.
    pub(crate) fn holds(self, before: Option<i64>, at: i64) -> bool {
        match self {
            FieldTtlCondition::Always => true,
            FieldTtlCondition::IfNone => before.is_none(),
            FieldTtlCondition::IfSome => before.is_some(),
            FieldTtlCondition::IfLater => before.is_some_and(|before| at > before),
            FieldTtlCondition::IfSooner => before.is_none_or(|before| at < before),
            FieldTtlCondition::IfSomeAndSooner => before.is_some_and(|before| at < before),
        }
    }
}

/// Milliseconds as seconds, rounded up.
pub(crate) fn to_seconds(ms: i64) -> i64 {
    (ms + 999) / 1000
}

/// The keyword before a list of fields or members, and the errors for a malformed list.
pub(crate) struct FieldListSyntax {
    pub(crate) word: &'static str,
    /// The word is not there.
    pub(crate) missing: CommandError,
    /// The number of parts is none.
    pub(crate) bad_count: CommandError,
    /// There are more parts than that, or fewer.
    pub(crate) mismatch: CommandError,
}

/// Parses `WORD count part ...`, which begins at `at` and ends the call, and returns the parts (fields or members).
pub(crate) fn listed<'a>(
    args: &Args<'a>,
    at: usize,
    command: &'static str,
    errors: FieldListSyntax,
) -> Result<&'a [&'a [u8]], CommandError> {
    if at >= args.len() || !args.is(at, errors.word) {
        return Err(errors.missing);
    }
    if at + 1 >= args.len() {
        return Err(CommandError::WrongArity(Cow::Borrowed(command)));
    }
    let Some(count) = args.int(at + 1).ok().filter(|count| *count > 0) else { return Err(errors.bad_count) };
    let parts = args.rest(at + 2);
    if usize::try_from(count) != Ok(parts.len()) {
        return Err(errors.mismatch);
    }
    Ok(parts)
}

/// Returns the words of a call with `WORD count part ...` moved to their end, or `None` if nothing follows that list. Redis 8.4 and
/// later take options on both sides of it. A part has `width` words.
pub(crate) fn with_list_last<'a>(args: &Args<'a>, word: &str, width: usize) -> Option<Vec<&'a [u8]>> {
    const FLAGS: [&str; 6] = ["FNX", "FXX", "MNX", "MXX", "KEEPTTL", "PERSIST"];
    let at = (2..args.len() - 1).find(|at| args.is(*at, word))?;
    let count = usize::try_from(args.int(at + 1).ok()?).ok()?;
    let end = count.checked_mul(width)?.checked_add(at + 2)?;
    let (words, next) = (args.words(), args.words().get(end)?);
    // Any other word is taken for a part, so that a wrong count is reported as such.
    let is_option = FieldTtlUnit::named(next).is_some()
        || FieldTtlCondition::named(next).is_some()
        || FLAGS.iter().any(|flag| args.is(end, flag));
    is_option.then(|| [&words[..at], &words[end..], &words[at..end]].concat())
}

/// Logs `head WORD count part [part ...]`.
pub(crate) fn log_listed(ctx: &mut Context<'_>, head: &[&[u8]], word: &[u8], parts: &[&[u8]]) {
    if ctx.txn.effects.is_enabled() {
        let mut digits = itoa::Buffer::new();
        let count = digits.format(parts.len()).as_bytes();
        ctx.txn.effect(&[head, &[word, count], parts].concat());
    }
}

/// The reply of HTTL, STTL and their kin for one part, whose `expiry` is `None` if it does not exist. `show` converts a
/// Unix time in ms.
#[inline]
pub(crate) fn ttl_reply(expiry: Option<Option<i64>>, now_ms: i64, show: impl Fn(i64) -> i64) -> i64 {
    match expiry {
        None => code::MISSING,
        Some(None) => code::WITHOUT,
        // An expired part may still be there, as on a replica.
        Some(Some(at)) if at <= now_ms => code::MISSING,
        Some(Some(at)) => show(at),
    }
}

/// The command name, keywords and error in which HSETEX and SADDEX differ, for the option parser that they share.
pub(crate) struct SetexSyntax {
    pub(crate) command: &'static str,
    /// The keyword that ends the options: FIELDS or MEMBERS.
    pub(crate) list: &'static str,
    /// The option that demands new parts: FNX or MNX.
    pub(crate) only_new: &'static str,
    /// The option that demands existing parts: FXX or MXX.
    pub(crate) only_existing: &'static str,
    /// The error for more than one of these two.
    pub(crate) two_conditions: CommandError,
    /// True if the command has Valkey's NX and XX, which are conditions on the key.
    pub(crate) has_key_condition: bool,
}

/// Parsed options of HSETEX and SADDEX: the condition that fields or members exist or are new, and their expiry.
#[derive(Default)]
pub(crate) struct SetexOptions {
    /// True if all parts must exist, false if all must be new.
    pub(crate) must_exist: Option<bool>,
    /// True if the key must exist, false if it must be new.
    pub(crate) key_must_exist: Option<bool>,
    /// KEEPTTL.
    pub(crate) keep: bool,
    /// The new expiry, Unix ms.
    pub(crate) at: Option<i64>,
}

impl SetexOptions {
    /// Reads the options. Also returns the position of the list's keyword, or the end of the call if that is missing.
    pub(crate) fn parse(
        ctx: &Context<'_>,
        args: &Args<'_>,
        syntax: SetexSyntax,
    ) -> Result<(SetexOptions, usize), CommandError> {
        let (mut options, mut at) = (SetexOptions::default(), 2);
        while at < args.len() && !args.is(at, syntax.list) {
            let unit = FieldTtlUnit::named(args.get(at));
            if args.is(at, syntax.only_new) || args.is(at, syntax.only_existing) {
                if options.must_exist.replace(args.is(at, syntax.only_existing)).is_some() {
                    return Err(syntax.two_conditions);
                }
            } else if syntax.has_key_condition && (args.is(at, "NX") || args.is(at, "XX")) {
                if options.key_must_exist.replace(args.is(at, "XX")) == Some(args.is(at, "NX")) {
                    return Err(CommandError::Syntax);
                }
            } else if unit.is_some() || args.is(at, "KEEPTTL") {
                // Valkey logs a repeated KEEPTTL.
                if options.keep && (unit.is_some() || !ctx.applies()) || options.at.is_some() {
                    return Err(CommandError::TWO_EXPIRIES);
                }
                options.keep = unit.is_none();
                if let Some(unit) = unit {
                    at += 1;
                    if at >= args.len() {
                        return Err(CommandError::WrongArity(Cow::Borrowed(syntax.command)));
                    }
                    options.at = Some(unit.read(ctx, args, at, syntax.command)?);
                }
            } else {
                let word = String::from_utf8_lossy(args.get(at));
                return Err(CommandError::owned(format!("ERR unknown argument: {word}")));
            }
            at += 1;
        }
        Ok((options, at))
    }
}

/// Integer replies of HEXPIRE, SEXPIRE and their kin for each field or member.
pub(crate) mod code {
    /// No such part.
    pub(crate) const MISSING: i64 = -2;
    /// HPERSIST and SPERSIST: it had no expiry.
    pub(crate) const WITHOUT: i64 = -1;
    /// A condition did not hold.
    pub(crate) const REFUSED: i64 = 0;
    /// Changed.
    pub(crate) const CHANGED: i64 = 1;
    /// The time is past: removed.
    pub(crate) const REMOVED: i64 = 2;
}
