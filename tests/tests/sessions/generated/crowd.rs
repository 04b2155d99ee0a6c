//! Many clients at once, through all nodes, while the primary hands over or a node restarts.
//!
//! Each client draws conversations without a pause: pipelines, transactions, slow reads and scripts, messages, changes of settings.
//! Some cache their keys, and some read from their own node. The events are planned, so no client of a node that stays may get an error
//! or be closed, each write counts once, each subscriber hears each publisher in order, and no node is rewound.

use super::events::{Event, Nodes, Shape};
use fastrand::Rng;
use redoubt_tests::client::encode_lines;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, TestReply};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::SeqCst};

/// The members of the set that slow calls read. All keys have the slot of this one.
const MEMBERS: i64 = 20_000;
const SET: &str = "{crowd}set";

redoubt_effort::event_kinds! {
    /// The state of a client's connection.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum ClientMode {
        Plain,
        Caches,
        ReadsOwnNode,
    }
}

redoubt_effort::event_kinds! {
    /// One pipeline of a client.
    #[derive(Clone, Copy, Debug)]
    enum Conversation {
        WriteAndReads,
        WriteAndReadingTransaction,
        WritingTransaction,
        SlowRead,
        SlowReadingScript,
        SlowWrite,
        Messages,
        AwaitedWrite,
        Setting,
    }
}

/// A client that talks.
struct Member {
    number: usize,
    node: usize,
    mode: ClientMode,
    client: TestClient,
    rng: Rng,
    /// The value of its counter.
    count: i64,
}

/// A client that only listens, with the last number that it has heard of each publisher.
struct Subscriber {
    node: usize,
    client: TestClient,
    heard: BTreeMap<usize, i64>,
}

impl Member {
    fn connect(nodes: &Nodes, number: usize, count: i64) -> Member {
        let node = number / ClientMode::ALL.len();
        let (mode, mut client) =
            (ClientMode::ALL[number % ClientMode::ALL.len()], nodes.all.nodes[node].service());
        match mode {
            ClientMode::Plain => {}
            ClientMode::Caches => {
                client.hello3();
                client.run("CLIENT TRACKING ON");
            }
            ClientMode::ReadsOwnNode => drop(client.run("READONLY")),
        }
        Member {
            number,
            node,
            mode,
            client,
            rng: Rng::with_seed(redoubt_effort::varied(number as u64)),
            count,
        }
    }

    /// Returns the requests of a conversation, each with its reply if that is known.
    fn draw(&mut self, kind: Conversation, published: i64) -> Vec<(String, Option<TestReply>)> {
        let read = |sets: usize| format!("SINTERCARD {sets}{}", format!(" {SET}").repeat(sets));
        let any = |line: &str| (line.to_owned(), None);
        let (members, counter) = (Some(TestReply::Int(MEMBERS)), format!("{{crowd}}{}", self.number));
        let mut write = || {
            self.count += 1;
            (format!("INCR {counter}"), Some(TestReply::Int(self.count)))
        };
        match kind {
            Conversation::WriteAndReads => {
                let short = (format!("SISMEMBER {SET} 7"), Some(TestReply::Int(1)));
                [vec![write(), (read(2), members)], vec![short; self.rng.usize(..200)]].concat()
            }
            Conversation::WriteAndReadingTransaction => {
                let (write, count) = (write(), self.rng.usize(1..30));
                let replies = TestReply::Array(vec![TestReply::Int(MEMBERS); count]);
                [vec![write, any("MULTI")], vec![any(&read(2)); count], vec![("EXEC".into(), Some(replies))]]
                    .concat()
            }
            Conversation::WritingTransaction => {
                let (line, reply) = write();
                let replies = TestReply::Array(members.into_iter().chain(reply).collect());
                vec![any("MULTI"), any(&read(2)), any(&line), ("EXEC".into(), Some(replies))]
            }
            Conversation::SlowRead => vec![(read(self.rng.usize(10..100)), members), write()],
            Conversation::SlowReadingScript => {
                let script = format!(
                    "for i = 1, {} do end return redis.call('SCARD', KEYS[1])",
                    self.rng.u32(..8_000_000)
                );
                vec![(format!("EVAL_RO {} 1 {SET}", script.replace(' ', "\t")), members), write()]
            }
            Conversation::SlowWrite => {
                vec![(format!("SUNIONSTORE {{crowd}}copy {SET} {SET}"), members), write()]
            }
            Conversation::Messages => Vec::from_iter(
                (1..=20).map(|more| any(&format!("PUBLISH crowd {}:{}", self.number, published + more))),
            ),
            Conversation::AwaitedWrite => vec![write(), any("WAIT 1 1000")],
            Conversation::Setting => vec![any(&format!("CONFIG SET slowlog-max-len {}", self.rng.u8(1..)))],
        }
    }

