//! Reads the definitions of search indexes from FT.INFO.

use crate::connection::{RefusalKind, RemoteError, RemoteServer};
use redoubt_client::remote::{Frame, text};
use redoubt_store::search::OwnedCall;

const CREATE: &str = "FT._CREATEIFNX";
const ALIAS_ADD: &str = "FT._ALIASADDIFNX";

/// Prints a line unless it has been printed. A copy reads the definitions several times.
pub(crate) fn say_once(line: String) {
    thread_local!(static SAID: std::cell::RefCell<std::collections::BTreeSet<String>> = Default::default());
    if SAID.with_borrow_mut(|said| said.insert(line.clone())) {
        eprintln!("{line}");
    }
}

/// Fails if definitions were refused, unless the operator has allowed that.
pub(crate) fn require_all(refused: usize, skips_unknown: bool) -> Result<(), String> {
    if refused > 0 && !skips_unknown {
        return Err(
            "all keys have arrived, but the search indexes named above have not. --skip-unknown accepts that"
                .into(),
        );
    }
    Ok(())
}

/// Returns the names of a server's indexes; none if it has no search. Fails if it refuses to show them, unless `skips_unknown`.
pub(crate) fn names(server: &mut RemoteServer, skips_unknown: bool) -> Result<Vec<String>, String> {
    let found = match server.call(&["FT._LIST"])? {
        Frame::Error(error) if RefusalKind::of(&error) == RefusalKind::UnknownCommand => Ok(Vec::new()),
        Frame::Error(error) => Err(error),
        list => items(&list)
            .iter()
            .map(text)
            .map(|name| server.order(&["FT.INFO", &name]).map(|()| name).map_err(String::from))
            .collect(),
    };
    found.or_else(|why| match skips_unknown {
        true => Ok(Vec::new()),
        false => Err(format!("the search indexes cannot be read: {why}. --skip-unknown leaves them out")),
    })
}

/// Returns calls that create these indexes and their aliases as FT.INFO shows them, and names what it does not show.
pub(crate) fn definitions(
    client: &mut RemoteServer,
    names: &[String],
) -> Result<Vec<OwnedCall>, RemoteError> {
    let mut calls = Vec::new();
    for index in names {
        let info = client.call(&["FT.INFO", index])?;
        let info = items(&info);
        calls.push(definition(index, info));
        match value(info, "aliases") {
            Some(aliases) => calls.extend(
                items(aliases)
                    .iter()
                    .map(|alias| vec![ALIAS_ADD.into(), text(alias).into(), index.clone().into()]),
            ),
            None => say_once(format!(
                "The old server does not show the aliases of the index '{index}'. Add them again with FT.ALIASADD."
            )),
        }
        for field in value(info, "attributes").map(items).unwrap_or_default().iter().map(items) {
            if value(field, "ef_construction").is_some() && value(field, "ef_runtime").is_none() {
                let field = value(field, "attribute").map(text).unwrap_or_default();
                say_once(format!(
                    "The old server does not show EF_RUNTIME of '{field}' in the index '{index}'. It gets the default."
                ));
            }
        }
    }
    Ok(calls)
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

fn definition(name: &str, info: &[Frame]) -> OwnedCall {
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
    const FLAGS: &[&str] = &[
        "CASESENSITIVE",
        "NOSTEM",
        "WITHSUFFIXTRIE",
        "INDEXEMPTY",
        "INDEXMISSING",
        "SORTABLE",
        "UNF",
        "NOINDEX",
    ];
    let part = |name| value(info, name).map(items).unwrap_or_default();
    let mut words = vec![CREATE.to_owned(), name.to_owned()];
    words.extend(
        [
            options(part("index_definition"), RULE),
            part("index_options").iter().map(text).collect(),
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
