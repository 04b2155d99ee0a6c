//! Batches of calls with edge values. No call may end the server, a refused write changes nothing, and after each batch a
//! snapshot and a replica have the same data.

use super::edge_values::{CallMaker, mutate};
use super::{DEBUG, peak_mb};
use fastrand::Rng;
use redoubt_commands::Args;
use redoubt_commands::spec::{Categories, Flags, Run, internal};
use redoubt_commands::table::{self, Command};
use redoubt_tests::client::{REPLY_TIMEOUT, encode};
use redoubt_tests::random::cases;
use redoubt_tests::random::template::CallWords;
use redoubt_tests::replication::follow;
use redoubt_tests::wait::until;
use redoubt_tests::words::split;
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::net::Shutdown;
use std::path::Path;

/// A value of each type, under the name of the group of its commands.
const VALUES: &[&str] = &[
    "SET string 10",
    "SET generic a",
    "SETBIT bitmap 100 1",
    "PFADD hyperloglog a b",
    "RPUSH list a b 1 2",
    "HSET hash a 1 b 2.5",
    "SADD set a b 1",
    "ZADD sorted-set 1 a 2 b inf 1",
    "GEOADD geo 13 52 a 14 53 b",
    "XADD stream 1-1 a b",
    "XADD stream 2-0 a b",
    "XGROUP CREATE stream g 0",
    "XREADGROUP GROUP g g COUNT 1 STREAMS stream >",
    r#"JSON.SET json $ '{"a":{"a":{}},"n":1,"s":"a","l":[1,[2],"a"],"f":[1.5,2,3,4],"o":{"x":true}}' FPHA FP16"#,
    "ARSET array 0 a b 1",
    "BF.RESERVE bloom 0.1 2",
    "CF.RESERVE cuckoo 4",
    "CMS.INITBYDIM count-min 4 2",
    "TOPK.RESERVE top-k 2",
    "TDIGEST.CREATE t-digest COMPRESSION 2",
    "TDIGEST.ADD t-digest 1 2 3",
    "TS.CREATE time-series CHUNK_SIZE 48 DUPLICATE_POLICY SUM LABELS a b",
    "TS.CREATE time-series:twa LABELS a b",
    "TS.CREATERULE time-series time-series:twa AGGREGATION twa 2",
    "TS.MADD time-series 1 1 time-series 2 2 time-series 5 3",
    "VADD vector-set VALUES 2 1 2 a",
    "FT.CREATE index PREFIX 1 hash SCHEMA a AS n NUMERIC b AS t TAG 1 TEXT",
];
/// Calls from the table in one batch.
const CALLS: usize = 100;

/// True unless a command is for nodes, or an operator's: such a one would stop the server or connect it to any address.
fn is_for_clients(command: &Command) -> bool {
    let is_dangerous = command.spec.flags.has(Flags::ADMIN) || command.categories.has(Categories::DANGEROUS);
    let is_hidden = command.spec.flags.any(internal::ONLY_STREAM.with(internal::ONLY_NODES));
    command.subcommands.is_empty() && !is_hidden && (is_on_data(command) || !is_dangerous)
}

fn is_on_data(command: &Command) -> bool {
    matches!(command.spec.run, Run::Data(_))
}

fn command_of(words: &CallWords) -> Option<&'static Command> {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    table::find(&Args::new(&words)).ok()
}

/// Returns the calls on data of each conversation file, in the order of the files' names.
fn conversations() -> Vec<Vec<CallWords>> {
    let below =
        |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path());
    let groups = below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("cases"));
    let mut files: Vec<_> = groups.flat_map(|group| below(&group).collect::<Vec<_>>()).collect();
    files.sort();
    let calls_of = |file| {
        let text = std::fs::read_to_string(file).unwrap();
        let calls = text.lines().filter_map(|line| split(line.strip_prefix("> ")?));
        let is_wanted = |command: &Command| is_on_data(command) && is_for_clients(command);
        calls
            .filter(|words| !words.is_empty() && command_of(words).is_some_and(is_wanted))
            .take(CALLS)
            .collect()
    };
    files.iter().map(calls_of).filter(|calls: &Vec<_>| !calls.is_empty()).collect()
}

fn shown(words: &CallWords) -> String {
    let word = |word: &Vec<u8>| match word.len() {
        ..=120 => format!("\"{}\"", word.escape_ascii()),
        len => format!("\"{}\"...({len})", word[..30].escape_ascii()),
    };
    let more = if words.len() > 16 { format!(" ...({} words)", words.len()) } else { String::new() };
    words.iter().take(16).map(word).collect::<Vec<_>>().join(" ") + &more
}

/// A primary, its replica, and a server that loads the primary's snapshots.
struct Servers {
    primary: TestServer,
    replica: TestServer,
    loader: TestServer,
    client: TestClient,
    /// The calls of this batch that may have changed data.
    history: Vec<String>,
    accepted: usize,
    refused: usize,
}

impl Servers {
    fn start() -> Servers {
        let caps = [("maxmemory", "32mb"), ("maxmemory-per-call", "8mb"), ("proto-max-bulk-len", "1mb")];
        let primary = TestServer::ours(&[&caps[..], &[DEBUG, ("repl-diskless-sync-delay", "0")]].concat());
        let [replica, loader] = [(); 2].map(|()| TestServer::ours(&[DEBUG]));
        follow(&replica, primary.port);
        Servers {
            client: primary.client(),
            primary,
            replica,
            loader,
            history: Vec::new(),
            accepted: 0,
            refused: 0,
        }
    }

    #[track_caller]
    fn fail(&self, why: &str) -> ! {
        let logs = [&self.primary, &self.replica, &self.loader].map(|server| server.log_tail(6));
        panic!("{why}\n--- calls\n{}\n--- logs\n{}", self.history.join("\n"), logs.join("\n---\n"))
    }

