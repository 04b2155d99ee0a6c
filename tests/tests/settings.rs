//! Settings whose effect is seen from outside, compared with the reference.

use redoubt_tests::needs;
use redoubt_tests::replication::{follow, wait_link};
use redoubt_tests::server::{ServerKind, TestServer};
use redoubt_tests::wait::{field, until};

fn oom_score(server: &TestServer) -> i64 {
    let text = std::fs::read_to_string(format!("/proc/{}/oom_score_adj", server.pid())).unwrap();
    text.trim().parse().unwrap()
}

/// Sets one setting; the reply as text.
fn set(server: &TestServer, name: &str, value: &str) -> String {
    server.client().call(&["CONFIG", "SET", name, value]).to_string()
}

#[test]
fn the_oom_score_follows_the_setting_and_the_role() {
    if !needs::has(cfg!(target_os = "linux"), "Linux") {
        return;
    }
    let mut replies = Vec::new();
    for kind in [ServerKind::Ours, ServerKind::Redis7] {
        let options = [("oom-score-adj", "relative"), ("oom-score-adj-values", "100 200 300")];
        let Some(server) = TestServer::start(kind, &options) else { return };
        // A child has the score of its parent.
        let before: i64 =
            std::fs::read_to_string("/proc/self/oom_score_adj").unwrap().trim().parse().unwrap();
        let becomes = |score: i64| {
            until(&format!("{}: a score of {score}", kind.name()), || {
                oom_score(&server) == score.clamp(-1000, 1000)
            });
        };
        becomes(before + 100);
        server.client().call(&["REPLICAOF", "127.0.0.1", "1"]);
        becomes(before + 200);
        server.client().call(&["REPLICAOF", "NO", "ONE"]);
        becomes(before + 100);
        let mut said = vec![set(&server, "oom-score-adj", "absolute")];
        becomes(100);
        said.push(set(&server, "oom-score-adj-values", "300 400 500"));
        becomes(300);
        said.push(set(&server, "oom-score-adj", "no"));
        becomes(before);
        replies.push(said);
    }
    assert_eq!(replies[0], replies[1]);
}

#[test]
fn a_replica_connects_from_the_address_it_is_told() {
    let primary = TestServer::ours(&[]);
    for kind in [ServerKind::Ours, ServerKind::Redis7] {
        let Some(replica) = TestServer::start(kind, &[("bind-source-addr", "127.0.0.2")]) else { return };
        follow(&replica, primary.port);
        wait_link(&replica);
        until(&format!("{}: a replica at 127.0.0.2", kind.name()), || {
            primary.field("replication", "slave0").starts_with("ip=127.0.0.2,")
        });
        drop(replica);
        until("the replica is gone", || field(&primary, "replication", "connected_slaves") == "0");
    }
}
