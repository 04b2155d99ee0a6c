//! The documents that may match a query. They are copied from the index in slices, and combined while it is unlocked.

use super::nearest;
use super::plan::{PlannedTerm, QueryPlan, is_numeric};
use super::scope::{SLICE_NS, SearchRun};
use crate::error::Result;
use crate::query::Clause;
use roaring::{MultiOps, RoaringBitmap};

/// Most documents that are taken from the sorted numbers of a field. For more, a scan of the column is as quick.
const RANGE_MAX: usize = 16_384;

impl QueryPlan<'_> {
    /// Returns a superset of the documents that match the query throughout the search. `None` stands for all documents.
    pub(super) fn candidates(&self, run: &SearchRun<'_>) -> Result<Option<RoaringBitmap>> {
        let Some(mut candidates) = self.of_clause(run, &self.query.root)? else { return Ok(None) };
        // A document may have changed from a term that was yet to be read to one that had been read.
        let changed = run.index.read().changed_since(self.sequence);
        if !changed.is_empty() {
            let each_ns = 4 * (20 + self.cost_ns(&self.query.root));
            let parts = run.scan(&changed, each_ns, |found: &mut Vec<u32>, contents, slice| {
                let is_newer = |document: &u32| contents.record(*document).sequence > self.sequence;
                let newer: Vec<u32> = slice.iter().copied().filter(is_newer).collect();
                found.extend(
                    QueryPlan::for_documents(run, contents, self.query, &newer).matching(contents, &newer),
                );
            })?;
            candidates.extend(parts.into_iter().flatten());
        }
        Ok(Some(candidates))
    }

    /// Returns a superset of the unchanged documents that match a clause. `None` stands for all documents.
    fn of_clause(&self, run: &SearchRun<'_>, clause: &Clause) -> Result<Option<RoaringBitmap>> {
        if is_numeric(clause) {
            run.spend(self.documents.min(RANGE_MAX as u64))?;
        }
        Ok(match clause {
            Clause::Nothing => Some(RoaringBitmap::new()),
            Clause::Everything | Clause::Not(_) | Clause::Optional(_) => None,
            Clause::Terms(group) => Some(self.with_any_term(run, &self.terms[*group])?),
            Clause::Range { .. } | Clause::Circle { .. } => by_number(run, clause, RANGE_MAX),
            Clause::Within { vector, radius } => nearest::within(run, &self.query.vectors[*vector], *radius)?,
            Clause::Keys(keys) => Some(by_key(run, keys)?),
            Clause::Weighted(_, clause) => self.of_clause(run, clause)?,
            Clause::Or(clauses) => {
                let mut any = RoaringBitmap::new();
                for clause in clauses {
                    let Some(documents) = self.of_clause(run, clause)? else { return Ok(None) };
                    any |= documents;
                }
                Some(any)
            }
            Clause::And(clauses, _) => {
                let (numeric, others): (Vec<_>, Vec<_>) =
                    clauses.iter().partition(|clause| is_numeric(clause));
                let mut common: Option<RoaringBitmap> = None;
                for clause in others.into_iter().chain(numeric) {
                    let documents = match &common {
                        Some(common) if is_numeric(clause) => {
                            run.spend(common.len().min(RANGE_MAX as u64))?;
                            by_number(run, clause, RANGE_MAX.min(common.len() as usize / 16))
                        }
                        _ => self.of_clause(run, clause)?,
                    };
                    common = common.into_iter().chain(documents).reduce(|a, b| a & b);
                }
                common
            }
        })
    }

    fn with_any_term(&self, run: &SearchRun<'_>, terms: &[PlannedTerm]) -> Result<RoaringBitmap> {
        // A bitmap has an allocation for each range of 65,536 documents.
        let copy_ns = |term: &PlannedTerm| {
            100 + 50 * term.documents.min(1 + (self.documents >> 16)) + term.documents / 4
        };
        let (mut any, mut terms) = (RoaringBitmap::new(), terms.iter());
        while terms.len() > 0 {
            let (contents, mut copies, mut spent_ns) = (run.slice(), Vec::new(), 0);
            while let Some(term) = (spent_ns < SLICE_NS).then(|| terms.next()).flatten() {
                copies.push(contents.dictionary.documents(term.term));
                spent_ns += copy_ns(term);
            }
            drop(contents);
            run.spend(spent_ns)?;
            any |= copies.union();
        }
        Ok(any)
    }
}

/// Returns the documents with these keys.
fn by_key(run: &SearchRun<'_>, keys: &[Box<[u8]>]) -> Result<RoaringBitmap> {
    const FIND_NS: u64 = 200;
    let mut documents = RoaringBitmap::new();
    for keys in keys.chunks((SLICE_NS / FIND_NS) as usize) {
        run.spend(FIND_NS * keys.len() as u64)?;
        let contents = run.slice();
        documents.extend(keys.iter().filter_map(|key| contents.find(key)));
    }
    Ok(documents)
}

/// Returns the documents whose numbers may match a clause, unless there are more than `most`.
fn by_number(run: &SearchRun<'_>, clause: &Clause, most: usize) -> Option<RoaringBitmap> {
    let (field, range) = match clause {
        Clause::Range { field, range, .. } => (*field, range.clone()),
        Clause::Circle { field, center, radius, unit } => (*field, center.band(radius * unit)),
        _ => return None,
    };
    let mut documents = run.slice().columns[field].numbers().within(&range, most)?;
    documents.sort_unstable();
    documents.dedup();
    Some(RoaringBitmap::from_sorted_iter(documents).expect("they are sorted"))
}