    fn ask<W: AsRef<[u8]>>(&mut self, words: &[W]) -> TestReply {
        self.client.try_call(words).unwrap_or_else(|error| self.fail(&format!("no reply: {error}")))
    }

    /// True if a key, field or member has or had an expiry, so that the data may change by themselves.
    fn has_expiries(&mut self) -> bool {
        let info = self.ask(&["INFO", "stats", "keyspace"]).text();
        let mut fields = info.split(['\n', ',']).filter_map(|field| field.trim().split_once([':', '=']));
        let names = ["expires", "subexpiry", "expired_keys", "expired_subkeys"];
        fields.any(|(name, count)| names.contains(&name) && count != "0")
    }

    fn run(&mut self, words: &CallWords) {
        let Some(command) = command_of(words) else { return };
        self.history.push(shown(words));
        if !is_on_data(command) {
            // The command may change the state of its connection, and blocks nothing inside a transaction.
            let mut client = self.primary.client();
            client.send_raw(&[encode(&["MULTI"]), encode(words), encode(&["EXEC"])].concat()).unwrap();
            client.stream().shutdown(Shutdown::Write).unwrap();
            if !client.drain(REPLY_TIMEOUT).is_ok_and(|(_, is_closed)| is_closed) {
                self.fail("the call does not end");
            }
            return;
        }
        let before = command.spec.is_write().then(|| self.ask(&["DEBUG", "DIGEST"]));
        let reply = match command.spec.flags.has(Flags::BLOCKING) {
            true => {
                self.ask(&["MULTI"]);
                self.ask(words);
                let reply = self.ask(&["EXEC"]);
                reply.elements().map_or(reply, |mut all| all.remove(0))
            }
            false => self.ask(words),
        };
        match (before, reply.is_error()) {
            (Some(_), false) => return self.accepted += 1,
            (Some(before), true) if before != self.ask(&["DEBUG", "DIGEST"]) && !self.has_expiries() => {
                self.fail(&format!("the last call has changed data, and was refused with {reply}"))
            }
            (before, _) => self.refused += usize::from(before.is_some()),
        }
        self.history.pop();
    }

    /// Compares the copies, and empties the servers.
    fn end_batch(&mut self) {
        for server in [&self.primary, &self.replica] {
            if server.log().contains("panicked") || peak_mb(server) > 400 {
                self.fail(&format!("a panic, or a peak of {} MB", peak_mb(server)));
            }
        }
        let saved = self.ask(&["SAVE"]);
        std::fs::rename(self.primary.dir.join("dump.rdb"), self.loader.dir.join("dump.rdb")).unwrap();
        let loaded = self.loader.ask("DEBUG RELOAD NOSAVE");
        if saved.is_error() || loaded.as_ref().is_none_or(TestReply::is_error) {
            self.fail(&format!("the snapshot cannot be loaded: {saved}, {loaded:?}"));
        }
        // The replica lags, and each server removes expired keys in its own time.
        let state = |server: &TestServer| (server.ask("DEBUG DIGEST"), server.ask("FT._LIST"));
        for (name, copy) in [("the snapshot", &self.loader), ("the replica", &self.replica)] {
            let agrees =
                std::panic::AssertUnwindSafe(|| until("they agree", || state(&self.primary) == state(copy)));
            if std::panic::catch_unwind(agrees).is_err() {
                self.fail(&format!("{name} has other data"));
            }
        }
        self.client.run_all(&["FLUSHALL SYNC", "FUNCTION FLUSH", "CONFIG RESETSTAT"]);
        self.history.clear();
    }
}

/// Runs batches, each of which `batch` makes.
fn run_batches(batches: u32, mut batch: impl FnMut(&mut Servers, &mut Rng)) {
    let seed = redoubt_effort::seed();
    let (mut servers, mut rng) = (Servers::start(), Rng::with_seed(seed));
    for _ in 0..cases(batches) {
        batch(&mut servers, &mut rng);
        servers.end_batch();
    }
    println!("seed {seed}: {} writes accepted, {} refused", servers.accepted, servers.refused);
    assert!(servers.accepted > servers.refused / 8 && servers.refused > servers.accepted / 50);
}

#[test]
fn calls_made_from_the_command_table() {
    let all =
        table::table().commands().iter().flat_map(|command| command.subcommands.iter().chain([*command]));
    let commands: Vec<&Command> = all.filter(|command| is_for_clients(command)).collect();
    let mut groups: Vec<&str> = commands.iter().map(|command| command.group).collect();
    groups.sort_unstable();
    groups.dedup();
    let mut turns = groups.iter().cycle();
    run_batches(2 * groups.len() as u32, |servers, rng| {
        servers.client.run_all(VALUES);
        let group = *turns.next().unwrap();
        let own: Vec<_> = commands.iter().filter(|command| command.group == group).collect();
        for _ in 0..CALLS {
            let command =
                if rng.u8(..8) > 0 { *rng.choice(&own).unwrap() } else { rng.choice(&commands).unwrap() };
            let key = if command.group == "generic" { rng.choice(&groups).unwrap() } else { command.group };
            servers.run(&CallMaker::call(command, key, rng));
        }
    });
}

#[test]
fn calls_of_the_conversations_with_edge_values() {
    let conversations = conversations();
    run_batches(150, |servers, rng| {
        for words in rng.choice(&conversations).unwrap() {
            let mut changed = words.clone();
            mutate(&mut changed, rng);
            // The original comes too, mostly, since later calls build on it.
            servers.run(&changed);
            if rng.u8(..4) > 0 {
                servers.run(words);
            }
        }
    });
}
