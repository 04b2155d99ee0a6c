//! An agreed `ha-control-format` holds for the upgrade in which it was set. The command that has finished one upgrade would otherwise
//! hold up the next.

use redoubt_ha::ControlFormat;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;

pub(crate) const FORMAT_LIMIT: &str = "ha-control-format";

/// Returns the note which says that a program with this newest format has set the limit.
fn note() -> String {
    format!("limit {FORMAT_LIMIT} {}", ControlFormat::NEWEST.0)
}

/// Returns the entry that goes ahead of a change of the limit.
pub(crate) fn renewal() -> TopologyEntry {
    TopologyEntry::User { name: note(), rules: Some(String::new()) }
}

/// True if the agreed limit is that of an earlier upgrade, which has ended.
pub(super) fn has_lapsed(topology: &Topology) -> bool {
    let limit = topology.settings.get(FORMAT_LIMIT).and_then(|value| value.parse().ok()).map(ControlFormat);
    limit.is_some_and(|limit| limit < ControlFormat::NEWEST && limit <= topology.format)
        && !topology.users.contains_key(&note())
}
