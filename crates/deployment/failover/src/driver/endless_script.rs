//! Replaces a primary whose script does not end. It reports itself as stalled (rule 10), and ends the script once another node leads.
//! The script's writes are then a tail that no other copy has, which a full sync removes as after any failover.

use crate::driver::HaDriver;
use redoubt_ha::{Time, TimeSpan};

impl HaDriver {
    /// Returns the time for which this node is to count as stalled because of a script.
    pub(crate) fn watch_scripts(&mut self, now: Time) -> TimeSpan {
        let (server, view) = (&self.context.server, self.context.ha.view());
        let is_overdue = match self.node.is_forced(now) {
            true => server.scripts.longest_run(false) > self.timing.handover.part(1, 2).into(),
            false => server.values().ha.script_timeout.is_some_and(|limit| {
                let run = server.scripts.longest_run(true);
                // A rewrite waits for the script while other clients go on writing. Once no new base file fits, the disk stays full.
                // The estimate of that wavers, so the first alarm holds until the script ends.
                let is_long = run > server.values().busy_reply_threshold;
                run > limit || (is_long && (self.has_overdue_script || server.is_rewrite_urgent()))
            }),
        };
        let is_new = !std::mem::replace(&mut self.has_overdue_script, is_overdue);
        let Some(shard) = view.shard().filter(|_| is_overdue) else { return TimeSpan(0) };
        if shard.primary.node != view.me.node {
            if !view.awaits_successor(true) {
                server.scripts.abandon_writing();
            }
            return TimeSpan(0);
        }
        let may_fail_over = view.has_successor(None);
        match &may_fail_over {
            Ok(()) if is_new => {
                tracing::warn!("A script does not end: another node takes over without its writes")
            }
            Err(why) if is_new => {
                tracing::error!("A script does not end, and no failover is possible: {why}")
            }
            _ => {}
        }
        // Once it has asked, this node loses its lease, so only the lack of a successor takes that back.
        let has_successor = view.topology.current_in_sync(shard).count() > 1;
        if has_successor {
            TimeSpan(self.timing.stall_timeout.0 + 1).max(server.scripts.longest_run(false).into())
        } else {
            TimeSpan(0)
        }
    }
}
