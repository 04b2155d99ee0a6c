//! `migrate` checks both servers before it changes one, and gives up the old data only when the new server has stored them.

use crate::backup_checks::{QUICK, assert_fails, garbling_proxy, keys, load_library, tool, url};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::process::printed;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::{field, until};
use redoubt_tests::{ServerKind, TestServer, moving};
use std::fs;
use std::process::Stdio;

const SAVES: (&str, &str) = ("save", "3600 1");

fn migrate(options: &str, from: &str, to: &str) -> Result<String, String> {
    tool(&format!("migrate --cutover auto {options} --from {from} --to {to}"), b"")
}

fn server_with(settings: &[(&str, &str)], calls: &[&str]) -> TestServer {
    let server = TestServer::ours(&[&[QUICK], settings].concat());
    server.client().run_all(calls);
    server
}

fn restart(server: &mut TestNode) {
    server.kill();
    server.start();
    until("the server has loaded its data", || server.field("persistence", "loading") == "0");
}

/// Asserts that no migration between the addresses begins, and that `holder` keeps its key and takes writes.
#[track_caller]
fn assert_same_data(holder: &TestNode, from: &str, to: &str) {
    holder.client().run("SET k v");
    for options in ["--copy --replace --force", "--replace --force"] {
        assert_fails(migrate(options, from, to), "the same data");
        assert_eq!(holder.client().run("GETSET k v").text(), "v");
        assert_eq!(holder.client().run("KEYS *probe*").list(), []);
    }
}

#[test]
fn one_server_under_two_addresses_is_refused() {
    let server = server_with(&[], &[]);
    let anonymous = garbling_proxy(server.address(), &["run_id", "master_replid"]);
    for other in [url(&server), format!("redis://localhost:{}", server.port), anonymous] {
        assert_same_data(&server, &url(&server), &other);
        assert_same_data(&server, &other, &url(&server));
    }
}

#[test]
fn two_nodes_of_one_deployment_or_cluster_are_refused() {
    for all in
        [TestDeployment::on_localhost(&[]), TestDeployment::start_cluster(2, 0, &[("ha-route", "forward")])]
    {
        assert_same_data(&all.nodes[0], &url(&all.nodes[0]), &url(&all.nodes[1]));
    }
}

#[test]
fn a_source_that_replicates_the_target_is_refused() {
    let [primary, replica, last] = [(); 3].map(|()| server_with(&[], &[]));
    follow(&replica, primary.port);
    follow(&last, replica.port);
    assert_same_data(&primary, &url(&last), &url(&primary));
    let standby = TestDeployment::start(1, &[]);
    standby.nodes[0].client().run(&format!("CONFIG SET ha-follow {}", url(&replica)));
    until("the standby follows", || !standby.nodes[0].field("ha", "ha_follows_offset").is_empty());
    assert_same_data(&primary, &url(&standby.nodes[0]), &url(&primary));
}

#[test]
fn a_replica_without_a_link_has_not_moved() {
    let (old, new) = (
        server_with(&[("masteruser", "nobody"), ("masterauth", "wrong")], &["SET k v"]),
        server_with(&[], &[]),
    );
    old.client().run(&format!("REPLICAOF 127.0.0.1 {}", new.port));
    assert_fails(migrate("", &url(&old), &url(&new)), "fewer keys");
    assert_same_data(&new, &url(&old), &format!("redis://localhost:{}", new.port));
}

/// Starts a deployment that takes up to a second to check a new source.
fn slow_standby() -> TestDeployment {
    TestDeployment::start(1, &[("hz", "1")])
}

#[test]
fn a_finished_move_is_recognized_by_any_node_before_the_first_check_of_the_source() {
    let (old, new) = (slow_standby(), TestDeployment::start(3, &[]));
    for (followed, named) in [(0, 1), (1, 2), (2, 0)] {
        old.nodes[0].client().run(&format!("CONFIG SET ha-follow {}", url(&new.nodes[followed])));
        let output = migrate("", &url(&old.nodes[0]), &url(&new.nodes[named])).unwrap();
        assert!(output.contains("nothing is left to do"), "{output}");
    }
}

