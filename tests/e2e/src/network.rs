//! The nodes' network: loopback, or one network namespace per node, in which packets can be dropped.
//!
//! Nothing is needed for that but `ip`: every place knows the others by fixed hardware addresses, and a cut replaces one by
//! an address nobody has. The packets go to the bridge and no further: silence, with no reset and no error, one way or
//! both ways, as when a machine loses its power. Packets of one port alone are sent the same way by a routing table that
//! only they look at.

use anyhow::{Context, Result, ensure};
use redoubt_tests::needs::{self, TestNeed};
use redoubt_tests::ports::free_port;
use std::ffi::OsString;
use std::io::Write;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A source or destination of packets: a node or the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkSite {
    /// A node.
    Node(usize),
    /// This process: all clients.
    Clients,
}

/// Selects, by port, the packets to drop between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortGroup {
    /// Those from and to client ports: clients that are carried on, and the streams of data.
    Clients,
    /// Those from and to the ports where nodes talk to each other.
    Nodes,
}

impl PortGroup {
    /// All ports that nodes dial.
    pub const BOTH: &[PortGroup] = &[PortGroup::Clients, PortGroup::Nodes];

    fn port(self) -> u16 {
        match self {
            PortGroup::Clients => CLIENT_PORT,
            PortGroup::Nodes => CLIENT_PORT + 10_000,
        }
    }
}

const CLIENT_PORT: u16 = 6379;
/// Routing table of packets that are to vanish, and the mark of the rules that send them there.
const LOST: &str = "100";
const RULE: &str = "protocol 99";
const CLIENTS_HARDWARE: [u8; 6] = [0x02, 0x72, 0x64, 0, 0, 0xfe];
/// Nobody has this hardware address.
const NOBODY: &str = "02:de:ad:00:00:00";

/// The network of one deployment.
#[derive(Debug)]
pub enum E2eNetwork {
    /// All on 127.0.0.1. Nothing can be cut.
    Loopback,
    /// A namespace for each node, and a bridge between them.
    Namespaces(Namespaces),
}

impl E2eNetwork {
    /// Requires the means to make a namespace for each of `nodes`, and makes them. With `delays`, their links can be delayed.
    pub fn namespaces(nodes: usize, delays: bool) -> Option<E2eNetwork> {
        needs::root().then(|| needs::program("ip"))??;
        let made = Namespaces::create(nodes, delays).inspect_err(|error| eprintln!("{error:#}"));
        needs::require(made.ok(), TestNeed::Other("network namespaces")).map(E2eNetwork::Namespaces)
    }

    /// Returns the words before a program that start it in a node's network.
    pub fn launcher(&self, node: usize) -> Vec<OsString> {
        match self {
            E2eNetwork::Loopback => Vec::new(),
            E2eNetwork::Namespaces(spaces) => {
                ["ip", "netns", "exec", &spaces.space(node)].map(Into::into).into()
            }
        }
    }

    /// Chooses a node's client address: with a free port where all nodes share one host.
    pub fn address(&self, node: usize) -> (Ipv4Addr, u16) {
        match self {
            E2eNetwork::Loopback => (Ipv4Addr::LOCALHOST, free_port()),
            E2eNetwork::Namespaces(spaces) => (spaces.address(NetworkSite::Node(node)), CLIENT_PORT),
        }
    }

    /// From now on packets from one place to the other vanish.
    ///
    /// # Errors
    /// When they cannot be made to.
    pub fn cut(&self, from: NetworkSite, to: NetworkSite) -> Result<()> {
        self.spaces()?.point(&[(from, to)], true)
    }

    /// From now on packets of this kind from one node to the other vanish.
    ///
    /// # Errors
    /// When they cannot be made to.
    pub fn cut_wire(&self, from: usize, to: usize, wire: PortGroup) -> Result<()> {
        let spaces = self.spaces()?;
        spaces.drop_ports(from, to, &["sport", "dport"], &[wire])
    }

    /// Cuts, both ways, the connections that one node has dialled or will dial to these ports of the other.
    ///
    /// # Errors
    /// As `cut`.
    pub fn cut_dialled(&self, from: usize, to: usize, ports: &[PortGroup]) -> Result<()> {
        let spaces = self.spaces()?;
        spaces.drop_ports(from, to, &["dport"], ports)?;
        spaces.drop_ports(to, from, &["sport"], ports)
    }

    /// Cuts both ways between any of these places and all others.
    ///
    /// # Errors
    /// As `cut`.
    pub fn isolate(&self, places: &[NetworkSite]) -> Result<()> {
        let spaces = self.spaces()?;
        let all = spaces.places();
        let (inside, outside): (Vec<NetworkSite>, Vec<NetworkSite>) =
            all.iter().partition(|place| places.contains(place));
        let there = inside.iter().flat_map(|from| outside.iter().map(move |to| (*from, *to)));
        let both: Vec<(NetworkSite, NetworkSite)> =
            there.flat_map(|(from, to)| [(from, to), (to, from)]).collect();
        spaces.point(&both, true)
    }

