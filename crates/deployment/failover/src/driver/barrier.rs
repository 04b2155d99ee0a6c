//! The barrier of a change of primary (docs/decisions/0067-handover-barrier.md). While it is up, this node admits no call on data.
//!
//! The barrier is up on the primary for the whole handover, on every node while its data threads take a role that a handover has given them, and
//! on a new primary until its first lease. So a call finds each node in its old role or in its new one, and never in between.

use super::HaDriver;
use redoubt_engine::admission::situation::Situation;
use redoubt_ha::Time;
use redoubt_ha::event::FailoverCause;
use redoubt_ha::node::DataOrder;

/// The reasons for the barrier that only the driver knows.
#[derive(Default)]
pub(super) struct RoleBarrier {
    /// The number of the last order that changes the role after a handover.
    role_order: u64,
    /// The time since which the barrier has been needed.
    needed_since: Option<Time>,
}

impl HaDriver {
    /// Raises the barrier for a handover, and queues drain `number`. If that does not succeed, the node gives the handover up when
    /// its time is over.
    pub(super) fn begin_drain(&mut self, number: u64) {
        self.raise_barrier();
        self.orders.give_drain(Some(number), self.timing.handover.into());
    }

    /// Precedes an order. If it changes the role after a handover, the long reads of this node begin again afterwards.
    pub(super) fn prepare_order(&mut self, number: u64, order: &DataOrder) {
        let own = self.node.topology().shard_of(self.node.me().node);
        let is_planned = own.is_some_and(|(_, shard)| shard.cause == FailoverCause::Planned);
        if is_planned && matches!(order, DataOrder::Lead { .. } | DataOrder::Follow { .. }) {
            self.barrier.role_order = number;
            self.raise_barrier();
            self.orders.give_drain(None, self.timing.lease.into());
        }
    }

    /// Publishes the view. The barrier goes up before a view without a role, and down after one with the new role.
    pub(super) fn publish_at_barrier(&mut self) {
        let awaits_lease =
            self.node.agent().leads().is_some() && !self.ha().gate.leads() && !self.node.is_lonely();
        let is_needed = self.node.is_handing_over()
            || awaits_lease
            || self.data_events.last_done() < self.barrier.role_order;
        if !is_needed {
            self.barrier.needed_since = None;
        } else if self.barrier.needed_since.is_none() {
            self.raise_barrier();
        }
        self.publish();
        // Forwarded calls wait no longer than this either.
        let is_over = |since: Time| redoubt_consensus::now().since(since) > self.timing.handover.times(2);
        if self.barrier.needed_since.is_none_or(is_over) {
            self.lower_barrier();
        }
    }

    fn raise_barrier(&mut self) {
        self.barrier.needed_since = Some(redoubt_consensus::now());
        // First, as in `fence`.
        self.context.server.situation.set(Situation::GATED, true);
        self.ha().gate.set_barred(true);
    }

    pub(super) fn lower_barrier(&self) {
        if self.ha().gate.is_barred() {
            self.ha().gate.set_barred(false);
            self.refresh_gate();
        }
    }
}
