//! A migration does no harm to its source, and reports only the outcome that it has checked.

use crate::backup_checks::{QUICK, assert_fails, tool, url};
use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::replication::{FlakyProxy, follow};
use redoubt_tests::sentinel::RealSentinel;
use redoubt_tests::wait::{field, info_field, until};
use redoubt_tests::{ServerKind, TestServer, moving};
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

fn migrate(options: &str, from: &str, to: &TestNode) -> Result<String, String> {
    tool(&format!("migrate {options} --from {from} --to {}", url(to)), b"")
}

fn setting(server: &TestNode, name: &str) -> String {
    server.client().run(&format!("CONFIG GET {name}")).list()[1].text()
}

#[test]
fn the_sentinels_of_the_source_promote_no_follower_of_ours() {
    // Its priority would lose against the default of ours.
    let start = || TestServer::start(ServerKind::Redis7, &[QUICK, ("replica-priority", "200")]);
    let (Some(mut old), Some(replica)) = (start(), start()) else { return };
    follow(&replica, old.port);
    let Some(sentinel) = RealSentinel::start(old.port) else { return };
    let (deployment, single) = (TestDeployment::on_localhost(&[]), TestServer::ours(&[]));
    let from = format!("sentinel://{}/mymaster", sentinel.address);
    for new in [&deployment.nodes[0], &*single] {
        migrate("--cutover never", &from, new).unwrap();
    }
    for node in deployment.nodes.iter().chain([&*single]) {
        assert_eq!(
            ["slave_priority", "replica_announced"].map(|name| field(node, "replication", name)),
            ["0"; 2]
        );
    }
    // The Sentinel reads the list of replicas at once, instead of in ten seconds.
    sentinel.client().run("SENTINEL RESET mymaster");
    until("the Sentinel has read INFO of all replicas", || {
        let has_all = info_field(&mut sentinel.client(), "sentinel", "master0").contains("slaves=3");
        has_all && sentinel.replicas() == 1
    });
    old.kill();
    until("the Redis replica is promoted", || sentinel.primary() == replica.port);

    // The Sentinel still knows the nodes after the trial has ended. Each of its attempts to reconfigure one kills the clients there.
    until("the trial has ended", || {
        deployment.nodes[0].ask("REPLICAOF NO ONE").is_some_and(|reply| !reply.is_error())
    });
    for (name, priority) in [("operator", "100"), ("sentinel-12345678-cmd", "0")] {
        until(&format!("{name} is told priority {priority}"), || {
            let mut client = deployment.nodes[1..]
                .iter()
                .find(|node| node.field("ha", "ha_role") == "replica")
                .map(TestNode::client);
            client.as_mut().is_some_and(|client| {
                let info = client
                    .try_call(&["CLIENT", "SETNAME", name])
                    .and_then(|_| client.try_call(&["INFO", "replication"]));
                info.is_ok_and(|info| info.text().contains(&format!("slave_priority:{priority}\r\n")))
            })
        });
    }

    until("the Sentinel has moved the single server", || {
        single.field("replication", "master_port") == replica.port.to_string()
    });
    // At the end of a failover the Sentinel forgets the priorities, and asks each server again.
    until("the Sentinel lists only the dead primary as a replica", || {
        let has_switched = info_field(&mut sentinel.client(), "sentinel", "master0")
            .contains(&format!(":{},slaves=3", replica.port));
        has_switched && sentinel.replicas() == 1
    });
    let refusal = sentinel.client().line("SENTINEL FAILOVER mymaster");
    assert!(refusal.is_error() && sentinel.primary() == replica.port, "{refusal}\n{}", sentinel.log());
    migrate("--cutover auto", &from, &single).unwrap();
    assert_eq!(setting(&single, "replica-priority"), "100");
}

#[test]
fn a_takeover_has_the_writes_of_the_primary_that_the_sentinels_name_by_then() {
    take_over_after(|_, sentinel| {
        until("a failover begins", || !sentinel.client().line("SENTINEL FAILOVER mymaster").is_error());
    });
}

/// A Sentinel looks for replicas every ten seconds, so it has not found the new server, and does not move it.
#[test]
fn a_takeover_ends_although_the_primary_has_died_early() {
    take_over_after(|primary, _| primary.kill());
}

