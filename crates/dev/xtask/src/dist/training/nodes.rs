//! The servers of the training. The tests' harness is not used, because every `cargo xtask` would have to compile it.

use super::client::{PATIENCE, TrainingClient};
use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Nodes listen for each other this much above their client port.
const NODE_PORT_OFFSET: u16 = 10_000;
/// A busy machine must not cause a failover, whose errors would end the training.
const DEPLOYMENT: &str =
    "--ha-enabled yes --ha-sentinel-port 0 --ha-node-timeout 3000 --ha-replica-timeout 60000";

/// One server process, which is killed on drop.
struct TrainingNode {
    port: u16,
    command: Command,
    child: Child,
}

impl Drop for TrainingNode {
    fn drop(&mut self) {
        // `kill` fails only if the server process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A single server, or the nodes of a deployment with the primary first.
pub(super) struct TrainingNodes {
    nodes: Vec<TrainingNode>,
    folder: PathBuf,
    /// The profiles of the processes that have ended.
    profiles: Vec<PathBuf>,
    _reservations: Vec<UdpSocket>,
}

impl TrainingNodes {
    /// Starts them with folders below `folder`, and waits until they are in sync. Each gets a subscriber.
    pub(super) fn start(
        program: &Path,
        folder: &Path,
        count: usize,
        settings: &[&str],
    ) -> Result<TrainingNodes> {
        let (ports, reservations): (Vec<u16>, _) = (17_000..20_000).filter_map(reserve).take(count).unzip();
        ensure!(ports.len() == count, "no port is free");
        let peers = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}"))).join(",");
        let start = |port: u16| {
            let dir = folder.join(port.to_string());
            fs::create_dir_all(&dir)?;
            let log = File::create(dir.join("server.log"))?;
            let mut command = Command::new(program);
            command
                .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"])
                .arg(dir)
                .args(settings);
            if count > 1 {
                command.args(DEPLOYMENT.split(' ')).args(["--ha-peers", &peers]);
            }
            command.env("LLVM_PROFILE_FILE", folder.join("%p.profraw"));
            let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
            Ok(TrainingNode { port, command, child })
        };
        let nodes = ports.into_iter().map(start).collect::<Result<_>>()?;
        let mut nodes =
            TrainingNodes { nodes, folder: folder.into(), profiles: Vec::new(), _reservations: reservations };
        nodes.settle()?;
        nodes.nodes.iter().try_for_each(|node| TrainingClient::open(node.port)?.subscribe())?;
        Ok(nodes)
    }

    pub(super) fn port(&self, node: usize) -> u16 {
        self.nodes[node].port
    }

    /// Waits until INFO of a node has all of these lines.
    pub(super) fn await_info(&self, node: usize, lines: &[&str]) -> Result<()> {
        eventually(|| self.check_info(node, lines))
    }

    fn check_info(&self, node: usize, lines: &[&str]) -> Result<()> {
        let info = TrainingClient::open(self.port(node))?.call(&["INFO", "all"])?;
        let has = |wanted: &&str| info.lines().any(|line| line == *wanted);
        ensure!(lines.iter().all(has), "INFO at port {} lacks {lines:?}", self.port(node));
        Ok(())
    }

    /// Waits until all have their data, and puts the primary first.
    fn settle(&mut self) -> Result<()> {
        let count = self.nodes.len();
        if count == 1 {
            return self.await_info(0, &["loading:0"]);
        }
        let in_sync = format!("ha_in_sync:{count}");
        (0..count).try_for_each(|node| self.await_info(node, &["loading:0", "ha_ready:1", &in_sync]))?;
        let serves = |node: &usize| self.check_info(*node, &["ha_serving:1", &in_sync]).is_ok();
        let primary = eventually(|| (0..count).find(serves).context("no node serves"))?;
        self.nodes.swap(0, primary);
        Ok(())
    }

    /// Stops a node, starts it again, and waits until it has its data.
    pub(super) fn restart(&mut self, node: usize) -> Result<()> {
        self.stop(node..node + 1)?;
        self.nodes[node].child = self.nodes[node].command.spawn()?;
        self.settle()
    }

    /// Stops all nodes, and returns the profiles of all their processes.
    pub(super) fn finish(mut self) -> Result<Vec<PathBuf>> {
        self.stop(0..self.nodes.len())?;
        Ok(self.profiles)
    }

    /// A process writes its profile when it exits, so it must not be killed.
    fn stop(&mut self, nodes: std::ops::Range<usize>) -> Result<()> {
        for node in &self.nodes[nodes.clone()] {
            kill(Pid::from_raw(node.child.id().try_into()?), Signal::SIGTERM)?;
        }
        for node in &mut self.nodes[nodes] {
            let status = eventually(|| node.child.try_wait()?.context("a server does not end"))?;
            ensure!(status.success(), "the server at port {} has ended with {status}", node.port);
            self.profiles.push(self.folder.join(format!("{}.profraw", node.child.id())));
        }
        Ok(())
    }
}

/// Reserves a free port as the tests do: by the UDP port of the same number.
fn reserve(port: u16) -> Option<(u16, UdpSocket)> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (is_free(port) && is_free(port + NODE_PORT_OFFSET)).then_some((port, reservation))
}

/// Repeats an attempt until it succeeds, or returns its last error after a timeout.
pub(super) fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < PATIENCE => std::thread::sleep(Duration::from_millis(100)),
            outcome => return outcome,
        }
    }
}
