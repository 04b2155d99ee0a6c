//! A random value of every type, small and large, is the same after each way in which data get from one server to another.

use crate::cluster_slots::migrate;
use fastrand::Rng;
use redoubt_store::ValueRef;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::moving::{self, url};
use redoubt_tests::node::TestNode;
use redoubt_tests::process::printed;
use redoubt_tests::replication::follow;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{until, until_rewritten};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

const DEBUG: (&str, &str) = ("enable-debug-command", "yes");
/// Elements of a value and the most bytes of each: in a compact encoding, in another, and beyond every limit of one piece.
const SIZES: [(usize, usize); 3] = [(6, 8), (200, 100), (2600, 4400)];
/// Keys expire at multiples of this, so that a copy by relative times can be rounded to them. Unix milliseconds.
const EXPIRY_STEP: i64 = 1_000_000;
const FAR: i64 = 4_000_000 * EXPIRY_STEP;
/// An empty filter of Valkey for ten items.
const VALKEY_FILTER: &[u8] = b"\x01\x02\0\0\0\0\0\0\0\0\0\xe0\x3f\0\0\0\0\0\0\xe0\x3f\x01\x01\0\0\0\0\0\0\0\x2f\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x01\0\0\0\
    seedseedseedseedseedseedseedseed\0\0\0\0\0\0\0\0\0\0\x0a\0\0\0\0\0\0\0";

/// Makes the calls that create one random value.
struct ValueMaker<'t> {
    /// Random letters and digits, of which the words are parts.
    text: &'t str,
    rng: Rng,
    key: String,
    count: usize,
    bytes: usize,
    lines: Vec<String>,
}

