//! The steps of a history. Each begins with three equal copies in sync. All but the outage strike only one node, so they may lose
//! no acknowledged write, whatever the persistence.

use super::calls::IRREVERSIBLE;
use super::held_read::{HeldRead, wait_briefly};
use super::history::{GeneratedHistory, PersistenceChoice};
use super::node::{FileHarm, NodeEnding};
use super::traps::{DiskStep, TrapPlace};
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_tests::{TestClient, TestReply};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

redoubt_effort::event_kinds! {
    /// The kinds of steps of a history.
    #[derive(Clone, Copy)]
    enum MemberStep {
        Store,
        BackgroundSave,
        Restart,
        Handover,
        UnreplicatedTail,
        DoubleRestart,
        Outage,
    }
}

redoubt_effort::event_kinds! {
    /// A run of a node that comes before the start after which it returns.
    #[derive(Clone, Copy)]
    enum FalseStart {
        Skipped,
        LosesPower,
        RunsWithoutPrimary,
    }
}

redoubt_effort::event_kinds! {
    /// The fate of a step of the disk that a trap holds.
    #[derive(Clone, Copy)]
    enum TrapOutcome {
        GoesOn,
        /// The step goes on, and the node loads other data while a read is held.
        OvertakesRead,
        Fails,
        Crashes,
    }
}

/// The most steps that a history may take until its deck is empty.
const DEALT_STEPS_MAX: u32 = 60;
const CRASHES: [NodeEnding; 2] = [NodeEnding::Kill, NodeEnding::PowerCut];
/// The first step of a full sync or a rewind on the disk.
const SYNC_BEGINS: TrapPlace = TrapPlace::File("temp-sync");
const CRASH_POINTS: [&str; 5] = [
    "crash-when-received",
    "crash-when-applying",
    "crash-when-applied",
    "crash-when-listed",
    "crash-when-installed",
];
/// The time that other threads get to overtake a held read.
const HEAD_START: Duration = Duration::from_millis(300);

/// Returns the kinds that a history must contain. Each has all steps and endings. The rarer faults take several restarts, so only one
/// history has to have them, and the others draw them by chance.
pub(super) fn deck_for(persistence: PersistenceChoice) -> EventDeck {
    let rare_faults = match persistence {
        PersistenceChoice::Always => FileHarm::NAMES,
        PersistenceChoice::Everysec => TrapOutcome::NAMES,
        PersistenceChoice::Snapshots => FalseStart::NAMES,
        PersistenceChoice::NoSync | PersistenceChoice::Off => &[],
    };
    EventDeck::new(&[MemberStep::NAMES, NodeEnding::NAMES, rare_faults].concat())
}

impl GeneratedHistory {
    /// Forms the deployment, and puts the anchors into every base file or snapshot.
    pub(super) fn begin(&mut self, configured: PersistenceChoice) {
        (0..3).for_each(|at| self.start(at));
        self.settle();
        if configured != self.persistence {
            let mut client = TestClient::connect(self.nodes[0].address).expect("it runs");
            for (name, value) in self.persistence.settings() {
                self.until(name, |_| !client.call(&["CONFIG", "SET", name, value]).is_error());
            }
            self.settle();
        }
        if self.persistence != PersistenceChoice::Off {
            let line = if self.persistence.appends() { "BGREWRITEAOF" } else { "SAVE" };
            (0..3).for_each(|at| self.until(line, |history| history.nodes[at].does(line)));
        }
        self.traffic();
        self.settle();
    }

    /// Takes steps until each kind of the deck has happened, and then `free_steps` more.
    pub(super) fn take_steps(&mut self, free_steps: u32) {
        while self.deck.needs_more(DEALT_STEPS_MAX) {
            let step = self.deal(&MemberStep::ALL);
            // Once all steps have happened, only faults are missing, and a restart can have any of those.
            self.take(if self.deck.lacks(&step) { step } else { MemberStep::Restart });
        }
        for _ in 0..free_steps {
            let step = self.pick(&[MemberStep::Restart, MemberStep::UnreplicatedTail, MemberStep::Outage]);
            self.take(step);
        }
    }

    fn take(&mut self, step: MemberStep) {
        let at = self.rng.usize(..3);
        let mut has_happened = true;
        match step {
            MemberStep::Store => self.store(at),
            MemberStep::BackgroundSave => self.save_in_background(at),
            MemberStep::Restart => self.restart(at),
            MemberStep::Handover => has_happened = self.hand_over(),
            MemberStep::UnreplicatedTail => self.leave_tail(),
            MemberStep::DoubleRestart => self.restart_twice(at),
            MemberStep::Outage => self.outage(),
        }
        if has_happened {
            self.deck.record(step.name());
        }
        self.settle();
    }

