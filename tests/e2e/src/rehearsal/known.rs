//! The checks that fail today, each with the condition under which it does. Any other finding fails the rehearsal.
//!
//! Delete a row when its fault is mended. `REDOUBT_REHEARSAL_STRICT=1` ignores the table. The check of the data never has a row.

use super::checks::{Check, Finding};
use super::observations::{NodeUsage, Observations};

/// A fault of the server that the rehearsal finds.
pub struct KnownFailure {
    /// The check that fails.
    pub check: Check,
    /// True if this fault explains a finding of that check.
    pub condition: fn(&Observations, &Finding) -> bool,
    /// The fault.
    pub reason: &'static str,
}

const KNOWN_FAILURES: &[KnownFailure] = &[KnownFailure {
    check: Check::Service,
    condition: |seen, finding| {
        let is_waiting = is_slowness(finding) || finding.text.contains("NOREPLICAS");
        is_waiting && has_large_value(seen) && has_snapshot(seen)
    },
    reason: "writes wait while a snapshot copies a large value that has no cursor, or has no room for it",
}];

/// Words in the log of a node that writes a snapshot, to a file or to a replica.
const SNAPSHOT: &[&str] = &[
    "file rewriting started",
    "rewrite finished",
    "saving started",
    "DB saved",
    "Full resync requested",
    "A backup",
];

/// True if a node has logged some of these words, in the scene or shortly before.
fn has_logged(node: &NodeUsage, words: &[&str]) -> bool {
    node.earlier_log.iter().chain(&node.log).any(|(_, line)| words.iter().any(|words| line.contains(words)))
}

fn has_snapshot(seen: &Observations) -> bool {
    seen.nodes.iter().any(|node| has_logged(node, SNAPSHOT))
}

fn is_slowness(finding: &Finding) -> bool {
    finding.text.ends_with("of its rate") || finding.text.contains("no reply within")
}

/// True if the largest value is more than an eighth of the memory that the data leave.
fn has_large_value(seen: &Observations) -> bool {
    8 * seen.largest_value_bytes + seen.data_bytes > seen.machine_bytes
}

/// Returns the known failure that explains a finding.
pub fn explain(seen: &Observations, finding: &Finding) -> Option<&'static KnownFailure> {
    KNOWN_FAILURES.iter().find(|known| known.check == finding.check && (known.condition)(seen, finding))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_loss_of_data_is_excused() {
        assert!(KNOWN_FAILURES.iter().all(|known| known.check != Check::Data));
    }
}
