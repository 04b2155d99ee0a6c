//! The primaries of a cluster: keys are read from all of them, and each is written to the one that has its slot. A server that is no cluster
//! is its only primary.

use crate::connection::RemoteServer;
use redoubt_client::remote::{slot_of, text};
use redoubt_config::host_and_port;
use std::collections::{BTreeMap, BTreeSet};

/// Most redirections that are followed for one key.
pub(super) const TRIES_MAX: u32 = 20;

/// Returns all primaries of a cluster that have slots, or the server itself if it is no cluster.
pub(crate) fn primaries(server: &mut RemoteServer) -> Result<Vec<RemoteServer>, String> {
    Ok(shards(server)?.into_iter().map(|(primary, _)| primary).collect())
}

/// The primary of one shard of a cluster in a migration, and the ranges of its slots.
pub(super) type RemoteShard = (RemoteServer, Vec<(u16, u16)>);

/// Returns the shards of a cluster with their ranges of slots.
pub(crate) fn shards(server: &mut RemoteServer) -> Result<Vec<RemoteShard>, String> {
    if !server.is_cluster()? {
        return Ok(vec![(server.reopened(), vec![(0, u16::MAX)])]);
    }
    let (host, _) = server.host_and_port()?;
    let nodes = text(&server.run(&["CLUSTER", "NODES"])?);
    let found: Vec<_> =
        nodes.lines().filter_map(|line| Some((server.at(primary(line, &host)?), slots(line)))).collect();
    if found.is_empty() { Err(format!("no node of the cluster at {host} has slots")) } else { Ok(found) }
}

/// The owners of the slots of a cluster at one moment.
pub(crate) struct SlotLayout {
    /// The slots of each shard.
    pub(crate) owners: BTreeSet<Vec<(u16, u16)>>,
    /// A primary that is giving slots away, so that their keys are on two nodes.
    pub(crate) giver: Option<RemoteServer>,
}

impl SlotLayout {
    pub(crate) fn read(server: &mut RemoteServer) -> Result<SlotLayout, String> {
        let (is_cluster, mut layout) =
            (server.is_cluster()?, SlotLayout { owners: BTreeSet::new(), giver: None });
        for (mut primary, slots) in shards(server)? {
            // A node shows only its own migrations.
            if is_cluster && text(&primary.run(&["CLUSTER", "NODES"])?).contains("->-") {
                layout.giver = Some(primary);
            }
            layout.owners.insert(slots);
        }
        Ok(layout)
    }
}

/// Fails if a slot of a cluster is being migrated. Otherwise returns the slots of each shard.
pub(crate) fn refuse_moving_slots(server: &mut RemoteServer) -> Result<BTreeSet<Vec<(u16, u16)>>, String> {
    match SlotLayout::read(server)? {
        SlotLayout { giver: Some(giver), .. } => {
            Err(format!("slots are moving away from {}: try again when they have arrived", giver.shown()))
        }
        SlotLayout { owners, .. } => Ok(owners),
    }
}

/// Selects a database.
pub(super) fn select(client: &mut RemoteServer, db: u32) -> Result<(), String> {
    client.order(&["SELECT", &db.to_string()]).map_err(|error| format!("database {db}: {error}"))
}

/// Returns the slot ranges in a line of CLUSTER NODES.
fn slots(line: &str) -> Vec<(u16, u16)> {
    let range = |word: &str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    line.split(' ').skip(8).filter_map(range).collect()
}

/// Returns the address of a primary with slots from its line in CLUSTER NODES: `id host:port@bus[,name] flags primary
/// ping pong epoch state slots...`
fn primary(line: &str, asked: &str) -> Option<(String, u16)> {
    let words: Vec<&str> = line.split(' ').collect();
    let is_primary = words.get(2)?.split(',').any(|flag| flag == "master");
    let (host, port) = host_and_port(words[1].split('@').next()?)?;
    // A node does not always know its own address.
    let host = if host.is_empty() { asked.to_owned() } else { host };
    (is_primary && words.get(8).is_some_and(|slots| !slots.starts_with('['))).then_some((host, port))
}

/// Connections to the target of a migration; each key goes to the node that owns its slot.
pub(super) struct ClusterWriter<'s> {
    start: &'s RemoteServer,
    addresses: Vec<(String, u16)>,
    clients: Vec<RemoteServer>,
    /// The database of all connections.
    db: u32,
    /// Index of the connection for each slot, as far as learned from MOVED errors.
    owners: BTreeMap<u16, usize>,
}

impl ClusterWriter<'_> {
    pub(super) fn new(start: &RemoteServer) -> Result<ClusterWriter<'_>, String> {
        let (addresses, clients) = (vec![start.host_and_port()?], vec![start.open()?]);
        Ok(ClusterWriter { start, addresses, clients, db: 0, owners: BTreeMap::new() })
    }

    /// Returns the index of the connection to the node that owns the key's slot, or 0 if the owner is not known yet.
    pub(super) fn connection_of(&self, key: &[u8]) -> usize {
        self.owners.get(&slot_of(key)).copied().unwrap_or(0)
    }

    /// Selects a database on all connections, also on those that are opened later. Replaces those that have been idle. No reply may be
    /// outstanding.
    pub(super) fn select(&mut self, db: u32) -> Result<(), String> {
        let is_other = std::mem::replace(&mut self.db, db) != db;
        for client in self.clients.iter_mut().filter(|client| is_other || client.may_be_closed()) {
            if client.may_be_closed() {
                *client = client.open()?;
            }
            select(client, db)?;
        }
        Ok(())
    }

    pub(super) fn client(&mut self, number: usize) -> &mut RemoteServer {
        &mut self.clients[number]
    }

    /// Records the slot's new owner from a `MOVED slot host:port` error, connecting to it if needed. False for any
    /// other error.
    pub(super) fn learn(&mut self, error: &str) -> Result<bool, String> {
        let Some((slot, address)) = error.strip_prefix("MOVED ").and_then(|rest| rest.split_once(' ')) else {
            return Ok(false);
        };
        let (Ok(slot), Some((host, port))) = (slot.parse(), host_and_port(address)) else { return Ok(false) };
        let host = if host.is_empty() { self.addresses[0].0.clone() } else { host };
        let address = (host, port);
        let number = match self.addresses.iter().position(|known| *known == address) {
            Some(number) => number,
            None => {
                let mut client = self.start.at(address.clone()).open()?;
                select(&mut client, self.db)?;
                self.clients.push(client);
                self.addresses.push(address);
                self.addresses.len() - 1
            }
        };
        self.owners.insert(slot, number);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primaries_with_slots_are_found() {
        let found = |rest: &str| primary(&format!("07c3 {rest}"), "asked");
        let at = |host: &str| Some((host.to_owned(), 7000));
        assert_eq!(found("10.0.0.1:7000@17000,name master - 0 0 1 connected 0-5460"), at("10.0.0.1"));
        assert_eq!(found(":7000@17000 myself,master - 0 0 1 connected 0-1 5"), at("asked"));
        assert_eq!(slots("id a:1@2 master - 0 0 1 connected 0-5 7 [8->-x]"), [(0, 5), (7, 7)]);
        assert_eq!(found("10.0.0.1:7000@17000 slave 07c4 0 0 1 connected"), None);
        assert_eq!(found("10.0.0.1:7000@17000 master - 0 0 1 connected"), None);
        assert_eq!(found("10.0.0.1:7000@17000 master - 0 0 1 connected [5->-07c4]"), None);
    }
}