    /// Sets whether the link of a node silently drops packets of more than 1,280 bytes, as after a wrong MTU.
    ///
    /// # Errors
    /// As `cut`.
    pub fn drop_large_packets(&self, node: usize, drops: bool) -> Result<()> {
        let spaces = self.spaces()?;
        // Virtual links pass packets of any size that the sender has left to the device to divide.
        let (segments, mtu) = if drops { (1, 1280) } else { (65535, 1500) };
        for sender in 0..spaces.nodes {
            batch(Some(&spaces.space(sender)), &format!("link set eth0 gso_max_segs {segments}\n"))?;
        }
        batch(None, &format!("link set {}p{node} mtu {mtu}\n", spaces.name))
    }

    /// Everybody reaches everybody again.
    ///
    /// # Errors
    /// When that cannot be had.
    pub fn heal(&self) -> Result<()> {
        let E2eNetwork::Namespaces(spaces) = self else { return Ok(()) };
        for node in 0..spaces.nodes {
            batch(Some(&spaces.space(node)), &format!("rule flush {RULE}\n"))?;
        }
        spaces.point(&spaces.pairs(), false)
    }

    /// Sets the round trip between the nodes, where links can be delayed. That of the clients stays short.
    pub fn delay(&self, round_trip_ms: u64) {
        if let E2eNetwork::Namespaces(Namespaces { round_trip: Some(micros), .. }) = self {
            micros.iter().for_each(|micros| micros.store(round_trip_ms * 1000, Relaxed));
        }
    }

    /// Sets the round trip between one node and the others, whose links are not delayed.
    pub fn move_away(&self, node: usize, round_trip_ms: u64) {
        if let E2eNetwork::Namespaces(Namespaces { round_trip: Some(micros), .. }) = self {
            micros[node].store(2 * round_trip_ms * 1000, Relaxed);
        }
    }

    /// True if packets can be dropped.
    pub fn can_cut(&self) -> bool {
        matches!(self, E2eNetwork::Namespaces(_))
    }

    fn spaces(&self) -> Result<&Namespaces> {
        match self {
            E2eNetwork::Loopback => anyhow::bail!("nothing can be cut on loopback"),
            E2eNetwork::Namespaces(spaces) => Ok(spaces),
        }
    }
}

/// The network in which the nodes of a test live. Removed when dropped.
#[derive(Debug)]
pub struct Namespaces {
    /// Begins the names of all that was made.
    name: String,
    net: (u8, u8),
    nodes: usize,
    /// Microseconds for each node, if links can be delayed.
    round_trip: Option<Vec<Arc<AtomicU64>>>,
}

impl Namespaces {
    fn create(nodes: usize, delays: bool) -> Result<Namespaces> {
        let drawn = std::iter::repeat_with(|| (fastrand::u8(100..250), fastrand::u8(..)));
        Namespaces::create_in(drawn.take(20), nodes, delays)
    }

    /// Makes the network in the first subnet `10.a.b.0/24` that is free, of those with these `a` and `b`.
    ///
    /// # Errors
    /// When none is free, or the namespaces cannot be made.
    pub fn create_in(
        subnets: impl Iterator<Item = (u8, u8)>,
        nodes: usize,
        delays: bool,
    ) -> Result<Namespaces> {
        let mut refusals = Vec::new();
        for net in subnets {
            match reserve_subnet(net) {
                Ok(name) => {
                    let round_trip = delays.then(|| (0..nodes).map(|_| Arc::default()).collect());
                    let spaces = Namespaces { name, net, nodes, round_trip };
                    return spaces.build().map(|()| spaces);
                }
                Err(error) => refusals.push(format!("{error:#}")),
            }
        }
        anyhow::bail!("no subnet is free: {}", refusals.join("; "))
    }

    fn build(&self) -> Result<()> {
        let (bridge, host) = (&self.name, self.address(NetworkSite::Clients));
        for node in 0..self.nodes {
            ip(&["netns", "add", &self.space(node)])?;
        }
        let mut lines = format!("addr add {host}/24 dev {bridge} noprefixroute\n");
        for node in 0..self.nodes {
            let (space, port) = (self.space(node), format!("{bridge}p{node}"));
            let address = hardware(NetworkSite::Node(node));
            lines += &match &self.round_trip {
                None => format!("link add {port} type veth peer name eth0 address {address} netns {space}\n"),
                Some(round_trip) => {
                    let inner = format!("{bridge}t{node}");
                    crate::delay::join(&inner, &port, Arc::clone(&round_trip[node]), CLIENTS_HARDWARE)?;
                    format!("link set {inner} netns {space} name eth0 address {address}\n")
                }
            };
            lines += &format!("link set {port} master {bridge}\nlink set {port} up\n");
        }
        batch(None, &lines)?;
        for node in 0..self.nodes {
            let own = self.address(NetworkSite::Node(node));
            let nowhere = Ipv4Addr::new(10, self.net.0, self.net.1, 253);
            let lines = format!(
                "link set lo up\naddr add {own}/24 dev eth0\nlink set eth0 up\n\
                 neigh replace {nowhere} lladdr {NOBODY} dev eth0 nud permanent\n\
                 route add default via {nowhere} dev eth0 table {LOST}\n"
            );
            batch(Some(&self.space(node)), &lines)?;
        }
        self.point(&self.pairs(), false)
    }

