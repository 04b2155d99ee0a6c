//! The two sides of a drawn migration: their shapes, their hardening, and what they hold.

use fastrand::Rng;
use redoubt_tests::cluster::ReferenceCluster;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::random::state::{self, KeyspaceDump};
use redoubt_tests::sentinel::RealSentinel;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::net::SocketAddr;

/// The rights that the user of the tool may lack.
const FORBIDDEN: [&str; 14] = [
    "-config",
    "-config|set",
    "-config|rewrite",
    "-psync",
    "-psync -config",
    "-psync -psubscribe",
    "-replconf",
    "-replicaof",
    "-client",
    "-multi -command -acl",
    "-dump",
    "-restore",
    "-bgrewriteaof",
    "-set",
];
const RENAMED: [&str; 4] = ["CONFIG", "REPLICAOF", "PSYNC", "FLUSHALL"];
const ODD_SETTINGS: [&str; 4] =
    ["replica-read-only no", "min-replicas-max-lag 0", "repl-diskless-sync no", "notify-keyspace-events Elg"];
const DURABLE: [(&str, &str); 3] =
    [("appendonly", "yes"), ("appendfsync", "always"), ("repl-diskless-sync-delay", "0")];

enum SideShape {
    Single(Box<TestServer>, Option<RealSentinel>),
    Nodes(TestDeployment),
    RedisCluster(ReferenceCluster),
}

/// The old or the new side.
pub(super) struct Side {
    shape: SideShape,
    /// One node of each shard.
    pub(super) shards: Vec<SocketAddr>,
    /// The words that follow `--from` or `--to`.
    pub(super) arguments: Vec<String>,
    pub(super) is_redoubt: bool,
}

impl Side {
    /// Starts a side. Only an old one is a Redis or a Valkey. `None` if that server is not on this machine.
    pub(super) fn draw(rng: &mut Rng, is_old: bool) -> Option<Side> {
        let kind = [ServerKind::Redis7, ServerKind::Valkey9, ServerKind::Ours]
            [if is_old { rng.usize(..3) } else { 2 }];
        let shape = match rng.u8(..8) {
            0 => SideShape::Nodes(TestDeployment::start(3, &DURABLE)),
            1 if is_old && rng.bool() => SideShape::RedisCluster(ReferenceCluster::start(3)?),
            1 => SideShape::Nodes(TestDeployment::start_cluster(2, 0, &DURABLE)),
            2 if is_old => {
                let server = Side::single(ServerKind::Redis7, None)?;
                let sentinel = RealSentinel::start(server.port);
                SideShape::Single(server, sentinel)
            }
            _ => SideShape::Single(
                Side::single(kind, (rng.u8(..5) == 0).then(|| RENAMED[rng.usize(..RENAMED.len())]))?,
                None,
            ),
        };
        let (shards, is_redoubt) = match &shape {
            SideShape::Single(server, sentinel) => {
                (vec![server.address()], kind == ServerKind::Ours && sentinel.is_none())
            }
            SideShape::Nodes(all) if all.nodes.len() == 3 => {
                (vec![all.nodes[rng.usize(..3)].address()], true)
            }
            SideShape::Nodes(all) => (all.nodes.iter().map(|node| node.address()).collect(), true),
            SideShape::RedisCluster(all) => {
                (all.clients().iter().map(|client| client.stream().peer_addr().unwrap()).collect(), false)
            }
        };
        let mut side = Side {
            arguments: vec![format!("redis://mover:secret@{}", shards[0])],
            shape,
            shards,
            is_redoubt,
        };
        side.harden(rng);
        Some(side)
    }

    /// Starts a server with a configuration file, in which a command may be renamed.
    fn single(kind: ServerKind, renamed: Option<&str>) -> Option<Box<TestServer>> {
        let mut server = TestServer::start(kind, &DURABLE)?;
        server.kill();
        server.keep_settings();
        let line = renamed.map(|name| format!("rename-command {name} hidden\n")).unwrap_or_default();
        println!("{} {line}", kind.name());
        std::fs::write(server.dir.join("redis.conf"), line).unwrap();
        server.start();
        until("the server has started", || server.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
        Some(Box::new(server))
    }

    fn harden(&mut self, rng: &mut Rng) {
        let forbidden = if rng.u8(..3) == 0 { FORBIDDEN[rng.usize(..FORBIDDEN.len())] } else { "" };
        let odd = matches!(self.shape, SideShape::Single(..))
            .then(|| ODD_SETTINGS[rng.usize(..ODD_SETTINGS.len())]);
        println!("{:?}: {forbidden} {odd:?}", self.shards);
        for mut client in self.clients() {
            client.run(format!("ACL SETUSER mover on >secret ~* &* +@all {forbidden}").trim_end());
            client.line("FLUSHALL");
            let config = if client.line("CONFIG GET save").is_error() { "hidden" } else { "CONFIG" };
            client.run(&format!("{config} SET repl-diskless-sync-delay 0"));
            odd.iter().for_each(|odd| {
                client.run_all(&[&format!("{config} SET {odd}"), &format!("{config} REWRITE")])
            });
        }
        if let SideShape::Single(_, Some(sentinel)) = &self.shape {
            self.arguments = vec![format!("sentinel://mover:secret@{}/mymaster", sentinel.address)];
            let rules = ["", "+@all", "+@all -sentinel|remove"][rng.usize(..3)];
            println!("the Sentinel's own user has: {rules}");
            if !rules.is_empty() {
                sentinel.client().run_all(&[
                    &format!("ACL SETUSER watcher on >own &* {rules}"),
                    "ACL SETUSER default resetpass >other",
                ]);
                self.arguments.extend(["--user", "watcher", "-a", "own"].map(String::from));
            }
        }
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.shards.len() > 1
    }

    pub(super) fn clients(&self) -> Vec<TestClient> {
        self.shards
            .iter()
            .map(|address| until_some("a connection", || TestClient::connect(*address).ok()))
            .collect()
    }

    /// Kills a single server without Sentinels and starts it again, or the primary of three nodes.
    pub(super) fn crash(&mut self) {
        match &mut self.shape {
            SideShape::Single(server, None) => {
                server.kill();
                server.start();
                until("the server is back", || server.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
            }
            SideShape::Nodes(all) if all.nodes.len() == 3 => {
                let primary = all.primary();
                all.nodes[primary].kill();
                all.nodes[primary].start();
                all.settle();
            }
            _ => {}
        }
    }

    /// True if a shard runs a write. The write changes nothing.
    pub(super) fn takes_writes(&self) -> bool {
        let runs = |client: &mut TestClient, key| !client.line(&format!("SET {key}none v XX")).is_error();
        self.clients().iter_mut().any(|client| ["{a}", "{b}", "{c}"].iter().any(|tag| runs(client, tag)))
    }

    /// Returns the keys of all shards.
    pub(super) fn data(&self) -> KeyspaceDump {
        let read = if self.is_cluster() { state::read_selected } else { state::read };
        self.clients()
            .iter_mut()
            .flat_map(|client| until_some("the keys are read", || read(client).ok()))
            .collect()
    }
}
