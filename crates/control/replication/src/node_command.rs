//! The one private command between the nodes of a deployment:
//!
//! ```text
//! REPLCONF redoubt <version> <verb> <argument>...
//! ```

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
    /// `timeout|error`: CLIENT UNBLOCK for the forwarded command that is blocked.
    Unblock,
    /// `<deployment>`: the connection carries messages that were published in another shard.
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
    /// `<deployment> <node> [<kind> <name> <count>]...`: the numbers of the sender's subscribers.
    Subscribers,
    /// `<deployment> <subcommand> <argument>...`: CLIENT LIST, KILL or UNBLOCK for the receiver's own clients.
    /// `<deployment> FATAL <link> <number>`: a call of this forwarded session crashes or hangs the sender.
    Client,
    /// `<deployment> [<setting> <value>]...`: answered with the index up to which the Raft log is in effect on the receiver. Fails if
    /// the receiver could not take these values.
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
    /// `<deployment>`: after the reply, the connection is a link. Its sessions share its login.
    Link,
    /// `<deployment> <client> find|begin|end|all|keys [<key>...]`: invalidations for a client of the receiver. `find` is answered
    /// with the receiver's id or an empty string, and the others with 0 if the client has gone.
    Redirect,
    /// `<deployment> <milliseconds>`: messages that were published until so long ago may not have reached the receiver.
    Gap,
    /// `<inquiry>`: answered with the recorded replies of a lost session. The requests behind them have not run, and never will.
    Outcomes,
    /// Answered with the receiver's shard, and the ranges of slots whose keys it shows. Its WAIT then covers the whole log.
    ShownSlots,
    /// `<deployment> 2|3 <command> <argument>...`: answered with the receiver's part of a call that concerns all nodes, in that protocol.
    Part,
    /// `<deployment> calls|primary-messages|witness-messages|keys`: after the reply, the receiver sends its clients' calls, its shard's messages or its shard's
    /// changed keys.
    Listen,
    /// `<deployment> <node>`: answered with 1 if the receiver has reported all its subscribers to that node, or has none, and with 0
    /// while it does so.
    HasReported,
    /// `<deployment>`: a primary with a lease answers with the epoch and the offset after its last write, once that write is committed.
    Committed,
    /// An operator's question, which is answered with what the removal of the receiver would cost.
    Removal,
    /// `<deployment> <first>-<last>,...`: answered with the part of the receiver's data that these slots have, from 0 to 1.
    Weight,
}

/// The right that the sender of a verb needs. A node has all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VerbRight {
    /// The connection has logged in as a node, and does not act for a user.
    Node,
    /// A node forwards a client on the connection, whatever that client's user may do.
    Forwarder,
    /// Without arguments, a user who may call REPLCONF.
    Operator,
}

/// Each verb with its name, and the right that it needs.
const VERBS: &[(NodeCommand, &str, VerbRight)] = &[
    (NodeCommand::Member, "member", VerbRight::Node),
    (NodeCommand::Unblock, "unblock", VerbRight::Forwarder),
    (NodeCommand::Messages, "messages", VerbRight::Node),
    (NodeCommand::SlotStream, "slot-stream", VerbRight::Node),
    (NodeCommand::SlotsEnd, "slots-end", VerbRight::Node),
    (NodeCommand::SlotsDigest, "slots-digest", VerbRight::Node),
    (NodeCommand::SlotsSeal, "slots-seal", VerbRight::Node),
    (NodeCommand::SlotsKept, "slots-kept", VerbRight::Node),
    (NodeCommand::Subscribers, "subscribers", VerbRight::Node),
    (NodeCommand::Client, "client", VerbRight::Node),
    (NodeCommand::InEffect, "in-effect", VerbRight::Node),
    (NodeCommand::KeyUse, "key-use", VerbRight::Node),
    (NodeCommand::SentinelPort, "sentinel-port", VerbRight::Node),
    (NodeCommand::Rewind, "rewind", VerbRight::Node),
    (NodeCommand::Compare, "compare", VerbRight::Node),
    (NodeCommand::Verify, "verify", VerbRight::Operator),
    (NodeCommand::Room, "room", VerbRight::Node),
    (NodeCommand::Workload, "workload", VerbRight::Node),
    (NodeCommand::Store, "store", VerbRight::Node),
    (NodeCommand::Link, "link", VerbRight::Node),
    (NodeCommand::Redirect, "redirect", VerbRight::Node),
    (NodeCommand::Gap, "gap", VerbRight::Node),
    (NodeCommand::Outcomes, "outcomes", VerbRight::Forwarder),
    (NodeCommand::ShownSlots, "shown-slots", VerbRight::Forwarder),
    (NodeCommand::Part, "part", VerbRight::Node),
    (NodeCommand::Listen, "listen", VerbRight::Node),
    (NodeCommand::HasReported, "has-reported", VerbRight::Node),
    (NodeCommand::Committed, "committed", VerbRight::Node),
    (NodeCommand::Removal, "removal", VerbRight::Operator),
    (NodeCommand::Weight, "weight", VerbRight::Node),
];

