//! Identification between members of a deployment: before PSYNC a replica names its deployment, shard and epoch, and
//! the primary confirms them.
//!
//! ```text
//! REPLCONF redoubt 1 member <cluster> <shard> <epoch> <node> <incarnation>
//! +MEMBER <cluster> <shard> <epoch> <node> <incarnation>
//! ```
//!
//! The cluster is written in hexadecimal, the rest in decimal digits; the answer is about the primary. Only who was told to
//! follow in a deployment sends it, so nobody else need know it; who does not confirm is not followed.

use std::fmt;

/// Prefix of a primary's confirmation.
const CONFIRMED: &str = "+MEMBER";
/// Prefix of the error that tells a member that it needs a full resync, which it has not asked for.
pub const RESYNC: &str = "RESYNC";

/// The identity that members of a deployment exchange before PSYNC: deployment, shard and epoch of the stream, and the
/// sender's node and incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The deployment.
    pub cluster: u128,
    /// Its shard.
    pub shard: u64,
    /// The epoch that is led or followed.
    pub epoch: u64,
    /// The node.
    pub node: u64,
    /// The node's incarnation.
    pub incarnation: u64,
}

/// The reason why two members do not share a replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberMismatch {
    /// Another cluster id.
    #[error("another deployment")]
    Cluster,
    /// The same deployment, another shard.
    #[error("another shard: {theirs}, here it is {ours}")]
    Shard {
        /// The peer's value.
        theirs: u64,
        /// Our own.
        ours: u64,
    },
    /// Another epoch.
    #[error("another epoch: {theirs}, here it is {ours}")]
    Epoch {
        /// The peer's value.
        theirs: u64,
        /// Our own.
        ours: u64,
    },
    /// No epoch is led here.
    #[error("this node is not the primary")]
    NobodyLeads,
    /// The peer is not a member of a deployment.
    #[error("no member of a deployment")]
    NoMember,
}

impl fmt::Display for MemberIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemberIdentity { cluster, shard, epoch, node, incarnation } = self;
        write!(f, "{cluster:032x} {shard} {epoch} {node} {incarnation}")
    }
}

impl MemberIdentity {
    /// From the arguments of the command; none if they are not what it takes.
    pub fn parse(words: &[&[u8]]) -> Option<MemberIdentity> {
        let [cluster, shard, epoch, node, incarnation] = words else { return None };
        let text = std::str::from_utf8(cluster).ok()?;
        let digits = (1..=32).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        Some(MemberIdentity {
            cluster: u128::from_str_radix(text, 16).ok().filter(|_| digits)?,
            shard: number(shard)?,
            epoch: number(epoch)?,
            node: number(node)?,
            incarnation: number(incarnation)?,
        })
    }

    /// Checks that `other` has the same deployment, shard and epoch.
    ///
    /// # Errors
    /// When it does not.
    pub fn same_stream(&self, other: &MemberIdentity) -> Result<(), MemberMismatch> {
        if self.cluster != other.cluster {
            Err(MemberMismatch::Cluster)
        } else if self.shard != other.shard {
            Err(MemberMismatch::Shard { theirs: other.shard, ours: self.shard })
        } else if self.epoch != other.epoch {
            Err(MemberMismatch::Epoch { theirs: other.epoch, ours: self.epoch })
        } else {
            Ok(())
        }
    }

    /// Returns the reply line with which a primary confirms this identity to a replica.
    pub fn confirmation(&self) -> String {
        format!("{CONFIRMED} {self}\r\n")
    }

    /// Parses the primary's identity from its confirmation.
    pub(crate) fn confirmed(line: &[u8]) -> Option<MemberIdentity> {
        let words = line.strip_prefix(CONFIRMED.as_bytes())?.strip_prefix(b" ")?;
        MemberIdentity::parse(&words.split(|byte| *byte == b' ').collect::<Vec<_>>())
    }
}

fn number(word: &[u8]) -> Option<u64> {
    let digits = word.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(word).ok()?.parse().ok().filter(|_| digits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MEMBER: MemberIdentity =
        MemberIdentity { cluster: 0xabc, shard: 1, epoch: 2, node: 3, incarnation: 4 };

    fn parse(text: &str) -> Option<MemberIdentity> {
        MemberIdentity::parse(&text.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn only_what_was_written_is_read() {
        assert_eq!(parse("abc 1 2 3 4"), Some(MEMBER));
        assert_eq!(parse("ABC 1 2 3 4"), Some(MEMBER));
        for wrong in
            ["", "abc 1 2 3", "abc 1 2 3 4 5", "+abc 1 2 3 4", "abc -1 2 3 4", "abc +1 2 3 4", "xyz 1 2 3 4"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        assert_eq!(parse(&format!("{} 1 2 3 4", "a".repeat(33))), None);
        assert_eq!(MemberIdentity::confirmed(b"+OK"), None);
        assert_eq!(MemberIdentity::confirmed(b"+MEMBER"), None);
    }

    #[test]
    fn strangers_are_told_what_differs() {
        let with = |change: fn(&mut MemberIdentity)| {
            let mut other = MEMBER;
            change(&mut other);
            MEMBER.same_stream(&other)
        };
        assert_eq!(with(|other| (other.node, other.incarnation) = (7, 8)), Ok(()));
        assert_eq!(with(|other| other.cluster = 1), Err(MemberMismatch::Cluster));
        assert_eq!(with(|other| other.shard = 5), Err(MemberMismatch::Shard { theirs: 5, ours: 1 }));
        assert_eq!(with(|other| other.epoch = 1), Err(MemberMismatch::Epoch { theirs: 1, ours: 2 }));
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(cluster: u128, shard: u64, epoch: u64, node: u64, incarnation: u64) {
            let member = MemberIdentity { cluster, shard, epoch, node, incarnation };
            prop_assert_eq!(parse(&member.to_string()), Some(member));
            let line = member.confirmation();
            prop_assert_eq!(MemberIdentity::confirmed(line.trim_end().as_bytes()), Some(member));
        }
    }
}
