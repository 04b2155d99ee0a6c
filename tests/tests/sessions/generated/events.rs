//! The shapes of deployments, and what happens to their nodes.

use redoubt_effort::EventDeck;
use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{number, until, until_some};
use std::io::Write;
use std::time::Duration;

/// The settings of all servers, the single one too.
pub(super) const SETTINGS: [(&str, &str); 2] =
    [("notify-keyspace-events", "K$"), ("busy-reply-threshold", "60000")];
/// The number of the node that is the witness, in that shape.
pub(super) const WITNESS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Three,
    Witness,
    Cluster,
}

redoubt_effort::event_kinds! {
    /// Something that happens to a node, or to a slot.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Event {
        Kill(usize),
        Freeze(usize),
        Stop(usize),
        Handover { from: usize, to: usize },
        Move { slot: i64, from: usize, to: usize },
    }
}

impl Event {
    /// Returns the node whose clients lose their connections.
    pub(super) fn victim(self) -> Option<usize> {
        if let Event::Kill(node) | Event::Freeze(node) | Event::Stop(node) = self { Some(node) } else { None }
    }

    pub(super) fn is_crash(self) -> bool {
        matches!(self, Event::Kill(_) | Event::Freeze(_))
    }
}

/// A deployment of some shape.
pub(super) struct Nodes {
    pub(super) all: TestDeployment,
    pub(super) shape: Shape,
}

impl Nodes {
    pub(super) fn start(shape: Shape) -> Nodes {
        let options =
            [ONE_SERVER, &SETTINGS, &[("ha-route", "forward"), ("ha-drain-timeout", "1000")]].concat();
        let mut all = match shape {
            Shape::Cluster => TestDeployment::new_cluster((3, 1), 0, &options),
            _ => TestDeployment::new(3, &options),
        };
        if shape == Shape::Witness {
            all.nodes[WITNESS].set("ha-witness", "yes");
        }
        all.nodes.iter_mut().for_each(TestNode::start);
        let nodes = Nodes { all, shape };
        nodes.settle();
        nodes
    }

    pub(super) fn is_witness(&self, node: usize) -> bool {
        self.shape == Shape::Witness && node == WITNESS
    }

    /// Waits until all nodes are ready and in sync, and each knows that of all others.
    pub(super) fn settle(&self) {
        let (copies, all) = match self.shape {
            Shape::Three => ("3", 3),
            Shape::Witness => ("2", 2),
            Shape::Cluster => ("2", 6),
        };
        until("all nodes are ready and in sync", || {
            let is_ready = |node: &TestNode| {
                let info = node.ask("INFO ha").map(|info| info.text()).unwrap_or_default();
                let has = |name, value| redoubt_tests::wait::field_in(&info, name) == Some(value);
                has("ha_ready", "1")
                    && has("ha_in_sync", copies)
                    && info.matches("shard_in_sync=1").count() == all
            };
            self.all.nodes.iter().all(is_ready) && self.primaries().len() == if all == 6 { 3 } else { 1 }
        });
    }

    pub(super) fn primaries(&self) -> Vec<usize> {
        let serves = |node: &TestNode| node.is_up() && node.field("ha", "ha_serving") == "1";
        Vec::from_iter((0..self.all.nodes.len()).filter(|node| serves(&self.all.nodes[*node])))
    }

    pub(super) fn primary_of(&self, slot: i64) -> usize {
        if self.shape == Shape::Cluster { self.all.primary_of(slot) } else { self.all.primary() }
    }

    /// Returns the number of clients and sessions that wait on the primaries.
    pub(super) fn blocked(&self) -> usize {
        self.primaries()
            .into_iter()
            .map(|node| number(&self.all.nodes[node], "clients", "blocked_clients") as usize)
            .sum()
    }

