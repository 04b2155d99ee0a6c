//! The one private command between the nodes of a deployment:
//!
//! ```text
//! REPLCONF redoubt <version> <verb> <argument>...
//! ```
//!
//! Version 0 is written `REPLCONF redoubt-<verb> <argument>...`, with the same arguments. Nodes of ac13d391 send that while a
//! member is silent.

/// The word after REPLCONF.
const OPTION: &str = "redoubt";
/// Version 1, as it is written.
const VERSION: &str = "1";

/// The subcommand of the private command that the nodes of a deployment send each other for replication, forwarding,
/// pub/sub and slot migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    /// A replica introduces itself: see [`MemberIdentity`](crate::Member).
    Member,
    /// `<deployment>`: the connection carries commands that another node forwards.
    Forward,
    /// `<name>`: the following commands are those of a user whom the sender has authenticated.
    User,
    /// `timeout|error`: CLIENT UNBLOCK for the forwarded command that is blocked.
    Unblock,
    /// `<deployment>`: the connection carries messages that were published in another shard, or outside of a cluster those
    /// for a witness.
    Messages,
    /// The connection carries slots that migrate: their keys, and the commands that change them.
    SlotStream,
    /// The migration of these slots is over.
    SlotsEnd,
    /// `<database> <digest> <count> <key>...`: fails unless these migrating keys have this digest. Of the first `count`
    /// the content is compared, and of the others the length.
    SlotsDigest,
    /// `<keys>`: fails unless the migrating slots have this many keys. The receiver then keeps them until it knows their
    /// owner.
    SlotsSeal,
    /// `<shard> <epoch> <slot>`: fails unless the receiver is the primary of that epoch, has the slot and is not handing it
    /// over.
    SlotsKept,
    /// `<deployment>`: after the reply, the connection carries channels, each of which is a connection of the sender.
    Channels,
    /// `<deployment> [<node> [<kind> <name> <count>]...]`: the numbers of the sender's subscribers.
    Subscribers,
    /// `<deployment> <subcommand> <argument>...`: CLIENT LIST, KILL or UNBLOCK for the receiver's own clients.
    Client,
    /// `<deployment>`: answered with the index up to which the Raft log is in effect on the receiver.
    InEffect,
    /// `<deployment> lru|lfu <report>`: the idle times or frequencies of keys on the primary.
    KeyUse,
    /// `<deployment>`: answered with `<node> <port>`, the port at which clients reach the receiver as a Sentinel.
    SentinelPort,
    /// `<branch point> <databases> <key>...`: in place of PSYNC, from a member that has changed these keys since that point. Answered
    /// with `+REWIND`, a patch in the framing of a snapshot, and the stream.
    Rewind,
    /// `<deployment> <request>`: one step of a primary's comparison with this replica.
    Compare,
    /// `[<deployment>]`: compares the copies of the receiver's shard. Without the argument it is an operator's request for all shards.
    Verify,
    /// `<deployment>`: answered with `<bytes of data> <bytes that the data may grow to>`.
    Room,
    /// `<deployment>`: answered with whether the receiver stops, and with what its orchestrator has last said.
    Workload,
    /// `<deployment> <shard> <epoch> [<offset>]`: the receiver, a node of that shard in that epoch, is to have its log in its files up
    /// to there, or up to its present end. Answered with `stored`, `pending` or `volatile`, and the offset.
    Store,
    /// `<deployment>`: after the reply, the connection is a link. Unlike channels, its sessions share its login.
    Link,
    /// `<deployment> <client> find|begin|end|all|keys [<key>...]`: invalidations for a client of the receiver. `find` is answered
    /// with the receiver's id or an empty string, and the others with 0 if the client has gone.
    Redirect,
    /// `<deployment> <milliseconds>`: messages that were published until so long ago may not have reached the receiver.
    Gap,
}

