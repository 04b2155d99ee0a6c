//! The commands that query an index. Each is parsed into selections, which run on every shard, and a way to reply with their hits.

mod cursor;
mod excerpt;
mod highlight;
mod hybrid;
mod options;
mod search;

pub use cursor::{CURSOR_IDLE_MS_MAX, CursorTable, OpenCursor};

use crate::error::Result;
use crate::error::left_out;
use crate::index::SearchIndex;
use crate::meter::{ResultMeter, SearchScope};
use crate::pipeline::{AggregatePipeline, ColumnSource};
use crate::schema::Schema;
use crate::select::{DocumentReader, HitSelection, Hits, RankBy, SCORERS, Scorer};
use crate::text::TermKind;
use crate::vocabulary::Synonyms;
use crate::words::{ArgumentReader, by_name};
use cursor::CursorOptions;
use hybrid::Fusion;
use options::{CommonOptions, reply_aggregate, reply_values};
use redoubt_budget::{CallBudget, Exceeded};
use redoubt_resp::Reply;
use search::SearchLayout;

/// The command that queries an index: FT.SEARCH, FT.AGGREGATE or FT.HYBRID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the commands of these names")]
pub enum SearchKind {
    Search,
    Aggregate,
    Hybrid,
}

/// The options of a query that names none.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchDefaults {
    /// `search-default-dialect`.
    pub dialect: u8,
    /// `search-timeout`; 0 for none.
    pub timeout_ms: u64,
    /// `search-default-scorer`. Any other text than the name of a scorer leaves the choice to `as_redis_8`.
    pub scorer: &'static str,
    /// True if `announce-version` names Redis 8, whose default scorer is BM25STD instead of TFIDF.
    pub as_redis_8: bool,
}

/// The processing that turns hits into the reply: the layout of FT.SEARCH, the pipeline of FT.AGGREGATE, or the fusion
/// and pipeline of FT.HYBRID.
#[derive(Debug)]
enum ReplyForm {
    Search(SearchLayout),
    Aggregate(AggregatePipeline, Option<CursorOptions>),
    Hybrid(Fusion, AggregatePipeline),
}

/// A parsed FT.SEARCH, FT.AGGREGATE or FT.HYBRID: the queries to run on each shard, and how their hits become the reply.
#[derive(Debug)]
pub struct SearchRequest<'a> {
    selections: Vec<HitSelection>,
    form: ReplyForm,
    options: CommonOptions<'a>,
}

