//! Rows of the commands on channels.

use super::row::{container, engine, key, server};
use crate::operation::{EngineOp, PubsubOp, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags, KeyFlags, KeySpec, internal};

/// Flags of the commands that change what a connection listens to.
const LISTENING: Flags = Flags::PUBSUB.with(Flags::NOSCRIPT).with(Flags::LOADING).with(Flags::STALE);
/// Flags of the commands that send.
const SENDING: Flags =
    Flags::PUBSUB.with(Flags::LOADING).with(Flags::STALE).with(Flags::FAST).with(internal::MAY_REPLICATE);
/// Flags of the commands that look.
const LOOKING: Flags = Flags::PUBSUB.with(Flags::LOADING).with(Flags::STALE);

/// Sharded channels belong to hash slots as keys do.
const SHARD_CHANNELS: &[KeySpec] = &[KeySpec::range(KeyFlags::NOT_KEY, 1, -1, 1)];

const CHANNEL: Arg = Arg::string("channel");
const SHARD_CHANNEL: Arg = Arg::string("shardchannel");
const PATTERN: Arg = Arg::pattern("pattern");
const MESSAGE: Arg = Arg::string("message");

/// Commands on channels, by name.
pub const PUBSUB: &[CommandSpec] = &[
    server("psubscribe", -2, ServerOp::Pubsub(PubsubOp::Psubscribe))
        .flags(LISTENING.with(internal::SENTINEL))
        .doc("2.0.0", "Subscribes to the channels that match patterns.")
        .complexity("O(N), N = patterns of this call")
        .args(&[PATTERN.multiple()]),
    engine("publish", 3, EngineOp::Publish)
        .flags(SENDING.with(internal::SENTINEL))
        .doc("2.0.0", "Sends a message to a channel.")
        .complexity("O(N+M), N = subscribers of the channel, M = patterns of all clients")
        .args(&[CHANNEL, MESSAGE]),
    container("pubsub", -2)
        .doc("2.8.0", "Groups the commands that look at channels.")
        .subcommands(SUBCOMMANDS),
    server("punsubscribe", -1, ServerOp::Pubsub(PubsubOp::Punsubscribe))
        .flags(LISTENING.with(internal::SENTINEL))
        .doc("2.0.0", "Unsubscribes from the given patterns, or from all patterns.")
        .complexity("O(N), N = patterns")
        .args(&[PATTERN.multiple().optional()]),
    engine("spublish", 3, EngineOp::Spublish)
        .flags(SENDING)
        .keys(&[key(KeyFlags::NOT_KEY)])
        .doc("7.0.0", "Sends a message to a sharded channel.")
        .complexity("O(N), N = subscribers of the sharded channel")
        .args(&[SHARD_CHANNEL, MESSAGE]),
    server("ssubscribe", -2, ServerOp::Pubsub(PubsubOp::Ssubscribe))
        .flags(LISTENING)
        .keys(SHARD_CHANNELS)
        .doc("7.0.0", "Subscribes to sharded channels.")
        .complexity("O(N), N = sharded channels of this call")
        .args(&[SHARD_CHANNEL.multiple()]),
    server("subscribe", -2, ServerOp::Pubsub(PubsubOp::Subscribe))
        .flags(LISTENING.with(internal::SENTINEL))
        .doc("2.0.0", "Subscribes to channels.")
        .complexity("O(N), N = channels of this call")
        .args(&[CHANNEL.multiple()]),
    server("sunsubscribe", -1, ServerOp::Pubsub(PubsubOp::Sunsubscribe))
        .flags(LISTENING)
        .keys(SHARD_CHANNELS)
        .doc("7.0.0", "Unsubscribes from the given sharded channels, or from all of them.")
        .complexity("O(N), N = sharded channels")
        .args(&[SHARD_CHANNEL.multiple().optional()]),
    server("unsubscribe", -1, ServerOp::Pubsub(PubsubOp::Unsubscribe))
        .flags(LISTENING.with(internal::SENTINEL))
        .doc("2.0.0", "Unsubscribes from the given channels, or from all channels.")
        .complexity("O(N), N = channels")
        .args(&[CHANNEL.multiple().optional()]),
];

const SUBCOMMANDS: &[CommandSpec] = &[
    server("channels", -2, ServerOp::Pubsub(PubsubOp::Channels))
        .flags(LOOKING)
        .doc("2.8.0", "Lists the channels that have subscribers.")
        .complexity("O(N), N = channels")
        .args(&[PATTERN.optional()]),
    CommandSpec::help("pubsub", "Lists the PUBSUB subcommands.", "6.2.0"),
    server("numpat", 2, ServerOp::Pubsub(PubsubOp::Numpat))
        .flags(LOOKING)
        .doc("2.8.0", "Counts the distinct patterns that have subscribers."),
    server("numsub", -2, ServerOp::Pubsub(PubsubOp::Numsub))
        .flags(LOOKING)
        .doc("2.8.0", "Counts the subscribers of channels.")
        .complexity("O(N), N = channels named")
        .args(&[CHANNEL.multiple().optional()]),
    server("shardchannels", -2, ServerOp::Pubsub(PubsubOp::Shardchannels))
        .flags(LOOKING)
        .doc("7.0.0", "Lists the sharded channels that have subscribers.")
        .complexity("O(N), N = sharded channels")
        .args(&[PATTERN.optional()]),
    server("shardnumsub", -2, ServerOp::Pubsub(PubsubOp::Shardnumsub))
        .flags(LOOKING)
        .doc("7.0.0", "Counts the subscribers of sharded channels.")
        .complexity("O(N), N = sharded channels named")
        .args(&[SHARD_CHANNEL.multiple().optional()]),
];
