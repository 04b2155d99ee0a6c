//! The rehearsal of production: three nodes with the configuration and the sizes of the manual, data of every type under a steady
//! load, all procedures and failures, and the same seven checks for each.
//!
//! | To add | write a row in |
//! |---|---|
//! | an event | `events/procedures.rs`, `events/failures.rs` or `events/folders.rs` |
//! | a kind of value | `values/kinds.rs` |
//! | a check that fails today | `known.rs` |

pub mod backups;
pub mod checks;
pub mod events;
pub mod gauges;
pub mod known;
pub mod load;
pub mod machines;
pub mod manual;
pub mod observations;
pub mod oracle;
pub mod plan;
pub mod scene;
pub mod stage;
pub mod surroundings;
pub mod tools;
pub mod values;
pub mod writer;

use anyhow::{Context, Result, ensure};
use checks::{judge, worst_window};
use observations::{NodeUsage, Observations, now};
use plan::{Act, Scene};
use redoubt_tests::needs;
use redoubt_tests::server::our_program;
use stage::Stage;

/// Plays the acts of this seed, and prints a line for each scene and for each finding. Skips if this computer lacks the means.
///
/// # Errors
/// When a check fails that is not known to, or a scene cannot be played.
pub fn run() -> Result<()> {
    let is_strict = std::env::var_os("REDOUBT_REHEARSAL_STRICT").is_some();
    let (mut failures, mut played, mut has_rewritten) = (Vec::new(), Vec::new(), false);
    let acts = plan::acts()?;
    // Before anything is played: the runner starts the test again once it has built the released program.
    if acts.iter().any(Act::begins_with_upgrade) && needs::released_server().is_none() {
        return Ok(());
    }
    for act in acts {
        let review = |scene: &Scene, seen: &Observations| {
            played.extend(seen.events.clone());
            has_rewritten |= seen.nodes.iter().any(|node| node.has_logged("Starting automatic rewriting"));
            let before = failures.len();
            for finding in judge(seen) {
                let known = known::explain(seen, &finding).filter(|_| !is_strict);
                let line = format!("{:?}: {}", finding.check, finding.text);
                match known {
                    Some(known) => println!("    known  {line} ({})", known.reason),
                    None => println!("    FAILED {line}"),
                }
                failures.extend(known.is_none().then(|| format!("{}: {line}", scene.name())));
            }
            failures.len() == before
        };
        if !perform(&act, review)? {
            return Ok(());
        }
    }
    ensure!(failures.is_empty(), "checks have failed:\n{}", failures.join("\n"));
    if plan::is_sample() {
        let missing =
            Vec::from_iter(events::all().map(|event| event.name).filter(|name| !played.contains(name)));
        ensure!(missing.is_empty(), "the sample has not played {missing:?}");
        ensure!(has_rewritten, "the load has caused no automatic rewrite");
    }
    Ok(())
}

/// Plays an act, and passes the record of each scene to `review`, which returns false to have the logs kept. Returns false if this
/// computer lacks the means.
///
/// # Errors
/// When the deployment cannot be set up, or a scene cannot be played.
pub fn perform(act: &Act, mut review: impl FnMut(&Scene, &Observations) -> bool) -> Result<bool> {
    let released = act.begins_with_upgrade().then(needs::released_server);
    if released == Some(None) {
        return Ok(false);
    }
    let began = now();
    let program = released.flatten().unwrap_or_else(our_program);
    let stage = Stage::set(&program, act.machine_bytes, act.data_bytes(), act.seed)?;
    let Some(mut stage) = stage else { return Ok(false) };
    stage.start_load(act.shape, act.data_bytes())?;
    let largest =
        stage.load.ledgers.iter().map(|ledger| &ledger.series).max_by_key(|series| series.value_bytes());
    let largest = largest.context("an act has data")?.clone();
    println!(
        "Machines of {} MB with disks of {} MB have {} MB of data after {:.1?}. The largest value, {}, has {} elements of {} bytes.",
        act.machine_bytes >> 20,
        manual::disk_bytes(act.data_bytes()) >> 20,
        stage.data_bytes(0)? >> 20,
        now() - began,
        largest.name,
        largest.length,
        largest.element_bytes,
    );
    // The filling is no steady load, so its peaks do not count.
    stage.machines.gauges.take();
    let mut has_passed = true;
    for scene in &act.scenes {
        let began = now();
        let seen = scene::play(&mut stage, scene).with_context(|| format!("playing {}", scene.name()))?;
        let seen = Observations {
            machine_bytes: act.machine_bytes,
            ceiling_bytes: manual::ceiling(act.machine_bytes),
            largest_copy_bytes: stage.load.largest_copy_bytes(),
            ..seen
        };
        println!("{:44} {:5.1} s  {}", scene.name(), (now() - began).as_secs_f64(), figures(&seen));
        has_passed &= review(scene, &seen);
    }
    stage.machines.keeps_logs = !has_passed || std::env::var_os("REDOUBT_E2E_KEEP").is_some();
    Ok(true)
}

/// Returns the figures of a scene, with those of each node where they differ.
fn figures(seen: &Observations) -> String {
    let each =
        |figure: fn(&NodeUsage) -> u64| seen.nodes.each_ref().map(|node| figure(node).to_string()).join("/");
    let worst = seen.clients.iter().filter_map(|client| Some(worst_window(seen, client)?.0)).min();
    format!(
        "{} transactions, peak {} MB, disk {} MB, worst rate {}%, log {} lines{}",
        seen.clients.iter().map(|client| client.acknowledged.len()).sum::<usize>(),
        each(|node| node.peak_bytes >> 20),
        each(|node| node.disk_peak_bytes >> 20),
        worst.map_or("-".into(), |percent| percent.to_string()),
        each(|node| node.log.len() as u64),
        seen.trial
            .as_ref()
            .map_or(String::new(), |trial| format!(", node {} killed to test the verdict", trial.killed)),
    )
}
