//! Drawn migrations and restores: a source, its hardening, writes of every type, and a kill of the tool or of either side.
//!
//! Exit code 0 means equal data and one side that takes writes. After any other, the step that the tool names works. `--check` predicts
//! each refusal.

mod sides;

use crate::backup_checks::{tool, url};
use fastrand::Rng;
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_tests::data::TestDir;
use redoubt_tests::moving;
use redoubt_tests::process::{StopGuard, printed};
use redoubt_tests::random::state::{self, KeyspaceDump};
use redoubt_tests::replication::random_calls;
use redoubt_tests::{TestClient, TestReply, TestServer};
use sides::Side;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The set to which a client adds numbers during the takeover.
const WRITTEN: &str = "written";
/// Writes that send no keyspace event, or do not name all keys that they change.
const UNNAMED: [&str; 14] = [
    "XADD jobs * n 1",
    "XGROUP CREATE jobs group 0 MKSTREAM",
    "XREADGROUP GROUP group worker COUNT 1 STREAMS jobs >",
    "BF.ADD seen ITEM",
    "CMS.INITBYDIM hits 100 2",
    "CMS.INCRBY hits ITEM 7",
    "TS.ADD {t}samples * 1",
    "TS.CREATE {t}sums",
    "TS.CREATERULE {t}samples {t}sums AGGREGATION sum 1",
    "VADD vectors VALUES 2 1 0 only",
    "VREM vectors only",
    "SET plain ITEM",
    "SWAPDB 0 1",
    "FLUSHDB",
];

redoubt_effort::event_kinds! {
    /// The process that is killed during the takeover.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Victim {
        Nobody,
        Tool,
        Old,
        New,
    }
}

struct DrawnMigration {
    rng: Rng,
    old: Side,
    new: Side,
    copies: bool,
}

