//! The commands that query an index. Each is parsed into selections, which run on every shard, and a way to reply with their hits.

mod hybrid;
mod options;
mod search;

use crate::error::Result;
use crate::error::left_out;
use crate::index::SearchIndex;
use crate::meter::{ResultMeter, SearchScope};
use crate::pipeline::{AggregatePipeline, ColumnSource};
use crate::schema::Schema;
use crate::select::{DocumentReader, HitSelection, Hits, RankBy};
use crate::words::ArgumentReader;
use hybrid::Fusion;
use options::{CommonOptions, label, reply_rows, reply_values};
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

/// The processing that turns hits into the reply: the layout of FT.SEARCH, the pipeline of FT.AGGREGATE, or the fusion
/// and pipeline of FT.HYBRID.
#[derive(Debug)]
enum ReplyForm {
    Search(SearchLayout),
    Aggregate(AggregatePipeline),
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
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let (reader, mut options, mut pipeline) =
            (ArgumentReader(arguments), CommonOptions::default(), AggregatePipeline::default());
        let (selections, form) = match kind {
            SearchKind::Search => {
                let (layout, selection) = SearchLayout::parse(reader, schema, &mut options)?;
                (vec![selection], ReplyForm::Search(layout))
            }
            SearchKind::Aggregate => (
                vec![parse_aggregate(reader, schema, &mut options, &mut pipeline)?],
                ReplyForm::Aggregate(pipeline),
            ),
            SearchKind::Hybrid => {
                let (fusion, selections) = hybrid::parse(reader, schema, &mut options, &mut pipeline)?;
                (selections, ReplyForm::Hybrid(fusion, pipeline))
            }
        };
        Ok(SearchRequest { selections, form, options })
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

    /// Writes the reply.
    ///
    /// # Errors
    /// If an expression fails on a row, or the search exceeds a limit of its scope.
    pub fn reply(&self, mut hits: Vec<Hits>, scope: &SearchScope<'_>, reply: &mut Reply<'_>) -> Result<()> {
        if !cfg!(feature = "indexes") {
            return Err(left_out());
        }
        let meter = ResultMeter::new(scope, self.options.timeout_ms);
        match &self.form {
            ReplyForm::Search(layout) => layout.reply(hits.remove(0), reply, &meter)?,
            ReplyForm::Aggregate(pipeline) => {
                let Hits { total, page } = hits.remove(0);
                let (total, rows) = pipeline.run(page, total, &self.options.query, &meter)?;
                reply_rows(total, rows, 1, (reply, &meter), |row, reply| {
                    label("extra_attributes", reply);
                    reply_values(&row, reply);
                })?;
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
        Ok(())
    }
}

/// Parses the arguments of FT.AGGREGATE. <https://redis.io/docs/latest/commands/ft.aggregate/>
fn parse_aggregate<'a>(
    mut reader: ArgumentReader<'a>,
    schema: &Schema,
    options: &mut CommonOptions<'a>,
    pipeline: &mut AggregatePipeline,
) -> Result<HitSelection> {
    let (text, mut has_scores) = (reader.bytes("the query")?, false);
    while let Some(keyword) = reader.keyword() {
        match &*keyword {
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
    Ok(HitSelection {
        scorer: has_scores.then_some(options.scorer),
        page: 0..pipeline.hits_needed(),
        ..selection
    })
}