    /// Has one conversation. `published` has the number of this client's messages that are acknowledged.
    fn talk(&mut self, published: &AtomicI64) {
        // Messages are quick, so they need more turns to be under way at an event.
        let kind = self.rng.choice([&Conversation::ALL[..], &[Conversation::Messages; 8]].concat()).unwrap();
        let requests = self.draw(kind, published.load(SeqCst));
        let place = format!("{kind:?} of the {:?} client of node {}", self.mode, self.node);
        self.client
            .send_raw(&encode_lines(&Vec::from_iter(requests.iter().map(|(line, _)| &**line))))
            .unwrap();
        for (line, expected) in &requests {
            let replies = std::iter::repeat_with(|| {
                self.client.read().unwrap_or_else(|error| panic!("{place}: {line:.40}: {error}"))
            });
            let reply = { replies }.find(|reply| !matches!(reply, TestReply::Push(_))).unwrap();
            assert!(
                !reply.is_error() && expected.as_ref().is_none_or(|right| *right == reply),
                "{place}: {line:.40} answers {reply}"
            );
        }
        if matches!(kind, Conversation::Messages) {
            published.fetch_add(requests.len() as i64, SeqCst);
        }
    }
}

impl Subscriber {
    /// Subscribes as soon as the node lets it.
    fn connect(nodes: &Nodes, node: usize) -> Subscriber {
        let client = until_some("the node takes a subscriber", || {
            let mut client = TestClient::connect(nodes.all.nodes[node].service_address()).ok()?;
            (!client.try_call(&["SUBSCRIBE", "crowd"]).ok()?.is_error()).then_some(client)
        });
        Subscriber { node, client, heard: BTreeMap::new() }
    }

    /// Returns the publisher and the number of the next message.
    fn next(&mut self) -> (usize, i64) {
        let message = self
            .client
            .read()
            .unwrap_or_else(|error| panic!("the subscriber of node {}: {error}", self.node));
        let text = message.list()[2].text();
        let (publisher, number) = text.split_once(':').unwrap();
        (publisher.parse().unwrap(), number.parse().unwrap())
    }

    /// Reads all messages so far, and checks that none is missing, repeated or out of order.
    fn catch_up(&mut self, published: &[AtomicI64]) {
        let is_behind = |heard: &BTreeMap<usize, i64>| {
            published
                .iter()
                .enumerate()
                .any(|(publisher, last)| heard.get(&publisher).unwrap_or(&0) < &last.load(SeqCst))
        };
        while is_behind(&self.heard) {
            let (publisher, number) = self.next();
            let before = self.heard.insert(publisher, number).unwrap_or(0);
            assert_eq!(
                number,
                before + 1,
                "the subscriber of node {} hears client {publisher} out of order",
                self.node
            );
        }
    }
}

/// A deployment with its clients.
struct Crowd {
    nodes: Nodes,
    members: Vec<Member>,
    subscribers: Vec<Subscriber>,
    /// By member, the number of its last message that is acknowledged.
    published: Vec<AtomicI64>,
}

/// Tells the clients to stop, also when the event fails.
struct StopOnDrop<'s>(&'s AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Returns the number of times that any node has taken back writes or copied all data.
fn resyncs(nodes: &Nodes) -> usize {
    let count = |log: String| log.matches("Rewind from").count() + log.matches("Full resync from").count();
    nodes.all.nodes.iter().map(TestNode::log).map(count).sum()
}

impl Crowd {
    fn start(shape: Shape) -> Crowd {
        let nodes = Nodes::start(shape);
        let members = Vec::from_iter((0..MEMBERS).map(|member| member.to_string()));
        nodes.all.nodes[0].service().call(&[&["SADD".to_owned(), SET.to_owned()][..], &members].concat());
        until("all copies have the set", || {
            nodes.all.nodes[0].service().run(&format!("SCARD {SET}")).int() == MEMBERS
        });
        let count = nodes.all.nodes.len();
        let members = Vec::from_iter(
            (0..count * ClientMode::ALL.len()).map(|number| Member::connect(&nodes, number, 0)),
        );
        let subscribers = Vec::from_iter((0..count).map(|node| Subscriber::connect(&nodes, node)));
        let published = members.iter().map(|_| AtomicI64::new(0)).collect();
        Crowd { nodes, members, subscribers, published }
    }

