//! Random sessions through all nodes while the primary changes, each beside its twin on a single server.

use super::*;
use fastrand::Rng;
use redoubt_tests::TestServer;
use std::collections::BTreeSet;

/// `K` stands for a key, and `N` for a database. The first ones may also be queued.
const CALLS: [&str; 26] = [
    "INCR K",
    "INCR K",
    "GET K",
    "SELECT N",
    "BLPOP none 0.001",
    "EXEC",
    "EXEC",
    "DISCARD",
    "WATCH K",
    "RESET",
    "WATCH K",
    "WATCH K",
    "UNWATCH",
    "MULTI",
    "MULTI",
    "MULTI",
    "GET K",
    "GET K",
    "AUTH limited x",
    "AUTH default x",
    "SUBSCRIBE news",
    "UNSUBSCRIBE news",
    "PUBLISH news K",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON NOLOOP",
    "CLIENT TRACKING OFF",
];
const QUEUED: usize = 10;

/// A connection, with what its pushes have said.
struct Listener {
    client: TestClient,
    messages: Vec<String>,
    /// The keys that were invalidated since it last read them.
    stale: BTreeSet<String>,
}

impl Listener {
    fn new(mut client: TestClient) -> Listener {
        client.hello3();
        Listener { client, messages: Vec::new(), stale: BTreeSet::new() }
    }

    fn reply(&mut self) -> TestReply {
        loop {
            match self.client.read().unwrap() {
                TestReply::Push(push) if push[0].text() == "message" => self.messages.push(push[2].text()),
                TestReply::Push(push) if push[0].text() == "invalidate" => {
                    self.stale.extend(push[1].list().iter().map(TestReply::text))
                }
                reply => return reply,
            }
        }
    }

    fn call(&mut self, line: &str) -> TestReply {
        send(&mut self.client, line);
        let reply = self.reply();
        if line == "RESET" {
            self.client.hello3();
            self.messages.clear();
            self.stale.clear();
        }
        line.strip_prefix("GET ")
            .filter(|_| matches!(reply, TestReply::Bulk(_) | TestReply::Nil))
            .inspect(|key| _ = self.stale.remove(*key));
        reply
    }
}

/// A client of a node, and its twin.
struct Twins {
    ours: Listener,
    single: Listener,
    in_multi: bool,
    watches: bool,
    /// The primary has been changing while keys were watched, so EXEC may fail.
    may_abort: bool,
}

impl Twins {
    fn new(node: &TestNode, single: &TestServer) -> Twins {
        Twins {
            ours: Listener::new(node.client()),
            single: Listener::new(single.client()),
            in_multi: false,
            watches: false,
            may_abort: false,
        }
    }

    fn await_pushes(&mut self) {
        self.single.call("ECHO x");
        until("it has all messages and invalidations", || {
            self.ours.call("ECHO x");
            self.ours.messages == self.single.messages && self.ours.stale.is_superset(&self.single.stale)
        });
    }

    fn call(&mut self, line: &str) {
        let ours = self.ours.call(line);
        println!("{line}: {ours:?}");
        if line == "EXEC" && self.may_abort && ours.is_nil() {
            assert_eq!(self.single.call("DISCARD"), ok());
        } else {
            let single = self.single.call(line);
            // A new process counts the subscribers of others a moment later.
            assert!(
                ours == single || (line.starts_with("PUBLISH") && !ours.is_error()),
                "{line}: {ours:?}, and not {single:?}"
            );
        }
        self.in_multi |= line == "MULTI";
        self.watches |= line.starts_with("WATCH") && ours == ok();
        if ["RESET", "UNWATCH"].contains(&line) || (self.in_multi && ["EXEC", "DISCARD"].contains(&line)) {
            (self.in_multi, self.watches, self.may_abort) = (false, false, false);
        }
    }
}

/// A deployment and a single server with the same history.
struct History {
    all: TestDeployment,
    single: TestServer,
    clients: Vec<Twins>,
    rng: Rng,
}

impl History {
    fn run_calls(&mut self, count: usize, is_changing: bool) {
        for _ in 0..count {
            let at = self.rng.usize(..self.clients.len());
            let client = &mut self.clients[at];
            if !client.in_multi {
                client.await_pushes();
            }
            let call = CALLS[self.rng.usize(..if client.in_multi { QUEUED } else { CALLS.len() })];
            let words = call.split(' ').map(|word| match word {
                "K" => ["own1", "own2", "own3", "other"][self.rng.usize(..4)],
                "N" => ["0", "1", "99"][self.rng.usize(..3)],
                word => word,
            });
            print!("{at} ");
            client.call(&Vec::from_iter(words).join(" "));
            client.may_abort |= client.watches && is_changing;
        }
    }

    /// Changes the primary while one client is blocked and the others go on.
    fn change_primary(&mut self, crashes: bool, round: u32) {
        let old = self.all.wait_ready();
        println!("node {old} is replaced; it crashes: {crashes}");
        let mut waiting =
            Twins::new(&self.all.nodes[(old + self.rng.usize(usize::from(crashes)..3)) % 3], &self.single);
        let (select, is_pop) = (format!("SELECT {}", self.rng.u8(..2)), !crashes && self.rng.bool());
        waiting.call(&select);
        for side in [&mut waiting.ours, &mut waiting.single] {
            send(
                &mut side.client,
                if is_pop { "BLPOP jobs 100" } else { "XREAD BLOCK 100000 STREAMS events $" },
            );
        }
        await_blocked(&self.all, 1);
        until("the twin waits", || number(&self.single, "clients", "blocked_clients") == 1);
        self.clients.iter_mut().for_each(|client| client.may_abort |= client.watches);
        if crashes {
            let address = self.all.nodes[old].address();
            self.clients.retain(|client| client.ours.client.stream().peer_addr().unwrap() != address);
            self.all.nodes[old].kill();
        } else {
            begin_handover(&self.all);
        }
        // Only the first call on data is sure to meet the change.
        if let Some(client) =
            self.clients.iter_mut().find(|client| !client.in_multi).filter(|_| round % 8 < 4)
        {
            client.call("WATCH own1");
            client.may_abort = true;
        }
        self.run_calls(20, true);
        let mut pusher = Twins::new(&self.all.nodes[(old + 1) % 3], &self.single);
        pusher.call(&select);
        pusher.call(&if is_pop { "RPUSH jobs job".into() } else { format!("XADD events {round}-1 f v") });
        assert_eq!(waiting.ours.reply(), waiting.single.reply());
        until("another node leads", || self.all.primary() != old);
        if crashes {
            self.all.nodes[old].start();
            until("it is back", || self.all.nodes[old].field("ha", "ha_ready") == "1");
            self.clients.push(Twins::new(&self.all.nodes[old], &self.single));
        }
        let epoch = self.all.nodes[self.all.primary()].field("ha", "ha_epoch");
        until("all know it", || self.all.nodes.iter().all(|node| node.field("ha", "ha_epoch") == epoch));
    }
}

#[test]
fn sessions_get_the_replies_of_a_single_server() {
    let (all, single) = (TestDeployment::start(3, &[]), TestServer::ours(&[]));
    for mut client in [all.other().client(), single.client()] {
        client.run("ACL SETUSER limited on nopass +@all &* ~own* ~none");
    }
    let clients = all.nodes.iter().map(|node| Twins::new(node, &single)).collect();
    let mut history = History { all, single, clients, rng: Rng::with_seed(redoubt_effort::seed()) };
    for round in 0..redoubt_effort::cases(12) {
        history.change_primary(round % 4 == 1, round);
        let count = history.rng.usize(20..400);
        history.run_calls(count, false);
    }
}
