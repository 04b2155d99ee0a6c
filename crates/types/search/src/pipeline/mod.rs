//! The steps of FT.AGGREGATE and FT.HYBRID: LOAD, APPLY, FILTER, GROUPBY, SORTBY and LIMIT. They run on the node that the client asked,
//! on values that are loaded already, without any lock.

mod group;

use crate::datum::Datum;
use crate::document::LoadedField;
use crate::error::{Result, SearchError, refusal};
use crate::expression::RowExpression;
use crate::meter::ResultMeter;
use crate::query::QueryOptions;
use crate::schema::Schema;
use crate::select::Hit;
use crate::words::ArgumentReader;
use group::Reducer;
use std::collections::BTreeSet;
use std::ops::Range;

/// Rows that SORTBY keeps without MAX or LIMIT, as in Redis.
const SORTED_ROWS: usize = 10;
/// Most columns of a row.
const COLUMNS_MAX: usize = 4096;

/// One row of a search or aggregation result: its field names and values, in the order of the reply.
pub(crate) type NamedValues = Vec<(Vec<u8>, Datum)>;

/// Source of the values of an aggregation's column before the first GROUPBY: key, score, distance, loaded field or APPLY.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ColumnSource {
    Key,
    Score,
    /// The distance from the query's vector of this number.
    Distance(usize),
    /// The loaded value of this number.
    Loaded(usize),
    /// APPLY fills it.
    Computed,
}

/// A step of an aggregation pipeline: APPLY, FILTER, GROUPBY, or SORTBY and LIMIT. Numbers are those of columns.
#[derive(Debug)]
enum PipelineStep {
    Apply(RowExpression, usize),
    Filter(RowExpression),
    Group(Vec<usize>, Vec<Reducer>),
    /// Columns, each with true for DESC, and the rows to keep if MAX or LIMIT has named them.
    Arrange(Vec<(usize, bool)>, Option<Range<usize>>),
}

/// The steps of an aggregation, and the fields that they need.
#[derive(Debug, Default)]
pub(crate) struct AggregatePipeline {
    steps: Vec<PipelineStep>,
    /// Names of the columns behind the last step.
    names: Vec<String>,
    sources: Vec<ColumnSource>,
    /// Columns that the query may yield, with the error if it does not.
    unresolved: Vec<(usize, String, Option<SearchError>)>,
    is_grouped: bool,
    pub(crate) fields: Vec<LoadedField>,
    /// True after `LOAD *`.
    pub(crate) loads_all: bool,
    /// Columns that the reply has first.
    leading: Vec<usize>,
}

fn check_columns(count: usize) -> Result<()> {
    if count > COLUMNS_MAX {
        Err(refusal!("The pipeline has more than {COLUMNS_MAX} properties"))
    } else {
        Ok(())
    }
}

