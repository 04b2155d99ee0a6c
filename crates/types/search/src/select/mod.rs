//! Running a query on an index: finding, ranking and loading documents while writers go on.
//!
//! A plan is of one moment. Its candidates are collected and tested later, in many short slices. A document that has changed in between is
//! tested by a new plan, and so is one that has changed again by the time that its fields are loaded. So the score, the rank and the
//! fields of a hit are of one version of its document, and that version matches.

mod candidates;
mod hits;
mod nearest;
mod plan;
mod scope;
mod score;

pub use hits::Hits;
pub(crate) use hits::{Hit, HitOrder, RankBy};
pub use scope::DocumentReader;
pub(crate) use score::{SCORERS, Scorer};

use crate::datum::Datum;
use crate::document::LoadedField;
use crate::error::Result;
use crate::index::{IndexContents, SearchIndex};
use crate::meter::{ResultMeter, SearchScope};
use crate::query::SearchQuery;
use plan::{DocumentMatcher, QueryPlan};
use roaring::RoaringBitmap;
use scope::SearchRun;
use std::ops::Range;

/// Runs of a search whose page loses documents to writers. The last one returns the shorter page.
const ATTEMPTS: usize = 4;
/// Estimated time for loading a document, and for each field, nanoseconds.
const LOAD_NS: u64 = 500;

/// A query to run on an index, with the scorer, order, page, fields to load and timeout for its hits.
#[derive(Debug, Default)]
pub(crate) struct HitSelection {
    pub(crate) query: SearchQuery,
    /// `None` if no scores are needed.
    pub(crate) scorer: Option<Scorer>,
    pub(crate) order: HitOrder,
    /// Places of the wanted hits in that order.
    pub(crate) page: Range<usize>,
    pub(crate) fields: Vec<LoadedField>,
    /// The root path, if whole documents are wanted.
    pub(crate) whole: Option<LoadedField>,
    /// TIMEOUT; 0 for none.
    pub(crate) timeout_ms: u64,
}

impl HitSelection {
    /// Finds and loads the hits. A shard returns all that could be on the page once `merge` has added those of the others.
    pub(crate) fn run(
        &self,
        index: &SearchIndex,
        scope: &SearchScope<'_>,
        reader: &mut dyn DocumentReader,
        is_shard: bool,
    ) -> Result<Hits> {
        let run =
            SearchRun { index, scope, timeout_ms: self.timeout_ms, spent_ns: 0.into(), bytes: 0.into() };
        let page = if is_shard { 0..self.query.nearest.unwrap_or(self.page.end) } else { self.page.clone() };
        let rank_field = match (self.order.by, index.schema()) {
            (RankBy::Field(field), schema) if !schema.fields[field].sorts_in_index() => {
                Some(LoadedField::new(&schema, &schema.fields[field].name))
            }
            _ => None,
        };
        let finder = HitFinder { selection: self, run, page, rank_field };
        for _ in 1..ATTEMPTS {
            if let (hits, true) = finder.attempt(reader)? {
                return Ok(hits);
            }
        }
        Ok(finder.attempt(reader)?.0)
    }

    /// Merges the hits of all shards.
    pub(crate) fn merge(&self, shards: Vec<Hits>) -> Hits {
        let mut total = shards.iter().map(|hits| hits.total).sum();
        let mut page: Vec<Hit> = shards.into_iter().flat_map(|hits| hits.page).collect();
        // The places of different shards do not compare, and change with a failover. Equal hits go shard by shard.
        let last = page.len() as u64;
        (0..)
            .zip(&mut page)
            .for_each(|(at, hit)| hit.place = if self.order.descends { last - at } else { at });
        if let Some(count) = self.query.nearest {
            page.sort_by_key(|hit| hit.distance(self.query.vectors.len() - 1));
            page.truncate(count);
            total = page.len();
        }
        self.order.keep_first(&mut page, self.page.end);
        page.drain(..self.page.start.min(page.len()));
        Hits { total, page }
    }
}

/// The best hits that one thread has seen so far.
#[derive(Default)]
struct BestHits {
    hits: Hits,
    /// True once the first hits are in order and fill the page, so that worse ones can be passed over.
    is_full: bool,
    /// Documents that the plan could not judge.
    changed: Vec<u32>,
}