/// Migrates from a Sentinel's servers, with a failover while the command waits for Enter.
fn take_over_after(fail_over: impl FnOnce(&mut TestServer, &RealSentinel)) {
    let start = || TestServer::start(ServerKind::Redis7, &[QUICK]);
    let (Some(mut first), Some(second)) = (start(), start()) else { return };
    follow(&second, first.port);
    let Some(sentinel) = RealSentinel::start(first.port) else { return };
    until("the Sentinel has found the replica", || sentinel.replicas() == 1);
    let (new, from) = (TestServer::ours(&[]), format!("sentinel://{}/mymaster", sentinel.address));
    let mut command = moving::command(&["--from", &from, "--to", &url(&new)]);
    let mut migration = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(migration.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("Press Enter")));
    fail_over(&mut first, &sentinel);
    until("the replica is the primary", || sentinel.primary() == second.port);
    second.client().run("SET k after");
    migration.stdin.take().unwrap().write_all(b"\n").unwrap();
    until("the command ends", || migration.try_wait().unwrap().is_some());
    let printed = Vec::from_iter(lines);
    assert!(migration.wait().unwrap().success(), "{printed:?}");
    assert_eq!(new.client().run("EXISTS k").int(), 1);
    assert!(second.client().line("SET k stray").is_error());
}

#[test]
fn all_sentinels_behind_a_balancer_forget_the_old_server() {
    let Some(old) = TestServer::start(ServerKind::Redis7, &[QUICK]) else { return };
    let sentinels = [(); 4].map(|()| RealSentinel::start(old.port).unwrap());
    let count = |sentinel: &RealSentinel, line| sentinel.client().run(line).list().len();
    until("they know each other", || {
        sentinels.iter().all(|one| count(one, "SENTINEL SENTINELS mymaster") == 3)
    });
    let [stopped, sentinels @ ..] = sentinels;
    let warning = format!("{} was not told", stopped.address);
    drop(stopped);
    let balancer = FlakyProxy::start_in_turn(sentinels.iter().map(|one| one.address.port()).collect());
    let from = format!("sentinel://127.0.0.1:{}/mymaster", balancer.port);
    let printed = migrate("--cutover auto", &from, &TestServer::ours(&[])).unwrap();
    assert_eq!(sentinels.each_ref().map(|one| count(one, "SENTINEL MASTERS")), [0; 3], "{printed}");
    assert!(printed.contains(&warning), "{printed}");
}

#[test]
fn a_takeover_needs_a_majority_of_the_sentinels_and_no_login_of_theirs() {
    let Some(old) = TestServer::start(ServerKind::Redis7, &[QUICK]) else { return };
    let [first, second, third] = [(); 3].map(|()| RealSentinel::start(old.port).unwrap());
    until("they know each other", || {
        [&first, &second, &third]
            .iter()
            .all(|one| one.client().run("SENTINEL SENTINELS mymaster").list().len() == 2)
    });
    drop(third);
    second.client().run("ACL SETUSER default -sentinel");
    let (new, from) = (TestServer::ours(&[]), format!("sentinel://{}/mymaster", first.address));
    for options in ["--copy --cutover auto", "--cutover auto"] {
        assert_fails(migrate(options, &from, &new), "needs a majority of the 3 Sentinels");
    }
    old.client().run("SET k v");

    // Without the right to run INFO, the second Sentinel knows the primary's address but not its id.
    old.client().run("ACL SETUSER blind on >secret allchannels +@all -info");
    let monitor = format!("SENTINEL MONITOR mymaster 127.0.0.1 {} 2", old.port);
    let mut client = second.client();
    client.run_all(&["ACL SETUSER default +@all", "SENTINEL REMOVE mymaster"]);
    client
        .send_raw(&encode_lines(&[&monitor, "SENTINEL SET mymaster auth-user blind auth-pass secret"]))
        .unwrap();
    until("it watches again", || {
        second
            .client()
            .line("SENTINEL SENTINELS mymaster")
            .elements()
            .is_some_and(|others| !others.is_empty())
    });
    migrate("--cutover auto", &from, &new).unwrap();
    assert_eq!(new.client().run("GET k").text(), "v");
}

