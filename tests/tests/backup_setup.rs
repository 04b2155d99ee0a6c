//! A backup brings back a whole deployment, and a restore says what it has left out.

use crate::backup_checks::{QUICK, assert_fails, keys, tool, url};
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until_some;
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn logged_in(node: &TestNode) -> TestClient {
    let mut client = node.client();
    client.run("AUTH clear-text");
    client
}

#[test]
fn users_and_settings_come_back_on_all_nodes() {
    let (old, new) = (TestDeployment::start(1, &[QUICK]), TestDeployment::on_localhost(&[]));
    old.nodes[0].client().run_all(&[
        "ACL SETUSER app on >app-text ~app:* &news +@read -keys +config|get (~log:* +xadd)",
        "ACL SETUSER default -flushall",
        "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu notify-keyspace-events Ex last-backup-time 5",
        "CONFIG SET requirepass clear-text masterauth clear-text",
    ]);
    let folder = TestDir::empty();
    let file = format!("{}/b.rdb", folder.path());
    let backup = |options| {
        tool(&format!("backup {options} -a clear-text --from {} {file}", url(&old.nodes[0])), b"").unwrap()
    };
    let restore = |options| tool(&format!("restore {options} --to {} {file}", url(&new.nodes[1])), b"");
    assert!(backup("").contains("holds no users"));
    assert_fails(restore("--users"), "made without --users. Nothing was changed");

    assert!(backup("--users --settings").contains("SHA-256 hashes"));
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("-text"));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!tool(&format!("--check-rdb {file}"), b"").unwrap().contains("app:"));
    new.nodes[0].client().run("ACL SETUSER app on");
    assert_fails(restore("--users --settings"), "the users app");
    assert_eq!(keys(&new.nodes[0]), 0);
    assert!(restore("").unwrap().contains("also holds users"));
    assert!(restore("--merge --users").unwrap().contains("stay as they are: app, default"));
    restore("--replace --users --settings").unwrap();
    for node in &new.nodes {
        for line in ["ACL LIST", "CONFIG GET maxmemory*", "CONFIG GET notify-keyspace-events", "DBSIZE"] {
            assert_eq!(logged_in(node).run(line), logged_in(&old.nodes[0]).run(line), "{line}");
        }
        assert_eq!(logged_in(node).run("CONFIG GET last-backup-time").list()[1].text(), "0");
    }
}

#[test]
fn a_target_that_cannot_take_users_or_settings_gets_nothing() {
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    let (old, locked) = (TestServer::ours(&[QUICK]), TestServer::ours(&[("requirepass", "own")]));
    old.client().run_all(&[
        "SET k v",
        "ACL SETUSER app +json.get",
        "CONFIG SET snapshot-keep 3 maxmemory-samples 9",
    ]);
    let file = format!("{}/b.rdb", old.dir.display());
    tool(&format!("backup --users --settings --from {} {file}", url(&old)), b"").unwrap();
    let restore = |options, to: &TestNode| tool(&format!("restore {options} --to {} {file}", url(to)), b"");
    assert_fails(restore("--users", &redis), "does not know json.get");
    assert_fails(restore("--settings", &redis), "snapshot-keep");
    assert_fails(restore("--users -a own", &locked), "the users default");
    assert_eq!(keys(&redis), 0);
    restore("--settings --skip-unknown", &redis).unwrap();
    assert_eq!(redis.client().run("CONFIG GET maxmemory-samples").list()[1].text(), "9");
}

#[test]
fn undoing_a_flush_of_a_cluster_takes_a_snapshot_of_each_shard_and_names_the_keys_that_stay() {
    let all = TestDeployment::start_cluster(3, 0, &[("ha-route", "forward")]);
    let mut client = all.nodes[0].client();
    (0..600).for_each(|key| drop(client.run(&format!("SET k{key} old"))));
    client.run("CONFIG SET snapshot-every 3600");
    let snapshot = |node: &TestNode| {
        let files = fs::read_dir(node.dir.join("snapshots"))
            .ok()?
            .flatten()
            .map(|file| file.path().display().to_string());
        files.into_iter().find(|name| name.contains("/dump-") && name.ends_with(".rdb"))
    };
    let files =
        Vec::from_iter(all.nodes.iter().map(|node| until_some("a snapshot is kept", || snapshot(node))));
    all.nodes.iter().for_each(|node| drop(node.client().run("FLUSHALL")));
    client.run("SET k7 new");
    let restore = |options: &str, files: &[String]| {
        tool(&format!("restore --merge {options} --to {} {}", url(&all.nodes[0]), files.join(" ")), b"")
    };
    assert_fails(restore("", &[files[0].clone(), files[0].clone()]), "the same shard");
    let said = restore("", &files[..1]).unwrap_err();
    assert!(all.nodes[1..].iter().all(|node| said.contains(&format!("({})", node.address()))), "{said}");
    restore("--partial", &files[..2]).unwrap();
    assert!(restore("", &files).unwrap().contains("'k7' of database 0 is there already"));
    assert_eq!((0..600).filter(|key| client.run(&format!("GET k{key}")).text() == "old").count(), 599);
    let other = TestServer::ours(&[]);
    assert!(
        tool(&format!("restore --to {} {}", url(&other), files[0]), b"")
            .unwrap()
            .contains("only the keys of shard")
    );
}

#[test]
fn a_restored_maxmemory_evicts_no_restored_key() {
    let (old, new) = (TestServer::ours(&[QUICK]), TestServer::ours(&[]));
    old.client().run_all(&["SET k v", "CONFIG SET maxmemory 10mb maxmemory-policy allkeys-lru"]);
    new.client().run("SETRANGE own 20000000 x");
    let file = format!("{}/b.rdb", old.dir.display());
    tool(&format!("backup --settings --from {} {file}", url(&old)), b"").unwrap();
    assert_fails(
        tool(&format!("restore --merge --settings --to {} {file}", url(&new)), b""),
        "the backup's maxmemory",
    );
    assert_eq!(keys(&new), 2);
    // Its own limit fits its machine.
    new.client().run("CONFIG SET maxmemory 100mb");
    tool(&format!("restore --replace --settings --to {} {file}", url(&new)), b"").unwrap();
    assert_eq!(new.client().run("CONFIG GET maxmemory").list()[1].text(), "104857600");
}

#[test]
fn a_merge_lets_in_no_client_that_the_target_refuses() {
    let settings = [("tls-auth-clients", "no"), ("tls-auth-clients-user", "CN"), ("maxmemory-samples", "9")];
    let (old, new) = (TestServer::ours(&[&settings[..], &[QUICK]].concat()), TestServer::ours(&[]));
    old.client().run("SET k v");
    let file = format!("{}/b.rdb", old.dir.display());
    tool(&format!("backup --settings --from {} {file}", url(&old)), b"").unwrap();
    for (option, wanted) in [("--merge", ["yes", "off", "9"]), ("--replace", ["no", "CN", "9"])] {
        tool(&format!("restore {option} --settings --to {} {file}", url(&new)), b"").unwrap();
        assert_eq!(
            settings.map(|(name, _)| new.client().run(&format!("CONFIG GET {name}")).list()[1].text()),
            wanted
        );
    }
}
