//! Deployments of ours on addresses of their own, with the ports that everybody expects.

use crate::client::TestClient;
use crate::process::ChildGuard;
use crate::reply::TestReply;
use crate::server::ServerKind;
use crate::wait::{field_in, until, until_some};
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The port of clients.
pub const PORT: u16 = 6379;
/// The port of the Sentinel API.
pub const SENTINEL_PORT: u16 = 26379;

/// A node; killed when dropped.
pub struct LoopbackNode {
    child: Option<ChildGuard>,
    /// Its address on the loopback.
    pub ip: Ipv4Addr,
    /// Its data folder.
    pub dir: PathBuf,
    /// Variables of its environment that name files.
    pub environment: Vec<(&'static str, PathBuf)>,
    arguments: Vec<String>,
}

impl LoopbackNode {
    /// Starts it, for the first time or again.
    ///
    /// # Panics
    /// When the program cannot be run.
    pub fn start(&mut self) {
        let program = ServerKind::Ours.program().expect("our own program exists or program() has panicked");
        self.start_program(&program);
    }

    /// Starts it with another program, such as an earlier version.
    ///
    /// # Panics
    /// When the program cannot be run.
    pub fn start_program(&mut self, program: &Path) {
        let log = File::options().create(true).append(true).open(self.dir.join("log")).expect("a log");
        let child = Command::new(program)
            .args(&self.arguments)
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle of the log"))
            .stderr(log)
            .spawn();
        self.child = Some(ChildGuard(child.expect("our own program runs")));
    }

    /// As others name it in their settings.
    pub(crate) fn name(&self) -> String {
        format!("{}:{PORT}", self.ip)
    }

    /// Starts with this setting from now on.
    pub fn set(&mut self, name: &str, value: &str) {
        self.arguments.extend([format!("--{name}"), value.to_owned()]);
    }

    /// Gives it a configuration file, which CONFIG REWRITE needs.
    pub(crate) fn keep_settings(&mut self) {
        let path = self.dir.join("redis.conf");
        fs::write(&path, "").expect("a file");
        self.arguments.insert(0, path.display().to_string());
    }

    /// Ends it as a crash does.
    pub fn kill(&mut self) {
        self.child = None;
    }

    /// Sends its process a signal: STOP, CONT.
    ///
    /// # Panics
    /// When it does not run.
    pub fn signal(&self, name: &str) {
        crate::server::signal(self.child.as_ref().expect("it runs").0.id(), name);
    }

    /// True if the process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        let status = self.child.as_mut().map(|child| child.0.try_wait());
        status.is_none_or(|status| !matches!(status, Ok(None)))
    }

    /// True if the test has started the node and not stopped it.
    pub fn is_up(&self) -> bool {
        self.child.is_some()
    }

    /// Returns the client address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((self.ip, PORT))
    }

    /// Returns the address of the Sentinel API.
    pub fn sentinel_address(&self) -> SocketAddr {
        SocketAddr::from((self.ip, SENTINEL_PORT))
    }

    /// A client of the data port.
    ///
    /// # Panics
    /// When the node does not accept it.
    #[track_caller]
    pub fn client(&self) -> TestClient {
        TestClient::connect(self.address())
            .unwrap_or_else(|error| panic!("{}: {error:#}\n{}", self.ip, self.log()))
    }

    /// A client of the Sentinel port.
    ///
    /// # Panics
    /// When the node does not accept it.
    #[track_caller]
    pub fn sentinel(&self) -> TestClient {
        let client = TestClient::connect(self.sentinel_address());
        client.unwrap_or_else(|error| panic!("{}: {error:#}\n{}", self.ip, self.log()))
    }

    /// Sends one call to the data port and returns the reply, if any.
    pub fn ask(&self, line: &str) -> Option<TestReply> {
        let words: Vec<&str> = line.split(' ').collect();
        TestClient::connect(self.address()).ok()?.try_call(&words).ok()
    }

    /// A field of INFO; empty if it is not there.
    pub fn field(&self, section: &str, name: &str) -> String {
        let Some(info) = self.ask(&format!("INFO {section}")) else { return String::new() };
        field_in(&info.text(), name).unwrap_or_default().to_owned()
    }

    /// Returns the node's output so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }
}

/// Nodes with one set of peers.
pub struct LoopbackDeployment {
    /// By number.
    pub nodes: Vec<LoopbackNode>,
    dir: PathBuf,
}

impl LoopbackDeployment {
    /// Starts so many nodes, and waits until all are in sync and writes are acknowledged.
    ///
    /// # Panics
    /// When it does not come to that.
    pub fn start(count: u8, options: &[(&str, &str)]) -> LoopbackDeployment {
        let mut deployment = LoopbackDeployment::new(count, options);
        deployment.nodes.iter_mut().for_each(LoopbackNode::start);
        deployment.wait_ready();
        deployment
    }