#[test]
fn the_way_back_is_open_only_when_the_old_server_has_copied_the_new_one() {
    let [east, west] = [(); 2].map(|()| TestDeployment::start(1, &[QUICK]));
    let (east, west) = (&east.nodes[0], &west.nodes[0]);
    east.client().run("SET k v");
    west.client().run("ACL SETUSER default -psync -sync");
    assert_fails(migrate("--cutover auto --replace", &url(east), west), "the way back would not be open");
    let said = migrate("--cutover auto --replace --force", &url(east), west).unwrap_err();
    assert!(said.contains("the way back is not open") && said.contains("NOPERM"), "{said}");
    west.client().run("SET later 1");
    let promote = format!("promote -h {}", east.ip);
    assert_fails(tool(&promote, b""), "Nothing was changed");
    assert!(tool(&format!("{promote} --force"), b"").unwrap().contains("none of the writes"));
    assert_eq!(east.client().run("GETSET k w").text(), "v");

    west.client().run("ACL SETUSER default +@all");
    east.client().run(&format!("CONFIG SET ha-follow {}", url(west)));
    assert!(migrate("--cutover auto", &url(east), west).unwrap().contains("nothing is left to do"));
    assert_eq!(east.client().run("GET later").text(), "1");
}

#[test]
fn a_redis_that_has_skipped_writes_does_not_take_over() {
    // Writes that Redis 7.0 skips, although they leave only data which it can load, and calls there afterwards.
    for (skipped, at_old) in [
        (["HSETEX h EX 1000 FIELDS 1 f later", "HPERSIST h FIELDS 1 f"], &["PING"][..]),
        (
            ["JSON.SET document $ 1", "DEL document"],
            &["CONFIG SET replica-read-only no", "DEL h", "CONFIG RESETSTAT"],
        ),
    ] {
        let Some(old) = TestServer::start(ServerKind::Redis7, &[QUICK]) else { return };
        let new = TestServer::ours(&[QUICK]);
        new.client().run("HSET h f v");
        follow(&old, new.port);
        new.client().run_all(&[skipped[0], skipped[1], "WAIT 1 0"]);
        old.client().run_all(at_old);
        let data = || ["DBSIZE", "HGET h f"].map(|line| new.client().run(line));
        assert_fails(migrate("--cutover auto --replace", &url(&new), &old), "REPLICAOF NO ONE");
        assert_eq!(field(&new, "replication", "role"), "master");
        new.client().run("SET still writable");

        let before = data();
        old.client().run_all(&["REPLICAOF NO ONE", "CONFIG RESETSTAT"]);
        follow(&old, new.port);
        migrate("--cutover auto", &url(&new), &old).unwrap();
        assert_eq!(data(), before, "{skipped:?}");
    }
}

#[test]
fn a_takeover_by_a_server_that_refuses_writes_is_no_success() {
    let (old, new) = (TestServer::ours(&[QUICK]), TestServer::ours(&[QUICK, ("min-replicas-to-write", "2")]));
    for options in ["--check", "--cutover auto --force"] {
        assert_fails(migrate(options, &url(&old), &new), "refuses writes: NOREPLICAS");
    }
    new.client().run("CONFIG SET min-replicas-to-write 0");
    migrate("--cutover auto", &url(&old), &new).unwrap();
}

#[test]
fn the_fence_gives_back_both_of_its_settings() {
    let old = TestServer::ours(&[QUICK, ("min-replicas-to-write", "1"), ("min-replicas-max-lag", "0")]);
    migrate("--cutover auto", &url(&old), &TestServer::ours(&[QUICK])).unwrap();
    old.client().run_all(&["REPLICAOF NO ONE", "SET k v"]);
    assert_eq!(
        ["to-write", "max-lag"].map(|name| setting(&old, &format!("min-replicas-{name}"))),
        ["1", "0"]
    );
}

#[test]
fn a_copy_leaves_the_frequencies_of_keys() {
    let (old, new) = (
        TestServer::ours(&[("maxmemory-policy", "allkeys-lfu"), ("lfu-decay-time", "0")]),
        TestServer::ours(&[]),
    );
    old.client().run("SET k v");
    let before = old.client().run("OBJECT FREQ k").int();
    migrate("--copy --cutover auto", &url(&old), &new).unwrap();
    assert_eq!(old.client().run("OBJECT FREQ k").int(), before);
}

