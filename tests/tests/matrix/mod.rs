//! Each call runs once, and no acknowledged write is lost: every kind of call is held at every stage, sent directly and
//! through a replica, while an event such as a failover happens. A write is then either acknowledged and present once on
//! the next primary and in the last snapshot, or it is not acknowledged; and it is whole or absent.
//!
//! `REDOUBT_CELLS=Eval/Written` runs only the cells whose names contain that text.

mod call;
pub(crate) mod cell;
mod cutover;
mod event;
mod handover;
pub(crate) mod hook;
mod imports;
mod site;
mod verdict;

use call::HeldCall;
use cell::Cell;
use event::{Event, RunningEvent};
use site::{Site, Topology};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

/// Holds the calls of these cells, causes the event and releases them. Returns the faults of each cell.
fn run_round(site: &mut Site, event: Event, cells: &[Cell]) -> Vec<Vec<String>> {
    let primary = site.reset();
    let mut calls: Vec<HeldCall> = cells
        .iter()
        .zip(site::tags())
        .map(|(cell, tag)| HeldCall::prepare(site, primary, *cell, tag))
        .collect();
    site.wait_copied(primary);
    calls.iter_mut().for_each(|call| call.start(&site.nodes()[primary], cells.len() > 1));
    let mut running = RunningEvent::begin(event, site, primary, &mut calls);
    calls.iter_mut().for_each(HeldCall::release);
    running.finish(site, &mut calls);
    verdict::judge(site, &running, &mut calls)
}

/// Runs the cells of an event, and reports those that fail together.
fn run(event: Event, topology: Topology) {
    let (began, mut site) = (Instant::now(), Site::start(topology, event));
    if !site.has_hook() {
        return;
    }
    let (mut count, mut failed) = (0, Vec::new());
    for cells in cell::rounds(event, topology) {
        let outcome = catch_unwind(AssertUnwindSafe(|| run_round(&mut site, event, &cells)));
        let faults = outcome.unwrap_or_else(|panic| {
            site = Site::start(topology, event);
            let text = panic.downcast_ref::<String>().map_or("see the panic above", String::as_str);
            vec![vec![format!("the round did not end: {text}")]; cells.len()]
        });
        count += cells.len();
        let faulty = cells.iter().zip(faults).filter(|(_, faults)| !faults.is_empty());
        failed.extend(faulty.map(|(cell, faults)| format!("{event:?} {cell}: {}", faults.join("; "))));
    }
    println!("{event:?} in a {topology:?}: {count} cells, {} failed, {:.0?}", failed.len(), began.elapsed());
    // Their logs would show only the last round.
    drop(site);
    assert!(failed.is_empty(), "{} of {count} cells fail:\n{}", failed.len(), failed.join("\n"));
}

#[test]
fn client_pause_in_a_pair() {
    run(Event::Pause, Topology::Pair);
}

#[test]
fn client_pause_in_a_deployment() {
    run(Event::Pause, Topology::Deployment);
}

#[test]
fn failover_in_a_pair() {
    run(Event::Failover, Topology::Pair);
}

#[test]
fn failover_in_a_deployment() {
    run(Event::Failover, Topology::Deployment);
}

#[test]
fn sigterm_in_a_pair() {
    run(Event::Sigterm, Topology::Pair);
}

#[test]
fn sigterm_in_a_deployment() {
    run(Event::Sigterm, Topology::Deployment);
}

#[test]
fn replicaof() {
    run(Event::Replicaof, Topology::Pair);
}

#[test]
fn a_suspended_primary_loses_its_lease() {
    run(Event::Suspend, Topology::Deployment);
}

#[test]
fn a_primary_wakes_up_as_a_replica() {
    run(Event::Demotion, Topology::Deployment);
}

#[test]
fn slot_handover() {
    run(Event::SlotHandover, Topology::Cluster);
}

#[test]
fn flushall() {
    run(Event::Flushall, Topology::Deployment);
}

#[test]
fn snapshot() {
    run(Event::Snapshot, Topology::Deployment);
}

#[test]
fn half_close_in_a_pair() {
    run(Event::HalfClose, Topology::Pair);
}

#[test]
fn half_close_in_a_deployment() {
    run(Event::HalfClose, Topology::Deployment);
}

#[test]
fn script_kill() {
    run(Event::ScriptKill, Topology::Deployment);
}

#[test]
fn full_memory() {
    run(Event::FullMemory, Topology::Deployment);
}
