//! REPLCONF on the primary: the state of a connection that is, or may become, a replica.

use crate::history::{BranchPoint, FORMER};
use crate::member::MemberIdentity;
use crate::node_command::NodeCommand;
use crate::position::StreamPosition;

/// The address and capabilities that a replica has announced with REPLCONF.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplconfState {
    /// Port it is reached on; 0: it did not say.
    pub port: i64,
    /// Address it is reached on, when that is not the one it connects from.
    pub ip: Option<String>,
    /// True if the replica accepts a snapshot of unknown length.
    pub eof: bool,
    /// True if the replica understands `+CONTINUE <id>`.
    pub psync2: bool,
    /// True for Valkey 9 or later, which has its own format for expiries of hash fields.
    pub valkey: bool,
    /// True if the replica sent PSYNC, which gets a reply; SYNC does not.
    pub psync: bool,
    /// True if the replica wants a snapshot and no stream (`redis-cli --rdb`).
    pub rdb_only: bool,
    /// The snapshot shall hold functions only, no data.
    pub functions_only: bool,
    /// The process of a deployment it was accepted as.
    pub member: Option<MemberIdentity>,
    /// The history of a member that can be rewound.
    pub history: Vec<BranchPoint>,
    /// The position from which a member asks to resume or to be rewound.
    pub position: Option<StreamPosition>,
}

/// The action that a valid REPLCONF requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplconfAction {
    /// Nothing but an OK.
    Ok,
    /// Nothing at all: acknowledgements are not answered.
    Ack {
        /// Offset applied.
        offset: u64,
        /// Offset on disk, if it said one.
        on_disk: Option<u64>,
        /// The offset that a member has received, and will apply before it leads.
        received: u64,
    },
    /// The peer wants to hear our acknowledgement; no answer either.
    GetAck,
    /// To be accepted as a process of our deployment.
    Member(MemberIdentity),
}

/// An error in the arguments of REPLCONF.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplconfError {
    /// Not pairs.
    #[error("ERR syntax error")]
    Syntax,
    /// A number that is none.
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    /// Neither 0 nor 1.
    #[error("ERR value is out of range, value must between 0 and 1")]
    NotABit,
    /// The address is none.
    #[error("ERR REPLCONF ip-address provided by replica instance is too long: {0} bytes")]
    LongAddress(usize),
    /// Something other than functions shall be filtered.
    #[error("ERR Unsupported rdb-filter-only option: {0}")]
    Filter(String),
    /// An option of another kind of peer.
    #[error("ERR Unrecognized REPLCONF option: {0}")]
    Unknown(String),
}

/// Longest address a replica may announce, bytes.
const ADDRESS_MAX: usize = 255;

impl ReplconfState {
    /// Takes over the pairs after the word REPLCONF. Pairs before a wrong one count.
    ///
    /// # Errors
    /// With the answer Redis gives.
    pub fn replconf(&mut self, words: &[&[u8]]) -> Result<ReplconfAction, ReplconfError> {
        if !words.len().is_multiple_of(2) {
            return Err(ReplconfError::Syntax);
        }
        if let Ok(Some((NodeCommand::Member, first))) = NodeCommand::parse(words) {
            return MemberIdentity::parse(&words[first..])
                .map(ReplconfAction::Member)
                .ok_or(ReplconfError::Syntax);
        }
        for pair in words.as_chunks::<2>().0 {
            match pair[0].to_ascii_lowercase().as_slice() {
                b"listening-port" => self.port = integer(pair[1]).ok_or(ReplconfError::NotAnInteger)?,
                b"ip-address" => self.ip = address(pair[1])?,
                b"capa" => self.capability(pair[1]),
                b"version" => self.valkey = major(pair[1]) >= VALKEY_FROM,
                b"rdb-only" => self.rdb_only = bit(pair[1])?,
                b"rdb-filter-only" => self.filter(pair[1])?,
                b"ack" => return Ok(acknowledgement(words)),
                b"getack" => return Ok(ReplconfAction::GetAck),
                _ => return Err(ReplconfError::Unknown(String::from_utf8_lossy(pair[0]).into_owned())),
            }
        }
        Ok(ReplconfAction::Ok)
    }

    /// Capabilities of later versions are accepted and not used.
    fn capability(&mut self, name: &[u8]) {
        self.history.extend(BranchPoint::parse(name).filter(|_| self.history.len() <= FORMER));
        self.position = StreamPosition::parse_named(name).or(self.position);
        self.eof |= name.eq_ignore_ascii_case(b"eof");
        self.psync2 |= name.eq_ignore_ascii_case(b"psync2");
    }

    fn filter(&mut self, names: &[u8]) -> Result<(), ReplconfError> {
        self.functions_only = false;
        for name in names.split(|byte| *byte == b' ').filter(|name| !name.is_empty()) {
            if !name.eq_ignore_ascii_case(b"functions") {
                return Err(ReplconfError::Filter(String::from_utf8_lossy(name).into_owned()));
            }
            self.functions_only = true;
        }
        Ok(())
    }
}

