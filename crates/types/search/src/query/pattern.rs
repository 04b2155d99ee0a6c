//! Patterns that stand for several terms: prefixes, suffixes, wildcards and misspellings.

use crate::words::lossy;

/// Bytes of the shortest prefix, suffix or infix that finds anything, as in Redis.
const AFFIX_MIN: usize = 2;

/// A query pattern that matches several words or tags: by prefix, suffix, infix, wildcards or fuzzy match.
#[derive(Clone, Debug)]
pub(crate) enum TermPattern {
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// With `*` for any characters and `?` for one.
    Wildcard(Vec<u8>),
    /// A word, and the greatest Levenshtein distance from it.
    Fuzzy(Vec<u8>, usize),
}

impl TermPattern {
    /// Returns bytes that all matching terms begin with.
    pub(crate) fn prefix(&self) -> &[u8] {
        match self {
            TermPattern::Prefix(text) => text,
            TermPattern::Wildcard(text) => text.split(|byte| b"*?".contains(byte)).next().unwrap_or_default(),
            _ => b"",
        }
    }

    /// True if the pattern stands for a term. `goes_on` is told of the work in nanoseconds, and ends the test if it returns false.
    pub(crate) fn matches(&self, term: &[u8], mut goes_on: impl FnMut(u64) -> bool) -> bool {
        let each_ns = match self {
            TermPattern::Fuzzy(text, edits) => (50 + text.len() + term.len()) * 3usize.pow(*edits as u32),
            TermPattern::Wildcard(text) | TermPattern::Infix(text) => 50 + text.len() + term.len(),
            _ => 50,
        };
        if !goes_on(each_ns as u64) {
            return false;
        }
        match self {
            TermPattern::Prefix(text) => text.len() >= AFFIX_MIN && term.starts_with(text),
            TermPattern::Suffix(text) => text.len() >= AFFIX_MIN && term.ends_with(text),
            TermPattern::Infix(text) => text.len() >= AFFIX_MIN && memchr::memmem::find(term, text).is_some(),
            TermPattern::Wildcard(text) => fits(&lossy(text), &lossy(term), goes_on),
            TermPattern::Fuzzy(text, edits) => is_close(&lossy(text), &lossy(term), *edits),
        }
    }
}

/// Returns a text without its first character.
fn tail(text: &str) -> &str {
    &text[text.chars().next().map_or(0, char::len_utf8)..]
}

/// True if a text matches a wildcard pattern. Only the last `*` is ever given more characters.
fn fits(mut pattern: &str, mut text: &str, mut goes_on: impl FnMut(u64) -> bool) -> bool {
    let mut star = None;
    while let Some(letter) = text.chars().next() {
        if !goes_on(4) {
            return false;
        }
        (pattern, text) = match (pattern.chars().next(), star) {
            (Some('*'), _) => *star.insert((tail(pattern), text)),
            (Some(wanted), _) if wanted == '?' || wanted == letter => (tail(pattern), tail(text)),
            (_, Some((after, from))) => *star.insert((after, tail(from))),
            (_, None) => return false,
        };
    }
    pattern.bytes().all(|byte| byte == b'*')
}

/// True if at most `edits` insertions, deletions and replacements of characters turn one text into the other.
fn is_close(a: &str, b: &str, edits: usize) -> bool {
    let common: usize = a.chars().zip(b.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
    let (a, b) = (&a[common..], &b[common..]);
    a == b
        || (edits > 0
            && [(tail(a), tail(b)), (tail(a), b), (a, tail(b))]
                .iter()
                .any(|(a, b)| is_close(a, b, edits - 1)))
}