    /// Causes an event while the clients of all nodes but `away` talk.
    fn during<T>(&mut self, away: Option<usize>, event: impl FnOnce(&mut Nodes, &[AtomicI64]) -> T) -> T {
        let (is_over, talking) = (AtomicBool::new(false), AtomicUsize::new(0));
        let Crowd { nodes, members, published, .. } = self;
        std::thread::scope(|scope| {
            let _stop = StopOnDrop(&is_over);
            let staying = members.iter_mut().filter(|member| Some(member.node) != away);
            let threads = Vec::from_iter(staying.map(|member| {
                let (own, is_over, talking) = (&published[member.number], &is_over, &talking);
                scope.spawn(move || {
                    member.talk(own);
                    talking.fetch_add(1, SeqCst);
                    while !is_over.load(SeqCst) {
                        member.talk(own);
                    }
                })
            }));
            until("the clients talk", || talking.load(SeqCst) > threads.len() / 2);
            event(nodes, published)
        })
    }

    fn hand_over(&mut self, event: Event) {
        let before = resyncs(&self.nodes);
        self.during(None, |nodes, _| {
            nodes.begin(event);
            until("the next node leads", || nodes.has_happened(event));
        });
        self.nodes.end(event);
        assert_eq!(resyncs(&self.nodes), before, "a node was rewound or fully synced");
    }

    /// Stops a node and starts it again. A client that subscribes there at once must hear no old message, and the node must count the
    /// subscribers of the others as soon as it is ready.
    fn restart(&mut self, node: usize) {
        self.subscribers.retain(|subscriber| subscriber.node != node);
        let others = self.subscribers.len() as i64;
        let (mut newcomer, old) = self.during(Some(node), |nodes, published| {
            let sum = || published.iter().map(|last| last.load(SeqCst)).sum::<i64>();
            nodes.all.nodes[node].stop();
            let at_stop = sum();
            until("the node has missed messages", || sum() > at_stop + 400);
            let old = Vec::from_iter(published.iter().map(|last| last.load(SeqCst)));
            nodes.all.nodes[node].start();
            let (newcomer, own) = (Subscriber::connect(nodes, node), &nodes.all.nodes[node]);
            until("the node is ready", || own.field("ha", "ha_ready") == "1");
            assert_eq!(
                own.service().run("PUBSUB NUMSUB crowd").list()[1].int(),
                others + 1,
                "subscribers at the restarted node"
            );
            let at_start = sum();
            until("there are new messages", || sum() > at_start + 400);
            (newcomer, old)
        });
        let (publisher, number) = newcomer.next();
        assert!(
            number > old[publisher],
            "a subscriber of the restarted node hears a message from before its start"
        );
        drop(newcomer);
        self.nodes.settle();
        let heard = self.published.iter().map(|last| last.load(SeqCst)).enumerate().collect();
        self.subscribers.push(Subscriber { heard, ..Subscriber::connect(&self.nodes, node) });
        for member in self.members.iter_mut().filter(|member| member.node == node) {
            *member = Member::connect(&self.nodes, member.number, member.count);
        }
    }
}

fn run_crowd(shape: Shape, handovers: u32) {
    let (mut crowd, mut rng) = (Crowd::start(shape), Rng::with_seed(redoubt_effort::seed()));
    let slot = i64::from(redoubt_store::slot_of(SET.as_bytes()));
    for round in 0..redoubt_effort::cases(handovers) {
        let from = crowd.nodes.primary_of(slot);
        let to = if shape == Shape::Cluster {
            crowd.nodes.all.replica_of(slot)
        } else {
            (from + rng.usize(1..3)) % 3
        };
        println!("handover {round}, from node {from} to node {to}");
        crowd.hand_over(Event::Handover { from, to });
        if shape == Shape::Three && round % 8 == 3 {
            // The primary hands over as it stops.
            crowd.restart(rng.usize(..3));
        }
        crowd.subscribers.iter_mut().for_each(|subscriber| subscriber.catch_up(&crowd.published));
    }
    crowd.nodes.assert_no_panic();
}

#[test]
fn a_crowd_of_clients_notices_no_handover_of_three_nodes() {
    run_crowd(Shape::Three, 8);
}

#[test]
fn a_crowd_of_clients_notices_no_handover_in_a_cluster() {
    run_crowd(Shape::Cluster, 4);
}
