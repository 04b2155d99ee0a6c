//! Reads what a running server holds besides keys, and the rules of a time series in a file.

use super::indexes::{self, say_once};
use super::libraries;
use super::{HoldingKind, KINDS, ServerHoldings};
use crate::connection::RemoteServer;
use redoubt_client::remote::Frame;
use redoubt_store::search::OwnedCall;
use redoubt_store::{ExtensionRef, ValueRef};
use std::collections::BTreeMap;

impl ServerHoldings {
    /// Reads all that a copy can give to its target before the keys.
    pub(crate) fn read(server: &mut RemoteServer, skips_unknown: bool) -> Result<ServerHoldings, String> {
        let (mut all, indexes) = (ServerHoldings::default(), indexes::names(server, skips_unknown)?);
        for (kind, ..) in KINDS {
            match kind {
                HoldingKind::Library => {
                    libraries::read(server)?.into_values().for_each(|code| all.add_library(code))
                }
                HoldingKind::Index => all.add_calls(indexes::definitions(server, &indexes)?),
                HoldingKind::Synonyms => indexes
                    .iter()
                    .try_for_each(|index| synonyms(server, index).map(|calls| all.add_calls(calls)))?,
                HoldingKind::Dictionary => all.add_calls(dictionaries(server, !indexes.is_empty())?),
                // FT.INFO shows the aliases of an index, rules are read with their keys, and a copy takes no users.
                HoldingKind::Alias | HoldingKind::Rules | HoldingKind::User => {}
            }
        }
        Ok(all)
    }
}

fn words(frame: &Frame) -> Vec<Vec<u8>> {
    let word = |frame: &Frame| match frame {
        Frame::BulkString(word) | Frame::SimpleString(word) => Some(word.clone()),
        Frame::Integer(number) => Some(number.to_string().into()),
        _ => None,
    };
    if let Frame::Array(items) = frame { items.iter().filter_map(word).collect() } else { Vec::new() }
}

/// Returns a call for each group of synonyms. FT.SYNDUMP lists the groups of each word.
fn synonyms(server: &mut RemoteServer, index: &str) -> Result<Vec<OwnedCall>, String> {
    let Frame::Array(pairs) = server.call_if_present(&["FT.SYNDUMP", index])? else { return Ok(Vec::new()) };
    let mut groups = BTreeMap::<Vec<u8>, Vec<Vec<u8>>>::new();
    for (word, [_, its_groups]) in words(&Frame::Array(pairs.clone())).into_iter().zip(pairs.as_chunks().0) {
        words(its_groups).into_iter().for_each(|group| groups.entry(group).or_default().push(word.clone()));
    }
    let call = |(group, mut words): (Vec<u8>, Vec<Vec<u8>>)| {
        words.sort();
        HoldingKind::Synonyms.call([index.into(), group].into_iter().chain(words))
    };
    Ok(groups.into_iter().map(call).collect())
}

/// Returns a call for each dictionary. Redis has no command that lists them.
fn dictionaries(server: &mut RemoteServer, has_indexes: bool) -> Result<Vec<OwnedCall>, String> {
    let Frame::Array(names) = server.call(&["REPLCONF", "list", "dictionaries"])? else {
        if has_indexes {
            say_once("The old server does not list its dictionaries. If it has any, add them again with FT.DICTADD.".into());
        }
        return Ok(Vec::new());
    };
    let mut calls = Vec::new();
    for name in words(&Frame::Array(names)) {
        let terms = words(&server.run(&[b"FT.DICTDUMP".as_slice(), &name])?);
        calls.extend(
            (!terms.is_empty()).then(|| HoldingKind::Dictionary.call([name].into_iter().chain(terms))),
        );
    }
    Ok(calls)
}

/// Returns the calls that make the compaction rules of a value; none unless it is a time series.
pub(crate) fn rules_of(key: &[u8], value: ValueRef<'_>) -> Vec<OwnedCall> {
    let ValueRef::Extension(ExtensionRef::TimeSeries(series)) = value else { return Vec::new() };
    let mut calls = Vec::new();
    for rule in series.rules() {
        let (duration, alignment) = (rule.grid().duration.to_string(), rule.grid().align.to_string());
        let options = ["AGGREGATION", rule.aggregator().name(), &duration, &alignment].map(str::as_bytes);
        calls.push(HoldingKind::Rules.call([key, rule.destination()].into_iter().chain(options)));
    }
    calls
}
