//! Generated conversations through all nodes and ports while nodes fail, stop and hand over, each beside its twin on a single server.
//!
//! One client sends at a time, so both sides run the same calls in the same order. Replies, messages and data must be equal, no cache
//! may stay stale, and no server may panic. A client of a healthy node is closed only for a gap that a crash has left, and never in
//! the middle of a pipeline.

mod calls;
mod crowd;
mod events;
mod pipelines;
mod twins;
mod visitors;
mod workers;

use calls::{Call, Rule, TAGS, WITHDRAWN};
use events::{Event, Nodes, SETTINGS, Shape};
use fastrand::Rng;
use pipelines::{Limits, PipelineMaker};
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_tests::TestServer;
use redoubt_tests::wait::until;
use twins::Twins;
use workers::Worker;

const CLIENTS: usize = 6;
const WORKERS_MAX: usize = 5;
/// The most rounds that a history may add to its sample until each kind has happened.
const EXTRA_ROUNDS_MAX: u32 = 20;

redoubt_effort::event_kinds! {
    /// A step of clients while nothing happens to the nodes.
    #[derive(Clone, Copy)]
    enum QuietStep {
        Exchange,
        AddWorker,
        StopWorker,
        FeedWorker,
        FeedWorkerThatHasLeft,
        WithdrawRights,
        NewScript,
        CloseClient,
        AwaitPushes,
        OwnPush,
        RedirectedPush,
        CheckAndSet,
        CountWorkers,
        MemoryLimit,
        LargeTransaction,
        FieldsetInTransaction,
        WatchOfOtherShard,
    }
}

redoubt_effort::event_kinds! {
    /// The calls that are under way when an event begins.
    #[derive(Clone, Copy)]
    enum CallsAtEvent {
        Pipeline,
        CachedReads,
        Repeats,
    }
}

/// A deployment and a single server with the same history.
struct History {
    nodes: Nodes,
    single: TestServer,
    maker: PipelineMaker,
    /// The kinds of steps and events that have yet to happen.
    deck: EventDeck,
    clients: Vec<Twins>,
    /// Clients that only subscribe to messages and keyspace events.
    listeners: Vec<Twins>,
    workers: Vec<Worker>,
    /// The event that has been drawn and is not over.
    event: Option<Event>,
    may_block_as_limited: bool,
}

impl History {
    /// Connects to this node or any healthy one. Only a client of a given node is sure to see one server.
    fn connect(&mut self, node: Option<usize>) -> Twins {
        let healthy = Vec::from_iter(
            (0..self.nodes.all.nodes.len()).filter(|node| Some(*node) != self.event.and_then(Event::victim)),
        );
        let (is_ordinary, at) = (
            node.is_none() && self.maker.rng.u8(..3) == 0,
            node.unwrap_or_else(|| self.maker.pick(&healthy)),
        );
        let node = &self.nodes.all.nodes[at];
        let mut twins = Twins::new(
            (at, if is_ordinary { node.address() } else { node.service_address() }),
            self.single.address(),
        );
        twins.sees_shards = is_ordinary && self.nodes.shape == Shape::Cluster;
        twins
    }

    fn connect_to_service(&mut self) -> Twins {
        let node = self.connect(None).node;
        self.connect(Some(node))
    }

    /// Gives each node a listener, and replaces the clients that have gone.
    fn fill(&mut self) {
        for node in 0..self.nodes.all.nodes.len() {
            if self.listeners.iter().all(|listener| listener.node != node) {
                let mut listener = self.connect(Some(node));
                listener.run(&[Call::of("HELLO 3").by(Rule::Kind), Call::of("SUBSCRIBE news")]);
                for tag in TAGS {
                    listener.run_lines(&[
                        &format!("SSUBSCRIBE {tag}news"),
                        &format!("SUBSCRIBE __keyspace@0__:{tag}event"),
                    ]);
                }
                self.listeners.push(listener);
            }
        }
        while self.clients.len() < CLIENTS {
            let client = self.connect(None);
            self.clients.push(client);
        }
    }

