//! `backup` and `restore` check everything before they change anything, and succeed only if they have done all of it.

use redoubt_persistence::rdb::{Options, Reader, Record, Writer};
use redoubt_store::EncodingLimits;
use redoubt_tests::cluster::ReferenceCluster;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use redoubt_tests::{ServerKind, TestServer};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};

pub(crate) const QUICK: (&str, &str) = ("repl-diskless-sync-delay", "0");

pub(crate) fn url(server: &TestNode) -> String {
    format!("redis://{}", server.address())
}

/// Runs the program with these words and this input. Returns what it has printed, as an error unless its exit code is 0.
pub(crate) fn tool(line: &str, input: &[u8]) -> Result<String, String> {
    let mut command = Command::new(our_program());
    command.args(line.split_whitespace()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // The program may end without reading.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    if output.status.success() { Ok(printed(&output)) } else { Err(printed(&output)) }
}

#[track_caller]
pub(crate) fn assert_fails(outcome: Result<String, String>, reason: &str) {
    assert!(outcome.as_ref().is_err_and(|said| said.contains(reason)), "expected '{reason}': {outcome:?}");
}

/// Loads a library whose function `version` returns this number.
pub(crate) fn load_library(server: &TestNode, version: u32) {
    let code = format!("#!lua name=lib\nredis.register_function('version', function() return {version} end)");
    assert_eq!(server.client().call(&["FUNCTION", "LOAD", "REPLACE", &code]).text(), "lib");
}

/// Starts a proxy that changes the first letter of each of these words in the server's replies. Returns its URL.
pub(crate) fn garbling_proxy(server: SocketAddr, words: &'static [&str]) -> String {
    editing_proxy(server, move |bytes| {
        for at in 0..bytes.len() {
            bytes[at] ^= u8::from(words.iter().any(|word| bytes[at..].starts_with(word.as_bytes())));
        }
    })
}

/// Starts a proxy that lets `edit` change the server's replies. Returns its URL.
pub(crate) fn editing_proxy(server: SocketAddr, edit: impl Fn(&mut [u8]) + Copy + Send + 'static) -> String {
    let pass = move |mut from: TcpStream, mut to: TcpStream, edits: bool| {
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                if edits {
                    edit(&mut buffer[..count]);
                }
                let _ = to.write_all(&buffer[..count]);
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(onwards) = TcpStream::connect(server) else { return };
            pass(client.try_clone().unwrap(), onwards.try_clone().unwrap(), false);
            pass(onwards, client, true);
        }
    });
    format!("redis://{address}")
}

/// A folder with the backup `b.rdb`.
struct TestBackup(TestDir);

impl TestBackup {
    fn of(server: &TestNode) -> TestBackup {
        let backup = TestBackup(TestDir::empty());
        backup.save(server).unwrap();
        backup
    }

    fn of_calls(calls: &[&str]) -> TestBackup {
        let server = TestServer::ours(&[QUICK]);
        server.client().run_all(calls);
        TestBackup::of(&server)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.0.path())
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    fn save(&self, server: &TestNode) -> Result<String, String> {
        tool(&format!("backup --from {} {}", url(server), self.path("b.rdb")), b"")
    }

    fn restore(&self, options: &str, target: &TestNode) -> Result<String, String> {
        tool(&format!("restore {options} --to {} {}", url(target), self.path("b.rdb")), b"")
    }

    /// Asserts that nothing is restored if any one of the three files is missing, cut short, a copy of another, or from `other`.
    fn assert_needs_each_file(&self, other: &TestBackup) {
        let target = TestServer::ours(&[]);
        for (name, next) in [("b-2.rdb", "b-3.rdb"), ("b-3.rdb", "b-1.rdb"), ("b-1.rdb", "b-2.rdb")] {
            let good = self.read(name);
            fs::remove_file(self.path(name)).unwrap();
            assert_fails(self.restore("", &target), "--partial");
            let partial = TestServer::ours(&[]);
            self.restore("--partial", &partial).unwrap();
            assert!((500..700).contains(&keys(&partial)), "without {name}");
            for bad in [&good[..good.len() - 1], &self.read(next), &other.read(name)] {
                self.0.file(name, bad);
                assert_fails(self.restore("--replace", &target), "Nothing was changed");
            }
            assert_eq!(keys(&target), 0);
            self.0.file(name, good);
        }
        self.restore("", &target).unwrap();
        assert_eq!(keys(&target), 900);
    }

