//! Single servers: ours and the reference ones, each on a free port in a folder of its own.

use crate::client::TestClient;
use crate::data::TestDir;
use crate::needs;
use crate::node::TestNode;
use crate::ports::free_port;
use crate::wait::until;
use std::net::Ipv4Addr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

/// The server to start: ours or a reference version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ServerKind {
    /// The server under test: `REDOUBT_SERVER`, or `redoubt-server` of the same cargo profile.
    Ours,
    /// `redis-server` 7.0 from `PATH`.
    Redis7,
    /// redis 6.0, in the same place as the next.
    Redis6,
    /// redis 8.0 in `REDOUBT_PEERS` or `target/peers`, where `cargo xtask peers` puts it.
    Redis8,
    /// redis 8.2 with its modules, in the same place.
    Redis8Modules,
    /// redis 8.8, in the same place.
    Redis88,
    /// valkey 9, in the same place.
    Valkey9,
}

impl ServerKind {
    /// Returns the name used in messages.
    pub fn name(self) -> &'static str {
        match self {
            ServerKind::Ours => "redoubt-server",
            ServerKind::Redis7 => "redis-server 7.0",
            ServerKind::Redis6 => "redis-server 6.0",
            ServerKind::Redis8 => "redis-server 8.0",
            ServerKind::Redis8Modules => "redis-server 8.2 with modules",
            ServerKind::Redis88 => "redis-server 8.8",
            ServerKind::Valkey9 => "valkey-server 9",
        }
    }

    /// Requires its program: a test that gets `None` counts as skipped.
    ///
    /// # Panics
    /// When ours is missing.
    pub fn program(self) -> Option<PathBuf> {
        match self {
            ServerKind::Ours => Some(our_program()),
            ServerKind::Redis7 => needs::program("redis-server"),
            ServerKind::Redis6 => needs::peer_file("redis6/redis-server"),
            ServerKind::Redis8 => needs::peer_file("redis8/redis-server"),
            ServerKind::Redis8Modules => needs::peer_file("redis8-modules/redis-server"),
            ServerKind::Redis88 => needs::peer_file("redis8.8/bin/redis-server"),
            ServerKind::Valkey9 => needs::peer_file("valkey9/valkey-server"),
        }
    }
}

/// A running server on 127.0.0.1. On drop it is killed, and its folder is removed.
pub struct TestServer {
    node: TestNode,
    /// The kind of server.
    pub kind: ServerKind,
    _folder: TestDir,
}

impl TestServer {
    /// Starts a server and waits until it has loaded its data. `options` follow as `--name value...`, each value split at
    /// blanks. `None` if that server is not on this machine; the test then counts as skipped.
    ///
    /// # Panics
    /// When it does not come up; the message holds its log.
    pub fn start(kind: ServerKind, options: &[(&str, &str)]) -> Option<TestServer> {
        Some(TestServer::launch(kind, &kind.program()?, free_port(), options))
    }

    /// Starts the server under test.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn ours(options: &[(&str, &str)]) -> TestServer {
        TestServer::ours_at(free_port(), options)
    }

    /// Starts the server under test on this port.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn ours_at(port: u16, options: &[(&str, &str)]) -> TestServer {
        TestServer::launch(ServerKind::Ours, &our_program(), port, options)
    }

    /// Starts this build of the server under test.
    ///
    /// # Panics
    /// When it does not come up.
    pub fn of_program(program: &Path, options: &[(&str, &str)]) -> TestServer {
        TestServer::launch(ServerKind::Ours, program, free_port(), options)
    }

    fn launch(kind: ServerKind, program: &Path, port: u16, options: &[(&str, &str)]) -> TestServer {
        let folder = TestDir::empty();
        let mut node = TestNode::new(program, (Ipv4Addr::LOCALHOST, port), folder.0.clone());
        node.set("appendonly", "no");
        node.set_all(options);
        node.start();
        until(&format!("{} has started", kind.name()), || {
            assert!(!node.has_ended(), "{} ended at once; its log:\n{}", kind.name(), node.log());
            has_loaded(&node)
        });
        TestServer { node, kind, _folder: folder }
    }
}

impl Deref for TestServer {
    type Target = TestNode;

    fn deref(&self) -> &TestNode {
        &self.node
    }
}

impl DerefMut for TestServer {
    fn deref_mut(&mut self) -> &mut TestNode {
        &mut self.node
    }
}

/// True if the server answers and is not loading. One that asks for a password does not tell, and counts as ready.
fn has_loaded(node: &TestNode) -> bool {
    let info =
        TestClient::connect(node.address()).and_then(|mut client| client.try_call(&["INFO", "persistence"]));
    info.is_ok_and(|info| !info.text().contains("\r\nloading:1\r\n"))
}

/// Runs a test on Redoubt, and then on the `reference` server.
pub fn on_ours_and(reference: ServerKind, options: &[(&str, &str)], test: impl Fn(&TestServer)) {
    for kind in [ServerKind::Ours, reference] {
        if let Some(server) = TestServer::start(kind, options) {
            test(&server);
        }
    }
}

/// Runs a test on Redoubt and on Redis 7.
pub fn on_both(options: &[(&str, &str)], test: impl Fn(&TestServer)) {
    on_ours_and(ServerKind::Redis7, options, test);
}

/// Requires the configuration files in Debian's packages of Redis and Valkey.
pub fn shipped_configurations() -> Vec<PathBuf> {
    let files = [
        "redis7/unpacked/etc/redis/redis.conf",
        "redis8/unpacked/etc/redis/redis.conf",
        "valkey9/unpacked/etc/valkey/valkey.conf",
    ];
    files.into_iter().filter_map(needs::peer_file).collect()
}

/// Returns the server under test: `REDOUBT_SERVER`, or `redoubt-server` of the same cargo profile.
///
/// # Panics
/// When it is missing.
pub fn our_program() -> PathBuf {
    if let Some(path) = std::env::var_os("REDOUBT_SERVER") {
        return PathBuf::from(path);
    }
    let path = needs::profile_dir().join("redoubt-server");
    assert!(
        path.exists(),
        "{} is missing: run the tests with `cargo xtask test`, which builds it, or set REDOUBT_SERVER",
        path.display()
    );
    path
}
