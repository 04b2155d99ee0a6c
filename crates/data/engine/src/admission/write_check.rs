//! The answer of the rules of admission to a write that nobody has sent.

use super::situation::Situation;
use super::{AdmissionRule, AdmissionVerdict, first_rule};
use redoubt_commands::table::table;

/// Returns the name of the condition that keeps a SET from running in this situation, and the verdict of its rule.
pub(crate) fn judge(situation: Situation) -> Option<(String, &'static AdmissionVerdict)> {
    let set = table().lookup_full(b"set").expect("SET is in the table");
    let AdmissionRule(when, _, verdict) = first_rule(set.needs, situation)?;
    // The barrier is a part of a handover, which is the name that operators and `status` know.
    let holding = if *when == Situation::BARRIER { Situation::HANDOVER } else { situation & *when };
    let (name, _) = holding.iter_names().next()?;
    Some((name.to_ascii_lowercase(), verdict))
}

/// Returns every cause that the rules know for a write that does not run.
pub fn causes() -> Vec<String> {
    (Situation::all() - Situation::BARRIER).iter().filter_map(judge).map(|(cause, _)| cause).collect()
}
