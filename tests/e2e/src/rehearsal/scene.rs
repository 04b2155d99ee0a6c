//! Plays one scene: causes its events, tests the verdict of `status`, ends them, waits for the healing, and compares the data.

use super::backups::{self, restore_all};
use super::checks::{FAILOVER_TIME, WINDOW};
use super::events::{Effect, Role};
use super::observations::{NODES, Observations, Trial, now};
use super::oracle::{Extent, compare_copy};
use super::plan::Scene;
use super::stage::{PATIENCE, Stage};
use super::tools::options_for;
use anyhow::{Context, Result};
use std::path::Path;
use std::time::Duration;

/// The time for which writes must go on without the node that a trial has killed. In it the load outlasts the nodes' buffers.
const TRIAL_TIME: Duration = Duration::from_secs(7);

/// The time within which a node notices any sickness of its machine, as failures.md promises.
const NOTICE_TIME: Duration = Duration::from_secs(4);

/// Plays a scene, and returns its record.
///
/// # Errors
/// When an event cannot be caused or ended, or the data cannot be read.
pub fn play(stage: &mut Stage, scene: &Scene) -> Result<Observations> {
    // The clients' rates and errors between two scenes do not count, because the comparison of the data holds them up.
    stage.load.hand_in(&mut stage.seen);
    stage.seen.clients.clear();
    stage.seen.events = scene.parts.iter().map(|(event, _)| event.name).collect();
    stage.seen.timeline.span.start = now();
    let (mut running, mut backup) = (Vec::new(), scene.backup);
    let is_backup_early = stage.rng.bool();
    for (event, role) in &scene.parts {
        if event.name == "long-read" {
            // A handover could make the chosen replica the primary before the read begins. It would hold up all clients there, as in Redis.
            stage.until("the handover has ended", |stage| {
                stage
                    .tools
                    .iter_mut()
                    .all(|tool| !tool.line.starts_with("failover") || tool.outcome().is_some())
            })?;
        }
        let node =
            stage.within(PATIENCE, |stage| find(stage, *role)).context("no healthy node has the role")?;
        if let Some(pace) = backup.take_if(|_| is_backup_early || event.effect == Effect::RunsAlone) {
            let other = stage.healthy_other(node);
            backups::begin(stage, other, pace, scene.parts.len() == 1 && scene.allows_backup())?;
        }
        if event.effect.harms_its_node() {
            stage.harm(node);
        }
        (event.cause)(stage, node).with_context(|| format!("causing {}", event.name))?;
        if event.effect.harms_its_node() {
            stage.pause(FAILOVER_TIME);
        }
        stage.upkeep.push((event.keep_up, node));
        running.push((event, node));
    }
    if let Some(pace) = backup {
        let node = stage.rng.choice(stage.healthy()).context("no node is healthy")?;
        backups::begin(stage, node, pace, scene.allows_backup())?;
    }
    let mut held_from = now();
    let is_sickness = scene.parts.iter().any(|(event, _)| event.effect == Effect::SickensItsNode);
    if scene.tests_verdict && is_sickness {
        stage.hold_until(held_from + NOTICE_TIME);
        if !test_verdict(stage, Duration::MAX - FAILOVER_TIME)? {
            restart_healthy_node(stage)?;
        }
        held_from = now();
    } else if scene.tests_verdict && test_verdict(stage, held_from + scene.lasts)? {
        held_from = now();
    }
    stage.hold_until(held_from + scene.lasts);
    // A procedure may wait for the end of a failure.
    running.sort_by_key(|(event, _)| !event.effect.harms_its_node());
    stage.upkeep.clear();
    for (event, node) in running {
        (event.end)(stage, node).with_context(|| format!("ending {}", event.name))?;
    }
    heal(stage)?;
    stage.load.hand_in(&mut stage.seen);
    examine(stage, scene.extent)?;
    stage.seen.nodes = stage.machines.gauges.take();
    Ok(std::mem::take(&mut stage.seen))
}

/// Returns a healthy node with this role. Another replica stands in for one that leads the Raft group, and the reverse.
fn find(stage: &mut Stage, role: Role) -> Option<usize> {
    // A primary whose log nobody reads keeps its role.
    let is_serving = |node: &usize| stage.machines.info(*node, "ha").is_serving();
    let may_be_sick = stage.seen.events.contains(&"blocked-log");
    let primary = stage.primary().or_else(|| (0..NODES).filter(|_| may_be_sick).find(is_serving))?;
    let leads = |node: &usize| stage.machines.info(*node, "ha").get("ha_raft_role") == "leader";
    let mut nodes = stage.healthy();
    stage.rng.shuffle(&mut nodes);
    match role {
        Role::Primary => Some(primary),
        Role::Replica => nodes.into_iter().filter(|node| *node != primary).min_by_key(leads),
        Role::Leader => nodes.into_iter().max_by_key(leads),
    }
}

