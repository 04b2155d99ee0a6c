//! The reply of FT.INFO.

use crate::index::IndexStatistics;
use crate::request::CursorTable;
use crate::schema::{FLOAT_TYPES, FieldKind, METRICS, Schema, SchemaField};
use crate::text::LANGUAGES;
use crate::words::name_of;
use InfoValue::{Bulk, Count, List, Map, Name, Number};
use redoubt_resp::Reply;
use rust_stemmers::Algorithm;

/// The figures of Redis's garbage collector. All are 0, because a write frees at once what it replaces.
const COLLECTOR_FIGURES: &[&str] = &[
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

/// A value in the tree from which the reply of FT.INFO is written: a string, number, list or map.
enum InfoValue<'a> {
    Name(&'a [u8]),
    Bulk(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<InfoValue<'a>>),
    Map(Vec<(&'static str, InfoValue<'a>)>),
}

impl InfoValue<'_> {
    fn write(&self, reply: &mut Reply<'_>) {
        match self {
            Name(text) => reply_name(text, reply),
            Bulk(text) => reply.bulk(text),
            Count(count) => reply.int(*count as i64),
            Number(number) => reply.double(*number),
            List(values) => {
                reply.array(values.len());
                values.iter().for_each(|value| value.write(reply));
            }
            Map(pairs) => {
                reply.map(pairs.len());
                for (name, value) in pairs {
                    reply.simple(name);
                    value.write(reply);
                }
            }
        }
    }
}

/// Writes a name as a simple string, as Redis does, unless it has bytes that only a bulk string can hold.
pub fn reply_name(name: &[u8], reply: &mut Reply<'_>) {
    match str::from_utf8(name) {
        Ok(text) if !text.contains(['\r', '\n']) => reply.simple(text),
        _ => reply.bulk(name),
    }
}

fn name(text: &str) -> InfoValue<'_> {
    Name(text.as_bytes())
}

/// Writes the reply of FT.INFO. The cursors are those of this node.
pub fn reply_info(
    schema: &Schema,
    aliases: &[String],
    cursors: &CursorTable,
    statistics: &IndexStatistics,
    reply: &mut Reply<'_>,
) {
    let (key, why) = statistics.last_failure.as_ref().map_or((&b"N/A"[..], "N/A"), |(key, why)| (key, why));
    let errors = vec![
        ("indexing failures", Count(statistics.failures)),
        ("last indexing error", name(why)),
        ("last indexing error key", Bulk(key)),
    ];
    let megabytes = |bytes: usize| Number(bytes as f64 / f64::from(1 << 20));
    let share = |sum: usize, count: u64| Number(sum as f64 / count as f64);
    let mut pairs = vec![
        ("index_name", name(&schema.name)),
        ("index_options", List(schema.options.flags().map(name).collect())),
        ("index_definition", definition(schema)),
        ("attributes", List(schema.fields.iter().map(|field| attribute(field, reply.is_resp3())).collect())),
        ("num_docs", Count(statistics.documents)),
        ("max_doc_id", Count(statistics.changes)),
        ("num_terms", Count(statistics.words as u64)),
        ("num_records", Count(statistics.postings as u64)),
        ("inverted_sz_mb", megabytes(statistics.term_bytes)),
        ("vector_index_sz_mb", megabytes(statistics.vector_bytes)),
        ("doc_table_size_mb", megabytes(statistics.record_bytes)),
        ("sortable_values_size_mb", megabytes(statistics.column_bytes)),
        ("total_index_memory_sz_mb", megabytes(statistics.bytes())),
        // Keys and positions are part of the table of documents, and the other structures do not exist here.
        ("key_table_size_mb", megabytes(0)),
        ("offset_vectors_sz_mb", megabytes(0)),
        ("tag_overhead_sz_mb", megabytes(0)),
        ("text_overhead_sz_mb", megabytes(0)),
        ("geoshapes_sz_mb", megabytes(0)),
        ("total_inverted_index_blocks", Count(0)),
        ("records_per_doc_avg", share(statistics.postings, statistics.documents)),
        ("bytes_per_record_avg", share(statistics.term_bytes, statistics.postings as u64)),
        // Positions are not counted.
        ("offsets_per_term_avg", Number(f64::NAN)),
        ("offset_bits_per_record_avg", Number(f64::NAN)),
        ("hash_indexing_failures", Count(statistics.failures)),
        ("indexing", Count((statistics.unscanned > 0.0).into())),
        ("percent_indexed", Number(1.0 - statistics.unscanned)),
        ("number_of_uses", Count(statistics.searches)),
        ("cleaning", Count(0)),
        ("gc_stats", Map(COLLECTOR_FIGURES.iter().map(|figure| (*figure, Number(0.0))).collect())),
        (
            "cursor_stats",
            Map(cursors.figures(&schema.name).map(|(name, count)| (name, Count(count as u64))).into()),
        ),
        ("Index Errors", Map(errors)),
        ("aliases", List(aliases.iter().map(|alias| name(alias)).collect())),
    ];
    pairs.extend(
        schema
            .stop_words
            .as_ref()
            .map(|words| ("stopwords_list", List(words.iter().map(|word| Bulk(word)).collect()))),
    );
    Map(pairs).write(reply);
}

