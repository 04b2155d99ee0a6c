//! The options that all search commands have, and the parts that their replies have in common.

use crate::datum::Datum;
use crate::document::LoadedField;
use crate::error::{Result, refusal, unsupported};
use crate::meter::ResultMeter;
use crate::pipeline::NamedValues;
use crate::query::{Clause, QueryOptions, SearchQuery};
use crate::schema::{Schema, read_language};
use crate::select::{HitSelection, SCORERS, Scorer};
use crate::words::{ArgumentReader, by_name, lossy};
use redoubt_budget::Exceeded;
use redoubt_resp::Reply;

/// Options of Redis that are refused by name.
const UNSUPPORTED: &[&str] = &["EXPANDER", "EXPLAINSCORE", "FORMAT", "PAYLOAD", "WITHCURSOR", "WITHPAYLOADS"];

/// The options that all search commands have: those of the query, the scorer and the timeout.
#[derive(Debug, Default)]
pub(super) struct CommonOptions<'a> {
    pub(super) query: QueryOptions<'a>,
    pub(super) scorer: Scorer,
    pub(super) timeout_ms: u64,
    /// The conditions of FILTER, GEOFILTER and INKEYS.
    conditions: Vec<Clause>,
}

impl<'a> CommonOptions<'a> {
    /// Parses the option that begins with `keyword`, such as DIALECT, PARAMS or TIMEOUT, and stores it in `self`.
    /// Returns an error if the keyword is unknown or unsupported, or if its arguments are invalid.
    pub(super) fn read(
        &mut self,
        keyword: &str,
        reader: &mut ArgumentReader<'a>,
        schema: &Schema,
    ) -> Result<()> {
        let query = &mut self.query;
        match keyword {
            "DIALECT" => {
                query.dialect = reader
                    .within(keyword, 1, 4)
                    .map_err(|_| refusal!("DIALECT requires a non negative integer >=1 and <= 4"))?
            }
            "PARAMS" => {
                let (pairs, []) = reader.counted(keyword)?.0.as_chunks() else {
                    return Err(refusal!("Parameters must be specified in PARAM VALUE pairs"));
                };
                query.parameters.extend(pairs.iter().map(|[name, value]| (*name, *value)));
            }
            "SCORER" => {
                let name = reader.text(keyword)?;
                self.scorer = by_name(SCORERS, name).ok_or_else(|| refusal!("No such scorer {name}"))?;
            }
            "TIMEOUT" => self.timeout_ms = reader.number(keyword)?,
            "VERBATIM" => query.is_verbatim = true,
            "NOSTOPWORDS" => query.keeps_stop_words = true,
            "LANGUAGE" => query.language = Some(read_language(reader)?),
            "SLOP" => query.proximity.slop = reader.number::<i64>(keyword)?.try_into().ok(),
            "INORDER" => query.proximity.in_order = true,
            "INFIELDS" => {
                let names = reader.counted(keyword)?.0;
                query.fields = (!names.is_empty())
                    .then(|| names.iter().filter_map(|name| Some(schema.field(&lossy(name))?.0)).collect());
            }
            "FILTER" => self.conditions.push(Clause::read_range(reader, schema)?),
            "GEOFILTER" => self.conditions.push(Clause::read_circle(reader, schema)?),
            "INKEYS" => self.conditions.push(Clause::read_keys(reader)?),
            // Matches are always counted.
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            _ if UNSUPPORTED.contains(&keyword) => return Err(unsupported(keyword)),
            _ => return Err(refusal!("Unknown argument `{keyword}`")),
        }
        Ok(())
    }

    /// Parses a query, and returns a selection that loads these fields, and whole documents if `is_whole` is set.
    pub(super) fn selection(
        &self,
        text: &[u8],
        schema: &Schema,
        fields: Vec<LoadedField>,
        is_whole: bool,
    ) -> Result<HitSelection> {
        let (query, whole) = (
            SearchQuery::parse(text, schema, &self.query)?.restricted(&self.conditions),
            is_whole.then(|| LoadedField::new(schema, "$")),
        );
        Ok(HitSelection { query, fields, whole, timeout_ms: self.timeout_ms, ..HitSelection::default() })
    }
}

/// Writes the values that exist as a map.
pub(super) fn reply_values(values: &NamedValues, reply: &mut Reply<'_>) {
    let present = values.iter().filter(|(_, value)| !matches!(value, Datum::Missing));
    reply.map(present.clone().count());
    for (name, value) in present {
        reply.bulk(name);
        value.reply(reply);
    }
}

/// Writes the name of a part of a result, which only RESP3 has.
pub(super) fn label(name: &str, reply: &mut Reply<'_>) {
    if reply.is_resp3() {
        reply.simple(name);
    }
}

/// Writes the reply of FT.SEARCH or FT.AGGREGATE. `write` writes so many `parts` for each row, each behind its `label`.
pub(super) fn reply_rows<T>(
    total: usize,
    rows: Vec<T>,
    parts: usize,
    (reply, meter): (&mut Reply<'_>, &ResultMeter<'_>),
    write: impl Fn(T, &mut Reply<'_>),
) -> Result<()> {
    let write = |row, reply: &mut Reply<'_>| {
        let start = reply.position();
        write(row, reply);
        if reply.is_over_limit() {
            Err(refusal!("ERR {}", Exceeded::Memory))
        } else {
            meter.pass(reply.position() - start)
        }
    };
    if !reply.is_resp3() {
        reply.array(1 + parts * rows.len());
        reply.int(total as i64);
        return rows.into_iter().try_for_each(|row| write(row, reply));
    }
    let empty = |name, reply: &mut Reply<'_>| {
        reply.simple(name);
        reply.array(0);
    };
    reply.map(5);
    empty("attributes", reply);
    reply.simple("total_results");
    reply.int(total as i64);
    ["format", "STRING", "results"].into_iter().for_each(|word| reply.simple(word));
    reply.array(rows.len());
    for row in rows {
        reply.map(parts + 1);
        write(row, reply)?;
        empty("values", reply);
    }
    empty("warning", reply);
    Ok(())
}

/// Writes rows as the reply of FT.AGGREGATE.
pub(super) fn reply_aggregate(
    total: usize,
    rows: Vec<&NamedValues>,
    meter: &ResultMeter<'_>,
    reply: &mut Reply<'_>,
) -> Result<()> {
    reply_rows(total, rows, 1, (reply, meter), |row, reply| {
        label("extra_attributes", reply);
        reply_values(row, reply);
    })
}
