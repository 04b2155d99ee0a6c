//! The facts that a node adds to its proof in the handshake. They are numbered fields, so that a later program can add some.

use super::databases::DatabaseCounts;
use super::file_age::WriteCount;
use crate::codec;
use crate::storage::LogTail;
use redoubt_ha::admission::DeploymentName;
use serde::{Deserialize, Serialize, de, ser};
use std::net::SocketAddr;

/// The origin of the address with which a node introduces itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum AddressStatus {
    /// Its settings name the address. Nobody checks it.
    #[default]
    Set,
    /// The node has chosen the address, and waits for a call there.
    Offered,
    /// Another node has reached it there.
    Reached,
}

/// The reason for a connection, with the address that the caller has dialled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CallPurpose {
    /// The sender is the called node.
    #[default]
    Unknown,
    /// Frames follow.
    Link(SocketAddr),
    /// The caller checks the address, and closes the connection.
    Probe(SocketAddr),
    /// As `Probe`, after the caller has not found the node at the address that it offers.
    Correction { found: SocketAddr, missed: Option<SocketAddr> },
}

impl CallPurpose {
    pub(super) fn is_probe(self) -> bool {
        matches!(self, CallPurpose::Probe(_) | CallPurpose::Correction { .. })
    }
}

/// A node's deployment, settings and address, as it tells them to a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) name: DeploymentName,
    /// A random number that tells this process from one in a copy of its folder.
    pub(super) process: u64,
    /// The settings that must be equal on all nodes that have them, with their values.
    pub(super) shape: Vec<(String, String)>,
    pub(super) address: AddressStatus,
    pub(super) purpose: CallPurpose,
    /// The end of the node's log; empty if it knows that its file is outdated.
    pub(super) log: LogTail,
    /// The highest count of writes that the node remembers of the peer.
    pub(super) remembered: Option<WriteCount>,
    /// `None` from a witness.
    pub(super) databases: Option<DatabaseCounts>,
}

impl Greeting {
    /// Describes the first setting in which the two nodes do not fit together.
    pub(super) fn difference(&self, other: &Greeting) -> Option<String> {
        let unequal = self.shape.iter().find_map(|(name, here)| {
            let (_, there) = other.shape.iter().find(|(theirs, value)| theirs == name && value != here)?;
            let there = there.escape_debug();
            Some(format!("'{name}' is {there} there and {here} here. All nodes must have the same value"))
        });
        unequal.or_else(|| self.databases.as_ref()?.lack(other.databases.as_ref()?))
    }
}

impl Serialize for Greeting {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Greeting { name, process, shape, address, purpose, log, remembered, databases } = self;
        let values = [
            codec::encode_field(&name.name),
            codec::encode_field(&name.identity),
            codec::encode_field(&Some(process)),
            codec::encode_field(shape),
            codec::encode_field(address),
            codec::encode_field(purpose),
            codec::encode_field(log),
            codec::encode_field(remembered),
            codec::encode_field(databases),
        ];
        let values: Vec<_> = values.into_iter().collect::<Result<_, _>>().map_err(ser::Error::custom)?;
        Vec::from_iter((1u16..).zip(values)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Greeting {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Greeting, D::Error> {
        fn field<T: de::DeserializeOwned + Default, E: de::Error>(
            all: &[(u16, Vec<u8>)],
            number: u16,
        ) -> Result<T, E> {
            let found = all.iter().find(|(known, _)| *known == number);
            found.map_or_else(|| Ok(T::default()), |(_, bytes)| codec::decode_field(bytes).map_err(E::custom))
        }
        let all = Vec::<(u16, Vec<u8>)>::deserialize(deserializer)?;
        Ok(Greeting {
            databases: field(&all, 9)?,
            name: DeploymentName { name: field(&all, 1)?, identity: field(&all, 2)? },
            process: field::<Option<_>, _>(&all, 3)?.ok_or_else(|| de::Error::missing_field("process"))?,
            shape: field(&all, 4)?,
            address: field(&all, 5)?,
            purpose: field(&all, 6)?,
            log: field(&all, 7)?,
            remembered: field(&all, 8)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::RecordKind;

    fn read_as<T: de::DeserializeOwned>(value: &impl Serialize) -> T {
        codec::decode(RecordKind::Handshake, &codec::encode(RecordKind::Handshake, value).unwrap()).unwrap()
    }

    #[test]
    fn a_greeting_is_read_as_it_is_written() {
        let name = DeploymentName { name: "a".into(), identity: "b".into() };
        let greeting = Greeting {
            name,
            process: 7,
            shape: vec![("cluster-enabled".into(), "no".into())],
            databases: Some(DatabaseCounts { setting: "databases".into(), all: 16, used: 3 }),
            address: AddressStatus::Reached,
            purpose: CallPurpose::Link("[::1]:1".parse().unwrap()),
            log: LogTail::default(),
            remembered: Some(WriteCount { process: 1, writes: 2 }),
        };
        assert_eq!(read_as::<Greeting>(&greeting), greeting);
    }
}
