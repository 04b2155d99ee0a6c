//! The two sides of a drawn migration: their processes, and what they hold.

use super::draws::{SideDraw, SideShape};
use fastrand::Rng;
use redoubt_tests::cluster::ReferenceCluster;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::random::state::{self, KeyspaceDump};
use redoubt_tests::replication::{FlakyProxy, follow};
use redoubt_tests::sentinel::RealSentinel;
use redoubt_tests::wait::{field_in, until, until_some};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

const DURABLE: [(&str, &str); 3] =
    [("appendonly", "yes"), ("appendfsync", "always"), ("repl-diskless-sync-delay", "0")];

enum SideServers {
    Single(Box<TestServer>),
    Nodes(TestDeployment),
    RedisCluster(ReferenceCluster),
}

/// The keys of a side, and the times at which fields of its hashes expire, by database, key and field.
pub(super) type SideData = (KeyspaceDump, BTreeMap<(u32, Vec<u8>, String), i64>);

/// The old or the new side.
pub(super) struct Side {
    pub(super) draw: SideDraw,
    servers: SideServers,
    replica: Option<TestServer>,
    sentinels: Vec<RealSentinel>,
    balancer: Option<FlakyProxy>,
    /// One node of each shard.
    shards: Vec<SocketAddr>,
}

impl Side {
    /// Starts a side. `None` if its server is not on this machine.
    pub(super) fn start(draw: SideDraw, rng: &mut Rng) -> Option<Side> {
        let servers = match (draw.shape, draw.kind) {
            (SideShape::Single, _) => SideServers::Single(Box::new(single(&draw)?)),
            (SideShape::ThreeNodes, _) => SideServers::Nodes(TestDeployment::on_localhost(&DURABLE)),
            (_, ServerKind::Ours) => SideServers::Nodes(TestDeployment::start_cluster(2, 0, &DURABLE)),
            _ => SideServers::RedisCluster(ReferenceCluster::start(3)?),
        };
        let shards = match &servers {
            SideServers::Single(server) => vec![server.address()],
            SideServers::Nodes(all) if all.nodes.len() == 3 => vec![all.nodes[rng.usize(..3)].address()],
            SideServers::Nodes(all) => all.nodes.iter().map(|node| node.address()).collect(),
            SideServers::RedisCluster(all) => {
                all.clients().iter().map(|client| client.stream().peer_addr().unwrap()).collect()
            }
        };
        let mut side = Side { draw, servers, shards, replica: None, sentinels: Vec::new(), balancer: None };
        for mut client in side.clients() {
            harden(&draw, &mut client);
            client.line("FLUSHALL");
        }
        if draw.has_replica {
            let replica = side.replica.insert(single(&draw)?);
            harden(&draw, &mut replica.client());
            follow(replica, side.shards[0].port());
        }
        side.start_sentinels()?;
        match &side.servers {
            SideServers::Single(server) if draw.is_unwritable => block(&server.dir.join("redis.conf")),
            SideServers::Nodes(all) if draw.has_balancer => {
                // The primary gets few of the connections, as when it has the most clients.
                let turns = [1, 2, 1, 2, 1, 2, 1, 2, 1, 2, 0].map(|step| (all.primary() + step) % 3);
                side.balancer = Some(FlakyProxy::start_in_turn(turns.map(|at| all.nodes[at].port).into()));
            }
            _ => {}
        }
        Some(side)
    }

    fn start_sentinels(&mut self) -> Option<()> {
        let (count, rights) = (self.draw.sentinels, self.draw.sentinel_rights);
        for _ in 0..count {
            let sentinel = RealSentinel::start(self.shards[0].port())?;
            // A busy machine must not start a failover.
            sentinel.client().run("SENTINEL SET mymaster down-after-milliseconds 60000");
            self.sentinels.push(sentinel);
        }
        for sentinel in &self.sentinels {
            let mut client = sentinel.client();
            until("the Sentinels know each other and listen at the server", || {
                client.run("SENTINEL SENTINELS mymaster").list().len() == count - 1
                    && self.clients()[0].run("PUBSUB NUMSUB __sentinel__:hello").list()[1].int()
                        == count as i64
            });
            if !rights.is_empty() {
                client.run_all(&[
                    &format!("ACL SETUSER watcher on >own &* {rights}"),
                    "ACL SETUSER default resetpass >other",
                ]);
            }
            if self.draw.is_unwritable {
                block(&sentinel.config_file());
            }
        }
        Some(())
    }

    /// Stops the Sentinels, all of which must have forgotten the server.
    pub(super) fn end_sentinels(&mut self) {
        for sentinel in self.sentinels.drain(..) {
            let mut client = sentinel.client();
            client.line("AUTH other");
            assert_eq!(client.run("SENTINEL MASTERS").list(), [], "a Sentinel still watches the old side");
        }
        self.draw.sentinels = 0;
    }

    /// Returns the port at which the other side may reach this one.
    pub(super) fn port(&self) -> u16 {
        self.balancer.as_ref().map_or(self.shards[0].port(), |balancer| balancer.port)
    }