#[test]
fn a_standby_does_not_report_the_checks_of_its_former_source() {
    let (standby, sources) = (slow_standby(), [(); 2].map(|()| TestDeployment::start(1, &[])));
    for source in sources.iter().map(|source| &source.nodes[0]) {
        standby.nodes[0].client().run(&format!("CONFIG SET ha-follow {}", url(source)));
        let followed = || standby.nodes[0].field("ha", "ha_follows_deployment");
        until("the source is checked", || !followed().is_empty());
        assert_eq!(followed(), source.field("ha", "ha_cluster_id"));
    }
}

#[test]
fn a_target_that_follows_another_address_of_the_source_has_not_taken_over() {
    let (single, deployment) = (server_with(&[], &[]), TestDeployment::start(1, &[("save", "")]));
    for new in [&*single, &deployment.nodes[0]] {
        // The state of a move that was interrupted in its last step: the fence stays, because the target has no persistence.
        let old = server_with(&[SAVES], &["SET k v"]);
        migrate("--replace", &url(&old), &url(new)).unwrap();
        new.client().run(&format!("REPLICAOF 127.0.0.1 {}", old.port));
        let alias = format!("redis://localhost:{}", old.port);
        assert_fails(migrate("--force", &alias, &url(new)), "may lack the last writes");
        assert_eq!(old.field("replication", "role"), "master");
        migrate("--force", &url(&old), &url(new)).unwrap();
        assert_eq!(new.client().run("GETSET k w").text(), "v");
    }
}

#[test]
fn a_replica_is_no_target_of_a_copy() {
    let (old, new) = (server_with(&[], &["SET k v"]), server_with(&[("replica-read-only", "no")], &[]));
    follow(&new, old.port);
    assert_fails(migrate("--copy --replace", &url(&old), &url(&new)), "is a replica");
}

#[test]
fn a_witness_does_not_hide_the_keys_of_its_deployment() {
    let (old, mut new) = (server_with(&[], &["SET k v"]), TestDeployment::new(3, &[]));
    new.nodes[2].set("ha-witness", "yes");
    new.nodes.iter_mut().for_each(TestNode::start);
    until("the deployment takes writes", || {
        new.nodes[2].ask("SET own 1").is_some_and(|reply| !reply.is_error())
    });
    for options in ["--copy", ""] {
        assert_fails(migrate(options, &url(&old), &url(&new.nodes[2])), "would be lost");
    }
    assert_fails(migrate("--replace", &url(&old), &url(&new.nodes[2])), "is a witness");
}

#[test]
fn a_target_with_too_few_databases_keeps_its_data() {
    let (old, new) =
        (server_with(&[], &["SELECT 5", "SET k v"]), server_with(&[("databases", "2")], &["SET own 1"]));
    for options in ["--copy --replace", "--replace"] {
        assert_fails(migrate(options, &url(&old), &url(&new)), "database 5");
        assert_eq!(new.client().run("GETSET own 1").text(), "1");
    }
}

#[test]
fn a_target_that_lacks_a_type_keeps_its_data() {
    let Some(new) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    new.client().run("SET own 1");
    for (write, finding) in
        [("BF.ADD filter item", "filter"), ("HSETEX h EX 1000 FIELDS 1 f v", "that expire")]
    {
        let old = server_with(&[], &["SET k v", "SELECT 2", write]);
        for options in ["--copy --replace", "--copy --replace --force", "--replace"] {
            assert_fails(migrate(options, &url(&old), &url(&new)), finding);
            assert_eq!(new.client().run("GETSET own 1").text(), "1");
        }
    }
}

#[test]
fn a_source_that_cannot_be_read_costs_the_target_nothing() {
    let (old, new) =
        (server_with(&[], &["SET k v", "FT.CREATE i SCHEMA t TEXT"]), server_with(&[], &["SET own 1"]));
    load_library(&old, 1);
    for command in ["function", "ft._list", "ft.info", "dump", "scan", "pttl"] {
        old.client().run(&format!("ACL SETUSER default +@all -{command}"));
        assert_fails(migrate("--copy --replace", &url(&old), &url(&new)), "NOPERM");
        assert_eq!(new.client().run("EXISTS own").int(), 1, "{command}");
    }
}