/// Asks `status` once clients must be served again, unless that is after `latest`. If it says that the loss of any node is survived,
/// kills a healthy node for a while, and returns true.
fn test_verdict(stage: &mut Stage, latest: Duration) -> Result<bool> {
    let served = stage.seen.timeline.end_of_pauses();
    if served > latest + FAILOVER_TIME {
        return Ok(false);
    }
    stage.hold_until(served);
    let killed = stage.rng.choice(stage.healthy()).context("no node is healthy")?;
    stage.start_tool(&format!("status -t 1 {}", options_for(stage.machines.nodes[killed].address())))?;
    if !stage.await_tool("status").1.contains("survives the loss of any node") {
        return Ok(false);
    }
    // Only the check of the verdict judges this time.
    stage.harm(killed);
    stage.pause(TRIAL_TIME + 2 * PATIENCE);
    stage.machines.kill(killed);
    let span = now() + FAILOVER_TIME..now() + TRIAL_TIME;
    stage.hold_until(span.end);
    stage.seen.trial = Some(Trial { killed, span });
    stage.machines.start(killed);
    // Beside the failure, the node may be unable to return.
    if stage
        .within(TRIAL_TIME, |stage| (stage.machines.info(killed, "ha").get("ha_ready") == "1").then_some(()))
        .is_some()
    {
        stage.recover(killed);
        stage.end_pauses();
    }
    Ok(true)
}

/// Restarts a healthy node beside a sick one, as planned or by a kill. `status` has said that writes may stop while it is away, but the two
/// healthy nodes must serve again once it is back.
fn restart_healthy_node(stage: &mut Stage) -> Result<()> {
    let node = stage.rng.choice(stage.healthy()).context("no node is healthy")?;
    stage.harm(node);
    stage.pause(3 * PATIENCE);
    if stage.rng.bool() {
        stage.machines.nodes[node].signal("TERM");
        // It may wait for a copy that does not come. A supervisor then kills it.
        stage.within(TRIAL_TIME, |stage| stage.machines.nodes[node].has_ended().then_some(()));
    }
    stage.restart(node);
    let is_back = |stage: &mut Stage| (stage.machines.info(node, "ha").get("ha_ready") == "1").then_some(());
    if stage.within(PATIENCE, is_back).is_none() {
        stage.seen.unhealed = Some(format!("beside the sick node: {}", stage.machines.state()));
        return Ok(());
    }
    stage.recover(node);
    stage.end_pauses();
    Ok(())
}

/// Waits for three copies, and starts nodes that end, as a supervisor does. Ends the time in which the clients are judged.
fn heal(stage: &mut Stage) -> Result<()> {
    stage.connections.clear();
    let is_healed = stage.within(PATIENCE, |stage| {
        for node in 0..NODES {
            if stage.machines.nodes[node].has_ended() {
                stage.restart(node);
            }
        }
        stage.machines.primary_of_three_copies()
    });
    stage.end_pauses();
    let timeline = &stage.seen.timeline;
    let is_measured = (0..NODES)
        .flat_map(|node| timeline.served_spans_until(node, now()))
        .any(|span| span.end - span.start >= WINDOW);
    if !is_measured {
        stage.hold_until(timeline.end_of_pauses() + WINDOW);
    }
    stage.seen.timeline.span.end = now();
    if is_healed.is_none() {
        stage.seen.unhealed = Some(stage.machines.state());
        replace_unready_node(stage)?;
    }
    let healed = now();
    stage.until("all clients are served again", |stage| stage.load.has_served_all_since(healed))
}

/// Helps a deployment that has not healed, so that the run can go on.
fn replace_unready_node(stage: &mut Stage) -> Result<()> {
    let unready =
        Vec::from_iter((0..NODES).filter(|node| stage.machines.info(*node, "ha").get("ha_ready") != "1"));
    if let [node] = unready[..] {
        stage.machines.kill(node);
        stage.machines.nodes[node].empty();
        stage.machines.start(node);
    }
    stage.await_three_copies().map(drop)
}

/// Compares each node's copy and the backups with the model, and deletes the files that nodes have set aside, as an operator does.
fn examine(stage: &mut Stage, extent: Extent) -> Result<()> {
    for node in &stage.machines.nodes {
        for ledger in &stage.load.ledgers {
            compare_copy(node.address(), ledger, extent, &mut stage.rng, &mut stage.seen)?;
        }
        delete_set_aside(&node.dir);
    }
    restore_all(stage)
}

fn delete_set_aside(folder: &Path) {
    for path in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.to_string_lossy().contains(".set-aside-") {
            let _ = std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path));
        } else {
            delete_set_aside(&path);
        }
    }
}
