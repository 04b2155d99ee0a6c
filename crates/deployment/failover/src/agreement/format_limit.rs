//! An agreed `ha-control-format` holds for the upgrade in which it was set. The command that has finished one upgrade would otherwise
//! hold up the next.

use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts};

pub(crate) const FORMAT_LIMIT: &str = "ha-control-format";

/// The entry that goes ahead of a change of the limit.
pub(crate) const RENEWAL: DeploymentEntry = DeploymentEntry::LimitSetter(ControlFormat::NEWEST);

/// True if the agreed limit is that of an earlier upgrade, which has ended.
pub(super) fn has_lapsed(facts: &DeploymentFacts) -> bool {
    let limit =
        facts.topology.settings.get(FORMAT_LIMIT).and_then(|value| value.parse().ok()).map(ControlFormat);
    limit.is_some_and(|limit| limit < ControlFormat::NEWEST && limit <= facts.topology.format)
        && !facts.limit_setters.contains(&ControlFormat::NEWEST)
}
