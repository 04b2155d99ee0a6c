//! Three machines, each with its own memory, disk and network, and a node that is configured as the manual says.

use super::gauges::{Gauge, Gauges, free_bytes};
use super::manual::{production_setting, production_settings};
use super::observations::NODES;
use super::surroundings::{Surroundings, compile_library};
use crate::disk::SmallDisk;
use crate::facts::InfoHa;
use crate::network::E2eNetwork;
use anyhow::{Context, Result, ensure};
use redoubt_tests::data::TestDir;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::our_program;
use redoubt_tests::{TestClient, TestReply, needs};
use std::ffi::OsString;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

/// The password of clients and operators.
pub static PASSWORD: LazyLock<String> = LazyLock::new(|| production_setting("requirepass"));
/// The time within which a node that runs accepts a login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of clients that the manual recommends.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a node and logs in.
///
/// # Errors
/// When the node does not answer at once, or refuses.
pub fn log_in(address: SocketAddr) -> Result<TestClient> {
    let mut client = TestClient::connect_within(address, LOGIN_TIMEOUT)?;
    client.stream().set_write_timeout(Some(CLIENT_TIMEOUT))?;
    let reply = client.call_within(&["AUTH", &PASSWORD], LOGIN_TIMEOUT)?;
    ensure!(!reply.is_error(), "AUTH: {reply}");
    Ok(client)
}

/// The machines and their nodes. All is removed on drop, except for the logs of a run that has failed.
#[derive(Debug)]
pub struct Machines {
    /// The nodes. Start and end them through `Machines`, so that the gauges follow.
    pub nodes: Vec<TestNode>,
    /// The network between them.
    pub network: E2eNetwork,
    /// Their disks.
    pub disks: Vec<SmallDisk>,
    /// Their logs, clocks and threads.
    pub surroundings: Vec<Surroundings>,
    library: PathBuf,
    /// Their use of memory, disk and log.
    pub gauges: Gauges,
    /// A folder outside of the machines, for logs, backups and copies.
    pub folder: PathBuf,
    /// True to keep the logs after the run.
    pub keeps_logs: bool,
    owned_folder: Option<TestDir>,
}

