//! Benchmark of forwarding clients to the primary, compared with HAProxy in front of the same primary.
//!
//! One deployment of three; the load goes through a replica, then through HAProxy in tcp mode. The table has the CPU time of
//! the process in between. A replica also applies the writes, so the CPU time of the other replica is subtracted.

use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::{MarkdownTable, median};
use super::server::{Contender, cpu_us_of};
use super::{LOAD_CORE, SERVER_CORE};
use crate::process::{find_program, output};
use anyhow::{Context, Result, bail};
use redoubt_tests::data::TestDir;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use std::process::Command;

/// Connections of the load generator.
const CONNECTIONS: &str = "50";
/// Requests of one measurement at `--scale 1`, by requests in flight per connection.
const REQUESTS: f64 = 300_000.0;

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, ours: &Contender) -> Result<MarkdownTable> {
    let program = find_program("haproxy").context("haproxy is not in PATH")?;
    let group = NodeGroup::three(ours, SERVER_CORE, false, &[])?;
    let [primary, through, beside] = &group.nodes[..] else { bail!("a node is missing") };
    let proxy = HaproxyProcess::start(&program, primary.port);
    let caption = format!(
        "CPU time of the replica or the proxy, µs per request, {CONNECTIONS} connections, median of {}:",
        options.repeats
    );
    let mut table = MarkdownTable::new(&["test", "-P"], &["redoubt, through a replica", "HAProxy"]);
    for test in ["get", "set"] {
        for &pipeline in &options.pipelines {
            let factor = (pipeline as f64).sqrt();
            let requests = (REQUESTS * factor * options.scale).max(1000.0) as u64;
            let (mut node, mut haproxy) = (Vec::new(), Vec::new());
            for _ in 0..options.repeats {
                eprintln!("forward: {test} -P {pipeline}");
                let before = (through.cpu_us()?, beside.cpu_us()?);
                load(through.port, test, pipeline, requests)?;
                let spent = (through.cpu_us()? - before.0, beside.cpu_us()? - before.1);
                node.push((spent.0 - spent.1) / requests as f64);
                let before = proxy.cpu_us()?;
                load(proxy.port, test, pipeline, requests)?;
                haproxy.push((proxy.cpu_us()? - before) / requests as f64);
            }
            let costs = [median(&node), median(&haproxy)];
            table.compare(
                &[test.to_owned(), pipeline.to_string()],
                &costs,
                |us| *us,
                |us| format!("{us:.2}"),
            );
        }
    }
    Ok(table.with_caption(caption))
}

fn load(port: u16, test: &str, pipeline: u64, requests: u64) -> Result<()> {
    let mut command = Command::new("taskset");
    command.args([
        "-c",
        LOAD_CORE,
        "redis-benchmark",
        "--csv",
        "-c",
        CONNECTIONS,
        "-r",
        "100000",
        "-t",
        test,
    ]);
    command.args(["-p", &port.to_string(), "-P", &pipeline.to_string(), "-n", &requests.to_string()]);
    output(&mut command).map(drop)
}

/// HAProxy in front of a server; killed when dropped.
struct HaproxyProcess {
    child: ChildGuard,
    port: u16,
}

impl HaproxyProcess {
    fn start(program: &std::path::Path, server: u16) -> HaproxyProcess {
        let (port, folder) = (free_port(), TestDir::empty());
        let text = format!(
            "global\n  nbthread 1\n  maxconn 4000\ndefaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1m\n  \
             timeout server 1m\nlisten redis\n  bind 127.0.0.1:{port}\n  server primary 127.0.0.1:{server}\n"
        );
        let mut command = Command::new("taskset");
        command.args(["-c", SERVER_CORE]).arg(program).args(["-db", "-f", &folder.file("haproxy.cfg", text)]);
        let mut child = ChildGuard::start(&mut command);
        child.client(port);
        HaproxyProcess { child, port }
    }

    fn cpu_us(&self) -> Result<f64> {
        cpu_us_of(self.child.0.id())
    }
}
