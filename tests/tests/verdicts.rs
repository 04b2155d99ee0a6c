//! `status`, the status page and the metrics say what a write gets. The causes come from the table of admission rules.

use crate::matrix::cell::Stage;
use crate::matrix::hook::{Hold, can_hold_calls};
use redoubt_engine::admission::write_check::causes;
use redoubt_status::{HealthLevel, ServerInfo, WriteVerdict, findings};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::http::get;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{field, until, until_some};
use redoubt_tests::{TestServer, needs};
use std::process::Command;

const HTTP: (&str, &str) = ("http-port", "9121");
/// Conditions of one client, which say nothing about the server.
const OF_ONE_CLIENT: [&str; 2] = ["subscribed", "observer"];

/// Returns the exit code and the output of `status`.
fn status(node: &TestNode) -> (i32, String) {
    let address = ["-h", &node.ip.to_string(), "-p", &node.port.to_string()];
    let output = Command::new(our_program()).arg("status").args(address).output().unwrap();
    (output.status.code().unwrap(), printed(&output))
}

fn page(node: &TestNode, path: &str) -> String {
    let port = node.client().run("CONFIG GET http-port").list()[1].text().parse().unwrap();
    get((node.ip, port).into(), path).unwrap().1
}

#[track_caller]
fn await_status(node: &TestNode, code: i32, text: &str) -> String {
    until_some(&format!("status exits with {code} and says '{text}'"), || {
        Some(status(node)).filter(|found| found.0 == code && found.1.contains(text)).map(|found| found.1)
    })
}

/// Waits until the primary publishes this cause, and asserts that a write gets the error which it publishes.
#[track_caller]
fn assert_published(primary: &TestNode, cause: &str) -> String {
    until(&format!("{cause} is published"), || primary.field("server", "redoubt_write_cause") == cause);
    if field(primary, "server", "redoubt_write_status") == "waits" {
        return "makes writes wait".into();
    }
    let reply = primary.client().line("SET k v");
    assert!(reply.is_error(), "{cause}: {reply}");
    assert_eq!(field(primary, "server", "redoubt_write_error"), reply.text());
    reply.text().split(' ').next().unwrap().into()
}

/// Asserts that `status` and the page of `asked`, and the metric of the primary, show the cause with this remedy.
#[track_caller]
fn assert_stopped(primary: &TestNode, asked: &TestNode, cause: &str, remedy: &str) {
    let sign = assert_published(primary, cause);
    let (code, text) = status(asked);
    assert!(code == 1 && text.contains(&sign) && text.contains(remedy), "{cause}: exit code {code}\n{text}");
    let html = page(asked, "/");
    assert!(html.contains("verdict bad") && html.contains(remedy), "{cause}: {html}");
    let metrics = page(primary, "/metrics");
    let line = metrics.lines().find(|line| line.starts_with("redoubt_writes_stopped")).unwrap();
    assert!(line.ends_with(" 1") && line.contains(remedy), "{cause}: {line}");
}

#[track_caller]
fn assert_well(primary: &TestNode, asked: &TestNode) {
    await_status(asked, 0, "All is well");
    primary.client().run("SET k v");
    until("the page is green", || page(asked, "/").contains("All is well"));
    assert!(page(primary, "/metrics").contains("\nredoubt_writes_stopped 0\n"));
}

fn single(options: &[(&str, &str)]) -> TestServer {
    TestServer::ours(&[&[("http-port", &*free_port().to_string())], options].concat())
}

fn fail_saves() {
    let server = single(&[("save", "3600 1")]);
    std::fs::create_dir(server.dir.join("dump.rdb")).unwrap();
    server.client().run("BGSAVE");
    assert_stopped(&server, &server, "disk_refuses", "Make space");
}

fn load_slowly() {
    let mut server = single(&[("enable-debug-command", "yes")]);
    server.client().run_all(&["DEBUG POPULATE 100000", "SAVE"]);
    server.kill();
    server.set("key-load-delay", "10000");
    server.start();
    assert_stopped(&server, &server, "loading", "until it has loaded");
}

