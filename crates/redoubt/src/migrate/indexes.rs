//! Creating the search indexes of a snapshot or of another server.

use redoubt_server::remote::{Client, Frame, text};
use redoubt_server::store::search::{OwnedCall, shown_call};
use std::io;

/// Sends calls that define indexes. One that is refused is named, and the others go on: the keys matter more.
pub(crate) fn define(client: &mut Client, calls: &[OwnedCall]) -> io::Result<()> {
    for call in calls {
        if let Frame::Error(error) = client.call(call)? {
            eprintln!("A search index is missing ({error}): {}", shown_call(call));
        }
    }
    Ok(())
}

/// Returns calls that create the indexes of a server as FT.INFO shows them. A server without search has none.
pub(super) fn definitions(client: &mut Client) -> io::Result<Vec<OwnedCall>> {
    let names = client.call(&["FT._LIST"])?;
    items(&names)
        .iter()
        .map(|name| Ok(definition(name, items(&client.call(&["FT.INFO", &text(name)])?))))
        .collect()
}

fn items(frame: &Frame) -> &[Frame] {
    if let Frame::Array(items) = frame { items } else { &[] }
}

fn value<'f>(pairs: &'f [Frame], name: &str) -> Option<&'f Frame> {
    pairs.as_chunks().0.iter().find(|[key, _]| text(key) == name).map(|[_, value]| value)
}

/// Returns the options that stand for these values of FT.INFO, each with its argument, or with a count and a list.
fn options(pairs: &[Frame], names: &[(&str, &str)]) -> Vec<String> {
    let option = |(name, option): &(&str, &str)| match value(pairs, name) {
        Some(Frame::Array(list)) => {
            [option.to_string(), list.len().to_string()].into_iter().chain(list.iter().map(text)).collect()
        }
        Some(single) if !text(single).is_empty() => vec![option.to_string(), text(single)],
        _ => Vec::new(),
    };
    names.iter().flat_map(option).collect()
}

fn definition(name: &Frame, info: &[Frame]) -> OwnedCall {
    const RULE: &[(&str, &str)] = &[
        ("key_type", "ON"),
        ("prefixes", "PREFIX"),
        ("filter", "FILTER"),
        ("default_language", "LANGUAGE"),
        ("language_field", "LANGUAGE_FIELD"),
        ("default_score", "SCORE"),
        ("score_field", "SCORE_FIELD"),
    ];
    const VECTOR: &[(&str, &str)] = &[
        ("data_type", "TYPE"),
        ("dim", "DIM"),
        ("distance_metric", "DISTANCE_METRIC"),
        ("M", "M"),
        ("ef_construction", "EF_CONSTRUCTION"),
        ("ef_runtime", "EF_RUNTIME"),
    ];
    const FLAGS: &[&str] =
        &["CASESENSITIVE", "NOSTEM", "INDEXEMPTY", "INDEXMISSING", "SORTABLE", "UNF", "NOINDEX"];
    let part = |name| value(info, name).map(items).unwrap_or_default();
    let mut words = vec!["FT._CREATEIFNX".to_owned(), text(name)];
    words.extend(
        [
            options(part("index_definition"), RULE),
            options(info, &[("stopwords_list", "STOPWORDS")]),
            vec!["SCHEMA".into()],
        ]
        .concat(),
    );
    for field in part("attributes").iter().map(items) {
        words.extend(value(field, "identifier").map(text));
        words.extend(options(field, &[("attribute", "AS")]));
        words.extend(value(field, "type").map(text));
        words.extend(options(field, &[("WEIGHT", "WEIGHT"), ("SEPARATOR", "SEPARATOR")]));
        if let Some(algorithm) = value(field, "algorithm") {
            let vector = options(field, VECTOR);
            words.extend([text(algorithm), vector.len().to_string()].into_iter().chain(vector));
        }
        words.extend(
            FLAGS
                .iter()
                .filter(|flag| field.iter().skip(6).any(|word| text(word) == **flag))
                .map(ToString::to_string),
        );
    }
    words.into_iter().map(String::into_bytes).collect()
}
