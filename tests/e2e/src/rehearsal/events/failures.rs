//! The failures of nodes, links and disks.

use super::{Effect, Event, MEASURED, Role};
use crate::disk::SmallDisk;
use crate::network::{NetworkSite, PortGroup};
use crate::rehearsal::checks::WINDOW;
use crate::rehearsal::machines::log_in;
use crate::rehearsal::observations::{NODES, now};
use crate::rehearsal::stage::{PATIENCE, Stage};
use anyhow::Result;
use redoubt_tests::server::our_program;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The time in which the load writes more than a node keeps in memory for its disk, or for a node that is away.
pub(super) const OUTLASTING_BUFFERS: Duration = Duration::from_secs(10);
/// The length of a cut that may let heartbeats pass. The nodes then wait for `ha-replica-timeout` before they act, so clients are
/// allowed `MEASURED` instead of the time of a failover.
pub(super) const PARTIAL_CUT: RangeInclusive<Duration> =
    MEASURED.saturating_add(WINDOW)..=*Event::FAILURE.lasts.end();
/// The default of `ha-script-timeout`.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const EVENTS: &[Event] = &[
    Event { name: "kill", is_heavy: true, cause: kill, end: start, ..Event::FAILURE },
    Event {
        name: "power-cut",
        cause: |stage, node| {
            stage.machines.network.isolate(&[NetworkSite::Node(node)])?;
            kill(stage, node)?;
            // A look at its free space would keep the disk from being unmounted.
            stage.machines.gauges.suspended(|| stage.machines.disks[node].cut_power())
        },
        end: |stage, node| heal(stage, node).and_then(|()| start(stage, node)),
        ..Event::FAILURE
    },
    Event {
        name: "suspension",
        cause: |stage, node| signal(stage, node, "STOP"),
        end: |stage, node| signal(stage, node, "CONT"),
        ..Event::FAILURE
    },
    Event {
        name: "slow-replica",
        roles: &[Role::Replica],
        keep_up: |stage, node| {
            let [off, on] = [80, 40].map(Duration::from_millis);
            stage.machines.nodes[node].throttle(off, on, off);
        },
        ..Event::FAILURE
    },
    Event {
        name: "long-read",
        roles: &[Role::Replica],
        cause: |stage, node| run_endless(stage, node, "EVAL_RO", "redis.call('GET', KEYS[1])"),
        end: |stage, node| {
            // The node may have ended the read by itself.
            let _ = stage.machines.ask(node, "SCRIPT KILL");
            Ok(())
        },
        ..Event::FAILURE
    },
    Event {
        name: "endless-script",
        roles: &[Role::Primary],
        effect: Effect::RunsAlone,
        lasts: Duration::from_secs(1)..=SCRIPT_TIMEOUT.saturating_add(Duration::from_secs(10)),
        cause: |stage, node| {
            stage.harm(node);
            stage.pause(SCRIPT_TIMEOUT + MEASURED);
            run_endless(stage, node, "EVAL", "redis.call('SET', KEYS[1], 1)")
        },
        end: force_failover,
        ..Event::FAILURE
    },
    Event {
        name: "renamed-command",
        roles: &[Role::Replica],
        cause: |stage, node| {
            stage.machines.kill(node);
            // The stream has the original names, so only the commands of replication itself matter.
            stage.machines.start_program(node, &our_program(), &["--rename-command", "PSYNC", "OTHER-NAME"]);
            Ok(())
        },
        end: start,
        ..Event::FAILURE
    },
    Event {
        name: "broken-full-sync",
        roles: &[Role::Replica],
        effect: Effect::RunsAlone,
        is_heavy: true,
        lasts: OUTLASTING_BUFFERS..=OUTLASTING_BUFFERS,
        cause: |stage, node| {
            stage.harm(node);
            kill(stage, node)
        },
        end: break_full_sync,
        ..Event::FAILURE
    },
    Event {
        name: "split",
        cause: |stage, node| cut_each(stage, node, &[Cut::Sent, Cut::Received]),
        end: heal,
        ..Event::FAILURE
    },
    Event {
        name: "firewall",
        cause: |stage, node| {
            let (clients, nodes, both) = (&[PortGroup::Clients], &[PortGroup::Nodes], PortGroup::BOTH);
            let ports =
                [Cut::Accepted(clients), Cut::Accepted(nodes), Cut::Accepted(both), Cut::Dialled(both)];
            let cut =
                stage.rng.choice([&ports[..], &[Cut::Sent, Cut::Received]].concat()).expect("there are cuts");
            stage.pause(MEASURED);
            cut_each(stage, node, &[cut])
        },
        lasts: PARTIAL_CUT,
        end: heal,
        ..Event::FAILURE
    },
    Event {
        name: "lost-stream",
        roles: &[Role::Primary],
        cause: |stage, node| {
            stage.pause(MEASURED);
            cut_each(stage, node, &[Cut::Accepted(&[PortGroup::Clients])])
        },
        lasts: PARTIAL_CUT,
        end: heal,
        ..Event::FAILURE
    },
    Event {
        name: "slow-disks",
        effect: Effect::NeedsHealthyNodes,
        cause: |stage, _| {
            stage.machines.disks.iter().try_for_each(SmallDisk::freeze)?;
            stage.hold_until(now() + Duration::from_secs(1));
            stage.machines.disks.iter().for_each(SmallDisk::thaw);
            Ok(())
        },
        ..Event::PROCEDURE
    },
];

