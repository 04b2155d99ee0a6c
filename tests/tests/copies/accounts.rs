//! `maxmemory` means the same on every node, after every event. The oracle is a single server with the same keys.

use super::rewind::{PATIENT, branch};
use super::*;
use redoubt_tests::client::{encode, encode_lines};
use redoubt_tests::wait::number;
use redoubt_tests::{TestReply, TestServer};

const MB: i64 = 1 << 20;
const LIMIT: i64 = 48 * MB;
/// The keys of a history fill a single server up to this.
const FILLED: i64 = LIMIT * 85 / 100;
/// A node that has had both roles under load keeps about this much in buffers, however many further events follow.
const KEPT_BUFFERS: i64 = MB;
/// Lengths of values: around those at which a string is stored or logged in another way, and the sizes of the allocator.
const LENGTHS: [usize; 12] =
    [9, 300, 8000, 16_384, 16_385, 32_768, 40_000, 65_500, 200_000, 1 << 19, 1 << 20, 1_300_000];
const POLICIES: [&str; 8] = [
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

redoubt_effort::event_kinds! {
    /// Something after which each node must count its memory as before.
    #[derive(Clone, Copy, Debug)]
    enum MemoryEvent {
        /// The primary crashes while clients of the replicas wait.
        Crash,
        ReplicaIsAway,
        SilentClients,
        HangingRewrite,
        Handovers,
        Rewind,
        FullSync,
        SlowClient,
        ResizedBacklog,
    }
}

/// Three nodes, and the keys that they are to have.
struct History {
    all: TestDeployment,
    /// The primary first.
    order: Vec<usize>,
    /// The length of each key's value.
    lengths: Vec<usize>,
    /// The bytes that count on a single server with these keys.
    expected: i64,
    /// The start of each value. It does not compress.
    noise: Vec<u8>,
    rng: fastrand::Rng,
}

/// Returns the bytes that count against the limit.
fn counted(node: &TestNode) -> i64 {
    let info = node.client().run("INFO memory").text();
    let field = |name: &str| -> i64 {
        info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
    };
    field("used_memory") - field("mem_not_counted_for_evict")
}

/// Sets keys in pipelines of some 100 kB, and returns the number of refusals.
fn set_all(client: &mut TestClient, keys: impl Iterator<Item = (String, usize)>, noise: &[u8]) -> usize {
    let (mut keys, mut refused) = (keys.peekable(), 0);
    while keys.peek().is_some() {
        let (mut bytes, mut calls) = (Vec::new(), 0);
        while let Some((key, length)) = keys.next_if(|_| bytes.len() < 100_000) {
            bytes.extend(encode(&[b"SET", key.as_bytes(), &noise[..length], b"EX", b"90000"]));
            calls += 1;
        }
        client.send_raw(&bytes).unwrap();
        for reply in (0..calls).map(|_| client.read().unwrap()).filter(TestReply::is_error) {
            assert!(reply.text().starts_with("OOM"), "{reply}");
            refused += 1;
        }
    }
    refused
}

fn folder_bytes(folder: &Path) -> i64 {
    // A rewrite may remove a file meanwhile.
    let entries = std::fs::read_dir(folder).unwrap().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len() as i64).sum()
}

impl History {
    fn begin(mut rng: fastrand::Rng) -> History {
        let limit = LIMIT.to_string();
        let settings = [
            ("maxmemory", &*limit),
            ("maxmemory-policy", rng.choice(POLICIES).unwrap()),
            ("repl-backlog-size", rng.choice(["1mb", "12mb"]).unwrap()),
            ("client-output-buffer-limit", "normal 3mb 0 0"),
            ("appendonly", "yes"),
            ("auto-aof-rewrite-min-size", "8mb"),
        ];
        let drawn = [(); 3].map(|()| rng.choice(LENGTHS).unwrap());
        println!("{settings:?}, values of {drawn:?} bytes");
        let noise = Vec::from_iter(std::iter::repeat_with(|| rng.u8(..)).take(LENGTHS[11]));
        let (single, mut lengths) = (TestServer::ours(&settings[..2]), Vec::new());
        let mut client = single.client();
        // Short values come first, since they are too many to fill the memory.
        for turn in 0.. {
            let length = if turn < 60 { drawn[turn % 3] } else { drawn.into_iter().max().unwrap().max(8000) };
            let keys = lengths.len()..lengths.len() + (200_000 / length).clamp(1, 200);
            if counted(&single) + length as i64 > FILLED {
                break;
            }
            assert_eq!(set_all(&mut client, keys.clone().map(|key| (key.to_string(), length)), &noise), 0);
            lengths.extend(keys.map(|_| length));
        }
        drop(client);
        let mut all = TestDeployment::new(3, &[PATIENT, &settings].concat());
        // The check of the lock order takes more than a megabyte.
        all.nodes.iter_mut().for_each(|node| node.environment.push(("REDOUBT_LOCK_ORDER", "".into())));
        let order = start_all(&mut all);
        let mut history = History { all, order, lengths, expected: counted(&single), noise, rng };
        history.overwrite();
        history
    }