    /// Has a client send a pipeline. `begins` is caused before it, after it or between two of its pieces.
    fn exchange(&mut self, begins: Option<Event>) {
        let mut client = match self.clients.len() {
            0 => self.connect(None),
            count => self.clients.swap_remove(self.maker.rng.usize(..count)),
        };
        let is_crashing = self.event.is_some_and(Event::is_crash);
        let limits = Limits {
            is_cluster: self.nodes.shape == Shape::Cluster,
            is_crashing,
            is_witness: self.nodes.is_witness(client.node),
        };
        let calls = self.maker.draw(&mut client, limits);
        let listens = |call: &Call| call.is("SUBSCRIBE") || call.is("CLIENT TRACKING");
        client.may_be_closed |= is_crashing && calls.iter().any(listens);
        println!(
            "node {}: {}",
            client.node,
            Vec::from_iter(calls.chunk_by(|one, next| one.words == next.words).map(|same| format!(
                "{} x{}",
                same[0].shown(),
                same.len()
            )))
            .join("; ")
        );
        // A node takes a pause for the end of a pipeline.
        let pieces = self.maker.pieces(&calls, if client.may_be_closed { 1 } else { 4 });
        let at = self.maker.rng.usize(..=pieces.len());
        pieces[..at].iter().for_each(|piece| client.ours.send(piece));
        begins.into_iter().for_each(|event| self.nodes.begin(event));
        pieces[at..].iter().for_each(|piece| client.ours.send(piece));
        client.may_abort |= self.event.is_some();
        if client.compare(&calls) {
            client.may_abort = client.watches && (client.may_abort || self.event.is_some());
            self.clients.push(client);
        }
    }

    fn await_pushes(&mut self) {
        let stays = |client: &mut Twins| {
            let is_open = client.multi.is_some() || client.await_pushes();
            if !is_open && !client.may_be_closed {
                let log = self.nodes.all.nodes[client.node].log();
                let why = log.lines().rfind(|line| line.contains(" clients: "));
                panic!("a client of the healthy node {} was closed: {why:?}", client.node);
            }
            is_open
        };
        self.clients.retain_mut(stays);
        self.listeners.retain_mut(stays);
    }

    fn withdraw_rights(&mut self) {
        let rule = self.maker.pick(&WITHDRAWN);
        self.set_rights(rule);
    }

    fn set_rights(&mut self, rule: &str) {
        println!("the user has {rule}");
        self.may_block_as_limited = !["-@blocking", "-@read"].contains(&rule);
        self.connect(None).run_lines(&[&format!("ACL SETUSER limited on nopass &* ~* +@all {rule}")]);
    }

    /// Runs a new script by its text, so that later calls can name its hash.
    fn run_new_script(&mut self) {
        let (tag, serial) = (self.maker.pick(&TAGS), self.maker.next_serial());
        let (text, rest) = calls::script(&mut self.maker.rng, tag, serial, true);
        self.connect_to_service().run_lines(&[&format!("EVAL \"{text}\" {rest}")]);
        self.maker.hashes.push(self.single.client().call(&["SCRIPT", "LOAD", &text]).text());
    }

    /// Returns the number of times that a step is among the choices: 0 if it is not possible now.
    fn weight(&self, step: QuietStep) -> usize {
        use QuietStep::*;
        match step {
            AddWorker if self.workers.len() == WORKERS_MAX => 0,
            StopWorker | FeedWorker | FeedWorkerThatHasLeft if self.workers.is_empty() => 0,
            OwnPush | RedirectedPush if self.nodes.shape == Shape::Cluster => 0,
            WatchOfOtherShard if self.nodes.shape != Shape::Cluster => 0,
            StopWorker | FeedWorkerThatHasLeft | MemoryLimit | LargeTransaction => 1,
            FieldsetInTransaction | WatchOfOtherShard => 2,
            FeedWorker => 2,
            CloseClient | OwnPush | RedirectedPush | CountWorkers => 4,
            AddWorker | NewScript | CheckAndSet => 8,
            WithdrawRights => 12,
            AwaitPushes => 16,
            Exchange => 86,
        }
    }

    fn take_quiet_step(&mut self) {
        use QuietStep::*;
        let choices = QuietStep::ALL.map(|step| vec![step; self.weight(step)]).concat();
        let step = self.deck.draw(&mut self.maker.rng, &choices);
        let worker = self.maker.rng.usize(..self.workers.len().max(1));
        let mut has_happened = true;
        match step {
            Exchange => self.exchange(None),
            AddWorker => self.add_worker(),
            StopWorker => self.stop_worker(worker),
            FeedWorker => self.feed_worker(worker, false),
            FeedWorkerThatHasLeft => self.feed_worker(worker, true),
            WithdrawRights => self.withdraw_rights(),
            NewScript => self.run_new_script(),
            CloseClient => self.close_client(),
            AwaitPushes => self.await_pushes(),
            OwnPush => self.cause_own_push(),
            RedirectedPush => has_happened = self.cause_redirected_push(),
            CheckAndSet => self.check_and_set(),
            CountWorkers => self.count_workers(),
            MemoryLimit => self.meet_memory_limit(),
            LargeTransaction => self.send_large_transaction(),
            FieldsetInTransaction => self.prepare_fieldset_in_transaction(),
            WatchOfOtherShard => has_happened = self.watch_other_shard(),
        }
        if has_happened {
            self.deck.record(step.name());
        }
    }

