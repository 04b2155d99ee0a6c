//! The documents of an index with their terms and columns.

use super::columns::{FieldColumn, row_mut};
use super::extract::{ColumnValue, Extraction};
use super::terms::{Dictionary, Occurrence};
use crate::schema::Schema;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use roaring::RoaringBitmap;
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::Arc;

/// Number of changes whose documents an index remembers, for the searches that run meanwhile.
const RECENT_CHANGES: usize = 1024;

/// The key of a document, with its hash slot and expiry, which decide if a search may return it.
#[derive(Clone, Copy, Debug)]
pub struct IndexedKey<'a> {
    /// Name of the key.
    pub name: &'a [u8],
    /// Hash slot of the key.
    pub slot: u16,
    /// Expiry of the key, Unix ms.
    pub expire_ms: Option<i64>,
    /// The place of the write that changed the key, in the order of the replication log. `None` for a key that was
    /// there before the index, or that a command has left as it was.
    pub written: Option<u64>,
}

/// Places in the order from here on belong to documents that were written while the index existed.
const FIRST_WRITTEN: u64 = 1 << 48;

impl IndexedKey<'_> {
    /// Returns the place of a document that is older than its index. It is the same on every node, whenever the scan
    /// of existing keys gets there.
    fn first_place(&self) -> u64 {
        let hash = self
            .name
            .iter()
            .fold(0x811C_9DC5u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
        (u64::from(self.slot) + 1) << 32 | u64::from(hash)
    }
}

/// An index's record of one document: its key, term occurrences, length, slot, expiry and last change. A key keeps its
/// document number for as long as it is in the index.
#[derive(Debug, Default)]
pub(crate) struct DocumentRecord {
    pub(crate) key: Box<[u8]>,
    /// Sorted.
    pub(crate) occurrences: Box<[Occurrence]>,
    /// Number of the change that wrote the record; 0 if the record is unused.
    pub(crate) sequence: u64,
    /// Place among documents that rank equally. All nodes have the same order, though not the same numbers. 0: none yet.
    pub(crate) place: u64,
    pub(crate) expire_ms: i64,
    /// Weighted number of words.
    pub(crate) length: u32,
    pub(crate) greatest_frequency: u16,
    pub(crate) slot: u16,
}

/// The data of a search index, under its lock: schema, document records, term dictionary, field columns and recent changes.
#[derive(Debug)]
pub(crate) struct IndexContents {
    pub(crate) schema: Arc<Schema>,
    pub(crate) records: Vec<DocumentRecord>,
    /// Numbers of all documents.
    pub(crate) live: RoaringBitmap,
    pub(crate) dictionary: Dictionary,
    /// One column for each field.
    pub(crate) columns: Vec<FieldColumn>,
    /// Number of the last change.
    pub(crate) sequence: u64,
    /// The place that `IndexedKey::written` counts from.
    first_written: u64,
    /// Sum of the lengths of all documents.
    pub(crate) length: u64,
    /// The document of each of the last changes, oldest first.
    recent: VecDeque<u32>,
    by_key: HashTable<u32>,
    hasher: RandomState,
    free: Vec<u32>,
    /// The score of each document, if the index has a SCORE_FIELD.
    scores: Vec<Option<f32>>,
    /// Bytes of all keys and occurrences.
    record_bytes: usize,
}

impl IndexContents {
    pub(super) fn new(schema: Arc<Schema>, with_graphs: bool) -> IndexContents {
        IndexContents {
            columns: schema.fields.iter().map(|field| FieldColumn::new(field, with_graphs)).collect(),
            schema,
            records: Vec::new(),
            live: RoaringBitmap::new(),
            dictionary: Dictionary::default(),
            sequence: 0,
            first_written: FIRST_WRITTEN,
            length: 0,
            recent: VecDeque::new(),
            by_key: HashTable::new(),
            hasher: RandomState::default(),
            free: Vec::new(),
            scores: Vec::new(),
            record_bytes: 0,
        }
    }

    #[inline]
    pub(crate) fn record(&self, document: u32) -> &DocumentRecord {
        &self.records[document as usize]
    }

    /// Returns the factor of all scores of a document.
    #[inline]
    pub(crate) fn score(&self, document: u32) -> f64 {
        self.scores.get(document as usize).copied().flatten().map_or(self.schema.score, f64::from)
    }

    /// Returns the document number of a key.
    pub(crate) fn find(&self, key: &[u8]) -> Option<u32> {
        self.by_key.find(self.hasher.hash_one(key), |document| *self.record(*document).key == *key).copied()
    }

