//! Planned changes of primary, as FAILOVER and CLUSTER FAILOVER ask for them in a deployment.

use super::ServerCall;
use redoubt_commands::CommandError;
use redoubt_engine::session::{OpResult, RunStatus};
use redoubt_ha::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// Runs a planned failover where failover is built in; any node may be asked. Replies OK once another node leads, or, in a
/// transaction, which cannot wait, once the failover has begun.
pub(super) fn fail_over_to(call: &mut ServerCall<'_, '_>, to: Option<NodeId>) -> OpResult {
    let Some(ha) = &call.shared.ha else { return Err(CommandError::NO_CLUSTER) };
    let refused = |why: String| CommandError::owned(format!("ERR {why}"));
    ha.view().may_fail_over(to).map_err(refused)?;
    if !call.batch.ctx.may_block {
        ha.fail_over(to).map_err(refused)?;
        call.reply().ok();
        return Ok(RunStatus::Done);
    }
    let shared = Arc::clone(call.shared);
    Ok(call.session.wait_for("failover", move || {
        let Some(ha) = &shared.ha else { return Ok(()) };
        if ha.gate.is_serving() {
            // First without the barrier, at which all calls would wait as long as a script that runs now.
            let limit = Duration::from_micros(ha.view().timing.handover.0);
            shared.await_long_writes(limit)?;
        }
        ha.fail_over_blocking(to).map_err(refused)
    }))
}
