//! SUBSCRIBE and its kin, PUBLISH, PUBSUB, MONITOR: <https://redis.io/docs/latest/commands/?group=pubsub>

use super::ServerCall;
use redoubt_commands::CommandError;
use redoubt_commands::operation::PubsubOp;
use redoubt_engine::client::flag;
use redoubt_engine::pubsub::{ChannelKind, Hub, may_get_foreign};
use redoubt_forwarding::listening::NodeNews;

pub(super) fn run(call: &mut ServerCall<'_, '_>, op: PubsubOp) -> Result<(), CommandError> {
    let shared = call.shared;
    // Inside a transaction, what happened before a change of the subscriptions is told before it.
    use PubsubOp::{Channels, Numpat, Numsub, Shardchannels, Shardnumsub};
    if !matches!(op, Channels | Shardchannels | Numsub | Shardnumsub | Numpat) {
        call.session.tell_messages(call.batch);
    }
    match op {
        PubsubOp::Subscribe => subscribe(call, ChannelKind::Channel, "subscribe"),
        PubsubOp::Psubscribe => subscribe(call, ChannelKind::Pattern, "psubscribe"),
        PubsubOp::Ssubscribe => subscribe(call, ChannelKind::Shard, "ssubscribe"),
        PubsubOp::Unsubscribe => unsubscribe(call, ChannelKind::Channel, "unsubscribe"),
        PubsubOp::Punsubscribe => unsubscribe(call, ChannelKind::Pattern, "punsubscribe"),
        PubsubOp::Sunsubscribe => unsubscribe(call, ChannelKind::Shard, "sunsubscribe"),
        PubsubOp::Channels => channels(call, ChannelKind::Channel, "CHANNELS")?,
        PubsubOp::Shardchannels => channels(call, ChannelKind::Shard, "SHARDCHANNELS")?,
        PubsubOp::Numsub => numsub(call, ChannelKind::Channel),
        PubsubOp::Shardnumsub => numsub(call, ChannelKind::Shard),
        PubsubOp::Numpat => {
            let count =
                if counts_all(call) { shared.hub.all_pattern_count() } else { shared.hub.pattern_count() };
            call.reply().int(count as i64);
        }
        PubsubOp::Monitor => monitor(call)?,
    }
    Ok(())
}

fn counts_all(call: &ServerCall<'_, '_>) -> bool {
    call.session.counts_other_nodes(call.batch.values)
}

fn subscribe(call: &mut ServerCall<'_, '_>, kind: ChannelKind, word: &str) {
    for name in call.args.rest(1) {
        let count = call.session.subscribe(kind, name);
        if call.batch.values.ha.is_witness || may_get_foreign(kind, name) {
            call.await_news(NodeNews::Messages);
        }
        confirm(call, word, Some(name), count);
    }
    call.forwarding.has_unreported = true;
}

fn unsubscribe(call: &mut ServerCall<'_, '_>, kind: ChannelKind, word: &str) {
    let args = call.args;
    let all = if args.len() == 1 { call.session.subscriber().names(kind) } else { Vec::new() };
    let names: Vec<&[u8]> =
        if args.len() == 1 { all.iter().map(|name| &**name).collect() } else { args.rest(1).to_vec() };
    for name in &names {
        let count = call.session.unsubscribe(kind, name, call.batch);
        confirm(call, word, Some(name), count);
    }
    if names.is_empty() {
        let count = call.session.subscriber().count(kind);
        confirm(call, word, None, count);
    }
    call.forwarding.has_unreported = true;
}

fn confirm(call: &mut ServerCall<'_, '_>, word: &str, name: Option<&[u8]>, count: usize) {
    redoubt_engine::pubsub::confirm(&mut call.reply(), word, name, count);
}

fn channels(call: &mut ServerCall<'_, '_>, kind: ChannelKind, word: &str) -> Result<(), CommandError> {
    let (shared, args) = (call.shared, call.args);
    if args.len() > 3 {
        return Err(CommandError::owned(format!(
            "ERR unknown subcommand or wrong number of arguments for '{word}'. Try PUBSUB HELP."
        )));
    }
    let pattern = (args.len() == 3).then(|| args.get(2));
    let names = if counts_all(call) {
        shared.hub.all_channels(kind, pattern)
    } else {
        shared.hub.channels(kind, pattern)
    };
    let mut reply = call.reply();
    reply.bulk_array(&names);
    Ok(())
}

fn numsub(call: &mut ServerCall<'_, '_>, kind: ChannelKind) {
    let (shared, args) = (call.shared, call.args);
    let (channels, count) =
        (args.rest(2), if counts_all(call) { Hub::all_subscribers } else { Hub::subscribers });
    let mut reply = call.reply();
    reply.array(channels.len() * 2);
    for channel in channels {
        reply.bulk(channel);
        reply.int(count(&shared.hub, kind, channel) as i64);
    }
}

/// Runs MONITOR. A client that is already monitoring gets no reply, as in Redis.
fn monitor(call: &mut ServerCall<'_, '_>) -> Result<(), CommandError> {
    if !call.batch.ctx.may_block {
        return Err(CommandError::text("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    if !call.client().has(flag::MONITOR) {
        call.reply().ok();
        call.session.monitor();
        call.await_news(NodeNews::Calls);
    }
    Ok(())
}
