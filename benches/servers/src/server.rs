//! A server under measurement: pinned, on a free port, with its CPU time and memory read from /proc.

use super::SERVER_CORE;
use super::link::BenchClient;
use crate::process::output;
use anyhow::{Context, Result};
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use redoubt_tests::data::TestDir;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::until;
use std::fs;
use std::net::Ipv4Addr;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// Room for the blocked clients of `blocked`.
const MAX_CLIENTS: &str = "12000";
/// Time for a server to end, which may save gigabytes first.
const EXIT_TIMEOUT: Duration = Duration::from_secs(600);

/// A server program that the benchmarks compare: its name, executable and subcommand.
#[derive(Clone, Debug)]
pub(super) struct Contender {
    pub(super) name: &'static str,
    pub(super) program: PathBuf,
    pub(super) is_redoubt: bool,
    /// The subcommand of the server that does nothing, which takes none of the usual settings.
    pub(super) command: Option<&'static str>,
}

impl Contender {
    pub(super) fn new(name: &'static str, program: PathBuf, is_redoubt: bool) -> Contender {
        Contender { name, program, is_redoubt, command: None }
    }

    /// Returns the output of `--version`.
    pub(super) fn version(&self) -> Result<String> {
        Ok(output(Command::new(&self.program).arg("--version"))?.trim().to_string())
    }

    /// Starts it on the core of all measurements, without persistence.
    pub(super) fn start(&self) -> BenchServer {
        self.start_on(SERVER_CORE, &[])
    }

    /// Starts it on these cores with further settings, without persistence.
    ///
    /// # Panics
    /// When it does not come up.
    pub(super) fn start_on(&self, cores: &str, settings: &[&str]) -> BenchServer {
        let mut server = self.begin(cores, settings);
        until(&format!("{} has started", self.name), || {
            assert!(!server.has_ended(), "{} ended at once; its log:\n{}", self.name, server.log());
            server.ask("PING").is_some_and(|reply| !reply.is_error())
        });
        server
    }

    /// As `start_on`, without waiting until it answers.
    pub(super) fn begin(&self, cores: &str, settings: &[&str]) -> BenchServer {
        let folder = TestDir::empty();
        let mut node = TestNode::new(&self.program, (Ipv4Addr::LOCALHOST, free_port()), folder.0.clone());
        match self.command {
            Some(_) => ["bind", "dir", "save"].into_iter().for_each(|name| node.unset(name)),
            None => node.set("maxclients", MAX_CLIENTS),
        }
        self.launch(node, Arc::new(folder), cores, settings)
    }

    /// Starts a node of the tests' harness on these cores, with the product's defaults for all but its own and these settings.
    pub(super) fn launch(
        &self,
        mut node: TestNode,
        folder: Arc<TestDir>,
        cores: &str,
        settings: &[&str],
    ) -> BenchServer {
        node.program.splice(..0, ["taskset", "-c", cores].map(Into::into));
        node.program.extend(self.command.map(Into::into));
        node.has_test_settings = false;
        settings.chunks(2).for_each(|pair| node.set(pair[0].trim_start_matches("--"), pair[1]));
        node.start();
        BenchServer { name: self.name, node, _folder: folder }
    }
}

/// CPU time of all threads of a process so far, as [`BenchServer::cpu_us`].
pub(super) fn cpu_us_of(pid: u32) -> Result<f64> {
    let clock = clock_getcpuclockid(Pid::from_raw(pid.try_into()?))?;
    Ok(Duration::from(clock.now()?).as_secs_f64() * 1e6)
}

/// A running server under measurement. On drop it is killed, and its folder is removed once no other node has its files there.
pub(super) struct BenchServer {
    pub(super) name: &'static str,
    node: TestNode,
    _folder: Arc<TestDir>,
}

impl Deref for BenchServer {
    type Target = TestNode;

    fn deref(&self) -> &TestNode {
        &self.node
    }
}

impl DerefMut for BenchServer {
    fn deref_mut(&mut self) -> &mut TestNode {
        &mut self.node
    }
}

impl BenchServer {
    /// CPU time of all its threads so far, ended ones too, user and system, in microseconds. By the clock of the process, as
    /// `/proc/<pid>/stat` counts in ticks of 10 ms.
    pub(super) fn cpu_us(&self) -> Result<f64> {
        cpu_us_of(self.pid())
    }

    /// CPU time of its children that have ended, in microseconds.
    pub(super) fn children_cpu_us(&self) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/stat", self.pid()))?;
        // `cutime` and `cstime` are the fields 16 and 17, and the name ends the second.
        let fields = status.rsplit(')').next().unwrap_or_default().split_whitespace();
        fields.skip(13).take(2).map(|ticks| Ok(ticks.parse::<f64>()? * 10_000.0)).sum()
    }

    /// Ends the process by a signal, and starts it again after a pause.
    pub(super) fn restart(&mut self, signal: &str, pause: Duration) -> Result<()> {
        self.signal(signal);
        self.wait_exit(EXIT_TIMEOUT)?;
        std::thread::sleep(pause);
        self.start();
        Ok(())
    }

    /// Returns all sections of INFO.
    pub(super) fn info(&self) -> Result<String> {
        BenchClient::open(self.port)?.call(&["INFO", "all"])
    }

    /// Resident memory, bytes.
    pub(super) fn resident_bytes(&self) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        let kilobytes: f64 = line.trim().trim_end_matches("kB").trim().parse()?;
        Ok(kilobytes * 1024.0)
    }

    /// Memory of it and its children, bytes; what several processes share is counted once.
    pub(super) fn proportional_bytes(&self) -> Result<f64> {
        let own = self.pid().to_string();
        let children = fs::read_to_string(format!("/proc/{own}/task/{own}/children")).unwrap_or_default();
        let mut kilobytes = 0.0;
        for pid in std::iter::once(own.as_str()).chain(children.split_whitespace()) {
            // A child may be gone by now.
            let Ok(text) = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")) else { continue };
            let line = text.lines().find_map(|line| line.strip_prefix("Pss:"));
            kilobytes +=
                line.and_then(|line| line.trim().trim_end_matches("kB").trim().parse().ok()).unwrap_or(0.0);
        }
        Ok(kilobytes * 1024.0)
    }

    /// `used_memory` of INFO, bytes.
    pub(super) fn used_bytes(&self) -> Result<f64> {
        let info = BenchClient::open(self.port)?.call(&["INFO", "memory"])?;
        let line =
            info.lines().find_map(|line| line.strip_prefix("used_memory:")).context("no used_memory")?;
        Ok(line.trim().parse()?)
    }
}
