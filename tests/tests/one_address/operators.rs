//! The commands of an operator, who reaches one node while applications use the others.

use super::{KEYS, cluster};
use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::wait::{info_field, until};
use redoubt_tests::{TestClient, TestReply};

#[test]
fn a_pause_holds_the_writes_through_every_node_also_after_a_failover() {
    // This needs no setting.
    let mut all = TestDeployment::start(3, &ONE_SERVER[..1]);
    let (mut operator, mut writer) = (all.others()[0].service(), all.others()[1].service());
    operator.run("MULTI");
    operator.run("CLIENT PAUSE 60000 WRITE");
    assert!(operator.run("EXEC").list()[0].is_error());
    assert!(operator.line("CLIENT PAUSE -1").text().starts_with("ERR timeout is negative"));
    operator.run("CLIENT PAUSE 60000 WRITE");
    all.kill_primary();
    let primary = &all.nodes[all.primary()];
    writer.send(&["INCR", "n"]).unwrap();
    until("the write is held", || info_field(&mut primary.client(), "clients", "blocked_clients") == "1");
    assert!(operator.run("GET n").is_nil());
    operator.run("CLIENT UNPAUSE");
    assert_eq!(writer.read().unwrap().int(), 1);
}

fn check_operator(all: &TestDeployment) {
    let (mut operator, mut monitor) = (all.nodes[1].service(), all.nodes[1].service());
    operator.run_all(&[
        "CONFIG SET slowlog-log-slower-than 0",
        "ACL SETUSER app on nopass ~* +@all -incr",
        "CONFIG RESETSTAT",
    ]);
    monitor.run("MONITOR");
    for (node, key) in all.nodes.iter().zip(KEYS.into_iter().cycle()) {
        let mut application = node.service();
        application.run_all(&["HELLO 2 AUTH app any SETNAME shop"]);
        let address = application.stream().local_addr().unwrap().to_string();
        operator.run_all(&["SLOWLOG RESET", "ACL LOG RESET"]);
        application.run_all(&[&format!("SET {key} 1"), &format!("STRLEN {key}")]);
        assert!(application.line(&format!("INCR {key}")).text().starts_with("NOPERM"));
        for call in [format!("\"SET\" \"{key}\" \"1\""), format!("\"STRLEN\" \"{key}\"")] {
            let line = next_call(&mut monitor);
            assert!(line.ends_with(&format!("[0 {address}] {call}")), "{line}");
        }
        let slow = operator.run("SLOWLOG GET -1").list();
        let names = Vec::from_iter(slow.iter().map(|entry| entry.list()[3].list()[0].text()));
        assert_eq!(names, ["STRLEN", "SET", "ACL", "SLOWLOG"]);
        assert_eq!(slow[0].list()[4..], [address.as_str(), "shop"].map(|text| TestReply::Bulk(text.into())));
        let denied = operator.run("ACL LOG").list();
        assert!(
            denied.len() == 1
                && denied[0].get("client-info").unwrap().text().contains(&format!("addr={address} "))
        );
        application.send(&["BLPOP", "jobs", "0"]).unwrap();
        until("it is blocked", || info_field(&mut operator, "clients", "blocked_clients") == "1");
        assert_eq!(operator.run("CLIENT KILL USER app").int(), 1);
        application.expect_close();
        until("it has gone", || info_field(&mut operator, "clients", "blocked_clients") == "0");
    }
    assert!(
        info_field(&mut operator, "commandstats", "cmdstat_set")
            .starts_with(&format!("calls={},", all.nodes.len()))
    );
    let histogram = operator.run("LATENCY HISTOGRAM set");
    assert_eq!(histogram.get("set").unwrap().get("calls").unwrap().int(), all.nodes.len() as i64);
    until("only these two are connected", || {
        info_field(&mut operator, "clients", "connected_clients") == "2"
    });
}

/// Returns the next line of MONITOR that shows a SET or a STRLEN.
fn next_call(monitor: &mut TestClient) -> String {
    let mut lines = std::iter::repeat_with(|| monitor.read().unwrap().text());
    lines.find(|line| line.contains("] \"SET\"") || line.contains("] \"STRLEN\"")).unwrap()
}

#[test]
fn an_operator_sees_the_applications_of_three_nodes() {
    check_operator(&TestDeployment::start(3, ONE_SERVER));
}

#[test]
fn an_operator_sees_the_applications_of_a_cluster() {
    check_operator(&cluster(&[]));
}
