//! Draws what a run plays. An *act* is one deployment with its data, and a *scene* is one event, or one during another.

use super::backups::BackupPace;
use super::events::{self, Effect, Event, Role, UPGRADE};
use super::manual;
use super::oracle::Extent;
use super::values::DataShape;
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use std::time::Duration;

/// The memory of the sample's machines.
const MACHINE_MEGABYTES: u64 = 256;
/// The most data that an act has, in percent of `maxmemory`.
const FULL_PERCENT: u64 = 90;
/// The data of the sample's act for the events that do not depend on their size.
const LIGHT_PERCENT: u64 = 12;
/// The word in the name of a scene that tests the verdict.
const VERDICT: &str = "verdict";
/// The number of scenes in a round of the soak. A scene can take a minute, and the runner ends a test after seven.
const SOAK_SCENES: u32 = 6;

/// One deployment with its data, and the scenes that are played on it.
#[derive(Clone, Debug)]
pub struct Act {
    /// The seed of the data, and of all that its events draw.
    pub seed: u64,
    /// The memory of each machine.
    pub machine_bytes: u64,
    /// The size of the data, in percent of `maxmemory`.
    pub data_percent: u64,
    /// The shape of the data.
    pub shape: DataShape,
    /// The scenes. An upgrade can only be the first.
    pub scenes: Vec<Scene>,
}

impl Act {
    /// Returns the size of the data.
    pub fn data_bytes(&self) -> u64 {
        manual::maxmemory(self.machine_bytes) * self.data_percent / 100
    }

    /// True if the nodes begin with the released program.
    pub fn begins_with_upgrade(&self) -> bool {
        self.scenes.first().is_some_and(Scene::is_upgrade)
    }
}

