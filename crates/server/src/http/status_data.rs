//! Collects the server's status by running commands as a client.

use crate::embed::{CallError, LocalClient, Value};
use crate::net::workers::Workers;
use std::collections::BTreeMap;

/// Calls of SLOWLOG that are shown.
const SLOW: &str = "12";

/// A slow log entry, as the status page shows it.
#[derive(Default)]
pub(super) struct SlowCall {
    pub(super) id: i64,
    /// Unix seconds.
    pub(super) at: i64,
    pub(super) micros: i64,
    pub(super) words: Vec<String>,
    pub(super) client: String,
}

/// The data from which metrics and the status page are rendered: host name, INFO fields, slow log, latency spikes and
/// owners of slots.
#[derive(Default)]
pub(super) struct StatusData {
    /// The name of this machine.
    pub(super) host: String,
    /// The sections of INFO, with their fields in order.
    pub(super) sections: Vec<(String, Vec<(String, String)>)>,
    pub(super) slow: Vec<SlowCall>,
    pub(super) slow_count: i64,
    /// Event, Unix seconds, milliseconds.
    pub(super) spikes: Vec<(String, i64, i64)>,
    /// In a cluster: the slots of each address.
    pub(super) slots: BTreeMap<String, String>,
}

impl StatusData {
    pub(super) async fn ask(workers: &Workers) -> Result<StatusData, CallError> {
        let mut client = LocalClient::observe(workers)?;
        let info = client.call(["INFO", "EVERYTHING"]).await?;
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let host = host.trim().to_owned();
        let mut data = StatusData {
            host,
            sections: sections(info.as_str().unwrap_or_default()),
            ..StatusData::default()
        };
        if data.get("cluster_enabled") == "1" {
            let info = client.call(["CLUSTER", "INFO"]).await?;
            data.sections.push(("Cluster info".into(), fields(info.as_str().unwrap_or_default())));
            let nodes = client.call(["CLUSTER", "NODES"]).await?;
            data.slots = nodes.as_str().unwrap_or_default().lines().filter_map(slots).collect();
        }
        data.slow_count = client.call(["SLOWLOG", "LEN"]).await?.as_int().unwrap_or_default();
        let slow = client.call(["SLOWLOG", "GET", SLOW]).await?;
        data.slow = slow.as_array().unwrap_or_default().iter().map(slow_call).collect();
        let spikes = client.call(["LATENCY", "LATEST"]).await?;
        let spike = |entry: &Value| {
            let [name, at, last, ..] = entry.as_array()? else { return None };
            Some((text(name), at.as_int()?, last.as_int()?))
        };
        data.spikes = spikes.as_array().unwrap_or_default().iter().filter_map(spike).collect();
        Ok(data)
    }

    /// A field of INFO; empty if it is not there.
    pub(super) fn get(&self, name: &str) -> &str {
        let mut all = self.sections.iter().flat_map(|(_, fields)| fields);
        all.find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// The fields of a section.
    pub(super) fn section(&self, title: &str) -> &[(String, String)] {
        self.sections.iter().find(|(known, _)| known == title).map_or(&[], |(_, fields)| fields)
    }
}

/// The parts of `a=1,b=2`.
pub(super) fn parts(value: &str) -> BTreeMap<&str, &str> {
    value.split(',').filter_map(|part| part.split_once('=')).collect()
}

fn fields(text: &str) -> Vec<(String, String)> {
    let pairs = text.lines().filter_map(|line| line.trim_end().split_once(':'));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn sections(info: &str) -> Vec<(String, Vec<(String, String)>)> {
    // Only a heading begins with `#` and follows an empty line. Values may contain `# ` too.
    let parts = info.split("\r\n\r\n").filter_map(|part| {
        let part = part.strip_prefix("# ")?;
        Some(part.split_once("\r\n").unwrap_or((part, "")))
    });
    parts.map(|(title, text)| (title.to_owned(), fields(text))).collect()
}

/// Address and slots of a line of CLUSTER NODES.
fn slots(line: &str) -> Option<(String, String)> {
    let words: Vec<&str> = line.split(' ').collect();
    let address = words.get(1)?.split('@').next()?;
    Some((address.to_owned(), words.get(8..)?.join(" ")))
}

fn text(value: &Value) -> String {
    value.as_bytes().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default()
}

fn slow_call(entry: &Value) -> SlowCall {
    let parts = entry.as_array().unwrap_or_default();
    let number = |at: usize| parts.get(at).and_then(Value::as_int).unwrap_or_default();
    let words = parts.get(3).and_then(Value::as_array).unwrap_or_default();
    SlowCall {
        id: number(0),
        at: number(1),
        micros: number(2),
        words: words.iter().map(text).collect(),
        client: parts.get(4).map(text).unwrap_or_default(),
    }
}
