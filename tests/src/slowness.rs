//! Slow disks and slow DNS for servers, through a preloaded library (`slowness.c`).

use crate::data::TestDir;
use crate::needs;
use crate::node::TestNode;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The library, and the files with its delays.
#[derive(Debug)]
pub struct SlowSystem(TestDir);

impl SlowSystem {
    /// Requires a C compiler, and builds the library. Nothing is delayed yet.
    ///
    /// # Panics
    /// When it does not compile.
    pub fn new() -> Option<SlowSystem> {
        let (mut compile, folder) = (Command::new(needs::program("cc")?), TestDir::empty());
        fs::write(folder.0.join("slowness.c"), include_str!("slowness.c")).expect("a file");
        compile.args("-Wall -Wextra -Werror -shared -fPIC slowness.c -o slowness.so -ldl".split(' '));
        assert!(compile.current_dir(&folder.0).status().expect("cc runs").success());
        Some(SlowSystem(folder))
    }

    /// Lets a node run with the library. Its names that end in `.test` resolve to the IP addresses before that.
    pub fn install(&self, node: &mut TestNode) {
        node.environment.extend(self.environment());
    }

    /// Returns the variables with which a program runs with the library.
    pub fn environment(&self) -> [(&'static str, PathBuf); 2] {
        [("LD_PRELOAD", self.0.0.join("slowness.so")), ("REDOUBT_SLOWNESS", self.0.0.clone())]
    }

    /// Returns the calls of `fsync` and `unlink` since this was first called, each with the last part of its path.
    ///
    /// # Panics
    /// When their file cannot be read.
    pub fn calls(&self) -> Vec<String> {
        let path = self.0.0.join("calls");
        fs::File::options().create(true).append(true).open(&path).expect("a file");
        let short = |line: &str| Some(format!("{} {}", line.split(' ').next()?, line.rsplit('/').next()?));
        fs::read_to_string(path).expect("a file").lines().filter_map(short).collect()
    }

    /// Installs the library, and has the nodes know each other by the names that `name` gives them.
    pub fn install_with_names(&self, nodes: &mut [TestNode], name: impl Fn(&TestNode) -> String) {
        let peers: Vec<String> = nodes.iter().map(|node| format!("{}:{}", name(node), node.port)).collect();
        for (node, own) in nodes.iter_mut().zip(&peers) {
            self.install(node);
            node.set("ha-peers", &peers.join(","));
            node.set("ha-announce-clients", own);
            node.set("ha-announce-peers", &format!("{}:{}", name(node), node.port + 10_000));
        }
    }

    /// Sets the delays of each sync and of each lookup from now on.
    ///
    /// # Panics
    /// When the files cannot be written.
    pub fn delay(&self, sync_ms: u64, lookup_ms: u64) {
        for (kind, ms) in [("sync", sync_ms), ("lookup", lookup_ms)] {
            fs::write(self.0.0.join("next"), ms.to_string()).expect("a file");
            fs::rename(self.0.0.join("next"), self.0.0.join(kind)).expect("a file");
        }
    }
}
