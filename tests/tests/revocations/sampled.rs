//! A sample of the histories that the model of `redoubt-agreement` checks, on real processes. Each node must admit the same logins as there.

#[allow(dead_code, reason = "the model's own checks use the rest")]
#[path = "../../../crates/control/agreement/tests/model/world.rs"]
mod world;

use super::{ADMIN, expect_logins, field, run};
use redoubt_agreement::passwords::digest;
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use std::path::{Path, PathBuf};
use world::{FIRST, FileSetup, HistoryStep, ModelWorld, OF_NODES, SETUPS};

/// Three real nodes, and the model of them.
struct SampledWorld {
    all: TestDeployment,
    setup: FileSetup,
    model: ModelWorld,
}

/// Replaces the lines of a file that begin with `start`.
fn edit(path: &Path, start: &str, rest: Option<&str>) {
    let old = std::fs::read_to_string(path).unwrap_or_default();
    let kept = old.lines().filter(|line| !line.starts_with(start)).map(|line| format!("{line}\n"));
    let new = path.with_extension("edited");
    std::fs::write(&new, String::from_iter(kept.chain(rest.map(|rest| format!("{start}{rest}\n"))))).unwrap();
    std::fs::rename(new, path).unwrap();
}

fn text(node: &TestNode, name: &str) -> String {
    std::fs::read_to_string(node.dir.join(name)).unwrap_or_default()
}

impl SampledWorld {
    /// Starts the nodes. The third, which never acts, may run another program.
    fn start(setup: FileSetup, third: Option<&Path>) -> SampledWorld {
        let mut world =
            SampledWorld { all: TestDeployment::new(3, &[]), setup, model: ModelWorld::new(setup, None) };
        for at in 0..3 {
            let acl_file = world.acl_file(at);
            std::fs::write(&acl_file, ADMIN).unwrap();
            let node = &mut world.all.nodes[at];
            node.keep_settings();
            node.set("aclfile", acl_file.to_str().unwrap());
            if setup == FileSetup::Followed {
                node.environment.push(("REDOUBT_PASSWORD_FILE", node.dir.join("password")));
                node.environment.push(("REDOUBT_USERS_FILE", node.dir.join("apps")));
                node.environment.push(("REDOUBT_PASSWORD_GRACE_MS", "500".into()));
            } else {
                edit(&node.dir.join("redis.conf"), "masterauth ", Some(OF_NODES));
            }
            world.write_password(at, FIRST);
            world.write_app(at, Some(FIRST));
        }
        world.all.nodes[..2].iter_mut().for_each(TestNode::start);
        match third {
            Some(program) => world.all.nodes[2].start_program(program),
            None => world.all.nodes[2].start(),
        }
        (0..3).for_each(|at| world.wait_committed(at));
        world
    }

    fn acl_file(&self, at: usize) -> PathBuf {
        // Beside the folders, because a node may lose its own.
        self.all.nodes[if self.setup == FileSetup::Shared { 0 } else { at }].dir.with_extension("acl")
    }

    fn write_password(&self, at: usize, password: &str) {
        let dir = &self.all.nodes[at].dir;
        match self.setup {
            FileSetup::Followed => edit(&dir.join("password"), "", Some(password)),
            _ => edit(&dir.join("redis.conf"), "requirepass ", Some(password)),
        }
    }

    fn write_app(&self, at: usize, password: Option<&str>) {
        let path = if self.setup == FileSetup::Followed {
            self.all.nodes[at].dir.join("apps")
        } else {
            self.acl_file(at)
        };
        edit(&path, "user app ", password.map(|password| format!("on >{password}")).as_deref());
    }

    /// Waits until a node that has started has committed its files.
    fn wait_committed(&self, at: usize) {
        let node = &self.all.nodes[at];
        let has = |name, value| field(node, name).as_deref() == Some(value);
        until("the node has its place", || {
            has("ha_ready", "1")
                && has("ha_members", "3")
                && has("ha_in_sync", "3")
                && node.dir.join("settings-read").exists()
        });
        run(node, "ACL DELUSER nobody");
    }

    fn restart(&mut self, at: usize, meanwhile: impl FnOnce(&SampledWorld)) {
        self.all.nodes[at].stop();
        meanwhile(self);
        self.all.nodes[at].start();
        self.wait_committed(at);
    }

    /// Makes the edits that the model's node has got in this step.
    fn edit_files(&mut self, at: usize, step: HistoryStep, before: &(String, Option<String>)) {
        let (password, app) = self.model.nodes[at].disk.edited.clone();
        let (users_read, edits_app) =
            (text(&self.all.nodes[at], "users-read"), app != before.1 || step == HistoryStep::RemoveApp(at));
        let write = |world: &SampledWorld| {
            (password != before.0).then(|| world.write_password(at, &password));
            edits_app.then(|| world.write_app(at, app.as_deref()));
        };
        if self.setup != FileSetup::Followed || step == HistoryStep::EditPasswordStopped(at) {
            return self.restart(at, write);
        }
        write(self);
        let (node, present) = (&self.all.nodes[at], format!("{} {}", digest(&password), i64::MAX));
        until("the files are read", || {
            text(node, "passwords-read").contains(&present)
                && (!edits_app || text(node, "users-read") != users_read)
        });
    }