impl DrawnMigration {
    fn arguments<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let (old, new) = (self.old.arguments.iter().map(String::as_str), self.new.arguments[0].as_str());
        let copy = self.copies.then_some("--copy");
        ["--to", new, "--from"].into_iter().chain(old).chain(copy).chain(more.iter().copied()).collect()
    }

    fn run(&self, more: &[&str]) -> (bool, String) {
        let output = moving::migrate(&self.arguments(more));
        println!("migrate {more:?}: {}", printed(&output));
        (output.status.success(), printed(&output))
    }

    /// Writes at the old side. Each shard gets each call, and runs those for its keys.
    fn write(&mut self) {
        let mut calls = random_calls(self.old.is_redoubt, 3000);
        self.rng.shuffle(&mut calls);
        calls.truncate(self.rng.usize(..200));
        for _ in 0..self.rng.usize(..12) {
            let count = if self.rng.u8(..4) == 0 { UNNAMED.len() } else { UNNAMED.len() - 2 };
            let line = UNNAMED[self.rng.usize(..count)].replace("ITEM", &self.rng.u8(..).to_string());
            calls.push(line.split(' ').map(Vec::from).collect());
        }
        let is_any = |call: &Vec<Vec<u8>>, names: &[&str]| {
            names.iter().any(|name| call[0].eq_ignore_ascii_case(name.as_bytes()))
        };
        calls.retain(|call| !is_any(call, &["MULTI", "HELLO", "RESET", "CLIENT"]));
        calls.retain(|call| !(self.new.is_cluster() && is_any(call, &["SELECT", "MOVE", "COPY", "SWAPDB"])));
        for mut client in self.old.clients() {
            calls.iter().for_each(|call| drop(client.try_call(call).unwrap()));
        }
    }

    /// Runs the migration with writes while it waits for its operator, and with others during the takeover unless `is_quiet`. Returns
    /// what it has printed, the data before the takeover, and the numbers that were acknowledged during it.
    fn migrate(
        &mut self,
        victim: Victim,
        is_quiet: bool,
        deck: &mut EventDeck,
    ) -> ((bool, String), KeyspaceDump, Vec<String>) {
        let mut command = moving::command(&self.arguments(&[]));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (mut output, mut said) = (BufReader::new(child.stdout.take().unwrap()), String::new());
        while !said.contains("Press Enter") && output.read_line(&mut said).unwrap() > 0 {}
        self.write();
        let (data, is_over, mut clients) = (self.old.data(), AtomicBool::new(is_quiet), self.old.clients());
        std::thread::scope(|scope| {
            let stop = StopGuard(&is_over);
            let writer = scope.spawn(|| add_numbers(&mut clients, &is_over));
            let _ = child.stdin.take().unwrap().write_all(b"\n");
            if victim != Victim::Nobody {
                // The kill comes after a drawn number of lines, and a drawn time.
                (0..self.rng.usize(..3)).for_each(|_| drop(output.read_line(&mut said)));
                std::thread::sleep(Duration::from_micros(self.rng.u64(..2 << self.rng.clone().u32(8..18))));
            }
            // A kill after the end of the tool interrupts nothing.
            if child.try_wait().unwrap().is_none() {
                deck.record(victim.name());
            }
            match victim {
                Victim::Nobody => {}
                Victim::Tool => drop(child.kill()),
                Victim::Old => self.old.crash(),
                Victim::New => self.new.crash(),
            }
            output.read_to_string(&mut said).unwrap();
            let end = child.wait_with_output().unwrap();
            drop(stop);
            said += &printed(&end);
            println!("{victim:?}: {said}");
            ((end.status.success(), said), data, writer.join().unwrap())
        })
    }

    /// Takes the next step that the tool has named after a failure.
    fn take_next_step(&mut self, said: &str) -> (bool, String) {
        if said.contains("give the address of the old primary") {
            self.old.arguments = vec![format!("redis://mover:secret@{}", self.old.shards[0])];
        }
        if said.contains("CONFIG SET min-slaves-to-write 0") {
            self.old.clients()[0].run("CONFIG SET min-slaves-to-write 0");
        }
        let replaces = self.copies || said.contains("add --replace");
        self.run(&["--cutover", "auto", "--replace"][..2 + usize::from(replaces)])
    }

    fn check(mut self, deck: &mut EventDeck) {
        self.write();
        let (passes, predicted) = self.run(&["--check"]);
        if !passes {
            let (succeeds, said) = self.run(&["--cutover", "auto"]);
            assert!(
                !succeeds && said.contains("Nothing was changed") | said.contains("in the way"),
                "the check has refused it"
            );
            return assert!(self.old.takes_writes() && self.new.takes_writes() && self.new.data().is_empty());
        }
        // The check says if the writes of the old side cannot be stopped, or not for good.
        let (is_open, is_brief) =
            (predicted.contains("Stop the clients yourself"), predicted.contains("a restart would make it"));
        use Victim::{New, Nobody, Old, Tool};
        let victims = [Nobody, Nobody, Tool, Tool, New, if is_brief { Nobody } else { Old }];
        let victim = deck.draw(&mut self.rng, &victims);
        let ((mut succeeded, mut said), mut expected, numbers) = self.migrate(victim, is_open, deck);
        assert!(succeeded || victim != Nobody, "the check has not predicted this");
        // A single server that restarts before the takeover has forgotten its REPLICAOF, and is a primary as before the migration.
        let is_undone = victim == New && !succeeded && said.contains("The old server serves on");
        assert!(
            self.copies || is_undone || !(self.old.takes_writes() && self.new.takes_writes()),
            "both sides take writes"
        );
        for _ in 0..3 {
            if !succeeded {
                (succeeded, said) = self.take_next_step(&said);
            }
        }
        assert!(succeeded, "the next step does not work");
        assert_eq!((self.old.takes_writes(), self.new.takes_writes()), (is_open, true));
        if !is_open && !said.contains("Do not restart") {
            self.old.crash();
            assert!(!self.old.takes_writes(), "the old side takes writes after its restart");
        }
        let mut found = self.new.data();
        for data in [&mut found, &mut expected] {
            // A copy begins the open bucket of a rule anew.
            data.retain(|(_, key), _| key != WRITTEN.as_bytes() && !(self.copies && key == b"{t}sums"));
        }
        assert_eq!(state::difference(&found, &expected), None);
        let members = self.new.clients().into_iter().map(|mut client| client.call(&["SMEMBERS", WRITTEN]));
        let members = Vec::from_iter(
            members.filter(|reply| !reply.is_error()).flat_map(|reply| reply.list()).map(|one| one.text()),
        );
        assert_eq!(
            numbers.iter().find(|number| !members.contains(number)),
            None,
            "an acknowledged write is lost"
        );
    }
}

