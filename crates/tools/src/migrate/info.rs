//! Facts about a server, read from its reply to INFO. No I/O.

use redoubt_server::config::host_and_port;
use std::collections::BTreeMap;

/// The fields of a reply to INFO.
pub(crate) type InfoFields = BTreeMap<String, String>;

/// True if INFO has a field with this value.
pub(super) fn has(info: &InfoFields, name: &str, value: &str) -> bool {
    info.get(name).is_some_and(|found| found == value)
}

/// True if INFO ha is that of a node of a deployment other than the primary.
pub(super) fn is_other_node(ha: &InfoFields) -> bool {
    has(ha, "ha_enabled", "1") && !has(ha, "ha_role", "primary")
}

/// True if INFO ha is that of a node which may lack acknowledged writes.
pub(crate) fn lacks_current_copy(ha: &InfoFields) -> bool {
    is_other_node(ha) && !(has(ha, "ha_role", "replica") && has(ha, "ha_ready", "1"))
}

/// Returns a number of INFO; 0 if the server does not report it.
pub(super) fn number(info: &InfoFields, name: &str) -> u64 {
    info.get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns the addresses of the nodes whose lines in INFO ha have `pattern`.
pub(super) fn members(ha: &InfoFields, pattern: &str) -> impl Iterator<Item = (String, u16)> {
    let lines = ha.iter().filter(move |(name, line)| name.starts_with("ha_node") && line.contains(pattern));
    lines.filter_map(|(_, line)| {
        host_and_port(line.split(',').find_map(|part| part.strip_prefix("address="))?)
    })
}

/// First number of a server's version, by INFO.
pub(super) fn major(info: &BTreeMap<String, String>) -> u32 {
    let version = info.get("redis_version").and_then(|version| version.split('.').next()?.parse().ok());
    version.unwrap_or(u32::MAX)
}

/// True if a server can replicate another, by their major versions. Before 7, a server neither reads later snapshots
/// nor knows `SET` with an absolute expiry, which it would silently reject.
pub(super) fn can_follow(replica: u32, primary: u32) -> bool {
    replica >= 7 || replica >= primary
}

/// Returns the total number of keys in all databases, from the fields of INFO.
pub(super) fn keys(info: &BTreeMap<String, String>) -> u64 {
    databases(info).map(|(_, keys)| keys).sum()
}

/// Databases that have keys, and how many.
pub(super) fn databases(info: &BTreeMap<String, String>) -> impl Iterator<Item = (u32, u64)> {
    info.iter().filter_map(|(name, value)| {
        let number = name.strip_prefix("db")?.parse().ok()?;
        let keys = value.split(',').find_map(|part| part.strip_prefix("keys="))?;
        Some((number, keys.parse().ok()?))
    })
}