    /// Prepares a deployment without starting its nodes.
    ///
    /// # Panics
    /// When there is no room for their folders.
    pub fn new(count: u8, options: &[(&str, &str)]) -> LoopbackDeployment {
        let network = free_network(count);
        let [_, a, b, _] = network.octets();
        let dir = std::env::temp_dir().join(format!("redoubt-deployment-{}-{a}-{b}", std::process::id()));
        let ips: Vec<Ipv4Addr> = (1..=count).map(|number| Ipv4Addr::new(127, a, b, number)).collect();
        let peers: Vec<String> = ips.iter().map(|ip| format!("{ip}:{PORT}")).collect();
        let nodes = ips.iter().map(|ip| {
            let own = dir.join(ip.to_string());
            fs::create_dir_all(&own).expect("a folder");
            let settings = [
                ("port", PORT.to_string()),
                ("bind", ip.to_string()),
                ("http-bind", ip.to_string()),
                ("dir", own.display().to_string()),
                ("save", String::new()),
                ("ha-enabled", "yes".into()),
                ("ha-peers", peers.join(",")),
                ("ha-bootstrap-expect", count.to_string()),
                // Other tests want the processors too.
                ("ha-node-timeout", "2000".into()),
            ];
            let further = options.iter().map(|(name, value)| (*name, (*value).to_owned()));
            let arguments =
                settings.into_iter().chain(further).flat_map(|(name, value)| [format!("--{name}"), value]);
            LoopbackNode {
                child: None,
                ip: *ip,
                dir: own,
                environment: Vec::new(),
                arguments: arguments.collect(),
            }
        });
        LoopbackDeployment { nodes: nodes.collect(), dir }
    }

    /// Has all nodes, none of which runs, be at other addresses from now on.
    pub fn move_elsewhere(&mut self) {
        let count = u8::try_from(self.nodes.len()).expect("as many as were started");
        let [_, a, b, _] = free_network(count).octets();
        for (node, number) in self.nodes.iter_mut().zip(1..) {
            let (old, new) = (node.ip.to_string(), Ipv4Addr::new(127, a, b, number));
            node.arguments.iter_mut().filter(|text| **text == old).for_each(|text| *text = new.to_string());
            node.ip = new;
        }
    }

    /// Waits until one node leads, all that run are in sync with it, and writes are acknowledged. Returns its number.
    ///
    /// # Panics
    /// When it does not come to that.
    #[track_caller]
    pub fn wait_ready(&self) -> usize {
        let up = self.nodes.iter().filter(|node| node.is_up()).count().to_string();
        let mut leader = None;
        let what = "one node leads, and all are in sync";
        until(what, || {
            leader = self.leader().filter(|number| self.nodes[*number].field("ha", "ha_in_sync") == up);
            let acknowledged = |number: usize| self.nodes[number].ask("SET deployment:ready 1");
            leader.and_then(acknowledged).is_some_and(|reply| !reply.is_error())
        });
        leader.expect("it was waited for")
    }

    /// Waits until a node serves as primary, whatever the deployment follows. Returns its number.
    ///
    /// # Panics
    /// When none does.
    #[track_caller]
    pub fn wait_serving(&self) -> usize {
        let serves = |node: &LoopbackNode| {
            node.is_up() && node.field("ha", "ha_role") == "primary" && node.field("ha", "ha_serving") == "1"
        };
        until_some("a node serves as primary", || self.nodes.iter().position(serves))
    }

    /// The node that says it is the primary.
    ///
    /// # Panics
    /// When two say so.
    #[track_caller]
    pub fn leader(&self) -> Option<usize> {
        let up = self.nodes.iter().enumerate().filter(|(_, node)| node.is_up());
        let leaders: Vec<usize> = up
            .filter(|(_, node)| node.field("replication", "role") == "master")
            .map(|(number, _)| number)
            .collect();
        leaders.first().copied()
    }
}

/// Lines of a node's log that a test shows when it fails.
const LOG_LINES: usize = 60;

impl Drop for LoopbackDeployment {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in self.nodes.iter().filter(|node| node.is_up()) {
                let info = node.ask("INFO ha").map(|info| info.text()).unwrap_or_default();
                let log = node.log();
                let first = log.lines().count().saturating_sub(LOG_LINES);
                let last: Vec<&str> = log.lines().skip(first).collect();
                eprintln!("{}:\n{info}\n{}\n", node.ip, last.join("\n"));
            }
        }
        self.nodes.iter_mut().for_each(LoopbackNode::kill);
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// A network of the loopback whose first addresses nobody listens on.
pub(crate) fn free_network(count: u8) -> Ipv4Addr {
    loop {
        let (a, b) = (fastrand::u8(10..250), fastrand::u8(1..250));
        let free = |number: u8| {
            let ports = [PORT, PORT + 10_000, SENTINEL_PORT];
            ports.iter().all(|port| TcpListener::bind((Ipv4Addr::new(127, a, b, number), *port)).is_ok())
        };
        if (1..=count).all(free) {
            return Ipv4Addr::new(127, a, b, 0);
        }
    }
}