    fn take(&mut self, step: HistoryStep) {
        use HistoryStep::*;
        let (before, new) = (self.model.clone(), self.model.new_password());
        self.model.take(step);
        let command = |line: &str| drop(run(&self.all.nodes[0], line));
        match step {
            EditPassword(at) | EditPasswordStopped(at) | EditApp(at) | RemoveApp(at) | CatchUp(at) => {
                self.edit_files(at, step, &before.nodes[at].disk.edited)
            }
            DropPasswordLine(at) => self
                .restart(at, |world| edit(&world.all.nodes[at].dir.join("redis.conf"), "requirepass ", None)),
            ConfigSetRequirepass => command(&format!("CONFIG SET requirepass {new}")),
            ConfigSetMasterauth => command(&format!("CONFIG SET masterauth {new}")),
            AddDefaultPassword => command(&format!("ACL SETUSER default >{new}")),
            SetApp => command(&format!("ACL SETUSER app on resetpass >{new}")),
            DeleteApp => command("ACL DELUSER app"),
            Save(at) => ["CONFIG REWRITE", "ACL SAVE"]
                .into_iter()
                .for_each(|line| drop(run(&self.all.nodes[at], line))),
            Restart(at) => self.restart(at, |_| {}),
            Replace(at) | ReplaceByOpen(at) => self.restart(at, |world| {
                let node = &world.all.nodes[at];
                let files = ["redis.conf", "password", "apps"].map(|name| (name, text(node, name)));
                node.empty();
                files.into_iter().for_each(|(name, text)| std::fs::write(node.dir.join(name), text).unwrap());
                for user in ["user default ", "user guest "].into_iter().filter(|_| step == ReplaceByOpen(at))
                {
                    edit(&world.acl_file(at), user, Some("on nopass ~* &* +@all"));
                }
            }),
            GracePasses => {}
        }
    }

    /// Takes a step, lets the graces pass, and compares the nodes with the model.
    fn take_and_check(&mut self, step: HistoryStep) {
        println!("{:?}: {step:?}", self.setup);
        self.take(step);
        self.model.take(HistoryStep::GracePasses);
        let logins = self.model.logins();
        let (valid, others): (Vec<_>, Vec<_>) =
            logins.iter().map(String::as_str).partition(|login| self.model.nodes[0].admits(login));
        expect_logins(&self.all.nodes, &valid, &others);
        for password in self.model.separate_masterauth.iter() {
            assert!(self.all.nodes.iter().all(|node| run(node, "CONFIG GET masterauth").contains(password)));
        }
    }
}

/// Runs the history of a seed. The third node may run another program.
fn run_history(seed: u64, third: Option<&Path>, deck: &mut EventDeck) {
    let mut world = SampledWorld::start(SETUPS[seed as usize % 3], third);
    let mut rng = fastrand::Rng::with_seed(seed);
    for _ in 0..6 {
        let step = deck.draw(&mut rng, &world.model.next_steps());
        world.take_and_check(step);
        deck.record(step.name());
    }
}

#[test]
fn random_histories_end_as_in_the_model() {
    // The graces pass after each step.
    let deck = EventDeck::new(HistoryStep::NAMES).except("HistoryStep::GracePasses");
    deck.run_sample(3, 20, |seed, deck| run_history(seed, None, deck));
}

#[test]
fn random_histories_beside_a_released_node() {
    // Before control format 3 the nodes see no edits of their configuration.
    let Some(released) = redoubt_tests::needs::earlier_release().filter(|released| released.format >= 3)
    else {
        return;
    };
    for seed in redoubt_effort::seeds(1).map(|seed| seed + 2) {
        run_history(seed, Some(&released.program), &mut EventDeck::new(&[]));
    }
}

/// Histories in which df047ffd opens a node, or loses a change.
#[test]
fn histories_that_have_failed() {
    use HistoryStep::*;
    let histories: [(FileSetup, &[HistoryStep]); 3] = [
        (FileSetup::Own, &[DropPasswordLine(0), ReplaceByOpen(1)]),
        (FileSetup::Shared, &[SetApp, Save(0), DeleteApp, Restart(1)]),
        (
            FileSetup::Followed,
            &[ConfigSetRequirepass, AddDefaultPassword, Save(0), ConfigSetMasterauth, EditPasswordStopped(0)],
        ),
    ];
    for (setup, steps) in histories {
        let mut world = SampledWorld::start(setup, None);
        steps.iter().for_each(|step| world.take_and_check(*step));
    }
}
