//! Commits a change while its partitions are locked: appends to the log, publishes keyspace events, wakes blocked
//! clients.

use crate::core::Core;
use crate::parked::post_rechecks;
use crate::permit::Permit;
use crate::pubsub::Delivery;
use crate::situation::Situation;
use redoubt_store::Txn;

/// Appends the effects to the log. Returns where the log ends after them, if there are any.
pub(crate) fn append(core: &Core, _: &Permit, txn: &mut Txn<'_>) -> Option<u64> {
    if txn.effects.is_empty() {
        return None;
    }
    let end =
        if core.situation.any(Situation::TORN) { core.log.end() } else { core.log.append(&txn.effects) };
    txn.effects.clear();
    txn.set_log_offset(end);
    Some(end)
}

/// Publishes the keyspace events. Like replies, they are held until the log releases their writes; if the transaction
/// is not yet appended, until it releases its next byte. `by`: id of the client that made the changes; 0: the server.
pub(crate) fn tell_events(core: &Core, txn: &mut Txn<'_>, delivery: &mut Delivery, by: u64) {
    if txn.events.is_empty() {
        return;
    }
    let log = &core.log;
    let hold = log.held(log.end() + u64::from(!txn.effects.is_empty()));
    core.hub.notify(delivery, &txn.events, hold);
    core.tracking.tell(delivery, &core.clients, &txn.events, by);
    txn.events.clear();
}

/// Commits a change made by the server itself and unlocks the partitions. Blocked clients that need a removed key rerun
/// their calls in their own sessions.
pub(crate) fn by_server(core: &Core, permit: Permit, txn: &mut Txn<'_>) {
    append(core, &permit, txn);
    let mut delivery = Delivery::default();
    tell_events(core, txn, &mut delivery, 0);
    post_rechecks(txn);
    txn.release();
    delivery.wake_all();
}
