//! INFO. <https://redis.io/docs/latest/commands/info/>

use super::ServerCall;
use crate::info::{InfoContext, KeyCount, counts_keys, report};
use redoubt_engine::session::RunStatus;

pub(super) fn run(call: &mut ServerCall<'_, '_>) -> RunStatus {
    let (sections, sentinel) = (call.args.rest(1), call.session.is_sentinel());
    let keys = match sentinel || !counts_keys(sections) {
        true => Ok(Vec::new()),
        false => count_keys(call),
    };
    keys.map_or_else(
        |status| status,
        |keys| {
            let text = text(call, sections, (keys, sentinel));
            call.reply().verbatim("txt", text.as_bytes());
            RunStatus::Done
        },
    )
}

/// Returns the INFO text of the given sections, with these counts of keys. With `sentinel`, the text is the one that the Sentinel API
/// reports.
pub(super) fn text(
    call: &ServerCall<'_, '_>,
    sections: &[&[u8]],
    (keys, sentinel): (Vec<KeyCount>, bool),
) -> String {
    let context = InfoContext {
        shared: call.shared,
        values: call.batch.values,
        keys,
        clock: call.batch.clock,
        client: call.session.client(),
        sentinel,
        is_part: call.forwarding.is_part,
    };
    report(&context, sections)
}

/// Returns the key counts of each database, or the status with which the call waits for a long call first.
pub(super) fn count_keys(call: &mut ServerCall<'_, '_>) -> Result<Vec<KeyCount>, RunStatus> {
    let mut counts = vec![KeyCount::default(); call.shared.keyspace.databases()];
    call.session.visit_partitions(call.batch, |txn| {
        for db in txn.databases() {
            let Some(count) = counts.get_mut(db) else { break };
            count.keys += txn.visible_len(db);
            count.expires += txn.expires(db);
            count.expiring_hashes += txn.expiring_hashes(db);
        }
    })?;
    Ok(counts)
}