/// A replica refuses writes by design, which is published and is no error.
fn follow_nobody(cause: &str, options: &[(&str, &str)]) {
    let server = single(options);
    server.client().run(&format!("REPLICAOF 127.0.0.1 {}", free_port()));
    assert_published(&server, cause);
    await_status(&server, 2, "no connection to its primary");
}

/// The other shard of a cluster names the one that is paused, even when that does not answer INFO.
fn pause_a_shard() {
    let all = TestDeployment::start_cluster(2, 0, &[HTTP]);
    let (asked, paused) = (&all.nodes[0], &all.nodes[1]);
    await_status(asked, 0, "All is well");
    paused.client().run("CLIENT PAUSE 600000 WRITE");
    assert_stopped(paused, asked, "writes_paused", "CLIENT UNPAUSE");
    paused.client().run("CLIENT PAUSE 600000 ALL");
    let text = format!("The primary {} does not run commands", paused.address());
    await_status(asked, 1, &text);
    assert!(page(asked, "/").contains(&text));
}

/// Holds a write, for which each handover waits until it gives up.
fn hold_handover(primary: &TestNode, replica: &TestNode) {
    if !can_hold_calls(primary) {
        return;
    }
    let mut writer = primary.client();
    let hold = Hold::next(primary, Stage::Admitted, "set", || writer.send(&["SET", "held", "1"]).unwrap());
    let mut asking = Vec::new();
    until("the handover is published", || {
        let mut client = replica.client();
        client.send(&["FAILOVER"]).unwrap();
        asking.push(client);
        let (code, text) = status(replica);
        code == 2 && text.contains("makes writes wait. A handover")
    });
    drop(hold);
}

#[test]
fn each_rule_that_stops_writes_has_a_finding_with_its_own_remedy() {
    let judge = |cause: &str| {
        let info = format!(
            "# Server\r\nrole:master\r\nredoubt_write_status:refused\r\nredoubt_write_cause:{cause}\r\n"
        );
        let info = ServerInfo::parse(&info);
        let WriteVerdict::Stopped(stop) = WriteVerdict::of(&info) else { panic!("{cause}") };
        assert_ne!(findings(&info)[0].0, HealthLevel::Good, "{cause}");
        stop.remedy
    };
    for cause in causes().iter().filter(|cause| !OF_ONE_CLIENT.contains(&cause.as_str())) {
        assert_ne!(judge(cause), judge("of a later version"), "{cause}");
    }
}

#[test]
fn each_rule_that_stops_writes_is_reported_as_clients_meet_it() {
    let all = TestDeployment::start(3, &[HTTP, ("enable-debug-command", "yes")]);
    // A lost lease may end in a failover.
    let roles = || {
        let primary = all.wait_ready();
        (&all.nodes[primary], &all.nodes[(primary + 1) % 3])
    };
    let during = |begin: &str, end: &str, cause: &str, remedy: &str| {
        let (primary, replica) = roles();
        assert_well(primary, replica);
        primary.client().run(begin);
        assert_stopped(primary, replica, cause, remedy);
        primary.client().run(end);
    };
    for cause in causes() {
        match cause.as_str() {
            "full" => during("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", &cause, "Raise maxmemory"),
            "few_replicas" => {
                for (count, remedy) in
                    [(3, "lower min-replicas-to-write"), (2_345_678, "repeat its migrate command")]
                {
                    during(
                        &format!("CONFIG SET min-slaves-to-write {count}"),
                        "CONFIG SET min-slaves-to-write auto",
                        &cause,
                        remedy,
                    );
                }
            }
            "writes_paused" => {
                during("CLIENT PAUSE 600000 WRITE", "CLIENT UNPAUSE", &cause, "CLIENT UNPAUSE")
            }
            "disk_refuses" => fail_saves(),
            "loading" => load_slowly(),
            "read_only" => follow_nobody(&cause, &[]),
            "stale" => {
                follow_nobody(&cause, &[("replica-read-only", "no"), ("replica-serve-stale-data", "no")])
            }
            "unled" => {
                let (primary, _) = roles();
                all.others().iter().for_each(|node| node.signal("STOP"));
                until("the lost lease is published", || {
                    primary.field("server", "redoubt_write_cause") == cause
                });
                assert!(primary.client().line("SET k v").text().starts_with("CLUSTERDOWN"));
                assert!(page(primary, "/metrics").contains("It has no lease"));
                all.nodes.iter().for_each(|node| node.signal("CONT"));
            }
            "paused" => pause_a_shard(),
            // The handover may still happen after its case, so that comes last.
            "handover" => {}
            // Only a standby has this condition, and `read_only` comes first there.
            "partial" => {}
            cause => assert!(OF_ONE_CLIENT.contains(&cause), "the rule for {cause} needs a case here"),
        }
    }
    let (primary, replica) = roles();
    assert_well(primary, replica);
    hold_handover(primary, replica);
}