    fn node(&self, rank: usize) -> &TestNode {
        &self.all.nodes[self.order[rank]]
    }

    /// Writes all keys, through the primary or the first replica. They fit, so none is refused.
    fn overwrite(&mut self) {
        let rank = self.rng.usize(..2);
        let keys = self.lengths.iter().enumerate().map(|(key, length)| (key.to_string(), *length));
        assert_eq!(set_all(&mut self.node(rank).client(), keys, &self.noise), 0, "writes were refused");
    }

    /// Checks that no key is gone, and that each node comes to count what the single server does.
    fn assert_as_single(&mut self) {
        self.order = start_all(&mut self.all);
        // The buffers of one call with all keys would count, and take half a megabyte.
        let names = Vec::from_iter((0..self.lengths.len()).map(|key| key.to_string()));
        let calls = Vec::from_iter(names.chunks(200).map(|names| [&["EXISTS".to_owned()], names].concat()));
        let mut last = None;
        until(&format!("each node counts {} bytes", self.expected), || {
            let counts = [0, 1, 2].map(|rank| counted(self.node(rank)));
            if last.replace(counts.map(|bytes| bytes / MB)) != last {
                println!("{counts:?} for {}", self.expected);
            }
            let margin = self.expected / 20;
            counts.iter().all(|bytes| (-margin..margin + KEPT_BUFFERS).contains(&(bytes - self.expected)))
        });
        let mut client = self.node(0).client();
        let found: i64 = calls.iter().map(|call| client.call(call).int()).sum();
        assert_eq!(found, names.len() as i64, "keys were evicted");
    }

    /// Writes more than fits, checks that the limit has acted where it should, and returns to the keys of the history.
    fn assert_limit_holds(&mut self) {
        self.order = start_all(&mut self.all);
        let (mut client, count) = (self.node(0).client(), LIMIT as usize / 40_000);
        set_all(&mut client, (0..count).map(|key| (format!("more{key}"), 40_000)), &self.noise);
        until("the primary is at its limit", || (counted(self.node(0)) - LIMIT).abs() < LIMIT / 20);
        client.run("FLUSHALL SYNC");
        self.overwrite();
    }

    fn cause(&mut self, event: MemoryEvent) {
        println!("{event:?}");
        match event {
            MemoryEvent::Crash => self.crash(),
            MemoryEvent::ReplicaIsAway => self.restart(),
            MemoryEvent::SilentClients => self.silent_clients(),
            MemoryEvent::HangingRewrite => self.hanging_rewrite(),
            MemoryEvent::Handovers => self.handovers(),
            MemoryEvent::Rewind => self.rewind(),
            MemoryEvent::FullSync => self.full_sync(),
            MemoryEvent::SlowClient => self.slow_client(),
            MemoryEvent::ResizedBacklog => self.resized_backlog(),
        }
    }

    fn crash(&mut self) {
        let mut clients = Vec::from_iter((0..160).map(|number| self.node(1 + number % 2).client()));
        self.all.nodes[self.order[0]].kill();
        for (number, client) in clients.iter_mut().enumerate() {
            client
                .send(&[b"SET", format!("page{number}").as_bytes(), &self.noise[..200_000], b"EX", b"90000"])
                .unwrap();
        }
        // As in Redis their buffers count, so they may be refused, and may evict keys.
        clients.into_iter().for_each(|mut client| drop(client.read().unwrap()));
        self.assert_limit_holds();
    }