    /// Makes the three files what earlier versions wrote: snapshots without the field `redoubt-backup`.
    fn without_labels(self) -> TestBackup {
        for name in ["b-1.rdb", "b-2.rdb", "b-3.rdb"] {
            let bytes = self.read(name);
            let mut reader = Reader::new(&bytes[..], EncodingLimits::default()).unwrap();
            if matches!(reader.next(), Some(Ok(Record::Aux(field, _))) if field == b"redoubt-backup") {
                let rest = &bytes[Reader::position(&reader) as usize..bytes.len() - 8];
                self.0.file(name, [&bytes[..9], rest, &[0; 8]].concat());
            }
        }
        self
    }
}

pub(crate) fn keys(server: &TestNode) -> i64 {
    server.client().run("DBSIZE").int()
}

fn filled_cluster() -> TestDeployment {
    let cluster = TestDeployment::start_cluster(3, 0, &[("ha-route", "forward"), QUICK]);
    let mut client = cluster.nodes[0].client();
    (0..900).for_each(|key| drop(client.run(&format!("SET k{key} v"))));
    cluster
}

#[test]
fn a_damaged_file_or_pipe_overwrites_nothing() {
    let (backup, target) = (TestBackup::of_calls(&["SET price EUR1000"]), TestServer::ours(&[]));
    target.client().run("SET price good");
    let (good, mut flipped) = (backup.read("b.rdb"), backup.read("b.rdb"));
    flipped[good.windows(3).position(|word| word == b"EUR").unwrap()] ^= 8;
    let piped =
        |name: &str, bytes: &[u8]| tool(&format!("restore --replace --to {} {name}", url(&target)), bytes);
    for bad in [&flipped, &good[..good.len() - 9], &good.repeat(2)] {
        backup.0.file("b.rdb", bad);
        let outcomes = [backup.restore("--replace", &target), piped("-", bad), piped("/dev/stdin", bad)];
        assert_eq!(target.client().run("GET price").text(), "good");
        outcomes.into_iter().for_each(|outcome| assert_fails(outcome, "Nothing was changed"));
    }
    piped("/dev/stdin", &good).unwrap();
    // `redis-cli --rdb -` leaves the mark that ends a transfer.
    piped("-", &[&good[..], &[b'a'; 40]].concat()).unwrap();
    assert_eq!(target.client().run("GET price").text(), "EUR1000");
}

#[test]
fn a_cluster_is_restored_only_from_all_files_of_one_backup() {
    let cluster = filled_cluster();
    let backup = TestBackup::of(&cluster.nodes[0]);
    backup.assert_needs_each_file(&TestBackup::of(&cluster.nodes[0]));
    let target = TestServer::ours(&[]);
    let said = tool(&format!("restore --to {} {}", url(&target), backup.path("b-2.rdb")), b"").unwrap();
    assert!(said.contains("file 2 of 3"), "{said}");
    let started = TestServer::ours(&[("dir", backup.0.path()), ("dbfilename", "b-2.rdb")]);
    assert_eq!(keys(&started), keys(&target), "a server loads a file with a label");
}

#[test]
fn files_of_earlier_versions_are_checked_by_their_contents() {
    let [backup, foreign] = [(); 2].map(|()| TestBackup::of(&filled_cluster().nodes[0]).without_labels());
    backup.assert_needs_each_file(&foreign);
}

#[test]
fn an_older_file_does_not_hide_the_backup_of_a_cluster() {
    let backup = TestBackup::of_calls(&["SET old 1"]);
    backup.save(&filled_cluster().nodes[0]).unwrap();
    assert_fails(backup.restore("", &TestServer::ours(&[])), "two backups");
}

