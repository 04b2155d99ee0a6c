//! `redoubt-server demo`: three nodes on this machine that fail over by themselves, and a line for everything that
//! happens to them. They are ordinary processes, to be killed and stopped at will.

mod node;
mod watch;
mod writer;

use node::{DemoNode, DemoNodeConfig};
use redoubt_os::process::{Signal, Signals};
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use watch::DemoSnapshot;
use writer::DemoWriters;

/// Options of `demo`.
#[derive(Debug, clap::Args)]
pub(crate) struct DemoOptions {
    /// The port of the first node. The nodes also use ports up to 20000 above it
    #[arg(long, default_value_t = 7000, value_parser = clap::value_parser!(u16).range(1..=45_526))]
    port: u16,
    /// The number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Settings for every node, as --name value
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    settings: Vec<String>,
}

/// The Raft port of a node is its client port and this; the Sentinel port another step further.
const RAFT: u16 = 10_000;
const SENTINEL: u16 = 20_000;
/// The status page is that much above: at 9121 for port 7000, where pages and metrics are by default.
const HTTP: u16 = 2121;
/// Interval of polling the nodes' status.
const LOOK: Duration = Duration::from_millis(50);
/// Time for which a killed node stays down.
const REST: Duration = Duration::from_secs(5);

/// The temporary folder of the demo. Dropping it removes the folder.
struct DemoDir(PathBuf);

impl DemoDir {
    fn new() -> Result<DemoDir, String> {
        let path = std::env::temp_dir().join(format!("redoubt-demo-{}", std::process::id()));
        // A demo that was killed may have left its data under this name.
        let path = crate::files::unused_name(&path);
        fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(DemoDir(path))
    }
}

impl Drop for DemoDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Runs the demo until Ctrl-C: starts its nodes and their clients, restarts nodes that end, and prints what happens.
pub(crate) fn run(options: &DemoOptions) -> Result<(), String> {
    let signals = Signals::hold();
    let folder = DemoDir::new()?;
    let began = Instant::now();
    let say = |line: &str| println!("{:>8.2}s  {line}", began.elapsed().as_secs_f64());
    let mut nodes = start(options, &folder.0)?;
    introduce(&nodes, &folder.0);
    let ended = end_by_signal(signals)?;
    let writers = DemoWriters::start(nodes.iter().map(|node| (node.name().to_owned(), node.port())))?;
    let mut before = DemoSnapshot::default();
    while !ended.load(Relaxed) {
        for node in &mut nodes {
            if let Some(line) = node.supervise(REST)? {
                say(&line);
            }
        }
        let now = DemoSnapshot::of(&mut nodes);
        now.changes(&before).iter().for_each(|line| say(line));
        writers.reports().for_each(|line| say(&line));
        before = now;
        std::thread::sleep(LOOK);
    }
    println!();
    say(&format!("{} writes were acknowledged. Ending all nodes", writers.acknowledged()));
    writers.stop();
    // One after the other would hand over from each to the next.
    nodes.iter_mut().for_each(DemoNode::ask_to_end);
    drop(nodes);
    Ok(())
}

fn start(options: &DemoOptions, folder: &Path) -> Result<Vec<DemoNode>, String> {
    let ports: Vec<u16> = (0..options.nodes).map(|index| options.port + index).collect();
    for port in ports.iter().flat_map(|port| [*port, port + RAFT, port + SENTINEL, port + HTTP]) {
        TcpListener::bind(("127.0.0.1", port))
            .map_err(|error| format!("port {port} is not available ({error}): try another --port"))?;
    }
    let peers: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let start_one = |(index, port): (usize, &u16)| {
        DemoNode::start(DemoNodeConfig {
            name: format!("node {}", index + 1),
            port: *port,
            folder: folder.join(format!("node-{}", index + 1)),
            settings: [
                &["--ha-enabled", "yes", "--ha-peers", &peers.join(","), "--bind", "127.0.0.1", "--save", ""]
                    [..],
                &["--ha-bootstrap-expect", &options.nodes.to_string()],
                &["--ha-sentinel-port", &(port + SENTINEL).to_string(), "--port", &port.to_string()],
                &["--http-port", &(port + HTTP).to_string()],
            ]
            .concat()
            .into_iter()
            .map(str::to_owned)
            .chain(options.settings.iter().cloned())
            .collect(),
        })
    };
    ports.iter().enumerate().map(start_one).collect()
}

fn introduce(nodes: &[DemoNode], folder: &Path) {
    println!(
        "{} nodes of one deployment, on this machine. Data and logs: {}\n",
        nodes.len(),
        folder.display()
    );
    for node in nodes {
        println!("  {}   redis-cli -p {}   (pid {})", node.name(), node.port(), node.pid());
    }
    let first = nodes.first().map_or(0, DemoNode::port);
    println!(
        "\nStatus page: http://127.0.0.1:{}\n\
         Every node answers: those that are not the primary forward their clients to it. Sentinel clients ask port {}.\n\
         At each node a client writes all the time, and checks each reply. Kill the primary with the command that is shown below,\n\
         or try kill -STOP and kill -CONT, or redis-cli -p {first} failover.\n\
         A node that was killed comes back after {} seconds. Ctrl-C ends all.\n",
        first + HTTP,
        first + SENTINEL,
        REST.as_secs()
    );
}

/// Returns a flag that is set when a signal arrives. A second one ends the process at once; the nodes end with it.
fn end_by_signal(signals: Signals) -> Result<Arc<AtomicBool>, String> {
    let ended = Arc::new(AtomicBool::new(false));
    let tell = Arc::clone(&ended);
    let wait = move || {
        let _: Signal = signals.wait();
        tell.store(true, Relaxed);
        signals.wait();
        std::process::exit(1);
    };
    redoubt_threads::spawn("signals", wait).map_err(|error| format!("could not start a thread: {error}"))?;
    Ok(ended)
}
