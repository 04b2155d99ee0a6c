//! The answer to `remove-node`, which asks a node what its removal would cost. Nothing changes by that.

use super::room;
use crate::ClusterContext;
use redoubt_ha::layout::LayoutPlan;
use std::collections::BTreeSet;

/// Returns this node's answer to `NodeCommand::Removal`, as lines of INFO. Each is there only if it applies:
///
/// - `obstacle`: the reason why the node cannot leave.
/// - `shortfall`: the protection that slots would lose.
/// - `evicted_bytes`: the memory that a cache would make by evicting keys.
pub fn removal_report(context: &ClusterContext) -> String {
    let view = context.ha.view();
    let present = context.ha.layout(&view, &context.core.values());
    let mut plan = present.with_drain_of(view.me.node, 0);
    let mut lacking = lacking_bytes(context, &plan);
    // A drain does the same when its targets turn out to be too small.
    while let Some(count) =
        plan.one_more_shard().filter(|_| matches!(lacking, Ok(1..)) && !room::is_cache(context))
    {
        plan = present.with_drain_of(view.me.node, count);
        lacking = lacking_bytes(context, &plan);
    }
    let (of_memory, evicted) = match lacking {
        Ok(0) => (None, None),
        Ok(bytes) if room::is_cache(context) => (None, Some(bytes.to_string())),
        Ok(bytes) => (Some(format!("the other shards lack {bytes} bytes. Raise maxmemory")), None),
        Err(why) => (Some(format!("slots cannot move: {why}")), None),
    };
    let fields = [
        ("obstacle", plan.obstacle().or(of_memory)),
        ("shortfall", plan.shortfall()),
        ("evicted_bytes", evicted),
    ];
    let lines = fields
        .into_iter()
        .filter_map(|(name, text)| Some(format!("{name}:{}\r\n", text?.replace(char::is_control, " "))));
    lines.collect()
}

/// Returns the bytes that all targets of a plan lack, or another reason why one of them gets no slots.
fn lacking_bytes(context: &ClusterContext, plan: &LayoutPlan) -> Result<u64, String> {
    let targets = BTreeSet::from_iter(plan.transfers().into_iter().map(|(.., to)| to));
    targets.into_iter().map(|to| room::lacking(context, plan, to)).sum()
}
