//! The dictionary of an index: words, stems and tags, each with the documents that have it.

use crate::schema::FIELDS_MAX;
use crate::text::TermKind;
use roaring::RoaringBitmap;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Number of positions that a document has for its words.
pub(super) const POSITIONS: u32 = ((1 << 32) / FIELDS_MAX) as u32;

/// Estimated bytes of a term beside its text, and of a bitmap beside its documents.
const TERM_BYTES: usize = 56;
const BITMAP_BYTES: usize = 96;

/// One occurrence of a term in a document: term number, position and field. Ordered by term, then by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Occurrence {
    pub(crate) term: u32,
    /// Position and field number.
    place: u32,
}

impl Occurrence {
    /// Creates an occurrence of a term whose number is not known yet.
    pub(super) fn new(field: usize, position: u32) -> Occurrence {
        Occurrence { term: 0, place: position * FIELDS_MAX as u32 + field as u32 }
    }

    pub(super) fn of_term(self, term: u32) -> Occurrence {
        Occurrence { term, ..self }
    }

    pub(crate) fn field(self) -> usize {
        self.place as usize % FIELDS_MAX
    }

    pub(crate) fn position(self) -> u32 {
        self.place / FIELDS_MAX as u32
    }
}

/// The numbers of the documents that have a term: a single one, as for identifiers and rare words, or a bitmap.
#[derive(Debug)]
enum Postings {
    One(u32),
    Many(Box<RoaringBitmap>),
}

/// The inverted index: terms by key and by number, each with the documents that have it. A term goes with its last
/// document, and its number is used again.
#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    numbers: BTreeMap<Arc<[u8]>, u32>,
    terms: Vec<Option<(Arc<[u8]>, Postings)>>,
    free: Vec<u32>,
    bytes: usize,
    /// Number of words and stems.
    pub(super) words: usize,
    /// Number of pairs of a term and a document.
    pub(super) postings: usize,
}

impl Dictionary {
    pub(crate) fn find(&self, key: &[u8]) -> Option<u32> {
        self.numbers.get(key).copied()
    }

    /// Returns the keys from a bound on, in order.
    pub(crate) fn keys_from(&self, from: Bound<&[u8]>) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.numbers.range::<[u8], _>((from, Bound::Unbounded)).map(|(key, _)| &**key)
    }

    fn entry(&self, term: u32) -> &(Arc<[u8]>, Postings) {
        self.terms[term as usize].as_ref().expect("a document has the term")
    }

    pub(crate) fn key(&self, term: u32) -> &[u8] {
        &self.entry(term).0
    }

    /// Returns the number of documents that have a term.
    pub(crate) fn count(&self, term: u32) -> u64 {
        match &self.entry(term).1 {
            Postings::One(_) => 1,
            Postings::Many(documents) => documents.len(),
        }
    }

    /// Returns the documents that have the term with this number. Numbers are reused, so it may now be another term, or
    /// none.
    pub(crate) fn documents(&self, term: u32) -> RoaringBitmap {
        match &self.terms[term as usize] {
            Some((_, Postings::One(document))) => [*document].into(),
            Some((_, Postings::Many(documents))) => (**documents).clone(),
            None => RoaringBitmap::new(),
        }
    }

    /// Notes that a document has a term, which it may have had before. Returns the number of the term.
    pub(super) fn add(&mut self, key: &[u8], document: u32) -> u32 {
        let Some(term) = self.find(key) else { return self.create(key, document) };
        let (_, postings) = self.terms[term as usize].as_mut().expect("a document has the term");
        match postings {
            Postings::One(first) if *first == document => {}
            Postings::One(first) => {
                *postings = Postings::Many(Box::new([*first, document].into()));
                self.bytes += BITMAP_BYTES;
                self.postings += 1;
            }
            Postings::Many(documents) => self.postings += usize::from(documents.insert(document)),
        }
        term
    }

    fn create(&mut self, key: &[u8], document: u32) -> u32 {
        let term = self.free.pop().unwrap_or_else(|| {
            self.terms.push(None);
            self.terms.len() as u32 - 1
        });
        self.bytes += TERM_BYTES + key.len();
        self.words += usize::from(TermKind::is_text(key));
        self.postings += 1;
        let key: Arc<[u8]> = key.into();
        self.numbers.insert(Arc::clone(&key), term);
        self.terms[term as usize] = Some((key, Postings::One(document)));
        term
    }

    /// Notes that a document has lost a term.
    pub(super) fn remove(&mut self, term: u32, document: u32) {
        let (key, postings) = self.terms[term as usize].as_mut().expect("the document had the term");
        self.postings -= 1;
        if let Postings::Many(documents) = postings {
            documents.remove(document);
            if !documents.is_empty() {
                return;
            }
            self.bytes -= BITMAP_BYTES;
        }
        self.bytes -= TERM_BYTES + key.len();
        self.words -= usize::from(TermKind::is_text(key));
        self.numbers.remove(key);
        self.terms[term as usize] = None;
        self.free.push(term);
    }

    /// Estimated bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        self.bytes + size_of_val(&*self.terms) + 3 * self.postings
    }
}