    fn space(&self, node: usize) -> String {
        format!("{}n{node}", self.name)
    }

    fn address(&self, place: NetworkSite) -> Ipv4Addr {
        let last = match place {
            NetworkSite::Node(node) => u8::try_from(node + 1).expect("a deployment has few nodes"),
            NetworkSite::Clients => 254,
        };
        Ipv4Addr::new(10, self.net.0, self.net.1, last)
    }

    fn places(&self) -> Vec<NetworkSite> {
        (0..self.nodes).map(NetworkSite::Node).chain([NetworkSite::Clients]).collect()
    }

    fn pairs(&self) -> Vec<(NetworkSite, NetworkSite)> {
        let all = self.places();
        all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to))).filter(|(a, b)| a != b).collect()
    }

    /// Drops the packets from one node to another that have one of these ports at one of these ends.
    fn drop_ports(&self, from: usize, to: usize, ends: &[&str], ports: &[PortGroup]) -> Result<()> {
        let address = self.address(NetworkSite::Node(to));
        let rule =
            |end, port| format!("rule add to {address} ipproto tcp {end} {port} table {LOST} {RULE}\n");
        let rules = ends.iter().flat_map(|end| ports.iter().map(move |group| rule(end, group.port())));
        batch(Some(&self.space(from)), &rules.collect::<String>())
    }

    /// Tells each `from` where `to` is, or where nobody is.
    fn point(&self, pairs: &[(NetworkSite, NetworkSite)], nowhere: bool) -> Result<()> {
        for from in self.places() {
            let (space, device) = match from {
                NetworkSite::Node(node) => (Some(self.space(node)), "eth0"),
                NetworkSite::Clients => (None, self.name.as_str()),
            };
            let mut lines = String::new();
            for (_, to) in pairs.iter().filter(|(place, _)| *place == from) {
                let there = if nowhere { NOBODY.to_owned() } else { hardware(*to) };
                let address = self.address(*to);
                lines += &format!("neigh replace {address} lladdr {there} dev {device} nud permanent\n");
            }
            if !lines.is_empty() {
                batch(space.as_deref(), &lines)?;
            }
        }
        Ok(())
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        // Errors are ignored, because a failed set-up may not have created every device. Deleting a namespace
        // deletes its veth pair, but not the TAP device on the bridge.
        for node in 0..self.nodes {
            if self.round_trip.is_some() {
                let _ = ip(&["link", "del", &format!("{}p{node}", self.name)]);
            }
            let _ = ip(&["netns", "del", &self.space(node)]);
        }
        let _ = ip(&["link", "del", &self.name]);
    }
}

/// Makes the bridge of the subnet `10.a.b.0/24` and the route to it, and returns the bridge's name.
///
/// Fails if the subnet is taken: by a test that runs beside this one, by the bridge that a killed test has left, or by a network of the
/// machine. Linux would accept the same address on a second bridge, but send the packets of all clients to the first. It accepts neither a
/// name nor a route twice.
fn reserve_subnet((a, b): (u8, u8)) -> Result<String> {
    let (bridge, address) = (format!("rd{a:02x}{b:02x}"), hardware(NetworkSite::Clients));
    ip(&["link", "add", &bridge, "address", &address, "up", "type", "bridge"])?;
    ip(&["route", "add", &format!("10.{a}.{b}.0/24"), "dev", &bridge])
        .inspect_err(|_| _ = ip(&["link", "del", &bridge]))?;
    Ok(bridge)
}

fn hardware(place: NetworkSite) -> String {
    match place {
        NetworkSite::Node(node) => format!("02:72:64:00:00:{:02x}", node + 1),
        NetworkSite::Clients => CLIENTS_HARDWARE.map(|byte| format!("{byte:02x}")).join(":"),
    }
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).output().context("running ip")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {}: {}", arguments.join(" "), stderr.trim());
    Ok(())
}

fn batch(space: Option<&str>, lines: &str) -> Result<()> {
    let mut command = Command::new("ip");
    if let Some(space) = space {
        command.args(["-n", space]);
    }
    command.args(["-batch", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().context("running ip")?;
    child.stdin.take().context("a pipe")?.write_all(lines.as_bytes())?;
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip -batch: {}\n{lines}", stderr.trim());
    Ok(())
}
