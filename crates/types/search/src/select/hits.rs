//! The documents that a search has found, and their order.

use crate::datum::Datum;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// A document that a search has found, as it was at one moment: its key, score, sort value, distances and loaded fields.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Hit {
    pub(crate) key: Vec<u8>,
    pub(super) document: u32,
    pub(super) place: u64,
    /// The version of the document that was found.
    #[serde(skip)]
    pub(super) sequence: u64,
    pub(crate) score: f64,
    /// The value that hits are ordered by.
    pub(crate) rank: Datum,
    /// Distance from each vector of the query.
    pub(super) distances: Vec<Option<f32>>,
    /// Value of each field that was asked for.
    pub(crate) values: Vec<Datum>,
    /// All fields, if they were asked for.
    pub(crate) content: Vec<(Vec<u8>, Datum)>,
}

impl Hit {
    /// Returns the distance from a vector of the query.
    pub(crate) fn distance(&self, vector: usize) -> Datum {
        self.distances
            .get(vector)
            .copied()
            .flatten()
            .map_or(Datum::Missing, |distance| Datum::Number(distance.into()))
    }

    /// Takes out the value of a field that was asked for.
    pub(crate) fn take(&mut self, field: usize) -> Datum {
        self.values.get_mut(field).map(std::mem::take).unwrap_or_default()
    }
}

/// The result of a query on one shard, or on all: the total number of matches, and the wanted page of hits.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Hits {
    /// Number of all matching documents.
    pub(crate) total: usize,
    pub(crate) page: Vec<Hit>,
}

/// Source of the value that hits are ordered by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum RankBy {
    /// The time of indexing alone.
    #[default]
    Sequence,
    /// The score, greatest first.
    Score,
    /// The distance from the query's vector of this number.
    Distance(usize),
    /// The field of this number.
    Field(usize),
}

/// Order of hits. Of two that rank equally, the one that was indexed first comes first, or last with DESC.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HitOrder {
    pub(crate) by: RankBy,
    pub(crate) descends: bool,
}

impl HitOrder {
    /// Compares a rank and a place with those of a hit.
    #[inline]
    pub(super) fn compare(self, (rank, place): (&Datum, u64), other: &Hit) -> Ordering {
        let by_time = if self.descends { other.place.cmp(&place) } else { place.cmp(&other.place) };
        rank.sort_order(&other.rank, self.descends || self.by == RankBy::Score).then(by_time)
    }

    /// Sorts hits, and keeps the first `count`.
    pub(super) fn keep_first(self, hits: &mut Vec<Hit>, count: usize) {
        hits.sort_by(|a, b| self.compare((&a.rank, a.place), b));
        hits.truncate(count);
    }
}