#[test]
fn a_failed_backup_of_a_cluster_leaves_the_previous_one() {
    let mut cluster = filled_cluster();
    let backup = TestBackup::of(&cluster.nodes[0]);
    let files = || ["b-1.rdb", "b-2.rdb", "b-3.rdb"].map(|name| backup.read(name));
    let before = files();
    cluster.nodes[0].client().run_all(&["SET a 1", "SET b 1", "SET c 1"]);
    fs::create_dir(backup.path("b-3.rdb.part")).unwrap();
    assert_fails(backup.save(&cluster.nodes[0]), "b-3.rdb.part");
    assert!(files() == before);
    fs::remove_dir(backup.path("b-3.rdb.part")).unwrap();
    cluster.nodes[2].kill();
    assert!(backup.save(&cluster.nodes[0]).is_err() && files() == before);
}

#[test]
fn a_backup_killed_between_its_renames_is_complete() {
    let mut cluster = filled_cluster();
    let backup = TestBackup::of(&cluster.nodes[0]);
    fs::rename(backup.path("b-3.rdb"), backup.path("b-3.rdb.part")).unwrap();
    cluster.nodes[2].kill();
    for _ in 0..2 {
        let target = TestServer::ours(&[]);
        backup.restore("", &target).unwrap();
        assert_eq!(keys(&target), 900);
        backup.save(&cluster.nodes[0]).unwrap_err();
    }
}

#[test]
fn a_backup_removes_only_the_files_of_the_one_that_it_replaces() {
    let backup = TestBackup::of(&filled_cluster().nodes[0]);
    let unrelated =
        backup.0.file("b-4.rdb", Writer::new(Vec::new(), Options::default()).unwrap().finish().unwrap());
    backup.save(&TestDeployment::start_cluster(2, 0, &[QUICK]).nodes[0]).unwrap();
    assert!(fs::exists(unrelated).unwrap() && !fs::exists(backup.path("b-3.rdb")).unwrap());
}