/// The packets that vanish between one node and each of the others.
#[derive(Clone, Copy)]
enum Cut {
    /// All that it sends.
    Sent,
    /// All that are sent to it.
    Received,
    /// Those of the connections that it dials to these ports.
    Dialled(&'static [PortGroup]),
    /// Those of the connections that the others dial to these ports.
    Accepted(&'static [PortGroup]),
}

fn cut_each(stage: &mut Stage, node: usize, cuts: &[Cut]) -> Result<()> {
    let network = &stage.machines.network;
    for other in (0..NODES).filter(|other| *other != node) {
        cuts.iter().try_for_each(|cut| match cut {
            Cut::Sent => network.cut(NetworkSite::Node(node), NetworkSite::Node(other)),
            Cut::Received => network.cut(NetworkSite::Node(other), NetworkSite::Node(node)),
            Cut::Dialled(ports) => network.cut_dialled(node, other, ports),
            Cut::Accepted(ports) => network.cut_dialled(other, node, ports),
        })?;
    }
    Ok(())
}

fn heal(stage: &mut Stage, _: usize) -> Result<()> {
    stage.machines.network.heal()
}

pub(super) fn kill(stage: &mut Stage, node: usize) -> Result<()> {
    stage.machines.kill(node);
    Ok(())
}

pub(super) fn start(stage: &mut Stage, node: usize) -> Result<()> {
    stage.restart(node);
    Ok(())
}

fn signal(stage: &mut Stage, node: usize, name: &str) -> Result<()> {
    stage.machines.nodes[node].signal(name);
    Ok(())
}

/// Has a node run a script that begins with this statement and never ends.
fn run_endless(stage: &mut Stage, node: usize, command: &str, statement: &str) -> Result<()> {
    let mut link = log_in(stage.machines.nodes[node].address())?;
    link.try_call(&["READONLY"])?;
    link.send(&[command, &format!("{statement} while true do end"), "1", "endless"])?;
    stage.connections.push(link);
    Ok(())
}

/// Replaces a primary by command, unless the others have done so by themselves.
fn force_failover(stage: &mut Stage, node: usize) -> Result<()> {
    let successor = stage.healthy_other(node);
    stage.until("another node is the primary", |stage| {
        stage.primary().is_some() || stage.machines.ask(successor, "CLUSTER FAILOVER FORCE").is_ok()
    })?;
    stage.end_pauses();
    Ok(())
}

/// Starts a node that has been away for long, and kills it or its primary while it copies the data.
fn break_full_sync(stage: &mut Stage, node: usize) -> Result<()> {
    stage.machines.start(node);
    // With few data the others may still have the stream that it lacks.
    stage.until("the node copies the data, or is back", |stage| {
        let info = stage.machines.info(node, "ha");
        info.get("ha_catch_up") == "copying" || info.get("ha_ready") == "1"
    })?;
    let Some(primary) = stage.primary().filter(|_| stage.rng.bool()) else { return start(stage, node) };
    // Only one copy is left, and writes need two.
    stage.harm(primary);
    stage.pause(2 * PATIENCE);
    stage.restart(primary);
    stage.await_three_copies()?;
    stage.end_pauses();
    Ok(())
}