#[test]
fn a_refused_migration_leaves_libraries_and_settings() {
    let (old, new) = (server_with(&[], &[]), server_with(&[], &[]));
    load_library(&old, 1);
    load_library(&new, 2);
    for options in ["--copy", "--skip-unknown"] {
        assert_fails(migrate(options, &url(&old), &url(&new)), "library");
    }
    assert_eq!(new.client().run("CONFIG GET load-skip-unknown").list()[1].text(), "no");
}

#[test]
fn a_copy_selects_the_database_on_each_shard() {
    let old = server_with(&[], &["SELECT 1", "MSET a 1 b 1"]);
    let new = TestDeployment::start_cluster(2, 0, &[("cluster-databases", "2")]);
    migrate("--copy", &url(&old), &url(&new.nodes[0])).unwrap();
    for node in &new.nodes {
        assert!(field(node, "keyspace", "db1").starts_with("keys=1,"));
    }
}

/// Copies a server that has the key `k`, and runs `change` between the first pass and the cutover.
fn copy_during(old: &TestNode, new: &TestNode, change: impl FnOnce()) -> Result<String, String> {
    let mut command = moving::command(&["--copy", "--from", &url(old), "--to", &url(new)]);
    let copying = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until("the key is copied", || new.client().run("EXISTS k").int() == 1);
    change();
    let output = copying.wait_with_output().unwrap();
    if output.status.success() { Ok(printed(&output)) } else { Err(printed(&output)) }
}

#[test]
fn a_copy_takes_no_forbidden_call_for_an_empty_answer() {
    let old = server_with(
        &[],
        &["SET k v", "TS.CREATE series", "FT.CREATE i SCHEMA t TEXT", "ACL SETUSER default -ts.info -bless"],
    );
    let new = server_with(&[], &["ACL SETUSER default -ft.dropindex"]);
    assert_fails(copy_during(&old, &new, || old.client().run_all(&["FT.DROPINDEX i"])), "NOPERM");
    let output = migrate("--copy", &url(&old), &url(&server_with(&[], &[]))).unwrap();
    assert!(
        output.contains("blessings are not copied") && output.contains("rules of 'series' are not copied"),
        "{output}"
    );
}

#[test]
fn a_copy_has_the_libraries_and_indexes_of_its_end() {
    let (old, new) = (server_with(&[], &["SET k v"]), server_with(&[], &[]));
    let change = || {
        load_library(&old, 1);
        old.client().run("FT.CREATE i SCHEMA t TEXT");
    };
    copy_during(&old, &new, change).unwrap();
    new.client().run_all(&["FCALL version 0", "FT.INFO i"]);
    let new = server_with(&[], &[]);
    let change = ["FT.ALTER i SCHEMA ADD n NUMERIC", "FT.ALIASADD alias i", "BLESS SET k NO-EVICT"];
    copy_during(&old, &new, || old.client().run_all(&change)).unwrap();
    new.client().run("FT.AGGREGATE alias * SORTBY 1 @n");
    assert_eq!(new.client().run("BLESS GET k"), old.client().run("BLESS GET k"));
    let new = server_with(&[], &[]);
    copy_during(&old, &new, || old.client().run_all(&["FUNCTION DELETE lib", "FT.DROPINDEX i"])).unwrap();
    assert!(new.client().line("FCALL version 0").is_error() && new.client().line("FT.INFO i").is_error());
}

#[test]
fn a_copy_has_the_rules_of_time_series_and_what_they_have_written() {
    let rule = [
        "TS.CREATE {t}all",
        "TS.CREATE {t}sums",
        "TS.CREATERULE {t}all {t}sums AGGREGATION sum 10 5",
        "SET k v",
    ];
    let (old, new) = (server_with(&[], &rule), server_with(&[], &[]));
    copy_during(&old, &new, || drop(old.client().run("TS.MADD {t}all 5 1 {t}all 6 2 {t}all 15 0"))).unwrap();
    let [expected, found] = [old, new].map(|server| {
        server.client().run("TS.MADD {t}all 16 7 {t}all 25 1");
        server.client().run("TS.RANGE {t}sums - +").list()
    });
    assert_eq!((found.len(), found), (2, expected));
}