impl ValueMaker<'_> {
    /// Adds a call, in which `@` stands for the key.
    fn add(&mut self, line: &str) {
        self.lines.push(line.replace('@', &self.key));
    }

    /// Adds a call for each element, in which `#` stands for its number, `%` for a random number and `&` for a random word.
    fn each(&mut self, line: &str) {
        self.some(line, 1);
    }

    /// As `each`, for one element in `one_in`.
    fn some(&mut self, line: &str, one_in: usize) {
        for number in 1..=self.count {
            if self.rng.usize(0..one_in) == 0 {
                let word: String = match self.rng.usize(0..=self.bytes) {
                    0 => self.rng.i32(..).to_string(),
                    length => self.text[self.rng.usize(..self.text.len() - length)..][..length].to_owned(),
                };
                let random = (self.rng.f64() * 100.0).to_string();
                self.add(&line.replace('#', &number.to_string()).replace('%', &random).replace('&', &word));
            }
        }
    }

    fn make(&mut self, kind: &str) {
        match kind {
            "string" => self.each("APPEND @ &"),
            "trietype0" => self.each("FT.SUGADD @ Word# 1% PAYLOAD &"),
            "TSDB-TYPE" => {
                let encoding = if self.key.ends_with("again") { "UNCOMPRESSED" } else { "COMPRESSED" };
                self.add(&format!("TS.CREATE @ ENCODING {encoding} CHUNK_SIZE 128 LABELS kind test"));
                self.each("TS.ADD @ #0 %");
                self.some("TS.ADD @ #5 nan", 7);
                self.add("TS.DEL @ 20 40");
            }
            "list" => self.each("RPUSH @ &"),
            "hash" => {
                self.each("HSET @ f# &");
                self.some(&format!("HPEXPIREAT @ {}# FIELDS 1 f#", FAR / 1000), 3);
            }
            "set" => {
                self.each("SADD @ m# &");
                self.some(&format!("SPEXPIREAT @ {}# MEMBERS 1 m#", FAR / 1000), 3);
            }
            "zset" => {
                self.each("ZADD @ % &");
                self.add("ZADD @ -0 zero -inf least");
            }
            "stream" => self.stream(),
            "ReJSON-RL" => {
                self.add("JSON.SET @ $ []");
                self.each(r#"JSON.ARRAPPEND @ $ {"n":#,"x":%,"s":"&","o":[null,true,-0.0,1e300]}"#);
            }
            "array" => {
                self.each("ARSET @ #00 &");
                self.some("ARINSERT @ &", 4);
            }
            "vectorset" => {
                self.each(r#"VADD @ VALUES 3 # % 1 v# SETATTR {"n":#}"#);
                self.some("VREM @ v#", 8);
            }
            other => self.sketch(other),
        }
        if self.rng.bool() {
            let at = FAR + self.rng.i64(0..1000) * EXPIRY_STEP;
            self.add(&format!("PEXPIREAT @ {at}"));
        }
    }

    fn sketch(&mut self, kind: &str) {
        let count = self.count;
        let (create, add) = match kind {
            "MBbloom--" => (format!("BF.RESERVE @ 0.001 {}", count * count / 20), "BF.ADD @ &"),
            "bloomfltr" => (String::new(), "BF.ADD @ #"),
            "MBbloomCF" => (format!("CF.RESERVE @ {}", count * count / 9), "CF.ADD @ &"),
            "CMSk-TYPE" => (format!("CMS.INITBYDIM @ {} 4", count * 10), "CMS.INCRBY @ & #"),
            "TopK-TYPE" => (format!("TOPK.RESERVE @ 5 {} 7 0.9", count * 4), "TOPK.INCRBY @ & 3"),
            "TDIS-TYPE" => (format!("TDIGEST.CREATE @ COMPRESSION {}", count * 2), "TDIGEST.ADD @ %"),
            other => panic!("this test cannot make a value of the type {other}"),
        };
        if !create.is_empty() {
            self.add(&create);
        }
        self.each(add);
    }

    /// Pending entries and idempotent messages also name entries that were trimmed or deleted.
    fn stream(&mut self) {
        self.add("XGROUP CREATE @ first 0 MKSTREAM");
        self.add("XGROUP CREATE @ second 0");
        self.each("XADD @ #-1 n # text &");
        self.add(&format!("XREADGROUP GROUP first ann COUNT {} STREAMS @ >", self.count / 2));
        self.add("XREADGROUP GROUP first bob STREAMS @ >");
        self.add("XREADGROUP GROUP second ann COUNT 2 NOACK STREAMS @ >");
        self.add("XGROUP CREATECONSUMER @ second idle");
        self.some("XCLAIM @ first eve 0 #-1 RETRYCOUNT #", 5);
        self.some("XNACK @ first FAIL IDS 1 #-1", 9);
        self.some("XACK @ first #-1", 4);
        self.some("XDEL @ #-1", 9);
        self.add("XTRIM @ MINID 3");
        if self.key.ends_with("again") {
            self.add("XCFGSET @ IDMP-DURATION 86400");
            self.add("XADD @ IDMP shop order-1 * pay 10");
            self.add("XADD @ IDMP bank order-2 * pay 20");
            self.add("XTRIM @ MAXLEN 1");
        }
    }
}

/// Creates two values of each type in the smaller sizes, and one of the largest for a sample of the types. All are in one slot.
fn fill(client: &mut TestClient) {
    let seed = redoubt_effort::seed();
    let mut rng = Rng::with_seed(seed);
    let text: String = (0..1 << 20).map(|_| rng.alphanumeric()).collect();
    let large_kinds = redoubt_effort::sample_of(ValueRef::type_names(), 5);
    for kind in ValueRef::type_names() {
        let is_large = large_kinds.contains(&kind);
        let sizes = SIZES[..2 + usize::from(is_large)].iter().map(|size| (size, ""));
        let sizes = sizes.chain(SIZES[..2].iter().map(|size| (size, "again")));
        let long_stream = (is_large && kind == "stream").then_some((&SIZES[2], "again"));
        for (&(count, bytes), suffix) in sizes.chain(long_stream) {
            let key = format!("{{t}}{kind}:{count}{suffix}");
            if kind == "bloomfltr" {
                assert!(!client.call(&[b"BF.LOAD", key.as_bytes(), VALKEY_FILTER]).is_error());
            }
            let mut maker = ValueMaker { text: &text, rng: rng.fork(), key, count, bytes, lines: Vec::new() };
            maker.make(kind);
            for lines in maker.lines.chunks(100) {
                lines.iter().for_each(|line| client.send(&line.split(' ').collect::<Vec<_>>()).unwrap());
                for line in lines {
                    let reply = client.read().unwrap();
                    assert!(!reply.is_error(), "{line:.80}: {reply}");
                }
            }
        }
    }
    let kinds: BTreeSet<String> = observe(client, 1).into_values().map(|facts| facts[0].clone()).collect();
    assert_eq!(kinds, ValueRef::type_names().map(String::from).collect());
}

/// The type of each key, and everything else that clients can learn about it.
type Observed = BTreeMap<String, Vec<String>>;

/// Reads all keys. Their expiries are rounded to `precision`.
fn observe(client: &mut TestClient, precision: i64) -> Observed {
    let mut all = Observed::new();
    for key in client.run("KEYS *").list().iter().map(TestReply::text) {
        let mut ask = |line: &str| client.run(&line.replace('@', &key));
        let (kind, expiry) = (ask("TYPE @").text(), ask("PEXPIRETIME @").int());
        let mut facts = vec![kind.clone(), ((expiry + precision / 2) / precision).to_string()];
        // DUMP joins the numbers that a t-digest has gathered, as in Redis, so a copy may hold them otherwise.
        facts.push(ask(if kind == "TDIS-TYPE" { "DUMP @" } else { "DEBUG DIGEST-VALUE @" }).to_string());
        let names = |prefix: &str| (1..=200).map(|number| format!(" {prefix}{number}")).collect::<String>();
        match kind.as_str() {
            "hash" => facts.push(ask(&format!("HPEXPIRETIME @ FIELDS 200{}", names("f"))).to_string()),
            "set" => facts.push(ask(&format!("SPEXPIRETIME @ MEMBERS 200{}", names("m"))).to_string()),
            "stream" => {
                let info = ask("XINFO STREAM @ FULL COUNT 50").list();
                // The blocks of a stream are no part of its value, and retries are counted by each node.
                let is_shown = |name: String| !name.starts_with("radix-tree") && name != "iids-duplicates";
                facts.extend(
                    info.chunks(2).filter(|pair| is_shown(pair[0].text())).map(|pair| format!("{pair:?}")),
                );
            }
            _ => {}
        }
        all.insert(key, facts);
    }
    all
}

#[track_caller]
fn assert_same(way: &str, before: &Observed, node: &TestNode, precision: i64) {
    let after = observe(&mut node.client(), precision);
    assert!(before.keys().eq(after.keys()), "{way}: {:?}", after.keys());
    for ((key, before), after) in before.iter().zip(after.values()) {
        assert_eq!(before.len(), after.len(), "{way}: {key}");
        for (before, after) in before.iter().zip(after) {
            assert!(before == after, "{way}: {key} had\n{before:.2000}\nand has\n{after:.2000}");
        }
    }
}

/// The target takes the values although they are beyond its limits for clients, and hands them on to its replica.
#[test]
fn values_survive_a_slot_move() {
    let options = [DEBUG, ("cluster-auto-rebalance", "no"), ("ha-node-timeout", "5000")];
    let cluster = TestDeployment::start_cluster(2, 1, &options);
    let slot = cluster.nodes[0].client().run("CLUSTER KEYSLOT t").int();
    let (source, target) = (cluster.primary_of(slot), cluster.primary_of((slot + 8192) % 16384));
    let replica = &cluster.nodes[cluster.replica_of((slot + 8192) % 16384)];
    let mut client = cluster.nodes[source].client();
    fill(&mut client);
    let before = observe(&mut client, 1);
    for node in [&cluster.nodes[target], replica] {
        node.client().run("CONFIG SET proto-max-bulk-len 1mb client-query-buffer-limit 1mb");
    }
    let end = migrate(&cluster, (slot, slot), target);
    assert_eq!(end.as_deref(), Some("success"), "{}", cluster.nodes[source].log_tail(5));
    assert_same("a slot move", &before, &cluster.nodes[target], 1);
    until("the replica takes over", || !replica.client().line("CLUSTER FAILOVER").is_error());
    until("it serves the slot", || replica.client().line("DEL {t}none") == TestReply::Int(0));
    assert_same("a slot move and a failover", &before, replica, 1);
}

#[test]
fn values_survive_a_restart_from_each_kind_of_file() {
    let mut server = TestServer::ours(&[DEBUG, ("save", "")]);
    fill(&mut server.client());
    let before = observe(&mut server.client(), 1);
    server.client().run("SAVE");
    server.kill();
    server.start();
    until("it has loaded", || server.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
    assert_same("a snapshot", &before, &server, 1);
    server.set("appendonly", "yes");
    for (preamble, rewrite) in [("yes", "CONFIG SET appendonly yes"), ("no", "BGREWRITEAOF")] {
        server.client().run_all(&[&format!("CONFIG SET aof-use-rdb-preamble {preamble}"), rewrite]);
        until_rewritten(&server);
        server.kill();
        server.start();
        until("it has loaded", || server.ask("DBSIZE").is_some_and(|reply| !reply.is_error()));
        assert_same(&format!("an append-only file with preamble {preamble}"), &before, &server, 1);
    }
}

#[test]
fn values_survive_a_full_sync_a_backup_and_a_copy() {
    let [origin, replica, restored, copied] = [(); 4].map(|()| TestServer::ours(&[DEBUG, ("save", "")]));
    fill(&mut origin.client());
    let before = observe(&mut origin.client(), 1);
    follow(&replica, origin.port);
    assert_same("a full sync", &before, &replica, 1);

    let folder = TestDir::empty();
    let file = folder.0.join("backup.rdb").display().to_string();
    for words in [["backup", "--from", &url(&origin), &file], ["restore", "--to", &url(&restored), &file]] {
        let output = Command::new(our_program()).args(words).output().unwrap();
        assert!(output.status.success(), "{}", printed(&output));
    }
    assert_same("a backup", &before, &restored, 1);

    let output = moving::migrate(&["--copy", "--from", &url(&origin), "--to", &url(&copied)]);
    assert!(output.status.success(), "{}", printed(&output));
    assert_same("migrate --copy", &observe(&mut origin.client(), EXPIRY_STEP), &copied, EXPIRY_STEP);
}
