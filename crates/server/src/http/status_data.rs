//! Collects the server's status by running commands as a client.

use super::primaries::AskedPrimary;
use crate::embed::{CallError, LocalClient, Value};
use crate::net::workers::Workers;
use redoubt_status::ServerInfo;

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
    pub(super) info: ServerInfo,
    /// The other primaries; only the status page asks them.
    pub(super) primaries: Vec<AskedPrimary>,
    pub(super) slow: Vec<SlowCall>,
    pub(super) slow_count: i64,
    /// Event, Unix seconds, milliseconds.
    pub(super) spikes: Vec<(String, i64, i64)>,
}

impl std::ops::Deref for StatusData {
    type Target = ServerInfo;

    fn deref(&self) -> &ServerInfo {
        &self.info
    }
}

impl StatusData {
    pub(super) async fn ask(workers: &Workers) -> Result<StatusData, CallError> {
        let mut client = LocalClient::observe(workers);
        let info = client.call(["INFO", "EVERYTHING"]).await?;
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let host = host.trim().to_owned();
        let mut data = StatusData {
            host,
            info: ServerInfo::parse(info.as_str().unwrap_or_default()),
            ..StatusData::default()
        };
        if data.get("cluster_enabled") == "1" {
            let info = client.call(["CLUSTER", "INFO"]).await?;

            let nodes = client.call(["CLUSTER", "NODES"]).await?;
            data.info.add_cluster(info.as_str().unwrap_or_default(), nodes.as_str().unwrap_or_default());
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