/// Redis does not say its version; Valkey does, and has its own format from here on.
const VALKEY_FROM: u32 = 9;

/// The first number of a version.
fn major(version: &[u8]) -> u32 {
    let first = version.split(|byte| *byte == b'.').next().unwrap_or_default();
    std::str::from_utf8(first).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn integer(word: &[u8]) -> Option<i64> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

fn bit(word: &[u8]) -> Result<bool, ReplconfError> {
    match integer(word) {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        Some(_) => Err(ReplconfError::NotABit),
        None => Err(ReplconfError::NotAnInteger),
    }
}

fn address(word: &[u8]) -> Result<Option<String>, ReplconfError> {
    if word.len() > ADDRESS_MAX {
        return Err(ReplconfError::LongAddress(word.len()));
    }
    Ok(Some(String::from_utf8_lossy(word).into_owned()).filter(|ip| !ip.is_empty()))
}

/// Parses `ACK offset [FACK offset] [RECEIVED offset]`. An invalid number is ignored, as in Redis.
fn acknowledgement(words: &[&[u8]]) -> ReplconfAction {
    let number = |name: &[u8]| {
        let pair = words.as_chunks::<2>().0.iter().find(|pair| pair[0].eq_ignore_ascii_case(name))?;
        u64::try_from(integer(pair[1])?).ok()
    };
    let offset = number(b"ack").unwrap_or(0);
    ReplconfAction::Ack {
        offset,
        on_disk: number(b"fack"),
        received: offset.max(number(b"received").unwrap_or(0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(peer: &mut ReplconfState, line: &str) -> Result<ReplconfAction, String> {
        let words: Vec<&[u8]> = line.split(' ').filter(|word| !word.is_empty()).map(str::as_bytes).collect();
        peer.replconf(&words).map_err(|error| error.to_string())
    }

    #[test]
    fn a_replica_introduces_itself() {
        let mut peer = ReplconfState::default();
        assert_eq!(ask(&mut peer, "listening-port 7000"), Ok(ReplconfAction::Ok));
        assert_eq!(ask(&mut peer, "ip-address 10.0.0.9"), Ok(ReplconfAction::Ok));
        assert_eq!(ask(&mut peer, "capa eof CAPA psync2 capa later"), Ok(ReplconfAction::Ok));
        assert_eq!(ask(&mut peer, ""), Ok(ReplconfAction::Ok));
        let expected = ReplconfState {
            port: 7000,
            ip: Some("10.0.0.9".into()),
            eof: true,
            psync2: true,
            ..ReplconfState::default()
        };
        assert_eq!(peer, expected);
        assert_eq!(
            ask(&mut peer, "ACK 17"),
            Ok(ReplconfAction::Ack { offset: 17, on_disk: None, received: 17 })
        );
        assert_eq!(
            ask(&mut peer, "ack 17 fack 12"),
            Ok(ReplconfAction::Ack { offset: 17, on_disk: Some(12), received: 17 })
        );
        assert_eq!(
            ask(&mut peer, "ack x"),
            Ok(ReplconfAction::Ack { offset: 0, on_disk: None, received: 0 })
        );
        assert_eq!(ask(&mut peer, "getack *"), Ok(ReplconfAction::GetAck));
        assert_eq!((ask(&mut peer, "version 8.1.3"), peer.valkey), (Ok(ReplconfAction::Ok), false));
        assert_eq!((ask(&mut peer, "version 9.1.2"), peer.valkey), (Ok(ReplconfAction::Ok), true));
        assert_eq!(ask(&mut peer, "rdb-only 1"), Ok(ReplconfAction::Ok));
        assert!(peer.rdb_only);
        assert_eq!(ask(&mut peer, "rdb-filter-only functions"), Ok(ReplconfAction::Ok));
        assert!(peer.functions_only);
        let member = MemberIdentity { cluster: 255, shard: 0, epoch: 7, node: 2, incarnation: 3 };
        assert_eq!(ask(&mut peer, "Redoubt 1 Member ff 0 7 2 3"), Ok(ReplconfAction::Member(member)));
        assert_eq!(peer.member, None, "it has to be accepted first");
        assert_eq!(ask(&mut peer, "redoubt 1 member ff 0 7 2 x"), Err("ERR syntax error".into()));
    }

    #[test]
    fn errors_are_those_of_redis() {
        let mut peer = ReplconfState::default();
        let cases = [
            ("a", "ERR syntax error"),
            ("a b", "ERR Unrecognized REPLCONF option: a"),
            ("a b c", "ERR syntax error"),
            ("listening-port x", "ERR value is not an integer or out of range"),
            ("rdb-only 2", "ERR value is out of range, value must between 0 and 1"),
            ("rdb-filter-only foo", "ERR Unsupported rdb-filter-only option: foo"),
        ];
        for (line, error) in cases {
            assert_eq!(ask(&mut peer, line), Err(error.to_owned()), "{line}");
        }
        assert_eq!(ask(&mut peer, &format!("ip-address {}", "x".repeat(300))).map_err(|e| e.len()), Err(75));
    }
}
