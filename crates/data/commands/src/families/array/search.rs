//! ARGREP: elements by their text.

use super::{between, index, limit, reply_pair, reply_u64};
use crate::args::{Args, Cursor};
use crate::budget::{CallBudget, READ_NS};
use crate::context::Context;
use crate::error::CommandError;
use memchr::memmem;
use redoubt_budget::{Pattern, PatternError};
use redoubt_resp::Reply;
use redoubt_store::Array;
use redoubt_store::glob;

/// The keyword of an ARGREP predicate: EXACT, MATCH, GLOB or RE.
#[derive(Clone, Copy)]
enum PredicateKind {
    Exact,
    Match,
    Glob,
    Re,
}

const KINDS: [(&str, PredicateKind); 4] = [
    ("EXACT", PredicateKind::Exact),
    ("MATCH", PredicateKind::Match),
    ("GLOB", PredicateKind::Glob),
    ("RE", PredicateKind::Re),
];

/// A compiled ARGREP condition on the text of an element: an exact text, a part, a glob or a regular expression.
enum GrepPredicate<'a> {
    Exact(&'a [u8]),
    Glob(&'a [u8]),
    /// In lower case, if case is ignored.
    Part(Vec<u8>),
    Pattern(Pattern),
}

/// Parsed predicates and options of ARGREP.
#[derive(Default)]
struct GrepOptions<'a> {
    conditions: Vec<(PredicateKind, &'a [u8])>,
    /// True if all conditions must be met, not one of them.
    all: bool,
    limit: Option<usize>,
    with_values: bool,
    ignores_case: bool,
}

impl<'a> GrepOptions<'a> {
    /// Reads conditions and options, which may come in any order.
    fn parse(cursor: &mut Cursor<'a>) -> Result<GrepOptions<'a>, CommandError> {
        let mut search = GrepOptions::default();
        while !cursor.is_done() {
            if let Some((_, kind)) = KINDS.iter().find(|(name, _)| cursor.token(name)) {
                search.conditions.push((*kind, cursor.word()?));
            } else if cursor.token("AND") {
                search.all = true;
            } else if cursor.token("OR") {
                search.all = false;
            } else if cursor.token("WITHVALUES") {
                search.with_values = true;
            } else if cursor.token("NOCASE") {
                search.ignores_case = true;
            } else {
                search.limit = Some(limit(cursor)?.ok_or(CommandError::Syntax)?);
            }
        }
        if search.conditions.is_empty() { Err(CommandError::Syntax) } else { Ok(search) }
    }

    fn condition(
        &self,
        kind: PredicateKind,
        text: &'a [u8],
        budget: &CallBudget,
    ) -> Result<GrepPredicate<'a>, CommandError> {
        match kind {
            PredicateKind::Exact => Ok(GrepPredicate::Exact(text)),
            PredicateKind::Glob => Ok(GrepPredicate::Glob(text)),
            PredicateKind::Match if self.ignores_case => Ok(GrepPredicate::Part(text.to_ascii_lowercase())),
            PredicateKind::Match => Ok(GrepPredicate::Part(text.to_vec())),
            PredicateKind::Re if text.is_empty() => {
                Err(CommandError::text("ERR regular expression is empty"))
            }
            PredicateKind::Re => match Pattern::new(text, self.ignores_case, budget) {
                Ok(pattern) => Ok(GrepPredicate::Pattern(pattern)),
                Err(PatternError::Exceeded(exceeded)) => Err(exceeded.into()),
                Err(invalid) => Err(CommandError::owned(format!("ERR {invalid}"))),
            },
        }
    }

    fn is_met(
        &self,
        condition: &GrepPredicate<'_>,
        text: &[u8],
        budget: &CallBudget,
    ) -> Result<bool, CommandError> {
        if let GrepPredicate::Glob(pattern) = condition {
            // A star may be retried at every byte of the text.
            budget.spend(text.len(), pattern.len() as u64 / 4)?;
        }
        Ok(match condition {
            GrepPredicate::Exact(wanted) if self.ignores_case => text.eq_ignore_ascii_case(wanted),
            GrepPredicate::Exact(wanted) => text == *wanted,
            GrepPredicate::Glob(pattern) if self.ignores_case => glob::matches_nocase(pattern, text),
            GrepPredicate::Glob(pattern) => glob::matches(pattern, text),
            GrepPredicate::Part(part) if self.ignores_case => {
                memmem::find(&text.to_ascii_lowercase(), part).is_some()
            }
            GrepPredicate::Part(part) => memmem::find(text, part).is_some(),
            GrepPredicate::Pattern(pattern) => pattern.is_match(text, budget)?,
        })
    }
}

/// Reads an end of the range: an index, `-` for the first, or `+` for the last (`None`).
fn end(word: &[u8]) -> Result<Option<u64>, CommandError> {
    match word {
        b"-" => Ok(Some(0)),
        b"+" => Ok(None),
        _ => index(word).map(Some),
    }
}

/// ARGREP key start end <EXACT string | MATCH string | GLOB pattern | RE pattern> [...]
/// [AND | OR | LIMIT limit | WITHVALUES | NOCASE] [...]. <https://redis.io/docs/latest/commands/argrep/>
pub fn argrep(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let ends = [end(args.get(2))?, end(args.get(3))?];
    let search = GrepOptions::parse(&mut args.cursor(4))?;
    let (budget, key) = (ctx.budget(), ctx.key(args.get(1)));
    let conditions = search.conditions.iter().map(|(kind, text)| search.condition(*kind, text, &budget));
    let conditions = conditions.collect::<Result<Vec<_>, _>>()?;
    let array = ctx.array(&key)?;
    let [start, end] = ends.map(|end| end.unwrap_or(array.map_or(0, Array::len).saturating_sub(1)));
    let (open, mut count) = (reply.open(), 0);
    for (index, value) in array.into_iter().flat_map(|array| between(array, start, end)) {
        let mut digits = itoa::Buffer::new();
        let text = value.as_bytes(&mut digits);
        budget.spend(conditions.len(), 4 * READ_NS + text.len() as u64)?;
        // The first condition that is not met decides for AND, and the first that is met for OR.
        let mut met = conditions.iter().map(|condition| search.is_met(condition, text, &budget));
        let decision = met.find(|met| !met.as_ref().is_ok_and(|met| *met == search.all));
        if !decision.unwrap_or(Ok(search.all))? {
            continue;
        }
        if search.with_values {
            reply_pair(reply, (index, value));
        } else {
            reply_u64(reply, index);
        }
        count += 1;
        if search.limit == Some(count) {
            break;
        }
    }
    reply.close_array(open, count);
    Ok(())
}