/// Each verb with its option in version 0.
const VERBS: [(NodeCommand, &str); 25] = [
    (NodeCommand::Member, "redoubt-member"),
    (NodeCommand::Forward, "redoubt-relay"),
    (NodeCommand::User, "redoubt-user"),
    (NodeCommand::Unblock, "redoubt-unblock"),
    (NodeCommand::Messages, "redoubt-messages"),
    (NodeCommand::SlotStream, "redoubt-slot-stream"),
    (NodeCommand::SlotsEnd, "redoubt-slots-end"),
    (NodeCommand::SlotsDigest, "redoubt-slots-digest"),
    (NodeCommand::SlotsSeal, "redoubt-slots-seal"),
    (NodeCommand::SlotsKept, "redoubt-slots-kept"),
    (NodeCommand::Channels, "redoubt-channels"),
    (NodeCommand::Subscribers, "redoubt-subscribers"),
    (NodeCommand::Client, "redoubt-client"),
    (NodeCommand::InEffect, "redoubt-in-effect"),
    (NodeCommand::KeyUse, "redoubt-key-use"),
    (NodeCommand::SentinelPort, "redoubt-sentinel-port"),
    (NodeCommand::Rewind, "redoubt-rewind"),
    (NodeCommand::Compare, "redoubt-compare"),
    (NodeCommand::Verify, "redoubt-verify"),
    (NodeCommand::Room, "redoubt-room"),
    (NodeCommand::Workload, "redoubt-workload"),
    (NodeCommand::Store, "redoubt-store"),
    (NodeCommand::Link, "redoubt-link"),
    (NodeCommand::Redirect, "redoubt-redirect"),
    (NodeCommand::Gap, "redoubt-gap"),
];

/// Error for a command between nodes whose version or verb this program does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR unknown version or verb of REPLCONF {OPTION}: this node speaks version {VERSION}")]
pub struct UnknownNodeCommand;

fn verb_of(option: &str) -> &[u8] {
    &option.as_bytes()[OPTION.len() + 1..]
}

impl NodeCommand {
    /// The version that this program sends.
    pub const VERSION: &str = VERSION;

    /// Returns the name of every verb in version 0, from which the other versions' names follow.
    pub fn options() -> impl Iterator<Item = &'static str> {
        VERBS.iter().map(|(_, option)| *option)
    }

    /// Returns the whole request.
    pub fn request<'a>(self, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
        [&[b"REPLCONF", OPTION.as_bytes(), VERSION.as_bytes(), verb_of(VERBS[self as usize].1)], arguments]
            .concat()
    }

    /// Returns the whole request in version 0, for a receiver that compares bytes.
    pub fn request_v0<'a>(self, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
        [&[b"REPLCONF", VERBS[self as usize].1.as_bytes()], arguments].concat()
    }

    /// Reads the words that follow REPLCONF. Returns the verb and the index of its first argument, or nothing for an
    /// option of Redis.
    ///
    /// # Errors
    /// When the version or the verb is unknown.
    pub fn parse(words: &[&[u8]]) -> Result<Option<(NodeCommand, usize)>, UnknownNodeCommand> {
        let is = |at: usize, name: &[u8]| words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name));
        if !is(0, OPTION.as_bytes()) {
            return Ok(VERBS.iter().find(|(_, option)| is(0, option.as_bytes())).map(|(verb, _)| (*verb, 1)));
        }
        let found = VERBS.iter().find(|(_, option)| is(1, VERSION.as_bytes()) && is(2, verb_of(option)));
        found.map(|(verb, _)| Some((*verb, 3))).ok_or(UnknownNodeCommand)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_read_as_they_are_written() {
        assert_eq!(NodeCommand::User.request(&[b"app"]).join(&b' '), b"REPLCONF redoubt 1 user app");
        for (verb, option) in VERBS {
            for words in [vec![option.as_bytes(), b"x"], verb.request(&[b"x"]).split_off(1)] {
                assert_eq!(NodeCommand::parse(&words), Ok(Some((verb, words.len() - 1))));
            }
        }
    }

    #[test]
    fn later_versions_are_refused() {
        let parse = |line: &str| NodeCommand::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        for line in ["redoubt", "redoubt 1", "redoubt 2 user app", "redoubt 1 other"] {
            assert_eq!(parse(line), Err(UnknownNodeCommand), "{line}");
        }
        assert_eq!(parse("ack 1"), Ok(None));
    }
}
