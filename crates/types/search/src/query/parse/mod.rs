//! The parser of queries: unions, intersections and words. A clause on a field that the index lacks matches nothing, as in Redis.

mod fields;
mod vectors;

pub(crate) use vectors::vector_clause;

use super::lex::{Lexeme, QueryTokens};
use super::pattern::TermPattern;
use super::tree::{Clause, Proximity, SearchQuery, TermGroup};
use crate::error::{Result, refusal, unsupported};
use crate::schema::Schema;
use crate::text::{TermKind, lower_case, stem, unescape_punctuation, words};
use crate::words::{QueryParameters, by_name, lossy, parameter, parse};
use rust_stemmers::Algorithm;
use std::sync::Arc;

/// Deepest nesting of a query.
const DEPTH_MAX: usize = 200;
/// Most bytes that the uses of parameters may add to a query.
const SUBSTITUTED_MAX: usize = 64 << 20;

/// The options of a search command that change the meaning of its query, such as DIALECT, PARAMS, LANGUAGE and INFIELDS.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryOptions<'a> {
    /// 0 stands for 1.
    pub(crate) dialect: u8,
    pub(crate) parameters: QueryParameters<'a>,
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    pub(crate) language: Option<Algorithm>,
    pub(crate) proximity: Proximity,
    /// INFIELDS.
    pub(crate) fields: Option<Arc<[usize]>>,
}

impl<'a> QueryOptions<'a> {
    pub(crate) fn parameter(&self, name: &[u8]) -> Result<&'a [u8]> {
        parameter(&self.parameters, name)
    }
}

/// Parser that builds a `SearchQuery` from the tokens of a query and the schema of its index. Its methods return `None`
/// for a clause that has only stop words.
struct QueryParser<'p> {
    schema: &'p Schema,
    options: &'p QueryOptions<'p>,
    tokens: QueryTokens,
    query: SearchQuery,
    /// The TEXT fields that words are looked for in.
    fields: Option<Arc<[usize]>>,
    depth: usize,
    substituted: usize,
}

impl SearchQuery {
    pub(crate) fn parse(text: &[u8], schema: &Schema, options: &QueryOptions<'_>) -> Result<SearchQuery> {
        let (tokens, fields) = (QueryTokens::of(text)?, options.fields.clone());
        let mut parser = QueryParser {
            schema,
            options,
            tokens,
            query: SearchQuery::default(),
            fields,
            depth: 0,
            substituted: 0,
        };
        if parser.tokens.peek(0).is_some() {
            parser.query.root = parser.union(false)?.unwrap_or_default();
        }
        if parser.tokens.accept("=>") {
            parser.nearest()?;
            parser.drop_stems(0);
        }
        if parser.tokens.peek(0).is_some() {
            return Err(parser.tokens.error());
        }
        Ok(parser.query)
    }
}

