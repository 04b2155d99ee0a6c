//! Arguments and reply of FT.SEARCH. <https://redis.io/docs/latest/commands/ft.search/>

use super::highlight::{HighlightOptions, Highlighter};
use super::options::{CommonOptions, label, reply_rows, reply_values};
use crate::datum::Datum;
use crate::document::LoadedField;
use crate::error::{Result, refusal};
use crate::meter::ResultMeter;
use crate::pipeline::NamedValues;
use crate::schema::Schema;
use crate::select::{Hit, HitOrder, HitSelection, Hits, RankBy};
use crate::words::ArgumentReader;
use redoubt_resp::{Reply, general};

/// Most results of a call, as in Redis.
const RESULTS_MAX: usize = 1_000_000;

/// The layout of the reply to FT.SEARCH: which of score, sort key, distances and fields each result shows, and their names.
#[derive(Debug, Default)]
pub(super) struct SearchLayout {
    has_scores: bool,
    has_sort_keys: bool,
    has_content: bool,
    /// Names of distances, with the numbers of their vectors.
    distances: Vec<(String, usize)>,
    /// Names of the loaded fields.
    names: Vec<String>,
    /// The field of SORTBY, which stands before the others.
    sorted: Option<String>,
    highlighter: Option<Box<Highlighter>>,
}

impl SearchLayout {
    /// Parses the arguments behind the name of the index.
    pub(super) fn parse<'a>(
        mut reader: ArgumentReader<'a>,
        schema: &Schema,
        options: &mut CommonOptions<'a>,
    ) -> Result<(SearchLayout, HitSelection)> {
        let text = reader.bytes("the query")?;
        let mut layout = SearchLayout { has_content: true, ..SearchLayout::default() };
        let (mut returned, mut page, mut descends) = (Vec::new(), 0..10, false);
        let mut highlights = HighlightOptions::default();
        while let Some(keyword) = reader.keyword() {
            match &*keyword {
                "NOCONTENT" => layout.has_content = false,
                "WITHSCORES" => layout.has_scores = true,
                "WITHSORTKEYS" => layout.has_sort_keys = true,
                "HIGHLIGHT" => highlights.read_tags(&mut reader, schema)?,
                "SUMMARIZE" => highlights.read_summary(&mut reader, schema)?,
                "LIMIT" => page = reader.limit()?,
                "SORTBY" => {
                    (layout.sorted, descends) =
                        (Some(reader.property(&keyword)?.to_owned()), reader.descends())
                }
                "RETURN" => {
                    let mut names = reader.counted(&keyword)?;
                    layout.has_content &= !names.is_empty();
                    while !names.is_empty() {
                        let name = names.text(&keyword)?;
                        returned.push((name, names.alias()?.unwrap_or(name)));
                    }
                }
                _ => options.read(&keyword, &mut reader, schema)?,
            }
        }
        if page.len() > RESULTS_MAX {
            return Err(refusal!("LIMIT exceeds maximum of {RESULTS_MAX}"));
        }
        let mut selection =
            options.selection(text, schema, Vec::new(), layout.has_content && returned.is_empty())?;
        let by = match &layout.sorted {
            None => RankBy::Score,
            Some(name) => {
                let by = selection
                    .query
                    .yielding(name)
                    .map(RankBy::Distance)
                    .or_else(|| Some(RankBy::Field(schema.field(name)?.0)));
                by.ok_or_else(|| refusal!("Property `{name}` not loaded nor in schema"))?
            }
        };
        (selection.page, selection.order) = (page, HitOrder { by, descends });
        selection.scorer = (layout.has_scores || by == RankBy::Score).then_some(options.scorer);
        if layout.has_content {
            layout.choose_fields(&returned, schema, &mut selection);
        }
        selection
            .fields
            .iter_mut()
            .chain(&mut selection.whole)
            .for_each(|field| field.as_array = options.query.dialect >= 3);
        // Tags and cuts would break the JSON arrays that DIALECT 3 returns.
        if !(schema.is_json && options.query.dialect >= 3) {
            layout.highlighter = highlights.for_query(&selection.query, schema).map(Box::new);
        }
        Ok((layout, selection))
    }

    fn choose_fields(&mut self, returned: &[(&str, &str)], schema: &Schema, selection: &mut HitSelection) {
        let sorted = self.sorted.clone();
        let mut returned = returned.to_vec();
        if returned.is_empty() {
            let aliases = selection.query.vectors.iter().filter_map(|vector| vector.alias.as_deref());
            // The whole of a hash has the sorted field, unless the schema has given it another name.
            let sorted = sorted.as_deref().filter(|name| {
                schema.is_json || schema.field(name).is_some_and(|(_, field)| field.path != *name)
            });
            returned.extend(aliases.chain(sorted).map(|name| (name, name)));
        }
        let mut seen = std::collections::BTreeSet::new();
        for (name, alias) in returned.into_iter().filter(|(_, alias)| seen.insert(*alias)) {
            if let Some(vector) = selection.query.yielding(name) {
                self.distances.push((alias.to_owned(), vector));
            } else {
                self.names.push(alias.to_owned());
                selection.fields.push(LoadedField::new(schema, name));
            }
        }
    }

    fn content(&self, hit: Hit) -> NamedValues {
        let mut values: NamedValues = self
            .distances
            .iter()
            .map(|(name, vector)| (name.clone().into(), hit.distance(*vector)))
            .collect();
        values.extend(self.names.iter().map(|name| name.clone().into()).zip(hit.values).chain(hit.content));
        if let Some(sorted) = &self.sorted {
            values[self.distances.len()..].sort_by_key(|(name, _)| name != sorted.as_bytes());
        }
        values
    }

    pub(super) fn reply(&self, mut hits: Hits, reply: &mut Reply<'_>, meter: &ResultMeter<'_>) -> Result<()> {
        if let Some(highlighter) = &self.highlighter {
            for hit in &mut hits.page {
                let named = self.names.iter().map(String::as_bytes).zip(&mut hit.values);
                let mut values = named.chain(hit.content.iter_mut().map(|(name, value)| (&name[..], value)));
                values.try_for_each(|(name, value)| highlighter.rewrite(name, value, meter))?;
            }
        }
        let parts = 1
            + usize::from(self.has_scores)
            + usize::from(self.has_sort_keys)
            + usize::from(self.has_content);
        reply_rows(hits.total, hits.page, parts, (reply, meter), |hit, reply| {
            label("id", reply);
            reply.bulk(&hit.key);
            if self.has_scores {
                label("score", reply);
                reply.double(hit.score);
            }
            if self.has_sort_keys {
                label("sortkey", reply);
                match (&self.sorted, &hit.rank) {
                    (Some(_), Datum::Number(number)) => {
                        reply.bulk(format!("#{}", general(*number, 17)).as_bytes())
                    }
                    (Some(_), Datum::Text(text)) => reply.bulk(&[b"$", &**text].concat()),
                    _ => reply.null(),
                }
            }
            if self.has_content {
                label("extra_attributes", reply);
                reply_values(&self.content(hit), reply);
            }
        })
    }
}