    /// Causes an event while clients go on.
    fn take_event(&mut self) {
        let watched = format!("{}watched", self.maker.pick(&TAGS));
        let slot = redoubt_store::slot_of(watched.as_bytes());
        let event = self.nodes.draw(&self.deck, &mut self.maker.rng, slot.into());
        println!("{event:?}");
        if !self.may_block_as_limited {
            // A blocked call that moves is refused at once, and its twin only when a job comes.
            self.set_rights(WITHDRAWN[0]);
        }
        let stays = |client: &Twins| Some(client.node) != event.victim();
        self.clients.retain(stays);
        self.listeners.retain(stays);
        self.workers.retain(|worker| stays(&worker.twins));
        self.await_workers((0, 0));
        let watchers = self.watch_everywhere(&watched, event);
        self.event = Some(event);
        for client in self.clients.iter_mut().chain(&mut self.listeners) {
            client.may_abort = client.watches;
            client.may_be_closed |= event.is_crash() && (client.is_subscribed || client.tracks);
        }
        let mut readers = Vec::new();
        use CallsAtEvent::{CachedReads, Pipeline, Repeats};
        let special = if event.is_crash() { CachedReads } else { Repeats };
        let calls = self.deck.draw(&mut self.maker.rng, &[special, Pipeline, Pipeline]);
        match calls {
            CachedReads => readers = self.begin_under_reads(&watched, event),
            Repeats => self.begin_under_repeats(event),
            Pipeline => self.exchange(Some(event)),
        }
        until("the event has happened", || {
            (0..3).for_each(|_| self.exchange(None));
            self.nodes.has_happened(event)
        });
        self.deck.record(event.name());
        self.deck.record(calls.name());
        self.change_watched(&watched, watchers);
        self.clients.append(&mut readers);
        self.nodes.end(event);
        self.event = None;
        self.await_pushes();
        self.clients.retain(|client| !client.may_be_closed);
        self.listeners.retain(|listener| !listener.may_be_closed);
        self.await_workers((0, 0));
        self.fill();
    }

    fn compare_data(&mut self) {
        let mut client = self.connect_to_service();
        let counters = TAGS.map(|tag| format!("{tag}own1 {tag}own2 {tag}other")).join(" ");
        assert!(
            client.run(&[Call::of("KEYS {*").by(Rule::Unordered), Call::of(&format!("MGET {counters}"))])
        );
        // The keys of the conversation files begin anew, so that their calls find the types that they expect.
        let keys = self.single.client().run("KEYS {?}[0-9]*").list();
        let mut removal = Call::of("DEL none");
        removal.words.extend(keys.iter().map(|key| key.text().into_bytes()));
        assert!(client.run(&[removal]));
        self.nodes.assert_no_panic();
    }
}

fn run_history(shape: Shape, rounds: u32) {
    let deck = EventDeck::new(&[QuietStep::NAMES, Event::NAMES, CallsAtEvent::NAMES].concat());
    let mut history = History {
        deck: match shape {
            Shape::Cluster => deck.except("QuietStep::OwnPush").except("QuietStep::RedirectedPush"),
            Shape::Three | Shape::Witness => {
                deck.except("Event::Move").except("QuietStep::WatchOfOtherShard")
            }
        },
        nodes: Nodes::start(shape),
        single: TestServer::ours(&SETTINGS),
        maker: PipelineMaker::new(Rng::with_seed(redoubt_effort::varied(shape as u64))),
        clients: Vec::new(),
        listeners: Vec::new(),
        workers: Vec::new(),
        event: None,
        may_block_as_limited: true,
    };
    history.withdraw_rights();
    history.fill();
    for round in 0.. {
        if round >= redoubt_effort::cases(rounds) && !history.deck.needs_more(EXTRA_ROUNDS_MAX) {
            break;
        }
        let count = history.maker.rng.usize(20..120);
        (0..count).for_each(|_| history.take_quiet_step());
        history.await_pushes();
        if round % 8 == 1 {
            history.hold_key();
        }
        history.take_event();
        history.compare_data();
    }
    (0..history.workers.len()).for_each(|_| history.feed_worker(0, false));
}

#[test]
fn three_nodes_answer_as_one_server() {
    run_history(Shape::Three, 6);
}

#[test]
fn two_nodes_and_a_witness_answer_as_one_server() {
    run_history(Shape::Witness, 4);
}

#[test]
fn a_cluster_answers_as_one_server() {
    run_history(Shape::Cluster, 5);
}
