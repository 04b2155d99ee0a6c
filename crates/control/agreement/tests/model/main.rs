//! All short histories of the users and passwords of three nodes (docs/decisions/0052-files-and-commands.md).

mod arrivals;
mod expectations;
mod removals;
mod returns;
mod world;

use redoubt_agreement::AgreementRule;
use redoubt_effort::{EventDeck, EventKinds};
use stateright::{Checker, HasDiscoveries, Model, Property};
use world::{FileSetup, HistoryStep, ModelReleases, ModelWorld, SETUPS};

const RELEASES: [ModelReleases; 2] = [ModelReleases::Newest, ModelReleases::EarlierRecords];

/// The histories of these set-ups with up to so many steps.
struct LoginModel {
    setups: Vec<FileSetup>,
    steps_max: usize,
    without: Option<AgreementRule>,
}

impl Model for LoginModel {
    type State = ModelWorld;
    type Action = HistoryStep;

    fn init_states(&self) -> Vec<ModelWorld> {
        let worlds =
            |setup: &FileSetup| RELEASES.map(|releases| ModelWorld::new(*setup, releases, self.without));
        self.setups.iter().flat_map(worlds).collect()
    }

    fn actions(&self, world: &ModelWorld, actions: &mut Vec<HistoryStep>) {
        if world.steps < self.steps_max {
            actions.extend(world.next_steps());
        }
    }

    fn next_state(&self, world: &ModelWorld, step: HistoryStep) -> Option<ModelWorld> {
        let mut next = world.clone();
        next.take(step);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no other login works", |_, world: &ModelWorld| world.is_closed()),
            Property::always("the last change holds", |_, world: &ModelWorld| world.admits_the_valid()),
            Property::always("the settings are right", |_, world: &ModelWorld| world.has_the_settings()),
        ]
    }
}

/// Returns the first property that a history breaks, and that history.
fn first_fault(model: LoginModel) -> Option<(&'static str, Vec<HistoryStep>)> {
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.discoveries().into_iter().next().map(|(property, path)| (property, path.into_actions()))
}

#[test]
fn only_commands_and_edits_change_the_logins() {
    // Each further step takes about twelve times as long.
    let steps_max = 3 + redoubt_effort::cases(1).ilog(10) as usize;
    let fault = first_fault(LoginModel { setups: SETUPS.into(), steps_max, without: None });
    assert!(fault.is_none(), "{fault:?}");
}

#[test]
fn longer_histories_by_chance() {
    EventDeck::new(HistoryStep::NAMES).run_sample(90, 90, |seed, deck| {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (setup, mut steps) = (SETUPS[seed as usize % SETUPS.len()], Vec::new());
        let releases = match seed % 9 {
            0 | 3 => ModelReleases::EarlierRecords,
            6 => ModelReleases::Switching,
            _ => ModelReleases::Newest,
        };
        let mut world = ModelWorld::new(setup, releases, None);
        for _ in 0..12 {
            let step = deck.draw(&mut rng, &world.next_steps());
            steps.push(step);
            world.take(step);
            deck.record(step.name());
            assert!(
                world.is_closed() && world.admits_the_valid() && world.has_the_settings(),
                "{setup:?}, {releases:?}: {steps:?}"
            );
        }
    });
}

#[test]
fn each_rule_prevents_a_fault() {
    use AgreementRule::*;
    let cases = [
        (DefaultIsAgreed, FileSetup::Own, 1),
        (NewcomerOnlyOffers, FileSetup::Own, 1),
        (KnownLineIsNoEdit, FileSetup::Shared, 4),
        (SavedPasswordFollows, FileSetup::Followed, 3),
        (PasswordFileBeatsLine, FileSetup::Followed, 2),
        (SeparateMasterauthStays, FileSetup::Followed, 2),
    ];
    for (rule, setup, steps_max) in cases {
        let fault = first_fault(LoginModel { setups: vec![setup], steps_max, without: Some(rule) });
        println!("without {rule:?}: {:?}", fault.unwrap_or_else(|| panic!("{rule:?} is not needed")));
    }
}

#[test]
fn histories_that_have_failed() {
    use HistoryStep::*;
    let histories: [(FileSetup, &[HistoryStep]); 2] = [
        // The configuration includes the users file, and a node whose users file is late restarts.
        (FileSetup::Chart, &[RollOutWithoutApp, ReturnApp(0), EditApp(1), RemoveApp(0), Restart(1)]),
        // The line of the new nodes must count as later than the first removal.
        (FileSetup::Own, &[RemoveApp(0), SetApp, RollOutCommand, RemoveApp(0)]),
    ];
    for (setup, steps) in histories {
        let mut world = ModelWorld::new(setup, ModelReleases::Newest, None);
        for step in steps {
            world.take(*step);
            assert!(world.is_closed() && world.admits_the_valid(), "{setup:?}: {step:?} of {steps:?}");
        }
    }
}