    fn handovers(&mut self) {
        for _ in 0..3 {
            let old = self.order[0];
            until("a handover begins", || {
                self.node(0).ask("FAILOVER").is_some_and(|reply| !reply.is_error())
            });
            until("another node leads", || self.all.leader().is_some_and(|new| new != old));
            self.order = start_all(&mut self.all);
        }
        self.assert_limit_holds();
    }

    fn resized_backlog(&mut self) {
        self.node(0).client().run("CONFIG SET repl-backlog-size 32mb");
        self.overwrite();
        self.node(1).client().run("CONFIG SET repl-backlog-size 1mb");
        self.overwrite();
    }

    fn restart(&mut self) {
        let away = &mut self.all.nodes[self.order[2]];
        if self.rng.bool() {
            away.stop()
        } else {
            away.kill()
        }
        self.overwrite();
    }

    fn full_sync(&mut self) {
        self.all.nodes[self.order[2]].stop();
        std::fs::remove_dir_all(self.node(2).dir.join("appendonlydir")).unwrap();
        let _ = std::fs::remove_file(self.node(2).dir.join("dump.rdb"));
        self.all.nodes[self.order[2]].start();
        self.overwrite();
    }

    fn rewind(&mut self) {
        let key = self.rng.usize(..self.lengths.len()).to_string();
        let (old, _) = branch(&mut self.all, &encode(&["DEL", &key]));
        self.all.nodes[old].signal("CONT");
        until("the former primary follows", || self.all.nodes[old].field("ha", "ha_role") == "replica");
    }

    /// Returns a call whose reply has at least so many bytes.
    fn long_read(&self, bytes: usize) -> Vec<String> {
        let last = self.lengths.len() - 1;
        let count = bytes.div_ceil(self.lengths[last]);
        ["MGET".to_owned()].into_iter().chain(std::iter::repeat_n(last.to_string(), count)).collect()
    }

    /// Each is closed, through whichever node. The keys stay, which `assert_as_single` checks.
    fn silent_clients(&mut self) {
        let closed = || -> i64 {
            let name = "client_output_buffer_limit_disconnections";
            self.all.nodes.iter().map(|node| number(node, "stats", name)).sum()
        };
        let mut clients = Vec::new();
        for rank in [1, 2, 0, 1] {
            let (before, mut client) = (closed(), self.node(rank).client());
            let id = client.run("CLIENT ID").int();
            client.send(&self.long_read(20 << 20)).unwrap();
            let mut admin = self.node(rank).client();
            until("the client is closed", || admin.run(&format!("CLIENT LIST ID {id}")).text().is_empty());
            until("it is counted once", || closed() == before + 1);
            clients.push(client);
        }
    }

    /// A client asks for much more than its limit, in calls that are each below it. So it is held up, and not closed.
    fn slow_client(&mut self) {
        let (mut client, call) = (self.node(1).client(), self.long_read(100_000));
        client.send_raw(&encode(&call).repeat(200)).unwrap();
        let waiting = || number(self.node(1), "clients", "client_recent_max_output_buffer");
        until("the client is held up", || waiting() >= MB);
        (0..200).for_each(|_| assert_eq!(client.read().unwrap().list().len(), call.len() - 1));
        // As in Redis its replies count, so they may have evicted keys.
        drop(client);
        self.overwrite();
    }

    /// The files of the other nodes stay within four times the data, as docs/sizing.md says.
    fn hanging_rewrite(&mut self) {
        // CONFIG SET would change it on all nodes.
        let hanging = self.order[2];
        self.all.nodes[hanging].stop();
        self.all.nodes[hanging].set("rdb-key-save-delay", "60000000");
        self.order = start_all(&mut self.all);
        let (mut client, count) = (self.node(0).client(), self.lengths.len());
        // An eighth of the keys at a time, since what is written during a rewrite comes on top.
        for part in 0..48 {
            let keys = (part % 8..count).step_by(8).map(|key| (key.to_string(), self.lengths[key]));
            assert_eq!(set_all(&mut client, keys, &self.noise), 0, "writes were refused");
            for node in (0..3).filter(|node| *node != hanging).map(|node| &self.all.nodes[node]) {
                until("the files are within their bound", || {
                    node.field("persistence", "aof_rewrite_in_progress") == "0"
                        && folder_bytes(&node.dir.join("appendonlydir")) < 4 * FILLED
                });
            }
        }
        assert_eq!(self.all.nodes[hanging].field("persistence", "aof_rewrite_in_progress"), "1");
        self.all.nodes[hanging].kill();
        self.all.nodes[hanging].set("rdb-key-save-delay", "0");
    }
}

