//! Extraction of the terms, numbers and vectors of a document. It needs no lock of the index.

use super::rules::DocumentTraits;
use super::terms::{Occurrence, POSITIONS};
use crate::document::{DocumentRef, HashFields, find};
use crate::geo::GeoPoint;
use crate::schema::{FieldKind, Schema};
use crate::text::{STEMMED_FROM, TermKind, lower_case, stem, words};
use crate::words::{lossy, parse};
use bytes::Bytes;
use redoubt_json::{JsonBudget, Node, View};
use redoubt_vectors::{Neighbours, RawVector, VectorFormat};
use std::cell::LazyCell;
use std::collections::BTreeSet;

/// Positions between two texts of a JSON array, so that no phrase spans them.
const ARRAY_GAP: u32 = 100;
/// Bytes that all fields together may take from a small document, and for each byte of a larger one. Any number of fields can
/// name the same value.
const TAKEN_MAX: usize = 32 << 20;
const TAKEN_PER_BYTE: usize = 8;

/// One document's entry for a field's column: its numbers, its text for sorting, or its vector with graph neighbours.
pub(super) enum ColumnValue {
    None,
    Numbers(Vec<f64>),
    SortText(Box<[u8]>),
    Vector(RawVector, Neighbours),
}

/// The terms, column values and length extracted from one document, ready to be put into the index.
pub(super) struct Extraction<'s> {
    schema: &'s Schema,
    /// Dictionary keys with their fields and positions, sorted.
    pub(super) terms: Vec<(Vec<u8>, Occurrence)>,
    /// One value for each field.
    pub(super) values: Vec<ColumnValue>,
    /// Weighted number of words.
    pub(super) length: u64,
    pub(super) traits: DocumentTraits,
    position: u32,
    /// Bytes of the values that the fields have taken.
    taken: usize,
}

/// Returns the bytes of a JSON document, or of the values of a hash that the schema names.
fn document_size(schema: &Schema, document: DocumentRef<'_>) -> usize {
    match document {
        DocumentRef::Json(root) => root.size(),
        DocumentRef::Hash(hash) => {
            let names: BTreeSet<&[u8]> = schema.fields.iter().map(|field| field.path.as_bytes()).collect();
            names.into_iter().filter_map(|name| hash.get(name)).map(|value| value.len()).sum()
        }
    }
}

