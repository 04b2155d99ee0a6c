//! The procedures of the manual.

use super::{Effect, Event, Role, UPGRADE};
use crate::rehearsal::backups;
use crate::rehearsal::checks::FAILOVER_TIME;
use crate::rehearsal::observations::{NODES, now};
use crate::rehearsal::stage::Stage;
use crate::rehearsal::tools::options_for;
use anyhow::Result;

pub(super) const EVENTS: &[Event] = &[
    Event {
        name: "rewrite",
        is_heavy: true,
        cause: |stage, node| begin_saving(stage, node, "BGREWRITEAOF"),
        end: await_saved,
        ..Event::PROCEDURE
    },
    Event {
        name: "snapshot",
        is_heavy: true,
        cause: |stage, node| begin_saving(stage, node, "BGSAVE SCHEDULE"),
        end: await_saved,
        ..Event::PROCEDURE
    },
    Event {
        name: "backup",
        effect: Effect::NeedsHealthyNodes,
        is_heavy: true,
        cause: |stage, node| backups::begin(stage, node, backups::BackupPace::Quick, true),
        end: |stage, _| {
            backups::finish(stage);
            Ok(())
        },
        ..Event::PROCEDURE
    },
    Event {
        name: "verify",
        is_heavy: true,
        cause: begin_comparison,
        end: await_comparison,
        ..Event::PROCEDURE
    },
    Event {
        name: "handover",
        roles: &[Role::Primary],
        cause: hand_over,
        end: |stage, _| await_procedure(stage, "failover"),
        ..Event::PROCEDURE
    },
    Event { name: "restart", is_heavy: true, cause: begin_stop, end: start_after_stop, ..Event::RETURN },
    Event {
        name: "replacement",
        is_heavy: true,
        cause: |stage, node| {
            stage.machines.kill(node);
            stage.machines.nodes[node].empty();
            stage.machines.start(node);
            Ok(())
        },
        ..Event::RETURN
    },
    Event { name: UPGRADE, effect: Effect::RunsAlone, end: upgrade, ..Event::PROCEDURE },
];

fn is_saving(stage: &Stage, node: usize) -> bool {
    let info = stage.machines.info(node, "persistence");
    ["aof_rewrite_in_progress", "aof_rewrite_scheduled", "rdb_bgsave_in_progress"]
        .iter()
        .any(|name| info.get(name) == "1")
}

fn begin_saving(stage: &mut Stage, node: usize, command: &str) -> Result<()> {
    // The node refuses the command while it does the same by itself.
    stage.until(command, |stage| stage.machines.ask(node, command).is_ok())
}

fn await_saved(stage: &mut Stage, node: usize) -> Result<()> {
    stage.until("the node has saved its data", |stage| !is_saving(stage, node))
}

fn await_procedure(stage: &mut Stage, name: &str) -> Result<()> {
    stage.await_procedure(name);
    Ok(())
}

fn begin_comparison(stage: &mut Stage, node: usize) -> Result<()> {
    stage.start_tool(&format!("verify {}", options_for(stage.machines.nodes[node].address())))
}

/// Waits for `verify`. A handover ends a comparison without a result, and the operator then runs the command again, which must succeed.
fn await_comparison(stage: &mut Stage, node: usize) -> Result<()> {
    let (has_succeeded, output) = stage.await_tool("verify");
    if stage.seen.events.contains(&"handover") && output.contains("not compared: the primary has changed") {
        begin_comparison(stage, node)?;
        return await_procedure(stage, "verify");
    }
    stage.seen.failed_procedures.extend((!has_succeeded).then(|| format!("verify has failed: {output}")));
    Ok(())
}

fn hand_over(stage: &mut Stage, node: usize) -> Result<()> {
    let successor = stage.healthy_other(node);
    let [from, to] = [node, successor].map(|node| stage.machines.nodes[node].address());
    stage.pause(FAILOVER_TIME);
    stage.start_tool(&format!("failover {} --to {to}", options_for(from)))
}

fn begin_stop(stage: &mut Stage, node: usize) -> Result<()> {
    stage.machines.nodes[node].signal("TERM");
    Ok(())
}

fn start_after_stop(stage: &mut Stage, node: usize) -> Result<()> {
    stage.until("the node has stopped", |stage| stage.machines.nodes[node].has_ended())?;
    stage.restart(node);
    Ok(())
}

/// Restarts one node after the other with the program under test.
fn upgrade(stage: &mut Stage, first: usize) -> Result<()> {
    for node in (first..first + NODES).map(|node| node % NODES) {
        stage.harm(node);
        begin_stop(stage, node)?;
        start_after_stop(stage, node)?;
        stage.seen.timeline.released_until = now();
        stage.until("the node is ready", |stage| stage.machines.info(node, "ha").get("ha_ready") == "1")?;
        stage.recover(node);
    }
    Ok(())
}