/// Runs one `HitSelection` on an index: it finds, ranks and loads the hits of a page.
struct HitFinder<'f> {
    selection: &'f HitSelection,
    run: SearchRun<'f>,
    page: Range<usize>,
    /// The field of SORTBY, if only the documents have its values.
    rank_field: Option<LoadedField>,
}

impl HitFinder<'_> {
    /// Runs the search once. Returns the hits, and a flag that is false if concurrent writes have taken some off the page.
    fn attempt(&self, reader: &mut dyn DocumentReader) -> Result<(Hits, bool)> {
        let HitSelection { query, order, fields, whole, .. } = self.selection;
        let plan = QueryPlan::new(&self.run, query)?;
        let candidates = plan.candidates(&self.run)?;
        let candidates = match query.nearest {
            Some(count) => nearest::nearest(&self.run, &plan, count, candidates)?,
            None => candidates.unwrap_or_else(|| self.run.index.read().live.clone()),
        };
        let mut hits = self.rank(&plan, &candidates)?;
        let is_whole = query.nearest.is_none() || hits.total as u64 == candidates.len();
        if self.rank_field.is_some() {
            self.load(&mut hits, reader, (&[], None))?;
        }
        self.meter().sort(&mut hits.page, |a, b| order.compare((&a.rank, a.place), b))?;
        hits.page.truncate(self.page.end);
        hits.page.drain(..self.page.start.min(hits.page.len()));
        let wanted = hits.page.len();
        if !fields.is_empty() || whole.is_some() {
            self.load(&mut hits, reader, (fields, whole.as_ref()))?;
            order.keep_first(&mut hits.page, wanted);
        }
        // A page with all matches has no others that could move up.
        let has_all = query.nearest.is_none() && hits.total == hits.page.len();
        let is_whole = is_whole && (has_all || hits.page.len() == wanted);
        self.run.spend(0).map(|()| (hits, is_whole))
    }

    fn meter(&self) -> ResultMeter<'_> {
        ResultMeter::new(self.run.scope, self.run.timeout_ms)
    }

    /// Counts the candidates that match, and returns at least the best of them, in no order.
    fn rank(&self, plan: &QueryPlan<'_>, candidates: &RoaringBitmap) -> Result<Hits> {
        let each_ns = 20 + plan.cost_ns(&plan.query.root) + if self.kept() > 1000 { 200 } else { 0 };
        let mut parts = self.run.scan(candidates, each_ns, |best: &mut BestHits, contents, slice| {
            let (matching, changed) = plan.test(contents, slice);
            best.changed.extend(changed);
            self.offer_all(best, (plan, contents), matching);
        })?;
        let changed: RoaringBitmap = parts.iter().flat_map(|part| &part.changed).collect();
        if !changed.is_empty() {
            parts.extend(self.run.scan(&changed, 4 * each_ns, |best: &mut BestHits, contents, slice| {
                self.offer_changed(best, contents, slice);
            })?);
        }
        let mut total = parts.iter().map(|part| part.hits.total).sum();
        let mut page: Vec<Hit> = parts.into_iter().flat_map(|part| part.hits.page).collect();
        if !changed.is_empty() {
            // A key that was deleted and written again may have been seen under two numbers.
            total -= page.len();
            page.sort_unstable_by(|a, b| a.key.cmp(&b.key));
            page.dedup_by(|a, b| a.key == b.key);
            total += page.len();
        }
        Ok(Hits { total, page })
    }

    /// Number of hits that ranking has to keep.
    fn kept(&self) -> usize {
        if self.rank_field.is_some() && self.page.end > 0 { usize::MAX } else { self.page.end }
    }

    /// Tests changed documents with a fresh plan, and passes those that match to `offer_all`.
    fn offer_changed(&self, best: &mut BestHits, contents: &IndexContents, documents: &[u32]) {
        let plan = &QueryPlan::for_documents(&self.run, contents, &self.selection.query, documents);
        self.offer_all(best, (plan, contents), plan.matching(contents, documents));
    }

    /// Counts matching documents, and keeps those that may be on the page.
    fn offer_all(
        &self,
        best: &mut BestHits,
        (plan, contents): (&QueryPlan<'_>, &IndexContents),
        mut documents: Vec<u32>,
    ) {
        let matcher = |document: &u32| DocumentMatcher { plan, contents, document: *document };
        documents.retain(|document| self.run.shows(contents.record(*document)));
        if plan.query.nearest.is_some() {
            documents.retain(|document| matcher(document).distance(plan.query.vectors.len() - 1).is_some());
        }
        best.hits.total += documents.len();
        let Some(last) = self.kept().checked_sub(1) else { return };
        // For a mere filter one number of the record decides on the default score, and mostly it is that of the document before.
        let is_uniform = self.selection.scorer == Some(Scorer::TfIdf)
            && contents.schema.options.score_field.is_none()
            && plan.is_uniform(&plan.query.root);
        let (mut frequency, mut score) = (None, 0.0);
        for document in &documents {
            let record = contents.record(*document);
            if frequency.replace(record.greatest_frequency) != frequency || !is_uniform {
                score = self.selection.scorer.map_or(0.0, |scorer| matcher(document).score(scorer));
            }
            let is_behind = |worst: &Hit| (score, worst.place) < (worst.score, record.place);
            if !(best.is_full && self.selection.order.by == RankBy::Score && is_behind(&best.hits.page[last]))
            {
                self.offer(best, matcher(document), score);
            }
        }
    }

    fn offer(&self, best: &mut BestHits, matcher: DocumentMatcher<'_>, score: f64) {
        let HitSelection { query, order, .. } = self.selection;
        let (document, record, kept) =
            (matcher.document, matcher.contents.record(matcher.document), self.kept());

        let rank = match order.by {
            RankBy::Sequence => Datum::Missing,
            RankBy::Score => Datum::Number(score),
            RankBy::Distance(vector) => {
                matcher.distance(vector).map_or(Datum::Missing, |distance| Datum::Number(distance.into()))
            }
            RankBy::Field(field) => matcher.contents.columns[field].sort_value(document),
        };
        let page = &mut best.hits.page;
        if best.is_full && order.compare((&rank, record.place), &page[kept - 1]).is_gt() {
            return;
        }
        let distances = (0..query.vectors.len()).map(|vector| matcher.distance(vector)).collect();
        page.push(Hit {
            key: record.key.to_vec(),
            document,
            place: record.place,
            sequence: record.sequence,
            score,
            rank,
            distances,
            ..Hit::default()
        });
        // Longer pages are sorted when the index is no longer locked.
        if page.len() / 2 >= kept && kept <= 2000 {
            order.keep_first(page, kept);
            best.is_full = true;
        }
    }

    /// Returns the hit as its document is now, if that still matches. The document's partition is held.
    fn refresh(&self, hit: Hit) -> Option<Hit> {
        let contents = &*self.run.index.read();
        if contents.record(hit.document).sequence == hit.sequence {
            return Some(hit);
        }
        let (document, mut best) = (contents.find(&hit.key)?, BestHits::default());
        self.offer_changed(&mut best, contents, &[document]);
        // With another vector it may no longer be among the nearest.
        best.hits.page.pop().filter(|new| {
            self.selection.query.nearest.is_none() || new.distances.last() <= hit.distances.last()
        })
    }

    /// Loads the rank and these fields of each hit. Hits whose documents no longer match are dropped.
    fn load(
        &self,
        hits: &mut Hits,
        reader: &mut dyn DocumentReader,
        (fields, whole): (&[LoadedField], Option<&LoadedField>),
    ) -> Result<()> {
        self.run.spend(hits.page.len() as u64 * LOAD_NS * (2 + fields.len() as u64))?;
        let meter = self.meter();
        hits.total -= hits.page.len();
        for mut hit in std::mem::take(&mut hits.page) {
            let mut loaded = None;
            reader.read(&hit.key.clone(), &mut |document| {
                loaded = self.refresh(std::mem::take(&mut hit)).map(|mut hit| {
                    if let Some(field) = &self.rank_field {
                        hit.rank = meter.count(field.read(document, &meter)?)?;
                    }
                    hit.values = fields
                        .iter()
                        .map(|field| meter.count(field.read(document, &meter)?))
                        .collect::<Result<_>>()?;
                    hit.content = whole.map_or(Ok(Vec::new()), |root| root.read_whole(document, &meter))?;
                    meter.take(hit.content.iter().map(|(name, value)| name.len() + value.size()).sum())?;
                    self.run.spend(0).map(|()| hit)
                });
            });
            hits.page.extend(loaded.transpose()?);
        }
        hits.total += hits.page.len();
        Ok(())
    }
}
