//! A round of applications: servers, applications that go on whatever happens, and their judgement.

use super::trouble::{self, FaultInjector, Trouble};
use super::{TortureOptions, operator};
use crate::applications::{AppClient, AppContext, AppKind, Application, RoundPhase};
use crate::clock;
use crate::deployment::{E2eDeployment, E2eOptions};
use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Time limit for applications to finish their work.
const FINISH: Duration = Duration::from_secs(90);
/// Between two looks at whether they have.
const LOOK: Duration = Duration::from_millis(100);

/// The most attempts to cause one trouble.
const ATTEMPTS_MAX: u32 = 20;

/// The setting with which all nodes of a cluster take all commands.
const FORWARDS: (&str, &str) = ("ha-route", "forward");

/// Configuration of a round: deployment, applications, faults and seed.
#[derive(Clone, Debug)]
pub struct RoundPlan {
    /// The servers.
    pub options: E2eOptions,
    /// The applications.
    pub applications: Vec<&'static AppKind>,
    /// Troubles, one after the other.
    pub troubles: Vec<Trouble>,
    /// Chooses nodes and times.
    pub seed: u64,
}

impl RoundPlan {
    /// The round of a seed.
    pub(super) fn random(settings: &TortureOptions, seed: u64, is_cluster: bool) -> RoundPlan {
        let mut rng = Rng::with_seed(seed);
        let mut options = if is_cluster { E2eOptions::cluster(3) } else { E2eOptions::default() };
        options.program.clone_from(&settings.program);
        if rng.bool() {
            options = options.with("appendonly", "yes").with("appendfsync", "everysec");
        }
        if is_cluster && rng.bool() {
            options = options.with(FORWARDS.0, FORWARDS.1);
        }
        let choose = |number: usize| match settings.troubles.len() {
            0 => Trouble::choose(&mut rng, is_cluster),
            count => settings.troubles[number % count],
        };
        let troubles = (0..settings.faults).map(choose).collect();
        RoundPlan { options, applications: settings.applications.clone(), troubles, seed }
    }
}

/// Runs a round. Says what was done.
///
/// # Errors
/// When an application finds something wrong, servers do not recover, or a trouble cannot be caused.
pub fn run(plan: &RoundPlan) -> Result<String> {
    let is_cluster = plan.options.shards > 0;
    let names: Vec<&str> = plan.applications.iter().map(|kind| kind.name).collect();
    println!("seed {}: {}, {}", plan.seed, plan.options.describe(), names.join(", "));
    let options = plan.options.clone();
    // Snapshots that fail are no trouble to who saves none, and other programs want the processors too.
    let options =
        options.with("save", "3600 1000000").with("ha-node-timeout", "2000").sparing_slow_replicas();
    let mut deployment = E2eDeployment::start(&options)?.context("servers")?;
    let is_simple = !is_cluster || options.settings.contains(&(FORWARDS.0.into(), FORWARDS.1.into()));
    let world = AppContext::new(deployment.addresses(), is_simple, trouble::hire(&mut deployment)?);
    // They end when the world has.
    let mut running = Vec::new();
    let gaps = watch_writes(&world);
    let done = work(plan, &mut deployment, &world, &mut running);
    world.end();
    drop(running);
    let wrong = world.wrong();
    if !wrong.is_empty() {
        deployment.keep = true;
        // The same is seen again and again.
        let first: Vec<String> = wrong.into_iter().take(5).collect();
        bail!("violated:\n  {}\n{}", first.join("\n  "), deployment.state());
    }
    done?;
    let (calls, failures) = (world.calls.load(Relaxed), world.failures.load(Relaxed));
    let gap = clock::ms(gaps.load(Relaxed));
    Ok(format!("{calls} calls succeeded, {failures} failed, {gap:.0} ms without writes at most"))
}

/// Starts a writer for each third of the slots. Returns the longest time between two acknowledged writes of one of them, in
/// nanoseconds. That includes troubles during which writes must be refused.
fn watch_writes(world: &Arc<AppContext>) -> Arc<AtomicU64> {
    let longest = Arc::new(AtomicU64::new(0));
    for key in ["{a}:probe", "{b}:probe", "{c}:probe"] {
        let (longest, last) = (Arc::clone(&longest), Cell::new(clock::now()));
        world.start(1, RoundPhase::Open, move |client| {
            client.work(20);
            let written = client.call::<()>(redis::cmd("SET").arg(key).arg(1));
            longest.fetch_max(clock::now() - last.get(), Relaxed);
            written.map(|()| last.set(clock::now()))
        });
    }
    longest
}

type RunningApps = Vec<(&'static str, Box<dyn Application>)>;

fn work(
    plan: &RoundPlan,
    deployment: &mut E2eDeployment,
    world: &Arc<AppContext>,
    running: &mut RunningApps,
) -> Result<()> {
    for kind in &plan.applications {
        running.extend((kind.start)(world)?.map(|application| (kind.name, application)));
    }
    if plan.options.shards > 0 {
        world.start(1, RoundPhase::Open, operator::move_slot);
    }
    let mut scene = FaultInjector {
        deployment,
        world,
        rng: Rng::with_seed(plan.seed),
        is_cluster: plan.options.shards > 0,
    };
    for trouble in plan.troubles.iter().filter(|trouble| trouble.is_possible(plan.options.shards > 0)) {
        for attempt in 1.. {
            scene.pause(100, 1000);
            println!("  {trouble:?}");
            let has_happened = scene.suffer(*trouble)?;
            if !world.wrong().is_empty() {
                return Ok(());
            }
            if has_happened {
                break;
            }
            ensure!(attempt < ATTEMPTS_MAX, "{trouble:?} never happened");
        }
    }
    scene.recover()?;
    world.enter(RoundPhase::Closing);
    running.iter().try_for_each(|(name, application)| finish(name, &**application, world))
}

/// Waits until nothing is left of what the users of an application have asked for, and hears what they find wrong.
fn finish(name: &str, application: &dyn Application, world: &Arc<AppContext>) -> Result<()> {
    let (mut client, end) = (AppClient::new(world), Instant::now() + FINISH);
    let mut left = None;
    while left != Some(0) && Instant::now() < end && world.wrong().is_empty() {
        left = application.left(&mut client).ok();
        if left != Some(0) {
            std::thread::sleep(LOOK);
        }
    }
    match left {
        _ if !world.wrong().is_empty() => return Ok(()),
        Some(0) => {}
        Some(left) => world.violated(format!("{name}: {left} are left for ever")),
        None => world.violated(format!("{name}: nobody says what is left")),
    }
    while Instant::now() < end {
        if let Ok(wrong) = application.wrong(&mut client) {
            wrong.into_iter().for_each(|what| world.violated(format!("{name}: {what}")));
            return Ok(());
        }
        std::thread::sleep(LOOK);
    }
    bail!("{name} cannot ask what is wrong")
}