#[test]
fn every_node_counts_what_a_single_server_counts() {
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::seed());
    let mut events = MemoryEvent::ALL;
    rng.shuffle(&mut events);
    let mut history = History::begin(rng);
    history.assert_as_single();
    for event in events {
        history.cause(event);
        history.assert_as_single();
        history.overwrite();
        history.assert_as_single();
    }
}

#[test]
fn a_client_that_takes_too_much_of_the_primary_is_evicted_on_its_own_node() {
    let (all, order) = deploy(3, &[("maxmemory-clients", "8mb")]);
    let (primary, replica) = (&all.nodes[order[0]], &all.nodes[order[1]]);
    assert_eq!(primary.client().call(&["SET", "page", &"x".repeat(10_000)]).text(), "OK");
    let (mut silent, mut admin) = (replica.client(), replica.client());
    let id = silent.run("CLIENT ID").int();
    silent.send(&[&["MGET"][..], &["page"; 3000]].concat()).unwrap();
    until("the client is closed", || admin.run(&format!("CLIENT LIST ID {id}")).text().is_empty());
    assert_eq!((number(primary, "stats", "evicted_clients"), admin.run("STRLEN page").int()), (1, 10_000));
}

#[test]
fn a_client_of_a_replica_that_takes_all_its_replies_meets_no_limit_and_leaves_nothing_behind() {
    let (all, order) = deploy(3, &[("client-output-buffer-limit", "normal 4mb 0 0")]);
    let (primary, mut client) = (&all.nodes[order[0]], all.nodes[order[1]].client());
    for (key, length) in [("page", 20_000), ("large", 6 << 20), ("larger", 20 << 20)] {
        assert_eq!(primary.client().call(&["SET", key, &"x".repeat(length)]).text(), "OK");
    }
    client.send_raw(&encode_lines(&["CLIENT REPLY SKIP", "GETDEL large"])).unwrap();
    assert_eq!(client.run("EXISTS large").int(), 0);
    let before = counted(primary);
    client.send_raw(&encode_lines(&[vec!["GET page"; 500], vec!["GET none"; 40_000]].concat())).unwrap();
    (0..40_500).for_each(|_| assert!(!client.read().unwrap().is_error()));
    until("the session has given its memory back", || {
        client.run("GET none");
        counted(primary) < before + MB / 2
    });
    client.send_raw(&encode_lines(&["CLIENT REPLY SKIP", "GET none", "GET larger"])).unwrap();
    until("the limit holds again", || {
        number(primary, "stats", "client_output_buffer_limit_disconnections") == 1
    });
}

#[test]
fn room_that_a_smaller_node_has_taken_over_goes_to_the_next_and_does_not_grow() {
    let mut all = TestDeployment::new(3, &[("maxmemory-policy", "allkeys-lru"), ("maxmemory", "16mb")]);
    all.nodes[0].set("maxmemory", "100mb");
    start_all(&mut all);
    let lead = |to: usize| {
        // Nothing shows that a replica has its primary's answer. It asks four times a second.
        let since = std::time::Instant::now();
        until("the replicas have asked", || since.elapsed().as_secs() >= 2);
        let call = format!("FAILOVER TO {} {}", all.nodes[to].ip, all.nodes[to].address().port());
        until("the node leads", || all.leader() == Some(to) || all.nodes[to].ask(&call).is_none());
    };
    let room = |node: usize| number(&all.nodes[node], "memory", "redoubt_maxmemory_taken_over");
    lead(0);
    let pages = (0..300).map(|key| (key.to_string(), 100_000));
    assert_eq!(set_all(&mut all.nodes[0].client(), pages, &[b'x'; 100_000]), 0);
    lead(1);
    let first = room(1);
    for next in [2, 1] {
        lead(next);
        all.nodes[next].client().run("SET 0 small EX 90000");
        assert!(room(next) <= first && keys(&all.nodes[next]) == 300, "{} after {first}", room(next));
    }
}