impl<'a> SearchRequest<'a> {
    /// Parses the arguments behind the name of the index.
    ///
    /// # Errors
    /// If they are malformed, or name an option that is not supported.
    pub fn parse(kind: SearchKind, schema: &Schema, arguments: &'a [&'a [u8]]) -> Result<SearchRequest<'a>> {
        SearchRequest::parse_with(SearchDefaults::default(), kind, schema, arguments)
    }

    /// As `parse`, with the defaults of a server.
    ///
    /// # Errors
    /// As `parse`.
    pub fn parse_with(
        defaults: SearchDefaults,
        kind: SearchKind,
        schema: &Schema,
        arguments: &'a [&'a [u8]],
    ) -> Result<SearchRequest<'a>> {
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let (reader, mut options, mut pipeline) =
            (ArgumentReader(arguments), CommonOptions::default(), AggregatePipeline::default());
        (options.query.dialect, options.timeout_ms) = (defaults.dialect, defaults.timeout_ms);
        let usual =
            if defaults.as_redis_8 || kind == SearchKind::Hybrid { Scorer::Bm25 } else { Scorer::TfIdf };
        options.scorer = by_name(SCORERS, defaults.scorer).unwrap_or(usual);
        let (selections, form) = match kind {
            SearchKind::Search => {
                let (layout, selection) = SearchLayout::parse(reader, schema, &mut options)?;
                (vec![selection], ReplyForm::Search(layout))
            }
            SearchKind::Aggregate => {
                let (selection, cursor) = parse_aggregate(reader, schema, &mut options, &mut pipeline)?;
                (vec![selection], ReplyForm::Aggregate(pipeline, cursor))
            }
            SearchKind::Hybrid => {
                let (fusion, selections) = hybrid::parse(reader, schema, &mut options, &mut pipeline)?;
                (selections, ReplyForm::Hybrid(fusion, pipeline))
            }
        };
        Ok(SearchRequest { selections, form, options })
    }

    /// Lets each word that stands for its other forms stand for its synonyms too.
    ///
    /// # Errors
    /// If the words are beyond the budget.
    pub fn expand(&mut self, synonyms: &Synonyms, budget: &CallBudget) -> std::result::Result<(), Exceeded> {
        let groups = self.selections.iter_mut().flat_map(|selection| &mut selection.query.groups);
        for group in groups.filter(|group| group.kind == TermKind::Word && group.keys.len() > 1) {
            let stem = group.keys.get(2).cloned();
            for word in synonyms.of(TermKind::text_of(&group.keys[0])) {
                budget.spend(1, 200).and_then(|()| budget.take(32 + word.len()))?;
                group.keys.extend(Some(TermKind::Word.key(word)).filter(|key| Some(key) != stem.as_ref()));
            }
        }
        Ok(())
    }

    /// Returns the text of FT.EXPLAIN.
    ///
    /// # Errors
    /// If the text is beyond the budget.
    pub fn explain(&self, schema: &Schema, budget: &CallBudget) -> std::result::Result<String, Exceeded> {
        self.selections.iter().map(|selection| selection.query.explain(schema, budget)).collect()
    }

    /// Finds and loads the hits of each query of the command. With `is_shard` the result is meant for `merge`, otherwise for `reply`.
    ///
    /// # Errors
    /// If the search exceeds its budget, its timeout or the size of results.
    pub fn run(
        &self,
        index: &SearchIndex,
        scope: &SearchScope<'_>,
        reader: &mut dyn DocumentReader,
        is_shard: bool,
    ) -> Result<Vec<Hits>> {
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let hits: Result<_> =
            self.selections.iter().map(|selection| selection.run(index, scope, reader, is_shard)).collect();
        hits.inspect(|_| index.count_search())
    }

    /// Checks the time that the command has taken.
    ///
    /// # Errors
    /// If that is more than its TIMEOUT.
    pub fn check_timeout(&self, scope: &SearchScope<'_>) -> Result<()> {
        scope.check_timeout(self.options.timeout_ms)
    }

    /// Merges the results of all shards.
    pub fn merge(&self, shards: Vec<Vec<Hits>>) -> Vec<Hits> {
        let mut shards: Vec<_> = shards.into_iter().map(Vec::into_iter).collect();
        self.selections
            .iter()
            .map(|selection| selection.merge(shards.iter_mut().filter_map(Iterator::next).collect()))
            .collect()
    }

    /// Writes the reply. With WITHCURSOR it returns the remaining rows, and the caller ends the reply with the cursor's id.
    ///
    /// # Errors
    /// If an expression fails on a row, or the search exceeds a limit of its scope.
    pub fn reply(
        &self,
        mut hits: Vec<Hits>,
        scope: &SearchScope<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<Option<OpenCursor>> {
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let meter = ResultMeter::new(scope, self.options.timeout_ms);
        match &self.form {
            ReplyForm::Search(layout) => layout.reply(hits.remove(0), reply, &meter)?,
            ReplyForm::Aggregate(pipeline, cursor) => {
                let Hits { total, page } = hits.remove(0);
                let (total, rows) = pipeline.run(page, total, &self.options.query, &meter)?;
                if let Some(options) = *cursor {
                    let mut cursor = OpenCursor::new(rows, options);
                    return cursor.reply_page(total, &meter, reply).map(|()| Some(cursor));
                }
                reply_aggregate(total, rows.iter().collect(), &meter, reply)?;
            }
            ReplyForm::Hybrid(fusion, pipeline) => {
                let fused = fusion.fuse(hits, &self.selections[1]);
                let total = fused.len();
                let (total, rows) = pipeline.run(fused, total, &self.options.query, &meter)?;
                reply.map(4);
                reply.simple("total_results");
                reply.int(total as i64);
                reply.simple("results");
                reply.array(rows.len());
                rows.iter().for_each(|row| reply_values(row, reply));
                reply.simple("warnings");
                reply.array(0);
                reply.simple("execution_time");
                reply.double((scope.elapsed_ms)());
            }
        }
        Ok(None)
    }
}

/// Parses the arguments of FT.AGGREGATE. <https://redis.io/docs/latest/commands/ft.aggregate/>
fn parse_aggregate<'a>(
    mut reader: ArgumentReader<'a>,
    schema: &Schema,
    options: &mut CommonOptions<'a>,
    pipeline: &mut AggregatePipeline,
) -> Result<(HitSelection, Option<CursorOptions>)> {
    let (text, mut has_scores, mut cursor) = (reader.bytes("the query")?, false, None);
    while let Some(keyword) = reader.keyword() {
        match &*keyword {
            "WITHCURSOR" => cursor = Some(CursorOptions::read(&mut reader)?),
            "ADDSCORES" => has_scores = true,
            _ if pipeline.read_step(&keyword, &mut reader, schema)? => {}
            _ => options.read(&keyword, &mut reader, schema)?,
        }
    }
    let mut selection = options.selection(text, schema, pipeline.fields.clone(), pipeline.loads_all)?;
    let vectors = &selection.query.vectors;
    let distances = vectors
        .iter()
        .enumerate()
        .filter_map(|(at, vector)| Some((vector.alias.as_deref()?, ColumnSource::Distance(at), true)));
    pipeline.resolve(
        &distances.chain(has_scores.then_some(("__score", ColumnSource::Score, true))).collect::<Vec<_>>(),
    )?;
    if selection.query.nearest.is_some() {
        selection.order.by = RankBy::Distance(vectors.len() - 1);
    }
    Ok((
        HitSelection {
            scorer: has_scores.then_some(options.scorer),
            page: 0..pipeline.hits_needed(),
            ..selection
        },
        cursor,
    ))
}