    /// Like `pick`, but prefers the kinds that the history lacks.
    fn deal<E: EventKinds + Copy>(&mut self, choices: &[E]) -> E {
        self.deck.draw(&mut self.rng, choices)
    }

    fn one_in(&mut self, count: u8) -> bool {
        self.rng.u8(..count) == 0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.usize(..choices.len())]
    }

    /// Sends some writes, and reads on all nodes.
    fn traffic(&mut self) {
        for _ in 0..self.rng.u8(1..6) {
            let calls = self.writes.draw();
            self.write(&calls);
        }
        if self.rng.bool() {
            self.write("PFADD visitors #; SET brief # PX 1");
            (0..3).for_each(|at| self.read(at));
        }
    }

    /// Makes the present data durable, so that no later outage may lose them.
    fn store(&mut self, at: usize) {
        println!("node {at} stores its data");
        if self.persistence == PersistenceChoice::Everysec && self.rng.bool() {
            let all = TestReply::Array(vec![TestReply::Int(1), TestReply::Int(2)]);
            if self.probe("WAITAOF 1 2 3000").is_some_and(|(_, reply)| reply == all) {
                (0..3).filter(|at| !self.nodes[*at].has_failed).for_each(|at| self.model.note_stored(at));
            }
        } else if self.nodes[at].does("SAVE") && self.persistence == PersistenceChoice::Snapshots {
            self.model.note_stored(at);
        }
        self.traffic();
    }

    fn save_in_background(&mut self, at: usize) {
        let line = if self.persistence.appends() && !self.one_in(4) { "BGREWRITEAOF" } else { "BGSAVE" };
        println!("node {at} runs {line}");
        self.traffic();
        let place = TrapPlace::Change(self.rng.u32(..if line == "BGSAVE" { 6 } else { 24 }));
        self.interrupt(at, place, |history| drop(history.nodes[at].ask(&[line])));
    }

    /// Ends a node, and lets it return: with damaged files, too late for the backlog, or at first without a primary.
    fn restart(&mut self, at: usize) {
        println!("node {at} restarts");
        self.traffic();
        let ending = self.deal(&NodeEnding::ALL);
        self.end(at, ending);
        let harm = self.deal(&FileHarm::ALL);
        if self.deck.lacks(&harm) || self.one_in(3) {
            self.harm(at, harm);
        }
        if !self.one_in(4) {
            self.traffic();
        }
        let needs_full_sync = self.deck.lacks(&TrapOutcome::OvertakesRead);
        let is_late = needs_full_sync || self.rng.bool();
        if is_late {
            self.overflow_backlog();
        }
        self.start_with_trouble(at);
        let place =
            if needs_full_sync || (is_late && !self.one_in(3)) { SYNC_BEGINS } else { self.any_place() };
        self.interrupt(at, place, |history| history.connect(true));
    }

    fn overflow_backlog(&mut self) {
        // The value is short again afterwards, which keeps snapshots and digests cheap.
        self.write(&format!("SET bulk {}; SET bulk #", "x".repeat(400_000)));
        // The primary frees its backlog in a periodic task.
        wait_briefly(HEAD_START, || false);
        self.traffic();
    }

    /// Starts a node apart from its primary, perhaps after another such start.
    fn start_with_trouble(&mut self, at: usize) {
        use FalseStart::{LosesPower, RunsWithoutPrimary, Skipped};
        let false_start = self.deal(&[LosesPower, RunsWithoutPrimary, Skipped, Skipped, Skipped, Skipped]);
        match false_start {
            LosesPower => {
                let node = &mut self.nodes[at];
                let step = self.rng.u64(1..12);
                println!("  node {at} loses power in step {step} of its start");
                node.disk.crash_at(node.disk.steps() + step);
                self.connect(false);
                let _ = self.nodes[at].start();
                self.nodes[at].crash(NodeEnding::PowerCut);
            }
            RunsWithoutPrimary => self.run_apart(at),
            Skipped => {}
        }
        self.deck.record(false_start.name());
        self.start_apart(at);
        self.read_anchor(at);
    }

    /// Has a node run without a primary, store what it has loaded, and end again.
    fn run_apart(&mut self, at: usize) {
        self.start_apart(at);
        let own = if self.persistence.appends() { "BGREWRITEAOF" } else { "SAVE" };
        let line = self.pick(&[own, own, own, "SAVE", "BGREWRITEAOF", "PING"]);
        println!("  node {at} runs {line} without a primary");
        self.read(at);
        self.nodes[at].ask(&[line]);
        wait_briefly(HEAD_START * 3, || self.nodes[at].info().is_some_and(|info| info.is_idle()));
        let (ending, had) = (self.deal(&NodeEnding::ALL), self.nodes[at].had.take());
        self.end(at, ending);
        // The node got no stream in this run, so the highest position that it may load is the one from before.
        self.nodes[at].had = had;
    }

    fn restart_twice(&mut self, at: usize) {
        println!("node {at} restarts twice");
        self.traffic();
        let ending = self.deal(&NodeEnding::ALL);
        self.end(at, ending);
        self.run_apart(at);
        self.start(at);
    }

    /// Returns false if the primary has refused to hand over.
    fn hand_over(&mut self) -> bool {
        self.traffic();
        self.await_primary();
        let (old, new) = (self.writer, (self.writer + self.rng.usize(1..3)) % 3);
        println!("node {old} hands over to node {new}");
        let line = format!("FAILOVER TO 127.0.0.1 {}", self.nodes[new].proxy.address.port());
        let mut is_accepted = false;
        let mut hand_over = |history: &mut Self| {
            is_accepted = history.nodes[old].does(&line);
            if is_accepted {
                let has_left =
                    || history.nodes[old].info().is_some_and(|info| info.has("ha_role", "replica"));
                wait_briefly(HEAD_START * 3, has_left);
            }
        };
        if self.rng.bool() {
            let (at, place) = (self.pick(&[old, new, new]), TrapPlace::Change(self.rng.u32(..4)));
            self.interrupt(at, place, hand_over);
            return is_accepted;
        }
        // The promotion stops where it needs the partitions.
        let read = HeldRead::begin(&self.nodes[new], "Locked", &mut self.model.client);
        hand_over(self);
        wait_briefly(HEAD_START, || false);
        self.check_read(new, read.is_some_and(HeldRead::finish));
        is_accepted
    }

    /// Replaces a primary that has a write which no replica has. It needs a rewind or a full sync.
    fn leave_tail(&mut self) {
        self.traffic();
        self.await_primary();
        let (old, is_irreversible) = (self.writer, self.one_in(4));
        println!("node {old} is cut off from its replicas");
        let tail = if is_irreversible { self.pick(IRREVERSIBLE).into() } else { self.writes.draw() };
        let offset = |history: &Self| history.nodes[old].info().map(|info| info.position());
        self.nodes[old].proxy.cut();
        let before = offset(self);
        let sent = self.send(old, &format!("INCR counter; {tail}"));
        wait_briefly(HEAD_START, || offset(self) != before);
        let ending = self.rng.bool().then(|| self.deal(&NodeEnding::ALL));
        let place = match self.rng.u8(..4) {
            _ if is_irreversible && self.rng.bool() => SYNC_BEGINS,
            0 => self.any_place(),
            _ => TrapPlace::File(self.pick(&CRASH_POINTS)),
        };
        // With the other ports closed too, the former primary does not reach its successor before the trap is set.
        self.connect(false);
        match ending {
            Some(ending) => self.end(old, ending),
            None => wait_briefly(HEAD_START * 20, || {
                self.nodes[old].info().is_some_and(|info| info.has("ha_role", "replica"))
            }),
        }
        if ending.is_some() {
            self.connect(true);
            self.collect(sent);
            self.traffic();
            self.start_with_trouble(old);
        } else {
            // Without a failover the write still waits for the replicas.
            self.nodes[old].proxy.pause(false);
            self.collect(sent);
        }
        self.interrupt(old, place, |history| history.connect(true));
    }

    /// Ends all nodes, one after the other. What must be left then depends on the persistence.
    fn outage(&mut self) {
        println!("all nodes end");
        self.last_writes();
        let (mut order, mut endings) = ([0, 1, 2], [self.deal(&NodeEnding::ALL); 3]);
        self.rng.shuffle(&mut order);
        endings[self.writer] = self.deal(&NodeEnding::ALL);
        for (turn, at) in order.into_iter().enumerate() {
            if turn == 1 && self.one_in(3) {
                self.last_writes();
            }
            let saves = endings[at] == NodeEnding::Stop && self.persistence != PersistenceChoice::Off;
            self.end(at, endings[at]);
            if saves && at == self.writer && !self.nodes[at].has_failed {
                self.model.note_stored(at);
            }
        }
        if self.persistence != PersistenceChoice::Off && !self.one_in(3) {
            self.harm_after_outage(endings);
        }
        self.model.lose_memory();
        self.has_anchors &= self.persistence != PersistenceChoice::Off;
        self.rng.shuffle(&mut order);
        order.into_iter().for_each(|at| self.start_apart(at));
        self.intact.iter_mut().for_each(|(.., since)| *since = Instant::now());
        let (at, place) = (order[0], self.any_place());
        self.interrupt(at, place, |history| history.connect(true));
    }

    /// Sends writes, of which `writer` acknowledges the last one.
    fn last_writes(&mut self) {
        self.traffic();
        self.until("a primary takes writes", |history| history.probe("PING").is_some());
    }

    /// Makes one node's files unreadable, and may shorten those of the others.
    fn harm_after_outage(&mut self, endings: [NodeEnding; 3]) {
        let victim = if self.one_in(4) { self.rng.usize(..3) } else { self.writer };
        let is_always = self.persistence == PersistenceChoice::Always;
        // After a power cut a node does not know how far its file went.
        let shortens =
            self.persistence.appends() && !endings.contains(&NodeEnding::PowerCut) && !self.one_in(4);
        let knows_end =
            endings[victim] == NodeEnding::Stop || (is_always && endings[victim] == NodeEnding::Kill);
        let is_awaited = victim == self.writer && knows_end && !self.nodes[victim].has_failed;
        self.intact = Some((victim, self.nodes[victim].disk.after_kill(), Instant::now()));
        self.harm(victim, FileHarm::FlipBase);
        if shortens {
            (0..3).filter(|at| *at != victim).for_each(|at| self.harm(at, FileHarm::Shorten));
        }
        // With `always` two nodes have synced each write.
        if is_awaited || (is_always && !shortens) {
            self.model.note_stored(victim);
        }
    }

    fn harm(&mut self, at: usize, harm: FileHarm) {
        println!("  the files of node {at} are damaged: {harm:?}");
        self.has_damage = true;
        self.model.note_harmed(at);
        if self.nodes[at].harm(harm, &mut self.rng) {
            self.deck.record(harm.name());
        }
    }

    fn any_place(&mut self) -> TrapPlace {
        let most = self.pick(&[4, 12, 36]);
        match self.rng.u8(..8) {
            0 => TrapPlace::Read,
            1 => TrapPlace::File("recovery.state"),
            _ => TrapPlace::Change(self.rng.u32(..most)),
        }
    }

    /// Sets a trap for a node, and begins a change. If that runs into the trap, clients call meanwhile. Then the step goes on or
    /// fails, or the node crashes.
    fn interrupt(&mut self, at: usize, place: TrapPlace, begin: impl FnOnce(&mut Self)) {
        self.nodes[at].traps.go_on_until(Some(place));
        begin(self);
        self.until("a change ends", |history| history.nodes[at].traps.held().is_some() || history.is_calm());
        let Some((step, name)) = self.nodes[at].traps.held() else {
            return self.nodes[at].traps.go_on_until(None);
        };
        println!("  node {at} is held at {step:?} of {name}");
        (0..3).for_each(|at| self.read_anchor(at));
        let calls = self.writes.draw();
        let primary = self.primary().filter(|_| self.model.is_certain() && self.rng.bool());
        let sent = primary.and_then(|(primary, _)| self.send(primary, &calls));
        self.end_trap(at, step, &name);
        self.nodes[at].traps.go_on_until(None);
        self.collect(sent);
    }

    /// Draws the fate of a held step on the file of this name.
    fn end_trap(&mut self, at: usize, step: DiskStep, name: &str) {
        use TrapOutcome::{Crashes, Fails, GoesOn, OvertakesRead};
        let outcome = self.deal(match step {
            DiskStep::Change(_) if name.starts_with("temp-sync") => {
                &[OvertakesRead, OvertakesRead, OvertakesRead, Fails, Crashes, Crashes]
            }
            DiskStep::Change(_) => &[GoesOn, Fails, Fails, Crashes, Crashes, Crashes],
            DiskStep::Look | DiskStep::Read => &[GoesOn, Crashes, Crashes, Crashes, Crashes, Crashes],
        });
        match outcome {
            GoesOn => {}
            OvertakesRead => {
                if !self.overtake_read(at) {
                    return;
                }
            }
            Fails => {
                let DiskStep::Change(operation) = step else { unreachable!("only a change can fail") };
                println!("  the step fails");
                self.nodes[at].has_failed = true;
                self.nodes[at].disk.fail(operation, ErrorKind::StorageFull, 1);
            }
            Crashes => {
                let ending = self.deal(&CRASHES);
                self.end(at, ending);
                self.start(at);
            }
        }
        self.deck.record(outcome.name());
    }

    /// Admits a read, and holds it while the node goes on to load other data. Returns false if the node has admitted none.
    fn overtake_read(&mut self, at: usize) -> bool {
        let node = &self.nodes[at];
        let Some(read) = HeldRead::begin(node, "Admitted", &mut self.model.client) else { return false };
        println!("  a read is held");
        node.traps.go_on_until(Some(TrapPlace::Read));
        wait_briefly(HEAD_START, || node.traps.held().is_some());
        self.check_read(at, read.finish());
        true
    }
}
