//! Commits a change while its partitions are locked: appends to the log, publishes keyspace events, wakes blocked
//! clients.

pub mod drain;
pub(crate) mod parked;
pub mod permit;
pub(crate) mod recorded;
pub mod stages;

use crate::admission::situation::Situation;
use crate::commit::parked::post_rechecks;
use crate::commit::permit::Permit;
use crate::core::Core;
use crate::pubsub::{DeferredMessages, Delivery, event_record};
use redoubt_locks::MutexGuard;
use redoubt_replication::CallRecorder;
use redoubt_store::Txn;

/// Appends the effects to the log. Returns where the log ends after them, if there are any.
pub(crate) fn append(core: &Core, permit: &Permit, txn: &mut Txn<'_>) -> Option<u64> {
    append_call(core, permit, txn, None)
}

/// Like `append`, with the record of a forwarded call's `recorder`.
#[inline]
pub(crate) fn append_call(
    core: &Core,
    _: &Permit,
    txn: &mut Txn<'_>,
    recorder: Option<&mut CallRecorder>,
) -> Option<u64> {
    let end = append_effects(core, txn, recorder)?;
    txn.set_written_offset(end, |offset| core.log.released().frees(core.log.held(offset)));
    Some(end)
}

/// Like `append`, for effects that go ahead of their transaction. Its keys get their offset when it commits.
#[inline]
pub(crate) fn append_ahead(core: &Core, _: &Permit, txn: &mut Txn<'_>) -> Option<u64> {
    append_effects(core, txn, None)
}

#[inline]
fn append_effects(core: &Core, txn: &mut Txn<'_>, recorder: Option<&mut CallRecorder>) -> Option<u64> {
    if txn.effects.is_empty() {
        return None;
    }
    let is_torn = core.situation.any(Situation::TORN);
    let end =
        txn.in_log_order(
            |txn| if is_torn { core.log.end() } else { core.log.append_call(&txn.effects, recorder) },
        );
    txn.effects.clear();
    Some(end)
}

/// Adds the record of the keyspace events so far to the effects, on the primary of a deployment.
#[inline]
pub(crate) fn record_events(core: &Core, txn: &mut Txn<'_>) {
    if !core.hub.notifies() || !core.gate.as_ref().is_some_and(|gate| gate.leads()) || core.follows() {
        return;
    }
    let has_events = event_record::published(&txn.events).next().is_some();
    let is_needed = match txn.effects.is_empty() {
        // Even an empty record keeps the replicas from making events of their own.
        false => has_events || !txn.held().is_empty(),
        // A read that has missed its key must not move the log during a pause or a handover.
        true => has_events && !core.write_conditions().intersects(Situation::STANDS_STILL),
    };
    if is_needed {
        let record = event_record::encode(&txn.events);
        txn.effect(&[b"PING", &record]);
        txn.effects.set_apart(false);
    }
}

/// Returns the lock that keeps the keyspace events of a commit in the order of the log, if it has any that somebody hears.
#[inline]
pub(crate) fn order_events<'c>(core: &'c Core, txn: &Txn<'_>) -> Option<MutexGuard<'c, ()>> {
    let is_heard = !txn.events.is_empty() && core.hub.has_listeners();
    (is_heard && event_record::published(&txn.events).next().is_some()).then(|| core.hub.order_messages())
}

/// Appends the effects of a script that is given up before its first write, and delivers the messages that it has published.
pub(crate) fn with_messages(
    core: &Core,
    permit: &Permit,
    txn: &mut Txn<'_>,
    messages: &mut DeferredMessages,
) {
    let (order, mut delivery) = (core.hub.order_messages(), Delivery::default());
    append(core, permit, txn);
    let hold = core.log.held(core.log.end());
    messages.iter().for_each(|message| _ = core.hub.deliver(&mut delivery, message, hold));
    messages.clear();
    drop(order);
    delivery.wake_all();
}

/// Publishes the keyspace events. Like replies, they are held until the log releases their writes; if the transaction
/// is not yet appended, until it releases its next byte. `by`: id of the client that made the changes; 0: the server.
pub(crate) fn tell_events(core: &Core, txn: &mut Txn<'_>, delivery: &mut Delivery, by: u64) {
    if txn.events.is_empty() {
        return;
    }
    let log = &core.log;
    let hold = log.held(log.end() + u64::from(!txn.effects.is_empty()));
    core.hub.notify(delivery, event_record::published(&txn.events), hold);
    core.tracking.tell(delivery, &core.clients, &txn.events, by);
    txn.events.clear();
}

/// Commits a change made by the server itself and unlocks the partitions. Blocked clients that need a removed key rerun
/// their calls in their own sessions.
pub(crate) fn by_server(core: &Core, permit: Permit, txn: &mut Txn<'_>) {
    record_events(core, txn);
    let (order, mut delivery) = (order_events(core, txn), Delivery::default());
    append(core, &permit, txn);
    tell_events(core, txn, &mut delivery, 0);
    drop(order);
    post_rechecks(txn);
    txn.release();
    delivery.wake_all();
}