impl QueryParser<'_> {
    /// True in DIALECT 1, where `-`, `~` and `@field:` apply to all the words that follow.
    fn is_legacy(&self) -> bool {
        self.options.dialect < 2
    }

    /// True if the token so many places ahead ends an intersection.
    fn ends(&self, ahead: usize, only_words: bool) -> bool {
        match self.tokens.peek(ahead) {
            None | Some(Lexeme::Symbol(")" | "|" | "=>")) => true,
            Some(Lexeme::Field | Lexeme::Symbol("-" | "~")) => only_words,
            Some(Lexeme::Symbol("(")) => only_words && self.tokens.peek(ahead + 1) == Some(Lexeme::Field),
            _ => false,
        }
    }

    fn union(&mut self, only_words: bool) -> Result<Option<Clause>> {
        let mut clauses = match self.intersection(only_words)? {
            Some(Clause::Or(clauses)) => clauses,
            first => Vec::from_iter(first),
        };
        while !(only_words && self.ends(1, true)) && self.tokens.accept("|") {
            clauses.extend(self.intersection(only_words)?);
        }
        Ok(if clauses.len() > 1 { Some(Clause::Or(clauses)) } else { clauses.pop() })
    }

    fn intersection(&mut self, only_words: bool) -> Result<Option<Clause>> {
        let mut clauses = match self.unary()? {
            Some(Clause::And(clauses, proximity)) if proximity == self.options.proximity => clauses,
            first => Vec::from_iter(first),
        };
        while !self.ends(0, only_words) {
            clauses.extend(self.unary()?);
        }
        Ok(if clauses.len() > 1 { Some(Clause::And(clauses, self.options.proximity)) } else { clauses.pop() })
    }

    /// Parses the clause that an operator or a field applies to.
    fn operand(&mut self, only_words: bool) -> Result<Option<Clause>> {
        if self.is_legacy() { self.union(only_words) } else { self.unary() }
    }

    fn verbatim_operand(&mut self) -> Result<Option<Clause>> {
        let first = self.query.groups.len();
        self.operand(false).inspect(|_| self.drop_stems(first))
    }

    /// Turns off stemming for the query's words from the term group at index `first` on, so that they match only as
    /// written. Redis does so after `-` and `~`, and in the filter of KNN.
    fn drop_stems(&mut self, first: usize) {
        self.query.groups[first..]
            .iter_mut()
            .filter(|group| group.kind == TermKind::Word)
            .for_each(|group| group.keys.truncate(1));
    }

    fn unary(&mut self) -> Result<Option<Clause>> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(refusal!("The query is nested deeper than {DEPTH_MAX} levels"));
        }
        let mut clause = if self.tokens.accept("-") {
            self.verbatim_operand()?.map(|clause| Clause::Not(Box::new(clause)))
        } else if self.tokens.accept("~") {
            self.verbatim_operand()?.map(|clause| Clause::Optional(Box::new(clause)))
        } else if self.tokens.accept("(") {
            let inner = self.union(false)?;
            self.tokens.expect(")")?;
            inner
        } else if self.tokens.peek(0) == Some(Lexeme::Field) {
            self.field()?
        } else {
            self.text()?
        };
        if self.tokens.sees(1, "{") && self.tokens.accept("=>") {
            clause = self.with_attributes(clause)?;
        }
        self.depth -= 1;
        Ok(clause)
    }

    /// True if the token so many places ahead is a word or a parameter.
    fn sees_value(&self, ahead: usize) -> bool {
        matches!(self.tokens.peek(ahead), Some(Lexeme::Word | Lexeme::Parameter))
    }

    /// Takes a word, or a parameter, whose value it returns.
    fn value(&mut self) -> Result<Vec<u8>> {
        if let Some(word) = self.tokens.take(Lexeme::Word) {
            return Ok(word);
        }
        let name = self.tokens.name(Lexeme::Parameter)?;
        let value = self.options.parameter(name.as_bytes())?;
        self.substituted += value.len();
        if self.substituted > SUBSTITUTED_MAX {
            return Err(refusal!("The parameters of the query are too long"));
        }
        Ok(value.to_vec())
    }

    /// Takes a word or a tag to look for. A parameter may escape punctuation as the query itself does.
    fn term(&mut self) -> Result<Vec<u8>> {
        let is_parameter = self.tokens.peek(0) == Some(Lexeme::Parameter);
        self.value().map(|value| if is_parameter { unescape_punctuation(&value) } else { value })
    }

    fn number(&mut self) -> Result<f64> {
        let sign = if self.tokens.accept("-") { -1.0 } else { 1.0 };
        parse(&self.value()?).map(|number: f64| sign * number).ok_or_else(|| self.tokens.reject())
    }

    /// Parses a prefix, suffix, infix or wildcard, if one comes next.
    fn pattern(&mut self, normalize: fn(&[u8]) -> Vec<u8>) -> Result<Option<TermPattern>> {
        if let Some(text) = self.tokens.take(Lexeme::Wildcard) {
            return Ok(Some(TermPattern::Wildcard(normalize(&text))));
        }
        let is_suffix = self.sees_value(1) && self.tokens.touches(1) && self.tokens.accept("*");
        let is_prefix = self.sees_value(0) && self.tokens.touches(1) && self.tokens.sees(1, "*");
        let pattern = match (is_prefix, is_suffix) {
            (false, false) => return Ok(None),
            (true, false) => TermPattern::Prefix,
            (false, true) => TermPattern::Suffix,
            (true, true) => TermPattern::Infix,
        }(normalize(&self.term()?));
        if is_prefix {
            self.tokens.expect("*")?;
        }
        Ok(Some(pattern))
    }

    fn terms(&mut self, kind: TermKind, keys: Vec<Vec<u8>>, patterns: Vec<TermPattern>) -> Clause {
        let fields = self.fields.clone().filter(|_| kind == TermKind::Word && !self.schema.options.no_fields);
        self.query.groups.push(TermGroup { kind, keys, patterns, fields });
        Clause::Terms(self.query.groups.len() - 1)
    }

    /// Parses a clause that names no field.
    fn text(&mut self) -> Result<Option<Clause>> {
        if self.tokens.sees(1, "(") && self.tokens.accept_keyword("ismissing") {
            return self.missing().map(Some);
        }
        if let Some(phrase) = self.tokens.take(Lexeme::Quoted) {
            return self.phrase(&phrase);
        }
        let edits = (0..3).take_while(|_| self.tokens.accept("%")).count();
        let pattern = if edits > 0 {
            Some(TermPattern::Fuzzy(lower_case(&self.term()?), edits))
        } else {
            self.pattern(lower_case)?
        };
        (0..edits).try_for_each(|_| self.tokens.expect("%"))?;
        if let Some(pattern) = pattern {
            return Ok(Some(self.terms(TermKind::Word, Vec::new(), vec![pattern])));
        }
        if self.tokens.accept("*") {
            return Ok(Some(Clause::Everything));
        }
        let word = lower_case(&self.term()?);
        Ok(self.word(&word, !self.options.is_verbatim))
    }

    fn word(&mut self, word: &[u8], with_stem: bool) -> Option<Clause> {
        if !self.options.keeps_stop_words && self.schema.is_stop_word(word) {
            return None;
        }
        let mut keys = vec![TermKind::Word.key(word)];
        if with_stem {
            let stem = stem(self.options.language.unwrap_or(self.schema.language), word);
            keys.push(TermKind::Stem.key(stem.as_deref().unwrap_or(word)));
            keys.extend(stem.map(|stem| TermKind::Word.key(&stem)));
        }
        Some(self.terms(TermKind::Word, keys, Vec::new()))
    }

    fn phrase(&mut self, text: &[u8]) -> Result<Option<Clause>> {
        const WORDS_MAX: usize = 10_000;
        if text.is_empty() {
            return Ok(self.word(b"", false));
        }
        let mut clauses: Vec<Clause> =
            words(text).filter_map(|word| self.word(&word, false)).take(WORDS_MAX + 1).collect();
        match clauses.len() {
            0 | 1 => Ok(clauses.pop()),
            2..=WORDS_MAX => Ok(Some(Clause::And(clauses, Proximity::PHRASE))),
            _ => Err(refusal!("A phrase has more than {WORDS_MAX} words")),
        }
    }

    /// Parses `{$name: value; ...}`. The names are returned in upper case.
    fn attributes(&mut self) -> Result<Vec<(String, Vec<u8>)>> {
        let mut attributes = Vec::new();
        self.tokens.expect("{")?;
        while !self.tokens.accept("}") {
            let name = self.tokens.name(Lexeme::Parameter)?.to_ascii_uppercase();
            self.tokens.expect(":")?;
            attributes.push((name, self.value()?));
            self.tokens.accept(";");
        }
        Ok(attributes)
    }

    fn with_attributes(&mut self, clause: Option<Clause>) -> Result<Option<Clause>> {
        let (attributes, mut weight) = (self.attributes()?, None);
        let Some(mut clause) = clause else { return Ok(None) };
        for (name, value) in attributes {
            let invalid =
                || refusal!("Invalid value ({}) for `{}`", lossy(&value), name.to_ascii_lowercase());
            match (&*name, &mut clause) {
                ("WEIGHT", _) => {
                    weight = Some(parse(&value).filter(|weight| *weight >= 0.0).ok_or_else(invalid)?)
                }
                ("SLOP", Clause::And(_, proximity)) => {
                    proximity.slop = parse::<i64>(&value).ok_or_else(invalid)?.try_into().ok()
                }
                ("INORDER", Clause::And(_, proximity)) => {
                    proximity.in_order =
                        by_name(&[("true", true), ("false", false)], &lossy(&value)).ok_or_else(invalid)?
                }
                ("SLOP" | "INORDER", _) | (_, Clause::Nothing) => {}
                ("PHONETIC", _) => return Err(unsupported("$phonetic")),
                (_, Clause::Within { vector, .. }) => {
                    self.query.vectors[*vector].set(&name, &value, self.schema)?
                }
                _ => return Err(refusal!("Invalid attribute {}", name.to_ascii_lowercase())),
            }
        }
        Ok(Some(if let Some(weight) = weight { Clause::Weighted(weight, Box::new(clause)) } else { clause }))
    }
}