/// Error for a command between nodes whose version or verb this program does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR unknown version or verb of REPLCONF {OPTION}: this node speaks version {VERSION}")]
pub struct UnknownNodeCommand;

impl NodeCommand {
    /// The version that this program sends.
    pub const VERSION: &str = VERSION;

    /// Returns the name of every verb.
    pub fn names() -> impl Iterator<Item = &'static str> {
        VERBS.iter().map(|(_, name, _)| *name)
    }

    fn row(self) -> (&'static str, VerbRight) {
        let (_, option, right) = VERBS.iter().find(|(verb, ..)| *verb == self).expect("each verb has a row");
        (option, *right)
    }

    /// True if a connection that has a user's rights may send this verb with these arguments. `is_forwarded`: a node forwards a
    /// client on it. Any other connection has passed the user's ACL rules.
    #[must_use]
    pub fn is_open_to_user(self, arguments: &[&[u8]], is_forwarded: bool) -> bool {
        match self.row().1 {
            VerbRight::Node => false,
            VerbRight::Forwarder => is_forwarded,
            VerbRight::Operator => arguments.is_empty() && !is_forwarded,
        }
    }

    /// Returns the whole request.
    pub fn request<'a>(self, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
        [&[b"REPLCONF", OPTION.as_bytes(), VERSION.as_bytes(), self.row().0.as_bytes()], arguments].concat()
    }

    /// Reads the words that follow REPLCONF. Returns the verb and the index of its first argument, or nothing for an
    /// option of Redis.
    ///
    /// # Errors
    /// When the version or the verb is unknown.
    pub fn parse(words: &[&[u8]]) -> Result<Option<(NodeCommand, usize)>, UnknownNodeCommand> {
        let is = |at: usize, name: &[u8]| words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name));
        if !is(0, OPTION.as_bytes()) {
            return Ok(None);
        }
        let found = VERBS.iter().find(|(_, option, _)| is(1, VERSION.as_bytes()) && is(2, option.as_bytes()));
        found.map(|(verb, ..)| Some((*verb, 3))).ok_or(UnknownNodeCommand)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_verb_is_read_as_it_is_written() {
        assert_eq!(
            NodeCommand::Unblock.request(&[b"error"]).join(&b' '),
            b"REPLCONF redoubt 1 unblock error"
        );
        for &(verb, ..) in VERBS {
            assert_eq!(NodeCommand::parse(&verb.request(&[b"x"])[1..]), Ok(Some((verb, 3))));
        }
    }

    #[test]
    fn later_versions_are_refused() {
        let parse = |line: &str| NodeCommand::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        for line in ["redoubt", "redoubt 1", "redoubt 2 link app", "redoubt 1 other"] {
            assert_eq!(parse(line), Err(UnknownNodeCommand), "{line}");
        }
        assert_eq!([parse("ack 1"), parse("redoubt-link app")], [Ok(None); 2]);
    }
}
