//! The machines that are alive and cannot work.

use super::failures::{OUTLASTING_BUFFERS, PARTIAL_CUT, start};
use super::{Effect, Event, MEASURED, Role};
use crate::rehearsal::machines::{CLIENT_TIMEOUT, log_in};
use crate::rehearsal::observations::{NODES, now};
use crate::rehearsal::stage::{PATIENCE, Stage};
use anyhow::{Result, ensure};
use std::process::Command;
use std::time::Duration;

/// The step of a clock, and the life of the locks that are taken around it, in seconds.
const CLOCK_STEP: i64 = 600;
const LOCK_SECONDS: &str = "300";

const SICKNESS: Event = Event { effect: Effect::SickensItsNode, ..Event::FAILURE };

pub(super) const EVENTS: &[Event] = &[
    Event {
        name: "full-disk",
        is_heavy: true,
        lasts: OUTLASTING_BUFFERS..=Duration::from_secs(30),
        cause: |stage, node| {
            stage.seen.timeline.filled_disks.push(node);
            // On a busy computer, filling takes longer than a failover, and the node can find the disk full before it has ended.
            let began = now();
            stage.machines.disks[node].fill()?;
            stage.seen.timeline.pauses.push(began..now());
            Ok(())
        },
        // The node frees space when it deletes a file.
        keep_up: |stage, node| drop(stage.machines.disks[node].fill()),
        end: |stage, node| stage.machines.disks[node].clear(),
        ..SICKNESS
    },
    Event {
        name: "hung-disk",
        cause: |stage, node| stage.machines.disks[node].freeze(),
        end: |stage, node| {
            stage.machines.disks[node].thaw();
            Ok(())
        },
        ..SICKNESS
    },
    // The storage that two or all machines share pauses. No role can move then, so the primary must keep its lease. Writes
    // wait once the queues of the append-only files are full.
    Event {
        name: "hung-disks",
        roles: &[Role::Primary],
        effect: Effect::RunsAlone,
        lasts: Duration::from_secs(7)..=Duration::from_secs(12),
        cause: |stage, node| {
            let spared = stage.rng.bool().then(|| stage.healthy_other(node));
            stage.pause(PATIENCE);
            (0..NODES)
                .filter(|other| Some(*other) != spared)
                .try_for_each(|other| stage.machines.disks[other].freeze())
        },
        end: |stage, node| {
            let has_kept_role = stage.machines.info(node, "ha").is_serving();
            stage.machines.disks.iter_mut().for_each(|disk| disk.thaw());
            ensure!(has_kept_role, "the primary has given up its role, although no other could be agreed");
            Ok(())
        },
        ..SICKNESS
    },
    Event {
        name: "read-only-disk",
        cause: |stage, node| stage.machines.disks[node].fail(),
        end: |stage, node| {
            stage.machines.kill(node);
            stage.machines.gauges.suspended(|| stage.machines.disks[node].mount_again())?;
            start(stage, node)
        },
        ..SICKNESS
    },
    Event {
        name: "blocked-log",
        keep_up: |stage, node| stage.machines.surroundings[node].block_log(),
        end: |stage, node| {
            stage.machines.surroundings[node].read_log();
            Ok(())
        },
        ..SICKNESS
    },
    Event {
        name: "no-descriptors",
        cause: |stage, node| limit_descriptors(stage, node, 8),
        end: |stage, node| limit_descriptors(stage, node, 1024),
        ..SICKNESS
    },
    Event {
        name: "no-threads",
        cause: |stage, node| {
            stage.machines.surroundings[node].refuse_threads(true)?;
            // The rewrite fails. Its lock was once kept for ever.
            let _ = stage.machines.ask(node, "BGREWRITEAOF");
            Ok(())
        },
        end: |stage, node| stage.machines.surroundings[node].refuse_threads(false),
        ..SICKNESS
    },
    Event {
        name: "lost-large-packets",
        lasts: PARTIAL_CUT,
        cause: |stage, node| {
            stage.pause(MEASURED);
            stage.machines.network.drop_large_packets(node, true)
        },
        end: |stage, node| stage.machines.network.drop_large_packets(node, false),
        ..SICKNESS
    },
    Event {
        name: "clock-step",
        cause: |stage, node| {
            let step = if stage.rng.bool() { CLOCK_STEP } else { -CLOCK_STEP };
            take_lock(stage, node, "lock:before")?;
            stage.machines.surroundings[node].set_clock_offset(step)?;
            take_lock(stage, node, "lock:after")
        },
        end: |stage, node| {
            check_locks_and_time(stage, node)?;
            stage.machines.surroundings[node].set_clock_offset(0)
        },
        ..SICKNESS
    },
];

fn limit_descriptors(stage: &mut Stage, node: usize, limit: u32) -> Result<()> {
    let pid = stage.machines.nodes[node].pid().to_string();
    let status = Command::new("prlimit").args(["--pid", &pid, &format!("--nofile={limit}:")]).status()?;
    ensure!(status.success(), "prlimit has failed");
    Ok(())
}

/// Returns the reply of a node's service port, once that is no error.
fn ask_service(stage: &mut Stage, node: usize, words: &[&str]) -> Result<redoubt_tests::TestReply> {
    let mut reply = None;
    stage.until(words[0], |stage| {
        let client = log_in(stage.machines.service_address(node));
        reply = client.ok().and_then(|mut client| client.call_within(words, CLIENT_TIMEOUT).ok());
        reply.as_ref().is_some_and(|reply| !reply.is_error())
    })?;
    Ok(reply.expect("the wait has ended with a reply"))
}

fn take_lock(stage: &mut Stage, node: usize, name: &str) -> Result<()> {
    ask_service(stage, node, &["SET", name, "1", "EX", LOCK_SECONDS]).map(drop)
}

/// Notes as wrong data a lock that has vanished, and a TIME through the node that is not the right one.
fn check_locks_and_time(stage: &mut Stage, node: usize) -> Result<()> {
    for name in ["lock:before", "lock:after"] {
        let left = ask_service(stage, node, &["TTL", name])?.int();
        let is_right = (1..=LOCK_SECONDS.parse::<i64>()? + 1).contains(&left);
        stage.seen.differences.extend((!is_right).then(|| format!("{name} has a TTL of {left}")));
        ask_service(stage, node, &["DEL", name])?;
    }
    let time: u64 = ask_service(stage, node, &["TIME"])?.list()[0].text().parse()?;
    let error = time.abs_diff(std::time::UNIX_EPOCH.elapsed()?.as_secs());
    stage
        .seen
        .differences
        .extend((error > 60).then(|| format!("TIME through node {node} is {error} s wrong")));
    Ok(())
}
