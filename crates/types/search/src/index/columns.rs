//! The values of one field by document number: numbers, texts for sorting, or vectors.

use super::extract::ColumnValue;
use crate::datum::Datum;
use crate::schema::{FieldKind, SchemaField};
use redoubt_vectors::VectorColumn;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Estimated bytes of an entry of the sorted numbers.
const SORTED_BYTES: usize = 21;

/// Returns the row of a document. The rows grow by a sixteenth, because doubling would waste much.
pub(super) fn row_mut<T>(rows: &mut Vec<T>, document: u32, empty: impl FnMut() -> T) -> &mut T {
    let at = document as usize;
    if rows.capacity() <= at {
        rows.reserve_exact(at + 1 + at / 16 - rows.len());
    }
    if rows.len() <= at {
        rows.resize_with(at + 1, empty);
    }
    &mut rows[at]
}

/// The values of a NUMERIC or GEO field of an index: by document number, and sorted for range queries.
#[derive(Debug, Default)]
pub(crate) struct NumberColumn {
    /// First number of each document; NaN if it has none.
    first: Vec<f64>,
    /// Further numbers of JSON documents.
    further: BTreeMap<u32, Box<[f64]>>,
    sorted: BTreeSet<(u32, u32, u32)>,
}

/// Returns a key that sorts by the number, then by the document. It consists of three `u32`, which need no padding.
fn sort_key(number: f64, document: u32) -> (u32, u32, u32) {
    let bits = (number + 0.0).to_bits();
    let bits = bits ^ ((bits as i64 >> 63) as u64 | 1 << 63);
    ((bits >> 32) as u32, bits as u32, document)
}

impl NumberColumn {
    #[inline]
    fn first(&self, document: u32) -> Option<f64> {
        self.first.get(document as usize).copied().filter(|number| !number.is_nan())
    }

    /// True if a number of the document passes the test.
    #[inline]
    pub(crate) fn any(&self, document: u32, test: impl Fn(f64) -> bool) -> bool {
        self.first(document).is_some_and(&test)
            || self.further.get(&document).is_some_and(|further| further.iter().copied().any(test))
    }

    /// Keeps those documents that have a number in a range.
    pub(crate) fn retain_within(&self, documents: &mut Vec<u32>, range: &RangeInclusive<f64>) {
        if !self.further.is_empty() {
            return documents.retain(|document| self.any(*document, |number| range.contains(&number)));
        }
        // Without a branch, so that the processor fetches many numbers at once.
        let mut kept = 0;
        for at in 0..documents.len() {
            let number = self.first.get(documents[at] as usize).copied().unwrap_or(f64::NAN);
            documents[kept] = documents[at];
            kept += usize::from((*range.start() <= number) & (number <= *range.end()));
        }
        documents.truncate(kept);
    }

    /// Returns the document of each number in a range, unless there are more than `most`.
    pub(crate) fn within(&self, range: &RangeInclusive<f64>, most: usize) -> Option<Vec<u32>> {
        if range.is_empty() {
            return Some(Vec::new());
        }
        let entries = self.sorted.range(sort_key(*range.start(), 0)..=sort_key(*range.end(), u32::MAX));
        let documents: Vec<u32> = entries.take(most + 1).map(|entry| entry.2).collect();
        (documents.len() <= most).then_some(documents)
    }

    fn set(&mut self, document: u32, numbers: &[f64]) {
        for old in self.first(document).into_iter().chain(self.further.remove(&document).unwrap_or_default())
        {
            self.sorted.remove(&sort_key(old, document));
        }
        *row_mut(&mut self.first, document, || f64::NAN) = numbers.first().copied().unwrap_or(f64::NAN);
        if numbers.len() > 1 {
            self.further.insert(document, numbers[1..].into());
        }
        self.sorted.extend(numbers.iter().map(|number| sort_key(*number, document)));
    }
}

/// The values of one field of an index by document number: numbers, texts for sorting, or vectors.
#[derive(Debug)]
pub(crate) enum FieldColumn {
    /// The field has only terms.
    None,
    Numbers(NumberColumn),
    SortTexts {
        texts: Vec<Option<Box<[u8]>>>,
        bytes: usize,
    },
    Vectors(Box<VectorColumn>),
}

impl FieldColumn {
    /// Creates an empty column. An HNSW field gets its graph later unless `with_graph` is set.
    pub(super) fn new(field: &SchemaField, with_graph: bool) -> FieldColumn {
        match field.kind {
            FieldKind::Numeric | FieldKind::Geo => FieldColumn::Numbers(NumberColumn::default()),
            FieldKind::Vector(options) => {
                let mut column = VectorColumn::new(options.format);
                if let Some(graph) = options.graph.filter(|_| with_graph) {
                    column.restore_graph(graph, Vec::new());
                }
                FieldColumn::Vectors(Box::new(column))
            }
            _ if field.is_sortable => FieldColumn::SortTexts { texts: Vec::new(), bytes: 0 },
            _ => FieldColumn::None,
        }
    }

    /// Replaces the value of a document.
    pub(super) fn set(&mut self, document: u32, key: &[u8], value: ColumnValue) {
        match (self, value) {
            (FieldColumn::None, _) => {}
            (FieldColumn::Numbers(column), ColumnValue::Numbers(numbers)) => column.set(document, &numbers),
            (FieldColumn::Numbers(column), _) => column.set(document, &[]),
            (FieldColumn::Vectors(column), ColumnValue::Vector(vector, neighbours)) => {
                column.set(document, key, vector, neighbours)
            }
            (FieldColumn::Vectors(column), _) => column.remove(document),
            (FieldColumn::SortTexts { texts, bytes }, value) => {
                let row = row_mut(texts, document, || None);
                *bytes -= row.take().map_or(0, |old| old.len());
                if let ColumnValue::SortText(text) = value {
                    *bytes += row.insert(text).len();
                }
            }
        }
    }

    #[inline]
    pub(crate) fn numbers(&self) -> &NumberColumn {
        let FieldColumn::Numbers(column) = self else { unreachable!("the field is NUMERIC or GEO") };
        column
    }

    #[inline]
    pub(crate) fn vectors(&self) -> &VectorColumn {
        let FieldColumn::Vectors(column) = self else { unreachable!("the field is a VECTOR") };
        column
    }

    /// Returns the value that SORTBY compares, as far as the column has one.
    pub(crate) fn sort_value(&self, document: u32) -> Datum {
        let value = match self {
            FieldColumn::Numbers(column) => column.first(document).map(Datum::Number),
            FieldColumn::SortTexts { texts, .. } => {
                texts.get(document as usize).cloned().flatten().map(|text| Datum::Text(text.into()))
            }
            FieldColumn::None | FieldColumn::Vectors(_) => None,
        };
        value.unwrap_or_default()
    }

    /// Estimated bytes on the heap, without those of vectors.
    pub(super) fn mem_usage(&self) -> usize {
        match self {
            FieldColumn::None => 0,
            FieldColumn::Numbers(column) => {
                size_of_val(&*column.first) + SORTED_BYTES * column.sorted.len() + 64 * column.further.len()
            }
            FieldColumn::SortTexts { texts, bytes } => size_of_val(&**texts) + bytes,
            FieldColumn::Vectors(column) => column.mem_usage(),
        }
    }
}
