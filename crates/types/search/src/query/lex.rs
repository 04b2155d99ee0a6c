//! The tokens of a query.

use crate::error::{Result, SearchError, refusal};
use crate::text::{first_word, unescape};
use crate::words::{lossy, number_len};

/// Most tokens of a query.
const TOKENS_MAX: usize = 1 << 20;

const SYMBOLS: &[&str] = &["=>", "(", ")", "{", "}", "[", "]", "|", "-", "~", "*", "%", ":", ";"];
/// Symbols that count only behind the name of a field.
const COMPARISONS: &[&str] = &["==", "!=", "<=", ">=", "<", ">"];

/// Kind of a token of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lexeme {
    /// A word or a number.
    Word,
    /// `@name`.
    Field,
    /// `$name`.
    Parameter,
    /// The text between double quotes, with its backslashes.
    Quoted,
    /// `w'pattern'`.
    Wildcard,
    Symbol(&'static str),
}

/// A token of a query, with the offsets of its first byte and of the byte behind it.
struct QueryToken {
    kind: Lexeme,
    text: Vec<u8>,
    start: usize,
    end: usize,
}

/// Reads the token at the beginning of a text: kind, text and length. Other punctuation separates tokens, as blanks do.
fn token(text: &[u8], follows_field: bool, follows_word: bool) -> Option<(Lexeme, Vec<u8>, usize)> {
    let named = |kind, rest| {
        Some(first_word(rest)).filter(|(_, len)| *len > 0).map(|(name, len)| (kind, name, 1 + len))
    };
    let until =
        |quote, rest: &[u8]| Some(unescape(rest, |byte| byte != quote)).filter(|(_, len)| *len < rest.len());
    match text {
        [b'@', rest @ ..] => return named(Lexeme::Field, rest),
        [b'$', rest @ ..] => return named(Lexeme::Parameter, rest),
        [b'"', rest @ ..] => {
            return until(b'"', rest).map(|(_, len)| (Lexeme::Quoted, rest[..len].to_vec(), len + 2));
        }
        [b'w', b'\'', rest @ ..] if rest.contains(&b'\'') => {
            return until(b'\'', rest).map(|(pattern, len)| (Lexeme::Wildcard, pattern, len + 3));
        }
        [b'.', ..] if follows_word => return None,
        _ => {}
    }
    match (first_word(text), number_len(text)) {
        ((_, 0), 0) => {
            let mut symbols = SYMBOLS.iter().chain(COMPARISONS.iter().filter(|_| follows_field));
            symbols
                .find(|symbol| text.starts_with(symbol.as_bytes()))
                .map(|symbol| (Lexeme::Symbol(symbol), Vec::new(), symbol.len()))
        }
        ((word, len), digits) if len >= digits => Some((Lexeme::Word, word, len)),
        (_, digits) => Some((Lexeme::Word, text[..digits].to_vec(), digits)),
    }
}

/// The tokens of a query, and the place of the next one.
pub(super) struct QueryTokens {
    tokens: Vec<QueryToken>,
    next: usize,
}

impl QueryTokens {
    pub(super) fn of(query: &[u8]) -> Result<QueryTokens> {
        let (mut tokens, mut start) = (Vec::<QueryToken>::new(), 0);
        while start < query.len() {
            let follows_field = tokens.last().is_some_and(|last| last.kind == Lexeme::Field);
            let follows_word =
                tokens.last().is_some_and(|last| last.kind == Lexeme::Word && last.end == start);
            let Some((kind, text, len)) = token(&query[start..], follows_field, follows_word) else {
                start += 1;
                continue;
            };
            if tokens.len() == TOKENS_MAX {
                return Err(refusal!("The query has more than {TOKENS_MAX} parts"));
            }
            tokens.push(QueryToken { kind, text, start, end: start + len });
            start += len;
        }
        Ok(QueryTokens { tokens, next: 0 })
    }

    /// Returns the kind of the token so many places ahead.
    pub(super) fn peek(&self, ahead: usize) -> Option<Lexeme> {
        self.tokens.get(self.next + ahead).map(|token| token.kind)
    }

    /// True if the token so many places ahead is this symbol.
    pub(super) fn sees(&self, ahead: usize, symbol: &'static str) -> bool {
        self.peek(ahead) == Some(Lexeme::Symbol(symbol))
    }

    /// True if the token so many places ahead directly follows the one before it, with no blank between them.
    pub(super) fn touches(&self, ahead: usize) -> bool {
        let pair = self.tokens.get(..=self.next + ahead).and_then(|tokens| tokens.last_chunk());
        pair.is_some_and(|[before, token]| before.end == token.start)
    }

    /// Takes the next token if it is of this kind, and returns its text.
    pub(super) fn take(&mut self, kind: Lexeme) -> Option<Vec<u8>> {
        let token = self.tokens.get(self.next).filter(|token| token.kind == kind)?;
        self.next += 1;
        Some(token.text.clone())
    }

    pub(super) fn accept(&mut self, symbol: &'static str) -> bool {
        self.take(Lexeme::Symbol(symbol)).is_some()
    }

    pub(super) fn accept_keyword(&mut self, keyword: &str) -> bool {
        self.tokens.get(self.next).is_some_and(|token| token.text.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.take(Lexeme::Word).is_some()
    }

    pub(super) fn expect(&mut self, symbol: &'static str) -> Result<()> {
        self.name(Lexeme::Symbol(symbol)).map(drop)
    }

    /// Takes a token that must be of this kind, and returns its text.
    pub(super) fn name(&mut self, kind: Lexeme) -> Result<String> {
        self.take(kind).map(|text| lossy(&text).into()).ok_or_else(|| self.error())
    }

    /// Returns a syntax error about the token that was taken last.
    pub(super) fn reject(&mut self) -> SearchError {
        self.next = self.next.saturating_sub(1);
        self.error()
    }

    /// Returns a syntax error about the next token.
    pub(super) fn error(&self) -> SearchError {
        let seen = &self.tokens[..self.tokens.len().min(self.next + 1)];
        let near = seen
            .iter()
            .rfind(|token| !token.text.is_empty())
            .map(|token| lossy(&token.text))
            .unwrap_or_default();
        refusal!("Syntax error at offset {} near {near}", seen.last().map_or(0, |token| token.start))
    }
}
