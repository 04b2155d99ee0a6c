//! INFO. <https://redis.io/docs/latest/commands/info/>

use super::ServerCall;
use crate::info::{InfoContext, KeyCount, counts_keys, report};
use redoubt_commands::CommandError;
use redoubt_engine::core::Core;
use redoubt_store::Txn;

pub(super) fn run(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    let text = text(call, call.args.rest(1), call.session.is_sentinel());
    call.reply().verbatim("txt", text.as_bytes());
    Ok(())
}

/// Returns the INFO text of the given sections. With `sentinel`, the text is the one that the Sentinel API reports.
pub(super) fn text(call: &mut ServerCall<'_, '_>, sections: &[&[u8]], sentinel: bool) -> String {
    let keys = match sentinel || !counts_keys(sections) {
        true => Vec::new(),
        false => count_keys(&mut call.batch.ctx.txn, call.shared),
    };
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

/// Returns the key counts of each database. Locks one partition at a time, unless a transaction already holds them all.
pub(super) fn count_keys(txn: &mut Txn<'_>, core: &Core) -> Vec<KeyCount> {
    let mut counts = vec![KeyCount::default(); core.keyspace.databases()];
    let mut add = |txn: &Txn<'_>| {
        for db in txn.databases() {
            let Some(count) = counts.get_mut(db) else { break };
            count.keys += txn.visible_len(db);
            count.expires += txn.expires(db);
            count.expiring_hashes += txn.expiring_hashes(db);
        }
    };
    if !txn.held().is_empty() {
        add(txn);
        return counts;
    }
    for partition in 0..core.keyspace.partitions() {
        txn.acquire_one(partition);
        add(txn);
        txn.release();
    }
    counts
}