impl AggregatePipeline {
    /// Parses the step that begins with this keyword. Returns false if it is no step.
    pub(crate) fn read_step(
        &mut self,
        keyword: &str,
        reader: &mut ArgumentReader<'_>,
        schema: &Schema,
    ) -> Result<bool> {
        match keyword {
            "LOAD" if self.is_grouped => {
                return Err(refusal!("LOAD cannot be applied after projectors or reducers"));
            }
            "LOAD" if reader.accept("*") => self.loads_all = true,
            "LOAD" => {
                let mut names = reader.counted(keyword)?;
                while !names.is_empty() {
                    let name = names.property(keyword)?;
                    self.load(schema, name, names.alias()?.unwrap_or(name), None)?;
                }
            }
            "APPLY" | "FILTER" => {
                let text = reader.text(keyword)?;
                let mut column = |name: &str| {
                    self.column(schema, name, refusal!("Property `{name}` not loaded nor in pipeline"))
                };
                let expression = RowExpression::parse(text.as_bytes(), &mut column)?;
                let step = match keyword {
                    "APPLY" => PipelineStep::Apply(expression, self.define(reader.alias()?.unwrap_or(text))?),
                    _ => PipelineStep::Filter(expression),
                };
                self.steps.push(step);
            }
            "GROUPBY" => self.read_group(reader, schema)?,
            "SORTBY" => {
                let (mut names, mut keys) = (reader.counted(keyword)?, Vec::new());
                while !names.is_empty() {
                    let name = names.property(keyword)?;
                    keys.push((
                        self.column(schema, name, refusal!("Property `{name}` not loaded nor in schema"))?,
                        names.descends(),
                    ));
                }
                check_columns(keys.len())?;
                let most = reader.accept("MAX").then(|| reader.number("MAX")).transpose()?;
                self.arrange(keys, most.filter(|most| *most > 0).map(|most| 0..most));
            }
            "LIMIT" => self.arrange(Vec::new(), Some(reader.limit()?)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Adds SORTBY or LIMIT. Next to each other they are one step, in whichever order they come.
    fn arrange(&mut self, keys: Vec<(usize, bool)>, rows: Option<Range<usize>>) {
        match self.steps.last_mut() {
            Some(PipelineStep::Arrange(earlier, kept)) if earlier.is_empty() || keys.is_empty() => {
                earlier.extend(keys);
                *kept = rows.or(kept.take());
            }
            _ => self.steps.push(PipelineStep::Arrange(keys, rows)),
        }
    }

    /// Ends the pipeline with a limit of 10 rows, unless it has one.
    pub(crate) fn limit_by_default(&mut self) {
        if !self.steps.iter().any(|step| matches!(step, PipelineStep::Arrange(..))) {
            self.arrange(Vec::new(), None);
        }
    }

    fn read_group(&mut self, reader: &mut ArgumentReader<'_>, schema: &Schema) -> Result<()> {
        let (mut properties, mut keys, mut reducers, mut names) =
            (reader.counted("GROUPBY")?, Vec::new(), Vec::new(), Vec::new());
        let mut column = |name: &str| self.column(schema, name, refusal!("No such property `{name}`"));
        while !properties.is_empty() {
            let name = properties.property("GROUPBY")?;
            keys.push(column(name)?);
            names.push(name.to_owned());
        }
        while reader.accept("REDUCE") {
            let (reducer, name) = Reducer::read(reader, &mut column)?;
            reducers.push(reducer);
            names.push(name);
        }
        check_columns(names.len())?;
        (self.names, self.is_grouped) = (names, true);
        self.steps.push(PipelineStep::Group(keys, reducers));
        Ok(())
    }

    /// Returns the number of the column with this name, which is added if it is new.
    fn define(&mut self, name: &str) -> Result<usize> {
        if let Some(column) = self.names.iter().position(|known| known == name) {
            return Ok(column);
        }
        check_columns(self.names.len() + 1)?;
        self.names.push(name.to_owned());
        if !self.is_grouped {
            self.sources.push(ColumnSource::Computed);
        }
        Ok(self.names.len() - 1)
    }

    fn load(
        &mut self,
        schema: &Schema,
        name: &str,
        alias: &str,
        unless_yielded: Option<SearchError>,
    ) -> Result<usize> {
        let column = self.define(alias)?;
        self.sources[column] = match name {
            "__key" => ColumnSource::Key,
            _ if unless_yielded.is_some() => ColumnSource::Computed,
            _ => {
                self.fields.push(LoadedField::new(schema, name));
                ColumnSource::Loaded(self.fields.len() - 1)
            }
        };
        self.unresolved.push((column, name.to_owned(), unless_yielded));
        Ok(column)
    }

    /// Returns the number of a column that a step uses. Fields of the schema need no LOAD.
    fn column(&mut self, schema: &Schema, name: &str, unknown: SearchError) -> Result<usize> {
        match self.names.iter().position(|known| known == name) {
            Some(column) => return Ok(column),
            None if self.is_grouped => return Err(unknown),
            None => {}
        }
        let field = schema.field(name).map(|(_, field)| field);
        let column = self.load(
            schema,
            name,
            name,
            (field.is_none() && !self.loads_all && name != "__key").then_some(unknown),
        )?;
        if let (Some(field), ColumnSource::Loaded(at), false) = (field, self.sources[column], self.loads_all)
        {
            // Redis takes these values from the index, which has them in lower case.
            self.fields[at].is_normalized = field.is_normalized;
        }
        Ok(column)
    }

    /// Binds column names to the values that the query yields, once all steps are parsed. Those marked true are in the
    /// reply even if no step names them. Fails for a required name that is still unknown.
    pub(crate) fn resolve(&mut self, yielded: &[(&str, ColumnSource, bool)]) -> Result<()> {
        for (column, name, unknown) in std::mem::take(&mut self.unresolved) {
            match (yielded.iter().find(|(known, ..)| *known == name), unknown) {
                (Some((_, source, _)), _) => self.sources[column] = *source,
                (None, Some(unknown)) => return Err(unknown),
                (None, None) => {}
            }
        }
        for (name, source, is_shown) in yielded {
            if *is_shown && !self.is_grouped {
                let column = self.define(name)?;
                self.sources[column] = *source;
                self.leading.push(column);
            }
        }
        Ok(())
    }

    /// Returns the number of hits that the steps can use.
    pub(crate) fn hits_needed(&self) -> usize {
        match self.steps.iter().find(|step| !matches!(step, PipelineStep::Apply(..))) {
            Some(PipelineStep::Arrange(keys, Some(rows))) if keys.is_empty() => rows.end,
            _ => usize::MAX,
        }
    }

    /// Runs the steps on some of `total` hits. Returns the number of rows that there would be without limits, and the rows.
    pub(crate) fn run(
        &self,
        hits: Vec<Hit>,
        mut total: usize,
        options: &QueryOptions<'_>,
        meter: &ResultMeter<'_>,
    ) -> Result<(usize, Vec<NamedValues>)> {
        let mut rows = hits.into_iter().map(|hit| self.first_row(hit, meter)).collect::<Result<Vec<_>>>()?;
        let has_limit = self.steps.iter().any(|step| matches!(step, PipelineStep::Arrange(_, Some(_))));
        for step in &self.steps {
            match step {
                PipelineStep::Apply(expression, column) => {
                    for (row, _) in &mut rows {
                        row.resize(row.len().max(column + 1), Datum::Missing);
                        row[*column] =
                            meter.count(expression.evaluate(row, &options.parameters, meter)?)?;
                    }
                }
                PipelineStep::Filter(expression) => {
                    let passed = rows.into_iter().filter_map(|row| {
                        expression
                            .evaluate(&row.0, &options.parameters, meter)
                            .map(|value| value.is_true().then_some(row))
                            .transpose()
                    });
                    rows = passed.collect::<Result<_>>()?;
                    total = rows.len();
                }
                PipelineStep::Group(keys, reducers) => {
                    let groups = group::group(rows.iter().map(|(row, _)| &**row), keys, reducers, meter)?;
                    rows = groups.into_iter().map(|row| (row, Vec::new())).collect();
                    total = rows.len();
                }
                PipelineStep::Arrange(keys, kept) => {
                    if keys.last().is_some_and(|(_, descends)| *descends) {
                        rows.reverse();
                    }
                    meter.sort(&mut rows, |(a, _), (b, _)| {
                        keys.iter().fold(std::cmp::Ordering::Equal, |order, (key, descends)| {
                            order.then_with(|| a[*key].sort_order(&b[*key], *descends))
                        })
                    })?;
                    let kept = kept.clone().unwrap_or(0..if has_limit { usize::MAX } else { SORTED_ROWS });
                    rows.truncate(kept.end);
                    rows.drain(..kept.start.min(rows.len()));
                }
            }
        }
        // Each row gets a copy of the names.
        let names = self.names.iter().map(|name| size_of_val(name) + name.len()).sum();
        let known: BTreeSet<&[u8]> = self.names.iter().map(String::as_bytes).collect();
        let named = rows.into_iter().map(|(row, mut content)| {
            content.retain(|(name, _)| !known.contains(&name[..]));
            meter.take(names).map(|()| self.named(row, content))
        });
        Ok((total, named.collect::<Result<_>>()?))
    }

    /// Returns the columns of a hit, and the fields that `LOAD *` has loaded.
    fn first_row(&self, mut hit: Hit, meter: &ResultMeter<'_>) -> Result<(Vec<Datum>, NamedValues)> {
        let value = |source: &ColumnSource| match *source {
            ColumnSource::Key => Datum::Text(hit.key.clone()),
            ColumnSource::Score => Datum::Number(hit.score),
            ColumnSource::Distance(vector) => hit.distance(vector),
            ColumnSource::Loaded(field) => hit.take(field),
            ColumnSource::Computed => Datum::Missing,
        };
        Ok((
            self.sources.iter().map(value).map(|value| meter.count(value)).collect::<Result<_>>()?,
            hit.content,
        ))
    }

    fn named(&self, mut row: Vec<Datum>, content: NamedValues) -> NamedValues {
        let columns = self.leading.iter().copied().chain(0..row.len());
        columns
            .map(|column| (self.names[column].clone().into(), std::mem::take(&mut row[column])))
            .chain(content)
            .collect()
    }
}