/// Returns an old server, and a new one that has got one key by a full sync and another from the stream.
fn following(settings: &[(&str, &str)]) -> (TestServer, TestServer) {
    let (old, new) = (server_with(&[SAVES], &["SET early 1"]), server_with(settings, &[]));
    migrate("--cutover never", &url(&old), &url(&new)).unwrap();
    old.client().run("SET late 1");
    settle(&old, &new);
    (old, new)
}

#[test]
fn the_new_server_survives_a_crash_after_the_cutover() {
    for persistence in [SAVES, ("appendonly", "yes")] {
        let (old, mut new) = following(&[persistence, ("rdb-key-save-delay", "200000")]);
        migrate("", &url(&old), &url(&new)).unwrap();
        restart(&mut new);
        assert_eq!(keys(&new), 2, "{persistence:?}");
        assert_eq!(field(&old, "replication", "role"), "slave");
    }
}

#[test]
fn the_old_server_follows_neither_a_failed_save_nor_an_older_snapshot() {
    let (old, mut new) = following(&[SAVES]);
    new.client().run("SAVE");
    old.client().run("SET last 1");
    let (dump, aside) = (new.dir.join("dump.rdb"), new.dir.join("aside"));
    fs::rename(&dump, &aside).unwrap();
    fs::create_dir(&dump).unwrap();
    assert_fails(migrate("", &url(&old), &url(&new)), "could not store");
    fs::remove_dir(&dump).and_then(|()| fs::rename(&aside, &dump)).unwrap();
    restart(&mut new);
    assert_fails(migrate("", &url(&old), &url(&new)), "has restarted");
    assert_eq!((field(&old, "replication", "role").as_str(), keys(&old)), ("master", 3));
}

#[test]
fn a_server_with_persistence_does_not_follow_one_without() {
    let (old, new) = following(&[]);
    let said = migrate("", &url(&old), &url(&new)).unwrap();
    assert_eq!(field(&old, "replication", "role"), "master");
    assert!(said.contains("no persistence") && old.client().line("SET k v").is_error(), "{said}");
    new.client().run("SET k v");
    migrate("--replace", &url(&new), &url(&old)).unwrap();
    assert_eq!(old.client().run("GETSET k w").text(), "v", "the way back is open");
    migrate("--force", &url(&old), &url(&new)).unwrap();
    assert_eq!(field(&old, "replication", "role"), "slave");
}

#[test]
fn the_fence_outlasts_a_restart_of_the_old_server() {
    let (mut old, new) = (server_with(&[("appendonly", "yes")], &[]), server_with(&[SAVES], &[]));
    old.keep_settings();
    restart(&mut old);
    migrate("--cutover never", &url(&old), &url(&new)).unwrap();
    // A failed save interrupts the move after the takeover.
    let dump = new.dir.join("dump.rdb");
    new.client().run("SAVE");
    fs::remove_file(&dump).and_then(|()| fs::create_dir(&dump)).unwrap();
    assert_fails(migrate("--replace", &url(&old), &url(&new)), "could not store");
    fs::remove_dir(&dump).unwrap();
    new.client().run_all(&["SAVE", "SET k new"]);
    restart(&mut old);
    migrate("--replace", &url(&old), &url(&new)).unwrap();
    assert_eq!(new.client().run("GET k").text(), "new");
}

#[test]
fn a_move_goes_on_after_a_failover_of_the_fenced_deployment() {
    let (mut old, new) = (TestDeployment::start(3, &[("appendonly", "yes")]), server_with(&[], &[]));
    old.nodes[0].client().run("SET k v");
    // The fence stays, because the target has no persistence.
    migrate("", &url(&old.nodes[0]), &url(&new)).unwrap();
    let former = old.primary();
    old.nodes[former].kill();
    let primary = old.primary();
    old.nodes[former].start();
    old.settle();
    migrate("--force", &url(&old.nodes[primary]), &url(&new)).unwrap();
    assert_eq!(new.client().run("GETSET k w").text(), "v");
    until("the old deployment follows", || {
        old.nodes[primary].ask("GET k").is_some_and(|value| value.text() == "w")
    });
}
