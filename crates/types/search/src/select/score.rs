//! Relevance scores. <https://redis.io/docs/latest/develop/ai/search-and-query/advanced-concepts/scoring/>

use super::plan::DocumentMatcher;
use crate::query::{Clause, Proximity};
use crate::text::TermKind;

/// The constants `k1` and `b` of BM25 that give the scores of Redis.
const SATURATION: f64 = 1.2f32 as f64;
const LENGTH_SHARE: f64 = 0.5;

/// The function that scores the relevance of a document (SCORER), such as TF-IDF or BM25.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Scorer {
    #[default]
    TfIdf,
    TfIdfByLength,
    Bm25,
    /// The older variant, which ignores the length of the document.
    LegacyBm25,
    DisMax,
    DocumentScore,
}

pub(crate) const SCORERS: &[(&str, Scorer)] = &[
    ("TFIDF", Scorer::TfIdf),
    ("TFIDF.DOCNORM", Scorer::TfIdfByLength),
    ("BM25STD", Scorer::Bm25),
    ("BM25", Scorer::LegacyBm25),
    ("DISMAX", Scorer::DisMax),
    ("DOCSCORE", Scorer::DocumentScore),
];

impl DocumentMatcher<'_> {
    /// Returns the score of a document that matches the query.
    pub(super) fn score(&self, scorer: Scorer) -> f64 {
        let (query, record, factor) =
            (self.plan.query, self.contents.record(self.document), self.contents.score(self.document));
        let is_only_vector = query.nearest.is_some() && matches!(query.root, Clause::Everything);
        let sum = if is_only_vector { 0.0 } else { self.sum(&query.root, scorer) };
        match scorer {
            Scorer::DocumentScore => factor,
            Scorer::DisMax => sum,

            _ if sum * factor == 0.0 => 0.0,
            Scorer::Bm25 => sum * factor,

            Scorer::TfIdf => sum * factor / f64::from(record.greatest_frequency) / self.spread(),
            Scorer::TfIdfByLength => sum * factor / f64::from(record.length) / self.spread(),
            Scorer::LegacyBm25 => sum * factor / self.spread(),
        }
    }

    /// Returns the share of a matching clause in the score.
    fn sum(&self, clause: &Clause, scorer: Scorer) -> f64 {
        let either = |a: f64, b: f64| if scorer == Scorer::DisMax { a.max(b) } else { a + b };
        let if_matching = |clause| if self.matches(clause) { self.sum(clause, scorer) } else { 0.0 };
        match clause {
            Clause::Nothing | Clause::Not(_) | Clause::Keys(_) | Clause::Within { .. } => 0.0,
            Clause::Everything => self.term(scorer, 1.0, (1.0, 1.0)),
            Clause::Range { .. } | Clause::Circle { .. } => self.term(scorer, 1.0, (1.0, 0.0)),
            Clause::Terms(group) if !self.is_scored(*group) => 0.0,
            // A document has a tag once, so there is no need to look it up.
            Clause::Terms(group) if self.plan.is_uniform(clause) => {
                let term = self.plan.terms[*group][0];
                self.term(scorer, 1.0, (term.idf, term.bm25_idf))
            }
            Clause::Terms(group) => {
                let (mut sum, mut first) = (0.0, None);
                self.each_term(*group, |term, run| {
                    let frequency: u64 = run
                        .iter()
                        .map(|at| self.contents.schema.fields[at.field()].frequency(term.is_stem))
                        .sum();
                    let frequency = if self.contents.schema.options.no_frequencies { 1 } else { frequency };
                    let score = self.term(scorer, frequency as f64, (term.idf, term.bm25_idf));
                    if !self.plan.query.groups[*group].keys.is_empty() {
                        sum = either(sum, score);
                        return;
                    }
                    // Of the terms that fit a pattern only one counts.
                    let key = self.contents.dictionary.key(term.term);
                    if first.is_none_or(|first| key < first) {
                        (sum, first) = (score, Some(key));
                    }
                });
                sum
            }
            Clause::And(clauses, _) => clauses.iter().map(|clause| self.sum(clause, scorer)).sum(),
            Clause::Or(clauses) => clauses.iter().map(if_matching).fold(0.0, either),
            Clause::Optional(clause) => if_matching(clause),
            Clause::Weighted(weight, clause) => weight * self.sum(clause, scorer),
        }
    }

    fn is_scored(&self, group: usize) -> bool {
        match self.plan.query.groups[group].kind {
            TermKind::Word | TermKind::Stem => true,
            TermKind::Tag(_) => !self.plan.query.has_unscored_tags,
            TermKind::Missing(_) => false,
        }
    }

    fn term(&self, scorer: Scorer, frequency: f64, (idf, bm25_idf): (f64, f64)) -> f64 {
        let divisor = |length: f64| frequency + SATURATION * (1.0 - LENGTH_SHARE + LENGTH_SHARE * length);
        let average = self.plan.average_length;
        match scorer {
            Scorer::TfIdf | Scorer::TfIdfByLength => frequency * idf,
            Scorer::LegacyBm25 => idf * frequency / divisor(average),
            Scorer::Bm25 => {
                let length = if average > 0.0 {
                    f64::from(self.contents.record(self.document).length) / average
                } else {
                    1.0
                };
                bm25_idf * frequency * (SATURATION + 1.0) / divisor(length)
            }
            Scorer::DisMax | Scorer::DocumentScore => frequency,
        }
    }

    /// Returns the penalty for words that stand apart: the root of the summed squares of the least distances between successive clauses.
    fn spread(&self) -> f64 {
        let (count, lists) = match &self.plan.query.root {
            _ if self.plan.query.nearest.is_some() => return 1.0,
            Clause::And(clauses, _)
                if self.plan.query.groups.iter().all(|group| group.kind != TermKind::Word) =>
            {
                (clauses.len(), Vec::new())
            }
            Clause::And(clauses, proximity) => {
                let mut clauses: Vec<&Clause> = clauses.iter().collect();
                if !matches!(proximity, Proximity { in_order: true, .. }) {
                    clauses.sort_by_key(|clause| self.commonness(clause));
                }
                (clauses.len(), self.positions(clauses.into_iter()))
            }
            Clause::Or(clauses) => {
                let matching: Vec<&Clause> = clauses.iter().filter(|clause| self.matches(clause)).collect();
                (matching.len(), self.positions(matching.into_iter()))
            }
            Clause::Terms(group)
                if self.plan.terms[*group].len() > 1
                    && self.plan.query.groups[*group].patterns.is_empty() =>
            {
                let mut forms = Vec::new();
                self.each_term(*group, |_, run| forms.push(run.iter().map(|at| at.position()).collect()));
                (forms.len(), forms)
            }
            _ => return 1.0,
        };
        let squares: f64 =
            lists.windows(2).map(|pair| f64::from(least_distance(&pair[0], &pair[1])).powi(2)).sum();
        if squares > 0.0 { squares.sqrt().floor() } else { count.saturating_sub(1).max(1) as f64 }
    }

    /// Returns the number of documents that have the terms of a clause. The words of an intersection count from the rarest on.
    fn commonness(&self, clause: &Clause) -> u64 {
        let Clause::Terms(group) = clause else { return u64::MAX };
        self.plan.terms[*group].iter().map(|term| term.documents).sum()
    }
}

fn least_distance(mut a: &[u32], mut b: &[u32]) -> u32 {
    let mut least = u32::MAX;
    while let ([one, a_rest @ ..], [other, b_rest @ ..]) = (a, b) {
        least = least.min(one.abs_diff(*other));
        if one < other { a = a_rest } else { b = b_rest }
    }
    least
}
