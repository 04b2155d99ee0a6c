//! Questions about the terms of an index: FT.TAGVALS and FT.SPELLCHECK.

use crate::catalog::Catalog;
use crate::datum::Datum;
use crate::error::{Result, refusal};
use crate::index::SearchIndex;
use crate::meter::{ResultMeter, SearchScope};
use crate::query::{QueryOptions, SearchQuery, TermPattern};
use crate::schema::{FieldKind, Schema};
use crate::text::{TermKind, lower_case};
use crate::vocabulary::WordSet;
use crate::words::{ArgumentReader, lossy};
use redoubt_resp::Reply;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Terms that are copied under one lock of the index.
const TERMS_AT_ONCE: usize = 256;

/// Terms with the number of documents that have each.
pub type TermCounts = BTreeMap<Vec<u8>, u64>;

/// Some terms of an index, which each shard looks up.
#[derive(Debug, Serialize, Deserialize)]
pub enum TermQuery {
    /// The tags of the field with this number.
    Tags(usize),
    /// The words within a Levenshtein distance of one of these.
    Near(Vec<Vec<u8>>, u8),
}

impl TermQuery {
    /// Returns the query for the tags of a field.
    ///
    /// # Errors
    /// If there is no such TAG field.
    pub fn tags(schema: &Schema, field: &[u8]) -> Result<TermQuery> {
        match schema.field(&lossy(field)) {
            Some((number, field)) if matches!(field.kind, FieldKind::Tag { .. }) => {
                Ok(TermQuery::Tags(number))
            }
            Some(_) => Err(refusal!("Not a tag field")),
            None => Err(refusal!("No such field")),
        }
    }

    /// Looks the terms up.
    ///
    /// # Errors
    /// If that exceeds a limit of the scope.
    pub fn run(&self, index: &SearchIndex, scope: &SearchScope<'_>) -> Result<TermCounts> {
        let (kind, patterns) = match self {
            TermQuery::Tags(field) => (TermKind::Tag(*field % crate::schema::FIELDS_MAX), None),
            TermQuery::Near(words, edits) => {
                (TermKind::Word, Some(words.iter().map(|word| near(word, *edits)).collect::<Vec<_>>()))
            }
        };
        let (meter, prefix, mut found) = (ResultMeter::new(scope, 0), kind.key(b""), TermCounts::new());
        let mut from = Bound::Included(prefix.clone());
        loop {
            let contents = index.read();
            let terms = &contents.dictionary;
            let keys =
                terms.keys_from(from.as_ref().map(Vec::as_slice)).take_while(|key| key.starts_with(&prefix));
            let counted = |key: &[u8]| (key.to_vec(), terms.find(key).map_or(0, |term| terms.count(term)));
            let slice: Vec<_> = keys.take(TERMS_AT_ONCE).map(counted).collect();
            drop(contents);
            let Some((last, _)) = slice.last() else { return Ok(found) };
            from = Bound::Excluded(last.clone());
            for (key, count) in slice {
                let text = TermKind::text_of(&key);
                let is_found =
                    patterns.as_ref().is_none_or(|all| all.iter().any(|one| fits(one, text, &meter)));
                meter.spend(200)?;
                if is_found {
                    meter.take(64 + text.len())?;
                    found.insert(text.to_vec(), count);
                }
            }
        }
    }
}

fn near(word: &[u8], edits: u8) -> TermPattern {
    TermPattern::Fuzzy(word.to_vec(), edits.min(4).into())
}

/// True if the pattern stands for the term. False beyond a limit, which the next use of the meter reports.
fn fits(pattern: &TermPattern, term: &[u8], meter: &ResultMeter<'_>) -> bool {
    pattern.matches(term, |work| meter.spend(work).is_ok())
}

/// A parsed FT.SPELLCHECK.
#[derive(Debug)]
pub struct SpellCheck {
    words: Vec<Vec<u8>>,
    edits: u8,
    /// Dictionaries whose words are suggested too.
    included: Vec<Arc<WordSet>>,
}