#[test]
fn a_loss_of_data_is_reported_by_every_node_until_it_is_acknowledged() {
    let mut all = TestDeployment::start(3, &[HTTP, ("appendonly", "no")]);
    assert_eq!(field(&all.nodes[0], "ha", "ha_recent_loss"), "0");
    all.nodes[0].client().run("SET k v");
    all.nodes.iter_mut().for_each(TestNode::kill);
    all.nodes.iter_mut().for_each(TestNode::start);
    let replica = (all.wait_ready() + 1) % 3;
    assert!(all.nodes[0].client().run("GET k").is_nil());
    all.nodes[replica].kill();
    all.nodes[replica].start();
    all.wait_ready();
    for node in &all.nodes {
        await_status(node, 2, "writes may have been lost");
        until("the page warns", || page(node, "/").contains("writes may have been lost"));
        assert!(page(node, "/metrics").contains("\nredoubt_ha_recent_loss 1\n"));
    }
    all.nodes[0].client().run("CONFIG SET ha-last-loss-time 0");
    await_status(&all.nodes[1], 0, "All is well");
}

#[test]
fn a_restart_from_complete_files_is_no_loss_and_a_failover_with_local_acks_may_be_one() {
    let mut all = TestDeployment::start(3, &[("appendonly", "yes"), ("appendfsync", "always")]);
    all.nodes.iter_mut().for_each(TestNode::kill);
    all.nodes.iter_mut().for_each(TestNode::start);
    all.wait_ready();
    await_status(&all.nodes[0], 0, "All is well");
    all.nodes[0].client().run("CONFIG SET ha-acks local");
    all.kill_primary();
    await_status(&all.nodes[0], 2, "writes may have been lost");
}

#[test]
fn builds_are_told_apart_and_a_released_primary_gives_its_verdict() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(3, &[HTTP]);
    all.nodes[0].set("replica-priority", "0");
    all.nodes[0].start();
    all.nodes[1..].iter_mut().for_each(|node| node.start_program(&released));
    all.wait_ready();
    let (own, build) = (&all.nodes[0], field(&all.nodes[0], "server", "redis_build_id"));
    assert!(build.len() == 16 && u64::from_str_radix(&build, 16).is_ok(), "{build}");
    assert_eq!(await_status(own, 0, "All is well").matches(&build).count(), 1);
    own.client().run("CONFIG SET maxmemory 1");
    await_status(own, 1, "refuses writes: OOM");
}

#[test]
fn a_background_job_is_reported_for_as_long_as_it_fails() {
    let server = single(&[("appendonly", "yes")]);
    let (snapshots, folder, aside) =
        (server.dir.join("snapshots"), server.dir.join("appendonlydir"), server.dir.join("aside"));
    let is_failed =
        |job: &str| page(&server, "/metrics").contains(&format!("redoubt_job_failed{{task=\"{job}\"}} 1"));
    std::fs::write(&snapshots, "").unwrap();
    server.client().run("CONFIG SET snapshot-every 1");
    await_status(&server, 2, "snapshot-every are not kept");
    assert!(is_failed("snapshots") && !is_failed("rewrite"));
    std::fs::remove_file(&snapshots).unwrap();
    assert_well(&server, &server);

    server.client().run("CONFIG SET snapshot-every 0");
    std::fs::rename(&folder, &aside).and_then(|()| std::fs::write(&folder, "")).unwrap();
    until("a rewrite fails", || {
        server.client().line("BGREWRITEAOF");
        is_failed("rewrite")
    });
    assert!(status(&server).1.contains("cannot be rewritten"));
}