fn definition(schema: &Schema) -> InfoValue<'_> {
    let mut pairs = vec![
        ("key_type", name(if schema.is_json { "JSON" } else { "HASH" })),
        ("prefixes", List(schema.prefixes.iter().map(|prefix| Name(prefix)).collect())),
    ];
    let options = &schema.options;
    pairs.extend(options.filter.as_ref().map(|filter| ("filter", name(&filter.text))));
    if schema.language != Algorithm::English {
        pairs.push(("default_language", name(name_of(LANGUAGES, &schema.language))));
    }
    pairs.extend(options.language_field.as_deref().map(|field| ("language_field", name(field))));
    pairs.push(("default_score", Number(schema.score)));
    pairs.extend(options.score_field.as_deref().map(|field| ("score_field", name(field))));
    Map(pairs)
}

fn attribute(field: &SchemaField, is_resp3: bool) -> InfoValue<'_> {
    let mut pairs = vec![("identifier", name(&field.path)), ("attribute", name(&field.name))];
    match &field.kind {
        FieldKind::Text { weight, .. } => pairs.extend([("type", name("TEXT")), ("WEIGHT", Number(*weight))]),
        FieldKind::Tag { separator, .. } => {
            pairs.extend([("type", name("TAG")), ("SEPARATOR", Name(separator.as_slice()))])
        }
        FieldKind::Numeric => pairs.push(("type", name("NUMERIC"))),
        FieldKind::Geo => pairs.push(("type", name("GEO"))),
        FieldKind::Vector(options) => {
            pairs.extend([
                ("type", name("VECTOR")),
                ("algorithm", name(if options.graph.is_some() { "HNSW" } else { "FLAT" })),
                ("data_type", name(name_of(FLOAT_TYPES, &options.format.float))),
                ("dim", Count(options.format.dimensions as u64)),
                ("distance_metric", name(name_of(METRICS, &options.format.metric))),
            ]);
            if let Some(graph) = options.graph {
                pairs.extend([
                    ("M", Count(graph.links as u64)),
                    ("ef_construction", Count(graph.effort as u64)),
                    ("ef_runtime", Count(options.effort.min(i64::MAX as usize) as u64)),
                ]);
            }
        }
    }
    let flags = [
        ("CASESENSITIVE", matches!(field.kind, FieldKind::Tag { keeps_case: true, .. })),
        ("SORTABLE", field.is_sortable),
        ("UNF", field.is_sortable && !field.is_normalized),
        ("NOSTEM", matches!(field.kind, FieldKind::Text { stems: false, .. })),
        ("NOINDEX", !field.is_indexed),
        ("WITHSUFFIXTRIE", field.has_suffix_trie),
        ("INDEXEMPTY", field.indexes_empty),
        ("INDEXMISSING", field.indexes_missing),
    ];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| name(flag));
    if is_resp3 {
        pairs.push(("flags", List(flags.collect())));
        return Map(pairs);
    }
    List(pairs.into_iter().flat_map(|(key, value)| [name(key), value]).chain(flags).collect())
}