impl SpellCheck {
    /// Parses the arguments behind the name of the index.
    ///
    /// # Errors
    /// If they are malformed, or name a dictionary that the catalog lacks.
    pub fn parse(schema: &Schema, catalog: &Catalog, arguments: &[&[u8]], dialect: u8) -> Result<SpellCheck> {
        let mut reader = ArgumentReader(arguments);
        let mut options = QueryOptions { is_verbatim: true, dialect, ..QueryOptions::default() };
        let (text, mut edits, mut included, mut excluded) =
            (reader.bytes("the query")?, 1, Vec::new(), Vec::new());
        while let Some(keyword) = reader.keyword() {
            match &*keyword {
                "DIALECT" => options.dialect = reader.within(&keyword, 1, 4)?,
                "DISTANCE" => {
                    edits = reader.within(&keyword, 1, 4).map_err(|_| {
                        refusal!("bad distance given, distance must be a natural number between 1 to 4")
                    })?;
                }
                "TERMS" => {
                    let list = match reader.keyword().as_deref() {
                        Some("INCLUDE") => &mut included,
                        Some("EXCLUDE") => &mut excluded,
                        _ => return Err(refusal!("bad format, exclude/include operation was not given")),
                    };
                    let name = reader.bytes(&keyword)?;
                    list.push(
                        catalog
                            .dictionary(name)
                            .ok_or_else(|| refusal!("Dict does not exist: {}", lossy(name)))?,
                    );
                }
                _ => return Err(refusal!("Unknown argument `{keyword}`")),
            }
        }
        let groups = SearchQuery::parse(text, schema, &options)?.groups;
        let keys =
            groups.iter().filter(|group| group.kind == TermKind::Word).filter_map(|group| group.keys.first());
        let mut seen = WordSet::new();
        let mut words: Vec<_> = keys.map(|key| TermKind::text_of(key).to_vec()).collect();
        words.retain(|word| !excluded.iter().any(|known| known.contains(word)) && seen.insert(word.clone()));
        Ok(SpellCheck { words, edits, included })
    }

    /// Returns the query for the words of the index that may be suggested.
    pub fn query(&self) -> TermQuery {
        TermQuery::Near(self.words.clone(), self.edits)
    }

    /// Writes the reply, given the result of `query` and the number of documents. A score is the share of the documents that
    /// have the suggestion.
    ///
    /// # Errors
    /// If that exceeds a limit of the scope.
    pub fn reply(
        &self,
        terms: &TermCounts,
        documents: u64,
        scope: &SearchScope<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<()> {
        let meter = ResultMeter::new(scope, 0);
        let unknown: Vec<_> = self.words.iter().filter(|word| !terms.contains_key(*word)).collect();
        if reply.is_resp3() {
            reply.map(1);
            reply.simple("results");
            reply.map(unknown.len());
        } else {
            reply.array(unknown.len());
        }
        for word in unknown {
            let (pattern, mut found) = (near(word, self.edits), Vec::new());
            for other in terms.keys().chain(self.included.iter().flat_map(|words| words.iter())) {
                if fits(&pattern, &lower_case(other), &meter) {
                    meter.take(64 + other.len())?;
                    found.push((std::cmp::Reverse(terms.get(other).copied().unwrap_or(0)), other));
                }
                meter.spend(50)?;
            }
            found.sort();
            found.dedup();
            if !reply.is_resp3() {
                reply.array(3);
                reply.simple("TERM");
            }
            reply.bulk(word);
            reply.array(found.len());
            for (count, other) in found {
                let score = count.0 as f64 / documents.max(1) as f64;
                if reply.is_resp3() {
                    reply.map(1);
                    reply.bulk(other);
                    reply.double(score);
                } else {
                    reply.array(2);
                    Datum::Number(score).reply(reply);
                    reply.bulk(other);
                }
            }
        }
        Ok(())
    }
}