#[test]
fn a_copy_is_undone_through_its_fence() {
    let (single, all) = (TestServer::ours(&[]), TestDeployment::start(3, &[]));
    for old in [&*single, &all.nodes[1]] {
        let new = TestServer::ours(&[("databases", "20")]);
        old.client().run("SET k v");
        let mut command = moving::command(&["--copy", "--from", &url(old), "--to", &url(&new)]);
        let mut copying = command.stdin(Stdio::piped()).spawn().unwrap();
        until("the key is copied", || new.client().run("EXISTS k").int() == 1);
        old.client().run("SET k during");
        copying.stdin.take().unwrap().write_all(b"\n").unwrap();
        assert!(copying.wait().unwrap().success());
        new.client().run_all(&["SET k after", "SELECT 19", "SET far 1"]);
        for (options, reason) in [("", "add --replace"), ("--replace", "database 19")] {
            assert_fails(migrate(&format!("--copy --cutover auto {options}"), &url(&new), old), reason);
            until("the fence stands", || old.client().line("SET k stray").text().starts_with("NOREPLICAS"));
        }
        new.client().run_all(&["SELECT 19", "FLUSHDB"]);
        migrate("--copy --cutover auto --replace", &url(&new), old).unwrap();
        assert_eq!(old.client().run("GETSET k again").text(), "after");
    }
}

#[test]
fn the_password_may_be_an_option() {
    let (old, new) = (TestServer::ours(&[QUICK, ("requirepass", "secret")]), TestServer::ours(&[QUICK]));
    old.client().run_all(&["AUTH secret", "SET k v"]);
    assert_fails(migrate("--cutover auto -a wrong", &url(&old), &new), "WRONGPASS");
    let file = format!("{}/b.rdb", new.dir.display());
    tool(&format!("backup -a secret --from {} {file}", url(&old)), b"").unwrap();
    tool(&format!("restore --merge --user default --pass secret --to {} {file}", url(&old)), b"").unwrap();
    migrate("--cutover auto -a secret", &url(&old), &new).unwrap();
    assert_eq!(new.client().run("GET k").text(), "v");
}

#[test]
fn a_fenced_deployment_answers_reads_of_expired_keys_also_after_a_failover() {
    let mut all = TestDeployment::start(3, &[]);
    all.nodes[0].client().run_all(&[
        "SET k v",
        "SET brief v PX 300",
        "CONFIG SET min-replicas-to-write 2000000",
    ]);
    for _ in 0..2 {
        let mut client = all.nodes[all.primary()].client();
        until("the key has expired", || client.run("GET brief").is_nil());
        client.run_all(&["DBSIZE", "PUBLISH news text"]);
        assert_eq!(client.run("GET k").text(), "v");
        let primary = all.primary();
        all.nodes[primary].kill();
        all.nodes[primary].start();
        until("another node answers", || {
            all.nodes[(primary + 1) % 3].ask("GET k").is_some_and(|value| value.text() == "v")
        });
    }
}

#[test]
fn the_fence_of_a_copy_does_not_vouch_for_its_target() {
    let (old, new) = (TestServer::ours(&[QUICK]), TestServer::ours(&[QUICK]));
    old.client().run("MSET a 1 b 2");
    migrate("--copy --cutover auto", &url(&old), &new).unwrap();
    // As after a second copy that was killed.
    new.client().run("DEL b");
    assert_fails(migrate("--cutover auto", &url(&old), &new), "add --replace");
    migrate("--cutover auto --replace", &url(&old), &new).unwrap();
    assert_eq!([&old, &new].map(|server| server.client().run("DBSIZE").int()), [2, 2]);
}

#[test]
fn a_copy_outlasts_the_idle_timeout_of_both_servers_and_notices_a_failover() {
    for (rights, fails_over) in [("+psync", false), ("-psync", false), ("+psync", true), ("-psync", true)] {
        let [old, replica, new] = [(); 3].map(|()| TestServer::ours(&[QUICK, ("timeout", "1")]));
        follow(&replica, old.port);
        old.client().run_all(&["SET k v", &format!("ACL SETUSER mover on >x ~* &* +@all {rights}")]);
        let mut command = moving::command(&[
            "--copy",
            "--from",
            &format!("redis://mover:x@{}", old.address()),
            "--to",
            &url(&new),
        ]);
        let mut copying = command.stdin(Stdio::piped()).spawn().unwrap();
        until("the key is copied", || new.client().run("EXISTS k").int() == 1);
        if fails_over {
            old.client().run("FAILOVER");
            until("the replica leads", || field(&replica, "replication", "role") == "master");
        } else {
            until("the idle connections are closed", || field(&new, "clients", "connected_clients") == "1");
            old.client().run("SET k later");
        }
        let _ = copying.stdin.take().unwrap().write_all(b"\n");
        assert_eq!(copying.wait().unwrap().success(), !fails_over, "{rights}");
        assert_eq!(new.client().run("GET k").text(), if fails_over { "v" } else { "later" });
    }
}