#[test]
fn a_backup_waits_while_a_slot_is_moving() {
    let Some(cluster) = ReferenceCluster::start(3) else { return };
    let mut nodes = cluster.clients();
    let [from, to] = [0, 1].map(|at| nodes[at].run("CLUSTER MYID").text());
    nodes[1].run(&format!("CLUSTER SETSLOT 0 IMPORTING {from}"));
    nodes[0].run(&format!("CLUSTER SETSLOT 0 MIGRATING {to}"));
    let (folder, node) = (TestDir::empty(), nodes[2].stream().peer_addr().unwrap());
    let line = format!("backup --from redis://{node} {}/b.rdb", folder.path());
    assert_fails(tool(&format!("{line} --wait 1"), b""), "moving");
    nodes.iter_mut().for_each(|node| drop(node.run("CONFIG SET repl-diskless-sync-delay 0")));
    let mut backup =
        Command::new(our_program()).args(line.split(' ')).stderr(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(backup.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(said.next().unwrap().contains("The backup waits"));
    for at in [1, 0, 2] {
        nodes[at].run(&format!("CLUSTER SETSLOT 0 NODE {to}"));
    }
    let rest = String::from_iter(said);
    assert!(backup.wait().unwrap().success() && rest.contains("b-3.rdb"), "{rest}");
}

#[test]
fn backups_beside_moves_of_slots_have_each_key() {
    let cluster = filled_cluster();
    for (first, last) in [(0, 2000), (2001, 4000)] {
        let taker = &cluster.nodes[cluster.primary_of(16383)];
        taker.client().run(&format!("CLUSTER MIGRATION IMPORT {first} {last}"));
        let target = TestServer::ours(&[]);
        TestBackup::of(&cluster.nodes[0]).restore("", &target).unwrap();
        assert_eq!(target.client().run("KEYS k*").list().len(), 900);
    }
}

#[test]
fn a_key_is_restored_from_the_shard_that_owned_it() {
    let Some(cluster) = ReferenceCluster::start(3) else { return };
    let (mut nodes, backup, target) =
        (cluster.clients(), TestBackup(TestDir::empty()), TestServer::ours(&[]));
    nodes.iter_mut().for_each(|node| drop(node.run("CONFIG SET repl-diskless-sync-delay 0")));
    nodes[0].run("SET b current");
    let import = format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes[0].run("CLUSTER MYID").text());
    nodes[1].run_all(&[&import, "ASKING", "SET b outdated"]);
    let node = nodes[0].stream().peer_addr().unwrap();
    tool(&format!("backup --from redis://{node} {}", backup.path("b.rdb")), b"").unwrap();
    backup.restore("", &target).unwrap();
    assert_eq!(target.client().run("GET b").text(), "current");
}

#[test]
fn two_backups_do_not_write_the_same_file() {
    let (backup, server) = (TestBackup(TestDir::empty()), TestServer::ours(&[QUICK]));
    let other = fs::File::open(backup.0.file("b.rdb.part", "half")).unwrap();
    other.lock().unwrap();
    assert_fails(backup.save(&server), "another backup");
    assert_eq!(backup.read("b.rdb.part"), b"half");
}

#[test]
fn a_damaged_transfer_is_no_backup() {
    let server = TestServer::ours(&[QUICK]);
    server.client().run("SET price EUR1000");
    let (backup, proxy) = (TestBackup::of(&server), garbling_proxy(server.address(), &["EUR"]));
    let before = backup.read("b.rdb");
    for place in [&backup.path("b.rdb"), "-"] {
        assert_fails(tool(&format!("backup --from {proxy} {place}"), b""), "no good backup");
    }
    assert_eq!(backup.read("b.rdb"), before);
}

#[test]
fn empty_backups_do_not_displace_the_last_one_with_keys() {
    let (folder, server) = (TestDir::empty(), TestServer::ours(&[QUICK]));
    for (call, kept) in [("SET k v", 1), ("FLUSHALL", 2), ("PING", 2), ("SET k w", 1)] {
        server.client().run(call);
        tool(&format!("backup --keep 1 --from {} {}", url(&server), folder.path()), b"").unwrap();
        assert_eq!(fs::read_dir(&folder.0).unwrap().count(), kept, "{call}");
    }
}

#[test]
fn a_shortened_list_of_files_is_noticed() {
    let (folder, target, cluster) = (TestDir::empty(), TestServer::ours(&[]), filled_cluster());
    tool(&format!("backup --keep 1 --from {} {}", url(&cluster.nodes[0]), folder.path()), b"").unwrap();
    let backup = fs::read_dir(&folder.0).unwrap().next().unwrap().unwrap().path();
    fs::write(backup.join("complete"), "dump-1.rdb\n").unwrap();
    assert_fails(
        tool(&format!("restore --to {} {}", url(&target), folder.path()), b""),
        "Nothing was changed",
    );
}

#[test]
fn a_target_that_is_too_small_gets_no_key() {
    let backup = TestBackup::of_calls(&["SET k 0", "SELECT 5", "SET k 5", "SETRANGE large 40000000 x"]);
    for (name, value) in [("databases", "2"), ("proto-max-bulk-len", "1mb"), ("maxmemory", "30mb")] {
        let target = TestServer::ours(&[(name, value)]);
        let outcome = backup.restore("--replace", &target);
        assert_eq!(keys(&target), 0, "{name}");
        assert_fails(outcome, name.trim_end_matches('s'));
    }
}

#[test]
fn a_target_that_lacks_a_type_gets_no_key() {
    let Some(target) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    for call in ["BF.ADD filter item", "HEXPIRE h 1000 FIELDS 1 f", "FT.CREATE i SCHEMA t TEXT"] {
        let outcome = TestBackup::of_calls(&["SET k v", "HSET h f v", call]).restore("", &target);
        assert_eq!(keys(&target), 0, "{call}");
        assert_fails(outcome, "Nothing was changed");
    }
}

#[test]
fn evicted_keys_are_no_success() {
    let backup = TestBackup::of_calls(&["EVAL \"for i = 1, 50000 do redis.call('SET', i, 'v') end\" 0"]);
    let settings = [("maxmemory", "2500kb"), ("maxmemory-policy", "allkeys-random")];
    let Some(target) = TestServer::start(ServerKind::Redis7, &settings) else { return };
    assert_fails(backup.restore("", &target), "evicted");
}

#[test]
fn only_replace_overwrites_a_library() {
    let server = TestServer::ours(&[QUICK]);
    load_library(&server, 1);
    let backup = TestBackup::of(&server);
    backup.restore("", &server).unwrap();
    load_library(&server, 2);
    assert_fails(backup.restore("", &server), "library");
    for (option, version) in [("--merge", 2), ("--replace", 1)] {
        backup.restore(option, &server).unwrap();
        assert_eq!(server.client().run("FCALL version 0").int(), version);
    }
}