/// One event, or one during another.
#[derive(Clone, Debug)]
pub struct Scene {
    /// The events in the order of their causes, each with the role of its node.
    pub parts: Vec<(&'static Event, Role)>,
    /// The time from the last cause until the events are ended.
    pub lasts: Duration,
    /// True if `status` is asked meanwhile, and its promise is tested.
    pub tests_verdict: bool,
    /// The part of the data that is compared afterwards.
    pub extent: Extent,
    /// The backup that begins just before or after the events.
    pub backup: Option<BackupPace>,
}

impl Scene {
    /// Returns the shortest scene with these events.
    pub fn shortest(parts: Vec<(&'static Event, Role)>) -> Scene {
        let lasts = parts.iter().map(|(event, _)| *event.lasts.start()).max().unwrap_or_default();
        Scene { parts, lasts, tests_verdict: false, extent: Extent::Sample, backup: None }
    }

    /// Returns its name, as `REDOUBT_REHEARSAL_EVENTS` takes it.
    pub fn name(&self) -> String {
        let events = self.parts.iter().map(|(event, role)| format!("{}@{}", event.name, role.name()));
        let lasts = (!self.lasts.is_zero()).then(|| format!("{:.1}s", self.lasts.as_secs_f64()));
        let words =
            self.tests_verdict.then_some(VERDICT).into_iter().chain(self.backup.map(BackupPace::name));
        Vec::from_iter(events.chain(lasts).chain(words.map(String::from))).join("+")
    }

    /// True if at most one node fails, so that a backup into a file must succeed.
    pub fn allows_backup(&self) -> bool {
        !self.tests_verdict && self.parts.iter().all(|(event, _)| event.effect != Effect::RunsAlone)
    }

    fn is_upgrade(&self) -> bool {
        self.parts[0].0.name == UPGRADE
    }
}

/// Returns the acts of this run: the sample for seed 1, and one drawn act for any other. The variables of the environment override
/// what is drawn.
///
/// # Errors
/// When a variable is malformed.
pub fn acts() -> Result<Vec<Act>> {
    let seed = redoubt_effort::seed();
    let rng = &mut Rng::with_seed(seed);
    let variable = |name: &str| std::env::var(format!("REDOUBT_REHEARSAL_{name}")).ok();
    let mut acts = if variable("HARMLESS").is_some() {
        let harmless = events::all().filter(|event| !harms(event));
        let scenes = harmless.map(|event| Scene::shortest(vec![cast(rng, event)])).collect();
        vec![Act { shape: DataShape::SmallKeys, ..full_act(rng, scenes) }]
    } else if let Some(names) = variable("EVENTS") {
        let scenes = names.split(',').map(|name| parse_scene(rng, name)).collect::<Result<_>>()?;
        vec![full_act(rng, scenes)]
    } else if seed == 1 {
        sample(rng)
    } else {
        vec![draw_act(rng)]
    };
    for act in &mut acts {
        if let Some(name) = variable("DATA") {
            let mut shapes =
                [DataShape::SmallKeys, DataShape::Mixed].into_iter().chain(DataShape::dominated());
            act.shape = shapes.find(|shape| shape.name() == name).context("no such shape of data")?;
        }
        act.machine_bytes =
            variable("MEGABYTES").map_or(Ok(act.machine_bytes >> 20), |text| text.parse())? << 20;
        act.data_percent = variable("PERCENT").map_or(Ok(act.data_percent), |text| text.parse())?;
        act.scenes.sort_by_key(|scene| !scene.is_upgrade());
        act.scenes.last_mut().context("an act has scenes")?.extent = Extent::Whole;
    }
    Ok(acts)
}

/// True if `acts` returns the sample, which must play every event.
pub fn is_sample() -> bool {
    let narrows = |name| std::env::var_os(format!("REDOUBT_REHEARSAL_{name}")).is_some();
    redoubt_effort::seed() == 1 && !["HARMLESS", "EVENTS"].into_iter().any(narrows)
}

fn harms(event: &Event) -> bool {
    event.effect.harms_its_node() || event.effect == Effect::RunsAlone
}

fn can_join(one: &Event, other: &Event) -> bool {
    let tolerates = |one: &Event, other: &Event| match one.effect {
        Effect::Harmless => true,
        Effect::NeedsHealthyNodes | Effect::HarmsItsNode | Effect::SickensItsNode => !harms(other),
        Effect::RunsAlone => false,
    };
    one.name != other.name && tolerates(one, other) && tolerates(other, one)
}

fn cast(rng: &mut Rng, event: &'static Event) -> (&'static Event, Role) {
    (event, *rng.choice(event.roles).expect("an event has a role"))
}

/// Returns an act on full machines of the sample's size, in which one value has most of the data.
fn full_act(rng: &mut Rng, scenes: Vec<Scene>) -> Act {
    let shape = rng.choice(DataShape::dominated()).expect("a value can be large");
    Act {
        seed: rng.u64(..),
        machine_bytes: MACHINE_MEGABYTES << 20,
        data_percent: FULL_PERCENT,
        shape,
        scenes,
    }
}

/// Returns two acts that play each event once: the heavy events beside a large stream, and the others on few data.
fn sample(rng: &mut Rng) -> Vec<Act> {
    let (heavy, mut light): (Vec<&Event>, Vec<&Event>) = events::all().partition(|event| event.is_heavy);
    let heavy = heavy.into_iter().map(|event| Scene::shortest(vec![cast(rng, event)])).collect();
    rng.shuffle(&mut light);
    let mut scenes = Vec::new();
    while let Some(event) = light.pop() {
        let joined = light.iter().position(|other| can_join(event, other)).map(|at| light.remove(at));
        let scene =
            Scene::shortest([event].into_iter().chain(joined).map(|event| cast(rng, event)).collect());
        // A sickness takes long to test, so the sample leaves most of that to the soak.
        let is_sickness = scene.parts.iter().any(|(event, _)| event.effect == Effect::SickensItsNode);
        let is_tested = !is_sickness || scene.parts.iter().any(|(event, _)| event.name == "no-descriptors");
        let has = |name| scene.parts.iter().any(|(event, _)| event.name == name);
        let backup =
            has("kill").then_some(BackupPace::Quick).or(has("blocked-log").then_some(BackupPace::Slow));
        scenes.push(Scene { tests_verdict: !scene.lasts.is_zero() && is_tested, backup, ..scene });
    }
    let stream = DataShape::dominated().into_iter().find(|shape| shape.name() == "stream");
    vec![
        Act { shape: stream.expect("a stream can be large"), ..full_act(rng, heavy) },
        Act { data_percent: LIGHT_PERCENT, shape: DataShape::Mixed, ..full_act(rng, scenes) },
    ]
}

fn draw_act(rng: &mut Rng) -> Act {
    let mut scenes = Vec::from_iter((0..redoubt_effort::cases(SOAK_SCENES)).map(|_| draw_scene(rng)));
    scenes.sort_by_key(|scene| !scene.is_upgrade());
    scenes.dedup_by(|next, one| next.is_upgrade() && one.is_upgrade());
    let full = full_act(rng, scenes);
    let shape = [full.shape, full.shape, DataShape::Mixed, DataShape::SmallKeys][rng.usize(..4)];
    let data_percent = match rng.bool() {
        // The tests build the released program without optimization.
        _ if full.begins_with_upgrade() => 2 * LIGHT_PERCENT,
        true => FULL_PERCENT,
        false => rng.u64(LIGHT_PERCENT..FULL_PERCENT),
    };
    Act { machine_bytes: full.machine_bytes * [1, 1, 1, 2][rng.usize(..4)], data_percent, shape, ..full }
}

fn draw_scene(rng: &mut Rng) -> Scene {
    let first = rng.choice(Vec::from_iter(events::all())).expect("there are events");
    let second = rng.choice(Vec::from_iter(events::all().filter(|other| can_join(first, other))));
    let mut events = Vec::from_iter([first].into_iter().chain(second.filter(|_| rng.bool())));
    rng.shuffle(&mut events);
    let mut lasts = |event: &&Event| {
        *event.lasts.start() + (*event.lasts.end() - *event.lasts.start()).mul_f64(rng.f64())
    };
    let lasts = events.iter().map(&mut lasts).max().unwrap_or_default();
    // The kill of a trial counts as a further failure.
    let allows_trial =
        events.iter().all(|event| event.effect == Effect::Harmless || !event.lasts.end().is_zero());
    let is_sickness = events.iter().any(|event| event.effect == Effect::SickensItsNode);
    Scene {
        parts: events.into_iter().map(|event| cast(rng, event)).collect(),
        lasts,
        tests_verdict: allows_trial && (is_sickness || rng.bool()),
        extent: if rng.u8(..4) == 0 { Extent::Whole } else { Extent::Sample },
        backup: rng.choice(BackupPace::ALL),
    }
}

/// Reads a name such as `rewrite`, `rewrite@replica+kill` or `full-disk@primary+20s+verdict`.
fn parse_scene(rng: &mut Rng, text: &str) -> Result<Scene> {
    let (mut parts, mut seconds, mut tests_verdict, mut backup) = (Vec::new(), None, false, None);
    for word in text.split('+') {
        let (name, role) = word.split_once('@').unzip();
        if let Some(event) = events::all().find(|event| event.name == name.unwrap_or(word)) {
            let named = |name| event.roles.iter().find(|role| role.name() == name).map(|role| (event, *role));
            let part = role.map_or_else(|| Some(cast(rng, event)), named);
            parts.push(part.with_context(|| format!("{word}: the roles are {:?}", event.roles))?);
        } else if let Some(pace) = BackupPace::ALL.into_iter().find(|pace| pace.name() == word) {
            backup = Some(pace);
        } else if word == VERDICT {
            tests_verdict = true;
        } else {
            let names = Vec::from_iter(events::all().map(|event| event.name)).join(", ");
            let number = word.strip_suffix('s').and_then(|number| number.parse().ok());
            seconds = Some(number.with_context(|| format!("'{word}' is none of the events: {names}"))?);
        }
    }
    ensure!(!parts.is_empty(), "'{text}' has no event");
    let shortest = Scene::shortest(parts);
    Ok(Scene {
        lasts: seconds.map_or(shortest.lasts, Duration::from_secs_f64),
        tests_verdict,
        backup,
        ..shortest
    })
}
