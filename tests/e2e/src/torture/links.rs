//! Outages of one node at a time, under load. The others must take writes, readiness must be true, and healed links must work at once.

use super::TortureOptions;
use super::nodes::judge;
use crate::deployment::{ASK, E2eDeployment, E2eOptions};
use crate::facts::InfoHa;
use crate::load::{ClientLoad, LoadOptions};
use crate::outage::NodeOutage;
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use redoubt_tests::TestClient;
use std::time::{Duration, Instant};

/// The time that a deployment has to adapt to an outage.
const ADAPTING: Duration = Duration::from_secs(5);
/// The time that a healed node has to get its links back.
const RELINKING: Duration = Duration::from_secs(2);

/// Runs one round.
///
/// # Errors
/// When something was violated.
pub(super) fn round(settings: &TortureOptions, seed: u64) -> Result<String> {
    let mut rng = Rng::with_seed(seed);
    let (nodes, has_witness) = [(3, false), (3, false), (3, true), (5, false)][rng.usize(..4)];
    println!("seed {seed}: links of {nodes} nodes{}", if has_witness { " with a witness" } else { "" });
    let program = settings.program.clone();
    let options = E2eOptions { program, nodes, founders: nodes, has_witness, ..E2eOptions::default() };
    let Some(mut deployment) = E2eDeployment::start(&options.with_service_ports().sparing_slow_replicas())?
    else {
        return Ok("skipped, because links cannot be cut".into());
    };
    deployment.keep = true;
    let load = ClientLoad::start(&deployment.addresses(), &LoadOptions::default());
    let struck = (0..settings.faults).try_for_each(|_| strike(&mut deployment, &mut rng));
    let history = load.finish();
    history.save(&deployment.dir.join("history.txt"))?;
    struck?;
    let wrong = judge(&mut deployment, &history)?;
    ensure!(wrong.is_empty(), "violated:\n{}\n{}", wrong.join("\n"), deployment.state());
    deployment.keep = false;
    Ok(format!("{} writes acknowledged", history.acked()))
}

fn strike(deployment: &mut E2eDeployment, rng: &mut Rng) -> Result<()> {
    let primary = deployment.restore()?;
    let leader = deployment.raft_leader().unwrap_or(primary);
    let node = [primary, leader, rng.usize(..deployment.nodes.len())][rng.usize(..3)];
    let outage = match rng.u8(..5) {
        0 => NodeOutage::SilentDeath,
        1 => NodeOutage::Partition,
        _ => NodeOutage::choose_firewall(rng),
    };
    println!("  {outage:?} of {node} (primary {primary}, leader {leader})");
    deployment.begin_outage(node, outage)?;
    std::thread::sleep(ADAPTING);
    // By then TCP waits for seconds between its retransmissions.
    check_service(deployment, node, rng.u32(20..100))?;
    deployment.network.heal()?;
    if deployment.nodes[node].is_running() {
        let healed = Instant::now();
        deployment.until("the healed node has working links", RELINKING, |all| has_links(all, node))?;
        let time = healed.elapsed();
        ensure!(
            time <= RELINKING,
            "the healed node had no working link for {time:?}\n{}",
            deployment.state()
        );
        println!("    linked after {time:.1?}");
    }
    deployment.restore().map(drop).context("after the outage")
}

/// Writes so many times through each healthy node, and through the struck one while it is ready.
fn check_service(deployment: &E2eDeployment, struck: usize, turns: u32) -> Result<()> {
    let mut failures = vec![0; deployment.nodes.len()];
    for _ in 0..turns {
        for (node, count) in failures.iter_mut().enumerate() {
            let must_serve = || node != struck || deployment.is_ready(node);
            if must_serve()
                && let Err(error) = deployment.write_through(node)
                && must_serve()
            {
                let kind = if node == struck { "ready" } else { "healthy" };
                println!("    {kind} node {node}: {error:#}");
                // A busy machine may cause a failover, which fails one call.
                *count += 1;
                ensure!(*count < 2, "the {kind} node {node} fails its clients\n{}", deployment.state());
            }
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Returns `Some` if the node takes a write and, if it is a replica, its stream brings that write or a full sync.
fn has_links(deployment: &E2eDeployment, node: usize) -> Option<()> {
    let replication = || {
        let mut client = TestClient::connect_within(deployment.nodes[node].address(), ASK).ok()?;
        InfoHa::read(&client.call_within(&["INFO", "replication"], ASK).ok()?).ok()
    };
    let before = replication()?;
    deployment.write_through(node).ok()?;
    let after = replication()?;
    let has_stream = after.get("master_sync_in_progress") == "1"
        || after.get("master_repl_offset") != before.get("master_repl_offset");
    (has_stream || deployment.witness == Some(node)).then_some(())
}