    /// Returns an event that concerns the shard of this slot.
    pub(super) fn draw(&self, deck: &EventDeck, rng: &mut fastrand::Rng, slot: i64) -> Event {
        let (from, count) = (self.primary_of(slot), self.all.nodes.len());
        let other = match self.shape {
            Shape::Three => (from + rng.usize(1..3)) % 3,
            Shape::Witness => 1 - from,
            Shape::Cluster => self.all.replica_of(slot),
        };
        // The first failure of each kind strikes the primary.
        let bystander = (rng.u8(..3) == 0).then(|| rng.usize(..count));
        let [kill, freeze, stop] = [Event::Kill, Event::Freeze, Event::Stop].map(|failure| match bystander {
            Some(node) if !deck.lacks(&failure(node)) => failure(node),
            _ => failure(from),
        });
        let handover = Event::Handover { from, to: other };
        let other_shard = rng.choice(Vec::from_iter(self.primaries().into_iter().filter(|to| *to != from)));
        let planned = match other_shard {
            Some(to) if self.shape == Shape::Cluster => Event::Move { slot, from, to },
            _ => handover,
        };
        deck.draw(rng, &[&[kill, kill, freeze][..], &[stop; 3], &[handover; 3], &[planned; 3]].concat())
    }

    /// Causes an event, and does not wait for its effect.
    pub(super) fn begin(&mut self, event: Event) {
        let nodes = &mut self.all.nodes;
        let accepts = |node: &TestNode, line: &str| {
            until(line, || node.ask(line).is_some_and(|reply| !reply.is_error()))
        };
        match event {
            Event::Kill(node) => nodes[node].kill(),
            Event::Freeze(node) => nodes[node].signal("STOP"),
            Event::Stop(node) => {
                // A client that keeps sending makes the node drain for as long as it may, with its ports closed.
                let mut stream = nodes[node].client().stream().try_clone().unwrap();
                std::thread::spawn(move || {
                    while stream.write_all(b"PING\r\n").is_ok() {
                        std::thread::sleep(Duration::from_millis(20));
                    }
                });
                nodes[node].signal("TERM");
            }
            Event::Handover { to, .. } if self.shape == Shape::Cluster => {
                accepts(&nodes[to], "CLUSTER FAILOVER")
            }
            Event::Handover { from, to } => {
                accepts(&nodes[from], &format!("FAILOVER TO {} 6379", nodes[to].ip))
            }
            Event::Move { slot, from, to } => {
                let id = nodes[to].client().run("CLUSTER MYID").text();
                accepts(&nodes[from], &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"));
            }
        }
    }

    /// True once an event has had its effect.
    pub(super) fn has_happened(&mut self, event: Event) -> bool {
        match event {
            Event::Kill(_) | Event::Freeze(_) => {
                self.primaries().len() == if self.shape == Shape::Cluster { 3 } else { 1 }
            }
            Event::Stop(node) => self.all.nodes[node].has_ended(),
            Event::Handover { to, .. } => self.primaries().contains(&to),
            Event::Move { slot, from, to } => {
                self.all.try_primary_of(slot) == Some(to)
                    && number(&self.all.nodes[from], "ha", "ha_slots_leaving") == 0
            }
        }
    }

    /// Brings the node of an event back, and waits until all is as before.
    pub(super) fn end(&mut self, event: Event) {
        match event {
            Event::Kill(node) | Event::Stop(node) => self.all.nodes[node].start(),
            Event::Freeze(node) => self.all.nodes[node].signal("CONT"),
            Event::Handover { .. } | Event::Move { .. } => {}
        }
        if let Some(node) = event.victim().map(|node| &self.all.nodes[node]) {
            // A node that wakes up believes for a moment that nothing has happened. This reply needs the present primaries.
            until_some("the node forwards", || {
                let mut client = redoubt_tests::TestClient::connect(node.service_address()).ok()?;
                client.try_call(&["DEL", "{a}", "{b}", "{c}"]).ok().filter(|reply| !reply.is_error())
            });
        }
        self.settle();
    }

    pub(super) fn assert_no_panic(&self) {
        for log in self.all.nodes.iter().map(TestNode::log) {
            assert!(
                !log.contains("panicked"),
                "{:?}",
                Vec::from_iter(log.lines().skip_while(|line| !line.contains("panicked")).take(3))
            );
        }
    }
}