/// Adds numbers to a set until the end, or until a connection breaks. Returns those that were acknowledged.
fn add_numbers(clients: &mut [TestClient], is_over: &AtomicBool) -> Vec<String> {
    let mut numbers = Vec::new();
    for number in (0..).map(|number: u32| number.to_string()).take_while(|_| !is_over.load(Relaxed)) {
        for client in &mut *clients {
            match client.try_call(&["SADD", WRITTEN, &number]) {
                Ok(TestReply::Int(_)) => numbers.push(number.clone()),
                Ok(_) => {}
                Err(_) => return numbers,
            }
        }
        std::thread::sleep(Duration::from_micros(500));
    }
    numbers
}

#[test]
fn migrations_end_as_they_say() {
    EventDeck::new(Victim::NAMES).run_sample(6, 60, |seed, deck| {
        println!("--- case {seed}");
        let mut rng = Rng::with_seed(seed);
        let Some((old, new)) = Side::draw(&mut rng, true).zip(Side::draw(&mut rng, false)) else { return };
        let copies = rng.bool() || ((old.is_cluster() || new.is_cluster()) && rng.u8(..8) > 0);
        DrawnMigration { rng, old, new, copies }.check(deck);
    });
}

#[test]
fn a_restore_that_is_cut_and_repeated_has_the_data_of_its_backup() {
    for seed in redoubt_effort::seeds(2) {
        let (mut rng, folder) = (Rng::with_seed(seed), TestDir::empty());
        let [old, new] = [(); 2].map(|()| TestServer::ours(&[crate::backup_checks::QUICK]));
        let mut client = old.client();
        random_calls(true, 300)
            .iter()
            .filter(|call| call[0] != b"MULTI")
            .for_each(|call| drop(client.try_call(call)));
        let large = [
            "APPEND large",
            "RPUSH large",
            "SADD large",
            "HSET large FIELD",
            "ZADD large 1",
            "XADD large * field",
        ];
        let call = large[rng.usize(..large.len())];
        for number in 0..100 {
            let value = String::from_iter(std::iter::repeat_with(|| rng.alphanumeric()).take(60_000));
            client.run(&format!("{} {value}", call.replace("FIELD", &number.to_string())));
        }
        let file = format!("{}/backup.rdb", folder.path());
        tool(&format!("backup --from {} {file}", url(&old)), b"").unwrap();
        let cut = cutting_proxy(&new, rng.u64(..6_000_000));
        let first = tool(&format!("restore --to {cut} {file}"), b"");
        assert!(first.is_err(), "{call}: {first:?}");
        tool(&format!("restore {} --to {} {file}", ["--merge", "--replace"][rng.usize(..2)], url(&new)), b"")
            .unwrap();
        let [found, expected] = [new, old].map(|server| state::read(&mut server.client()).unwrap());
        assert!(state::difference(&found, &expected).is_none(), "{call}: {:?}", found.keys());
    }
}

/// Starts a proxy whose connections end after so many bytes of requests. Returns its URL.
fn cutting_proxy(server: &TestServer, bytes: u64) -> String {
    let (listener, to) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), server.address());
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(onwards) = std::net::TcpStream::connect(to) else { return };
            let ways = [
                (client.try_clone().unwrap(), onwards.try_clone().unwrap(), bytes),
                (onwards, client, u64::MAX),
            ];
            for (from, mut to, limit) in ways {
                std::thread::spawn(move || {
                    let _ = std::io::copy(&mut (&from).take(limit), &mut to);
                    [from, to].map(|stream| stream.shutdown(std::net::Shutdown::Both))
                });
            }
        }
    });
    format!("redis://{address}")
}