    /// Returns the words that follow `--from` or `--to`.
    pub(super) fn arguments(&self, names_sentinels: bool) -> Vec<String> {
        let Some(sentinel) = self.sentinels.first().filter(|_| names_sentinels) else {
            return vec![format!("redis://mover:secret@{}:{}", self.shards[0].ip(), self.port())];
        };
        let login =
            ["--user", "watcher", "-a", "own"].into_iter().filter(|_| !self.draw.sentinel_rights.is_empty());
        let address = format!("sentinel://mover:secret@{}/mymaster", sentinel.address);
        [address].into_iter().chain(login.map(String::from)).collect()
    }

    pub(super) fn clients(&self) -> Vec<TestClient> {
        self.shards
            .iter()
            .map(|address| until_some("a connection", || TestClient::connect(*address).ok()))
            .collect()
    }

    /// Returns the port of the server that this side follows.
    pub(super) fn followed_port(&self) -> Option<u16> {
        let mut client = self.clients().remove(0);
        match self.draw.shape {
            SideShape::Single => {
                field_in(&client.run("INFO replication").text(), "master_port")?.parse().ok()
            }
            SideShape::Cluster => None,
            SideShape::ThreeNodes => {
                client.run("CONFIG GET ha-follow").list()[1].text().rsplit(':').next()?.parse().ok()
            }
        }
    }

    /// Kills a single server without Sentinels and starts it again, or the primary of three nodes. False for the other sides.
    pub(super) fn crash(&mut self) -> bool {
        match &mut self.servers {
            SideServers::Single(server) if self.sentinels.is_empty() => {
                let file = self.draw.is_unwritable.then(|| server.dir.join("redis.conf"));
                server.kill();
                file.iter().for_each(|file| unblock(file));
                start_again(server);
                file.iter().for_each(|file| block(file));
            }
            SideServers::Nodes(all) if all.nodes.len() == 3 => {
                let primary = all.primary();
                all.nodes[primary].kill();
                all.nodes[primary].start();
                all.settle();
            }
            _ => return false,
        }
        true
    }

    /// True if a shard runs a write.
    pub(super) fn takes_writes(&self) -> bool {
        self.clients().iter_mut().any(takes_writes)
    }

    /// Waits until the replica has its link, so that its primary lists it.
    pub(super) fn await_replica(&self) {
        until("the replica follows", || {
            self.replica.iter().all(|replica| replica.field("replication", "master_link_status") == "up")
        });
    }

    /// Promotes the replica for a moment, and returns true if it runs a write then. `None` without a replica.
    pub(super) fn replica_would_take_writes(&self) -> Option<bool> {
        let replica = self.replica.as_ref()?;
        replica.client().run("REPLICAOF NO ONE");
        let runs = takes_writes(&mut replica.client());
        follow(replica, self.shards[0].port());
        Some(runs)
    }

    /// Returns the data of all shards.
    pub(super) fn data(&self) -> SideData {
        let read = if self.draw.shape == SideShape::Cluster { state::read_selected } else { state::read };
        let mut data = SideData::default();
        for mut client in self.clients() {
            let keys = until_some("the keys are read", || read(&mut client).ok());
            for (db, key) in keys.keys() {
                client.line(&format!("SELECT {db}"));
                for field in client.call(&[b"HKEYS".as_slice(), key]).elements().unwrap_or_default() {
                    let TestReply::Bulk(name) = &field else { panic!("HKEYS has answered {field}") };
                    let times = client.call(&[b"HPEXPIRETIME".as_slice(), key, b"FIELDS", b"1", name]);
                    let at = times.elements().map(|times| times[0].int()).filter(|at| *at > 0);
                    data.1.extend(at.map(|at| ((*db, key.clone(), field.to_string()), at)));
                }
            }
            data.0.extend(keys);
        }
        data
    }
}

/// True if the server runs a write. The write changes nothing.
fn takes_writes(client: &mut TestClient) -> bool {
    ["{a}", "{b}", "{c}"].iter().any(|tag| !client.line(&format!("SET {tag}none v XX")).is_error())
}

/// Starts a server with a configuration file, in which a command may be renamed.
fn single(draw: &SideDraw) -> Option<TestServer> {
    let mut server = TestServer::start(draw.kind, &DURABLE)?;
    server.kill();
    server.keep_settings();
    if !draw.renamed.is_empty() {
        fs::write(server.dir.join("redis.conf"), format!("rename-command {} hidden\n", draw.renamed))
            .unwrap();
    }
    start_again(&mut server);
    Some(server)
}

fn start_again(server: &mut TestServer) {
    server.start();
    until("the server has started", || server.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
}

fn harden(draw: &SideDraw, client: &mut TestClient) {
    client.run(format!("ACL SETUSER mover on >secret ~* &* +@all {}", draw.forbidden).trim_end());
    let config = if draw.renamed == "CONFIG" { "hidden" } else { "CONFIG" };
    client.run(&format!("{config} SET repl-diskless-sync-delay 0"));
    if draw.shape == SideShape::Single {
        client.run_all(&[&format!("{config} SET {}", draw.odd_setting), &format!("{config} REWRITE")]);
    }
}

/// Makes a file impossible to replace, also for root, as a mount of that one file does.
fn block(file: &Path) {
    fs::rename(file, file.with_extension("kept")).and_then(|()| fs::create_dir(file)).unwrap();
}

fn unblock(file: &Path) {
    fs::remove_dir(file).and_then(|()| fs::rename(file.with_extension("kept"), file)).unwrap();
}
