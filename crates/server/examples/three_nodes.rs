//! Three nodes of one deployment inside one process: `cargo run --example three_nodes -p redoubt-server`.
//!
//! Each is an ordinary server, built with `Server::builder()`; they find each other by `ha-peers` and fail over by themselves.

use redoubt_server::{Config, Handle, NodeRole, Server};
use std::path::Path;
use std::time::Duration;

type ExampleResult<T> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(30);

fn main() -> ExampleResult<()> {
    run([17_300, 17_301, 17_302])
}

pub(crate) fn run(ports: [u16; 3]) -> ExampleResult<()> {
    let folder = std::env::temp_dir().join(format!("redoubt-three-nodes-{}", std::process::id()));
    let peers = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let nodes = ports.iter().map(|port| start(*port, &peers, &folder));
    let mut nodes = nodes.collect::<ExampleResult<Vec<Handle>>>()?;
    if !nodes.iter().all(|node| node.wait_until_ready(PATIENCE)) {
        return Err("nobody leads".into());
    }
    let first = nodes.iter().position(|node| node.role() == NodeRole::Primary).ok_or("nobody leads")?;
    println!("node {first} is the primary");
    // Any node answers: it forwards the command to the primary.
    nodes[(first + 1) % 3].execute(["SET", "greeting", "hello"])?;
    // Its end hands over: another node is the primary before it is gone.
    nodes.remove(first).close()?;
    let greeting = nodes[0].execute(["GET", "greeting"])?;
    println!("node {first} has ended; GET answers {}", greeting.as_str().unwrap_or_default());
    drop(nodes);
    std::fs::remove_dir_all(&folder)?;
    Ok(())
}

fn start(port: u16, peers: &str, folder: &Path) -> ExampleResult<Handle> {
    let dir = folder.join(port.to_string());
    std::fs::create_dir_all(&dir)?;
    let config = Config::new()
        .with("port", &port.to_string())?
        .with("bind", "127.0.0.1")?
        .with("dir", &dir.display().to_string())?
        .with("save", "")?
        .with("ha-enabled", "yes")?
        .with("ha-peers", peers)?
        .with("ha-sentinel-port", "0")?;
    Ok(Server::builder().config(config).start()?)
}