impl<'s> Extraction<'s> {
    /// Extracts all fields, unless the filter of the index keeps the document out. The error is the reason why it cannot be indexed.
    pub(super) fn of(
        schema: &'s Schema,
        key: &[u8],
        document: DocumentRef<'_>,
    ) -> Result<Option<Extraction<'s>>, String> {
        let Some(traits) = DocumentTraits::of(schema, key, document).map_err(|why| why.to_string())? else {
            return Ok(None);
        };
        let values = schema.fields.iter().map(|_| ColumnValue::None).collect();
        let mut extraction =
            Extraction { schema, terms: Vec::new(), values, length: 0, traits, position: 0, taken: 0 };
        let (budget, size) =
            (JsonBudget::default().for_search(), LazyCell::new(|| document_size(schema, document)));
        for (number, field) in schema.fields.iter().enumerate() {
            let is_there = match document {
                DocumentRef::Hash(hash) => extraction.hash_field(number, hash),
                DocumentRef::Json(root) => {
                    let found = find(root, &field.path, &budget);
                    extraction
                        .json_field(number, &found.map_err(|why| format!("{why} in field `{}`", field.name))?)
                }
            };
            if !is_there.map_err(|why| format!("{why} in field `{}`", field.name))? && field.indexes_missing {
                extraction.term(number, TermKind::Missing(number), b"")?;
            }
            if extraction.taken > TAKEN_MAX && extraction.taken > TAKEN_MAX + TAKEN_PER_BYTE * *size {
                return Err("The fields index the same values too often".into());
            }
        }
        extraction.terms.sort_unstable();
        extraction.terms.dedup();
        Ok(Some(extraction))
    }

    /// Returns the weighted frequency of the most frequent word or stem. Redis adds 1 for each vector.
    pub(super) fn greatest_frequency(&self) -> u64 {
        let runs = self.terms.chunk_by(|a, b| a.0 == b.0).filter(|run| TermKind::is_text(&run[0].0));
        let frequency = |(key, at): &(Vec<u8>, Occurrence)| {
            self.schema.fields[at.field()].frequency(TermKind::is_stem(key))
        };
        let vectors = self.values.iter().filter(|value| matches!(value, ColumnValue::Vector(..))).count();
        runs.map(|run| run.iter().map(frequency).sum()).max().unwrap_or(0) + vectors as u64
    }

    /// Extracts a field of a hash. Returns false if it is missing.
    fn hash_field(&mut self, number: usize, hash: &dyn HashFields) -> Result<bool, String> {
        let field = &self.schema.fields[number];
        let done = match field.kind {
            FieldKind::Vector(options) => {
                hash.share(field.path.as_bytes()).map(|bytes| self.vector(number, options.format, bytes))
            }
            _ => hash.get(field.path.as_bytes()).map(|text| self.string(number, &text)),
        };
        Ok(done.transpose()?.is_some())
    }

    /// Extracts the values that the path of a field has matched. Returns false if there are none.
    fn json_field(&mut self, number: usize, found: &[Node<'_>]) -> Result<bool, String> {
        let kind = self.schema.fields[number].kind;
        let nodes: Vec<Node<'_>> = match found {
            [] => return Ok(false),
            [one] if matches!(one.view(), View::Null) => return Ok(true),
            [one] => one.array().map_or_else(|| vec![*one], |array| array.iter().collect()),
            _ => found.to_vec(),
        };
        if let FieldKind::Vector(options) = kind {
            let mut bytes = Vec::with_capacity(options.format.bytes());
            for node in nodes {
                options
                    .format
                    .push(&mut bytes, node.number().ok_or("Expected one array of numbers")?.as_f64());
            }
            return self.vector(number, options.format, bytes.into()).map(|()| true);
        }
        for (at, node) in nodes.iter().enumerate() {
            if at > 0 && matches!(kind, FieldKind::Text { .. }) {
                self.position = self.position.saturating_add(ARRAY_GAP - 1);
            }
            match (node.view(), kind) {
                (View::Null, _) => {}
                (View::Number(value), FieldKind::Numeric) => self.number(number, value.as_f64()),
                (View::Bool(_), FieldKind::Tag { .. }) => self.string(number, &node.to_text())?,
                (View::String(text), _) if kind != FieldKind::Numeric => self.string(number, text)?,
                _ => return Err(format!("Invalid JSON type: {}", node.kind().name())),
            }
        }
        Ok(true)
    }

    fn string(&mut self, number: usize, text: &[u8]) -> Result<(), String> {
        let field = &self.schema.fields[number];
        self.taken += text.len();
        let invalid = |kind| format!("Invalid {kind} value: '{}'", lossy(&text[..text.len().min(64)]));
        match field.kind {
            FieldKind::Numeric => self.number(number, parse(text).ok_or_else(|| invalid("numeric"))?),
            FieldKind::Geo => {
                self.number(number, GeoPoint::parse(text).ok_or_else(|| invalid("geo"))?.encode())
            }
            FieldKind::Text { stems, .. } if field.is_indexed => self.text(number, text, stems)?,
            FieldKind::Tag { separator, keeps_case } if field.is_indexed => {
                let tags = text
                    .split(|byte| Some(*byte) == separator)
                    .map(|tag| if separator.is_some() { tag.trim_ascii() } else { tag });
                for tag in tags.filter(|tag| field.indexes_empty || !tag.is_empty()) {
                    self.term(
                        number,
                        TermKind::Tag(number),
                        &if keeps_case { tag.to_vec() } else { lower_case(tag) },
                    )?;
                }
            }
            _ => {}
        }
        if field.is_sortable && matches!(self.values[number], ColumnValue::None) {
            self.values[number] = ColumnValue::SortText(if field.is_normalized {
                lower_case(text).into()
            } else {
                text.into()
            });
        }
        Ok(())
    }

    fn text(&mut self, number: usize, text: &[u8], stems: bool) -> Result<(), String> {
        let (schema, field) = (self.schema, &self.schema.fields[number]);
        let empty = (text.is_empty() && field.indexes_empty).then(Vec::new);
        for word in words(text).filter(|word| !schema.is_stop_word(word)).chain(empty) {
            self.position = self.position.saturating_add(1);
            self.length += field.frequency(false);
            self.term(number, TermKind::Word, &word)?;
            if stems
                && word.len() >= STEMMED_FROM
                && let Some(stem) = stem(self.traits.language, &word)
            {
                self.term(number, TermKind::Stem, &stem)?;
            }
        }
        Ok(())
    }

    fn term(&mut self, field: usize, kind: TermKind, text: &[u8]) -> Result<(), String> {
        if self.position >= POSITIONS || self.terms.len() >= POSITIONS as usize {
            return Err(format!("More than {POSITIONS} words and tags"));
        }
        self.terms.push((kind.key(text), Occurrence::new(field, self.position)));
        Ok(())
    }

    fn number(&mut self, field: usize, value: f64) {
        self.taken += size_of_val(&value);
        match &mut self.values[field] {
            ColumnValue::Numbers(numbers) => numbers.push(value),
            other => *other = ColumnValue::Numbers(vec![value]),
        }
    }

    fn vector(&mut self, field: usize, format: VectorFormat, bytes: Bytes) -> Result<(), String> {
        if bytes.len() != format.bytes() {
            return Err(format!(
                "Could not add vector with blob size {} (expected size {})",
                bytes.len(),
                format.bytes()
            ));
        }
        self.taken += bytes.len();
        let vector = format.read(bytes).ok_or("Could not add vector with a number that is not finite")?;
        self.values[field] = ColumnValue::Vector(vector, Neighbours::new());
        Ok(())
    }
}