    /// Returns a superset of the documents that have changed after the change with this sequence number.
    pub(crate) fn changed_since(&self, sequence: u64) -> RoaringBitmap {
        match self.recent.len().checked_sub((self.sequence - sequence) as usize) {
            Some(first) => self.recent.range(first..).collect(),
            None => self.live.clone(),
        }
    }

    fn note_change(&mut self, document: u32) {
        if self.recent.len() == RECENT_CHANGES {
            self.recent.pop_front();
        }
        self.recent.push_back(document);
    }

    /// Gives a new key a document number and the place that an image has for it, if any. Searches find it after `put`.
    pub(super) fn reserve(&mut self, key: &[u8], place: u64) -> u32 {
        self.sequence += 1;
        let document = self.free.pop().unwrap_or(self.records.len() as u32);
        *row_mut(&mut self.records, document, DocumentRecord::default) =
            DocumentRecord { key: key.into(), sequence: self.sequence, place, ..DocumentRecord::default() };
        let hash = |document: &u32| self.hasher.hash_one(&*self.records[*document as usize].key);
        self.by_key.insert_unique(hash(&document), document, hash);
        self.record_bytes += key.len();
        self.first_written = self.first_written.max(place + 1);
        document
    }

    /// Adds a document, or replaces the one with this key.
    pub(super) fn put(&mut self, key: IndexedKey<'_>, extraction: Extraction<'_>) {
        let document = self.find(key.name).unwrap_or_else(|| self.reserve(key.name, 0));
        self.note_change(document);
        let mut occurrences = Vec::with_capacity(extraction.terms.len());
        for run in extraction.terms.chunk_by(|a, b| a.0 == b.0) {
            let term = self.dictionary.add(&run[0].0, document);
            occurrences.extend(run.iter().map(|(_, at)| at.of_term(term)));
        }
        occurrences.sort_unstable();
        self.replace_text(document, occurrences.into(), extraction.length.try_into().unwrap_or(u32::MAX));
        let record = &mut self.records[document as usize];
        let is_new = self.live.insert(document);
        if !is_new {
            self.sequence += 1;
            record.sequence = self.sequence;
        }
        // A key that is being loaded keeps the place that the image has for it.
        match key.written {
            Some(written) if !is_new || record.place == 0 => record.place = self.first_written + written,
            None if record.place == 0 => record.place = key.first_place(),
            _ => {}
        }
        record.greatest_frequency = extraction.greatest_frequency().try_into().unwrap_or(u16::MAX);
        (record.slot, record.expire_ms) = (key.slot, key.expire_ms.unwrap_or(i64::MAX));
        if self.schema.options.score_field.is_some() {
            *row_mut(&mut self.scores, document, || None) = extraction.traits.score;
        }
        self.columns
            .iter_mut()
            .zip(extraction.values)
            .for_each(|(column, value)| column.set(document, key.name, value));
    }

    /// Replaces the term occurrences and length of a document, and removes it from the terms that it no longer has.
    fn replace_text(&mut self, document: u32, occurrences: Box<[Occurrence]>, length: u32) {
        let record = &mut self.records[document as usize];
        for term in record.occurrences.chunk_by(|a, b| a.term == b.term).map(|run| run[0].term) {
            if occurrences.binary_search_by_key(&term, |at| at.term).is_err() {
                self.dictionary.remove(term, document);
            }
        }
        self.length = self.length + u64::from(length) - u64::from(record.length);
        self.record_bytes =
            self.record_bytes + size_of_val(&*occurrences) - size_of_val(&*record.occurrences);
        (record.occurrences, record.length) = (occurrences, length);
    }

    /// Removes the document with this key, if there is one.
    pub(super) fn remove(&mut self, key: &[u8]) {
        let is_it = |document: &u32| *self.records[*document as usize].key == *key;
        let Ok(entry) = self.by_key.find_entry(self.hasher.hash_one(key), is_it) else { return };
        let (document, _) = entry.remove();
        self.replace_text(document, Box::default(), 0);
        self.columns.iter_mut().for_each(|column| column.set(document, key, ColumnValue::None));
        self.records[document as usize] = DocumentRecord::default();
        self.record_bytes -= key.len();
        self.live.remove(document);
        self.free.push(document);
        self.note_change(document);
        self.sequence += 1;
    }

    /// Estimated bytes of the records and of the table of keys.
    pub(super) fn records_mem_usage(&self) -> usize {
        size_of_val(&*self.records)
            + self.record_bytes
            + self.by_key.allocation_size()
            + size_of_val(&*self.free)
            + size_of_val(&*self.scores)
    }
}