impl Machines {
    /// Makes the machines, and starts nothing. Returns `None` if this computer lacks the means.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn prepare(memory_bytes: u64, disk_bytes: u64) -> Result<Option<Machines>> {
        let network = needs::mounts().then(|| E2eNetwork::namespaces(NODES, false));
        let Some(network) = network.flatten() else { return Ok(None) };
        let folder = TestDir::with("meminfo", format!("MemTotal: {} kB\n", memory_bytes >> 10).as_bytes());
        let peers =
            Vec::from_iter((0..NODES).map(|node| SocketAddr::from(network.address(node)).to_string()));
        let (mut nodes, mut disks, mut gauges) = (Vec::new(), Vec::new(), Vec::new());
        let (library, mut surroundings) = (compile_library(&folder.0)?, Vec::new());
        for number in 0..NODES {
            let root = folder.0.join(format!("node{number}"));
            let Some(disk) = mount_disk(&root, disk_bytes)? else { return Ok(None) };
            let mut node = TestNode::new(&our_program(), network.address(number), root.join("data"));
            node.log_file = root.with_extension("log");
            configure(&mut node, &peers.join(","), &format!("zone-{number}"));
            gauges.push(Gauge::new(&root, &node.log_file)?);
            surroundings.push(Surroundings::new(&node.log_file)?);
            nodes.push(node);
            disks.push(disk);
        }
        let (gauges, folder, owned_folder) = (Gauges::start(gauges), folder.0.clone(), Some(folder));
        for (node, address) in nodes.iter().map(TestNode::address).enumerate() {
            gauges.watch_snapshots(node, move || log_in(address));
        }
        Ok(Some(Machines {
            nodes,
            network,
            disks,
            surroundings,
            library,
            gauges,
            folder,
            keeps_logs: true,
            owned_folder,
        }))
    }

    /// Starts a node with the program under test.
    pub fn start(&mut self, node: usize) {
        self.start_program(node, &our_program(), &[]);
    }

    /// Starts a node with any program, and with further arguments for this once.
    pub fn start_program(&mut self, node: usize, program: &Path, arguments: &[&str]) {
        let script = r#"mount --bind "$0" /proc/meminfo && exec >"$1" 2>&1 && export LD_PRELOAD="$2" REDOUBT_SICKNESS="$3" &&
            shift 3 && exec "$@""#;
        let mut words = self.network.launcher(node);
        words.extend(["unshare", "--mount", "sh", "-c", script].map(OsString::from));
        let Surroundings { log_pipe, sickness_file, .. } = &self.surroundings[node];
        words.extend(
            [&self.folder.join("meminfo"), log_pipe, &self.library, sickness_file, program]
                .map(OsString::from),
        );
        words.extend(arguments.iter().map(OsString::from));
        self.nodes[node].program = words;
        self.nodes[node].start();
        self.gauges.watch(node, Some(self.nodes[node].pid()));
    }

    /// Kills a node, unless it has ended, and waits until it is gone.
    pub fn kill(&mut self, node: usize) {
        self.gauges.watch(node, None);
        self.nodes[node].kill();
    }

    /// Sends one command to a node's ordinary port.
    ///
    /// # Errors
    /// When the node does not answer, or answers with an error.
    pub fn ask(&self, node: usize, line: &str) -> Result<TestReply> {
        ensure!(self.nodes[node].is_up(), "node {node} does not run");
        let words = Vec::from_iter(line.split(' '));
        let reply = log_in(self.nodes[node].address())?.call_within(&words, CLIENT_TIMEOUT)?;
        ensure!(!reply.is_error(), "{line}: {reply}");
        Ok(reply)
    }

    /// Returns a section of a node's INFO, which is empty if the node does not answer.
    pub fn info(&self, node: usize, section: &str) -> InfoHa {
        self.ask(node, &format!("INFO {section}")).and_then(|reply| InfoHa::read(&reply)).unwrap_or_default()
    }

    /// Returns the primary, if all nodes are ready and in sync with it, and the deployment has no further member.
    pub fn primary_of_three_copies(&self) -> Option<usize> {
        let all = Vec::from_iter((0..NODES).map(|node| self.info(node, "ha")));
        let leads = |info: &InfoHa| {
            info.is_serving() && info.get("ha_in_sync") == "3" && info.members().len() == NODES
        };
        all.iter().position(leads).filter(|_| all.iter().all(|info| info.get("ha_ready") == "1"))
    }

    /// Returns the address of a node's service port.
    pub fn service_address(&self, node: usize) -> SocketAddr {
        let port = production_setting("ha-service-port").parse().expect("a port is a number");
        SocketAddr::from((self.nodes[node].ip, port))
    }

    /// Returns each node's view of its role and of the copies.
    pub fn state(&self) -> String {
        let of_node = |node| {
            let info = self.info(node, "ha");
            let fields = ["ha_role", "ha_ready", "ha_in_sync", "ha_catch_up", "ha_outage_cause"];
            let fields = fields.iter().filter(|name| !info.get(name).is_empty());
            let fields = Vec::from_iter(fields.map(|name| format!("{name}:{}", info.get(name))));
            format!("node {node} [{}]", fields.join(" "))
        };
        Vec::from_iter((0..NODES).map(of_node)).join(", ")
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        // A process that waits for a frozen disk cannot be killed.
        self.disks.iter().for_each(SmallDisk::thaw);
        self.nodes.clear();
        self.disks.clear();
        if self.keeps_logs {
            let paths = fs::read_dir(&self.folder).into_iter().flatten().flatten().map(|entry| entry.path());
            for path in paths.filter(|path| path.extension().is_none_or(|end| end != "log")) {
                let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            }
            eprintln!("the logs are kept in {}", self.folder.display());
            std::mem::forget(self.owned_folder.take());
        }
    }
}

/// Mounts a disk that has exactly so many free bytes.
fn mount_disk(root: &Path, bytes: u64) -> Result<Option<SmallDisk>> {
    // The file system's own structures take a part of the image.
    let megabytes = u32::try_from((bytes >> 20) * 9 / 8 + 64)?;
    let Some(disk) = SmallDisk::mount(root, megabytes) else { return Ok(None) };
    let surplus = free_bytes(root).checked_sub(bytes).context("the disk is too small")?;
    rustix::fs::fallocate(
        File::create(root.join("surplus"))?,
        rustix::fs::FallocateFlags::empty(),
        0,
        surplus,
    )?;
    Ok(Some(disk))
}

fn configure(node: &mut TestNode, peers: &str, zone: &str) {
    node.has_test_settings = false;
    node.unset("save");
    node.unset("bind");
    for (name, value) in production_settings() {
        let own = match name.as_str() {
            "ha-peers" => peers,
            "ha-zone" => zone,
            _ => &value,
        };
        node.set_all(&[(&name, own)]);
    }
    node.set("io-threads", "4");
}
