//! A parsed query.

use super::pattern::TermPattern;
use crate::geo::GeoPoint;
use crate::schema::VectorOptions;
use crate::text::TermKind;
use redoubt_vectors::QueryVector;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A parsed search query whose fields and parameters are resolved: its tree of clauses, term groups, vectors and KNN count.
#[derive(Debug, Default)]
pub(crate) struct SearchQuery {
    pub(crate) root: Clause,
    /// The groups that `Clause::Terms` refers to.
    pub(crate) groups: Vec<TermGroup>,
    /// The vectors that `Clause::Within` refers to, and last that of KNN.
    pub(crate) vectors: Vec<VectorClause>,
    /// `K` of a KNN query, to which `root` is the filter.
    pub(crate) nearest: Option<usize>,
    /// True if tags add nothing to a score, as in FT.HYBRID.
    pub(crate) has_unscored_tags: bool,
}

/// A node in the tree of a parsed query: a condition on documents, or a combination of other clauses.
#[derive(Clone, Debug, Default)]
pub(crate) enum Clause {
    #[default]
    Nothing,
    Everything,
    /// The document has a term of this group.
    Terms(usize),
    /// A number is in the range. `is_open` tells which ends were written as exclusive.
    Range {
        field: usize,
        range: RangeInclusive<f64>,
        is_open: [bool; 2],
    },
    /// A point is within `radius` times `unit` meters.
    Circle {
        field: usize,
        center: GeoPoint,
        radius: f64,
        unit: f64,
    },
    /// The distance from this vector is at most the radius.
    Within {
        vector: usize,
        radius: f32,
    },
    /// The key is one of these, which are sorted.
    Keys(Arc<[Box<[u8]>]>),
    And(Vec<Clause>, Proximity),
    Or(Vec<Clause>),
    Not(Box<Clause>),
    /// Always true; adds to the score if the clause is true.
    Optional(Box<Clause>),
    Weighted(f64, Box<Clause>),
}

/// The SLOP and INORDER condition on the positions of the words of an intersection or phrase.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Proximity {
    /// Most other words between the first and the last one.
    pub(crate) slop: Option<u32>,
    pub(crate) in_order: bool,
}

impl Proximity {
    pub(crate) const PHRASE: Proximity = Proximity { slop: Some(0), in_order: true };
}

/// Terms of which a document needs one: a word with its stem, or the tags between braces.
#[derive(Debug)]
pub(crate) struct TermGroup {
    pub(crate) kind: TermKind,
    /// Dictionary keys.
    pub(crate) keys: Vec<Vec<u8>>,
    pub(crate) patterns: Vec<TermPattern>,
    /// Numbers of the TEXT fields that count, unless all do.
    pub(crate) fields: Option<Arc<[usize]>>,
}

/// A query vector with the field that it is compared with.
#[derive(Debug)]
pub(crate) struct VectorClause {
    pub(crate) field: usize,
    pub(crate) vector: QueryVector,
    /// Name of the parameter that had the vector.
    pub(crate) parameter: String,
    /// Name of the distance in results.
    pub(crate) alias: Option<String>,
    /// Options of the field, as the query has changed them.
    pub(crate) options: VectorOptions,
}

impl VectorClause {
    /// Returns the estimated time of one distance, nanoseconds. The speed of memory limits it.
    pub(crate) fn cost_ns(&self) -> u64 {
        30 + self.options.format.bytes() as u64 / 10
    }
}

impl SearchQuery {
    /// Returns the number of the vector whose distance has this name.
    pub(crate) fn yielding(&self, name: &str) -> Option<usize> {
        self.vectors.iter().position(|vector| vector.alias.as_deref() == Some(name))
    }
}
