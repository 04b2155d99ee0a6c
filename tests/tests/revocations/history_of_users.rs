//! The agreed state forgets the users that have come and gone, and no node brings them back.

use super::{UserSource, expect_logins, field, restart, run, wait_ready};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

fn peak_kilobytes(node: &TestNode) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

fn wait_format(all: &TestDeployment, format: &str) {
    let has_it = |node: &TestNode| field(node, "ha_control_format").as_deref() == Some(format);
    until(&format!("the nodes use format {format}"), || all.nodes.iter().all(has_it));
}

#[test]
fn a_start_replays_the_changes_of_users_in_little_memory_and_brings_none_back() {
    let mut all = UserSource::AclFile.start(3, "user app on >first\n");
    wait_format(&all, "4");
    run(&all.nodes[0], "ACL SETUSER saved on >secret");
    run(&all.nodes[2], "ACL SAVE");
    all.nodes[2].stop();
    run(&all.nodes[0], "ACL DELUSER saved app");
    // A copy of these users for each entry would take some hundred megabytes.
    let long = "k".repeat(4000);
    std::thread::scope(|scope| {
        for (own, node) in [&all.nodes[0]; 10].into_iter().enumerate() {
            let long = &long;
            scope.spawn(move || {
                for number in 0..15 {
                    run(node, &format!("ACL SETUSER lasting{own}-{number} ~{long}"));
                    run(node, &format!("ACL SETUSER brief{own}-{number} on >secret"));
                    run(node, &format!("ACL DELUSER brief{own}-{number}"));
                }
            });
        }
    });
    let before = peak_kilobytes(&all.nodes[1]);
    restart(&mut all.nodes[1]);
    all.nodes[2].start();
    wait_ready(&all);
    for node in &all.nodes[1..] {
        assert!(peak_kilobytes(node) < before + 30_000, "{} kB after {before} kB", peak_kilobytes(node));
        let users = run(node, "ACL USERS");
        assert!(users.contains("lasting9-14") && !users.contains("brief"), "{users}");
    }
    expect_logins(&all.nodes, &[], &["saved secret", "app first"]);
}

/// Counts up through any node until `is_over`. Returns the acknowledged calls, and those without an answer.
fn count_up(nodes: &[std::net::SocketAddr], is_over: &AtomicBool) -> (i64, i64) {
    let (mut acknowledged, mut unknown) = (0, 0);
    for address in nodes.iter().cycle().take_while(|_| !is_over.load(Relaxed)) {
        let Ok(mut client) = redoubt_tests::TestClient::connect(*address) else { continue };
        if client.try_call(&["AUTH", "admin", "x"]).is_ok_and(|reply| !reply.is_error()) {
            match client.try_call(&["INCR", "count"]) {
                Ok(reply) if !reply.is_error() => acknowledged += 1,
                Ok(reply) if reply.text().starts_with("READONLY") => {}
                _ => unknown += 1,
            }
        }
    }
    (acknowledged, unknown)
}

#[test]
fn users_and_a_grace_outlast_an_upgrade_its_rollback_and_the_switch() {
    let Some(released) = needs::earlier_release().filter(|released| released.format == 3) else { return };
    let mut all = TestDeployment::new(3, &[]);
    for node in &mut all.nodes {
        UserSource::UsersFile.prepare(node, "user app on >secret\nuser gone on >secret\n");
        std::fs::write(node.dir.join("password"), "first").unwrap();
        node.environment.push(("REDOUBT_PASSWORD_FILE", node.dir.join("password")));
        node.start_program(&released.program);
    }
    wait_ready(&all);
    wait_format(&all, "3");
    run(&all.nodes[0], "ACL DELUSER gone");
    for node in &all.nodes {
        std::fs::write(node.dir.join("edited"), "second").unwrap();
        std::fs::rename(node.dir.join("edited"), node.dir.join("password")).unwrap();
    }
    // Each node of df047ffd has a grace of its own, which ends with its upgrade (docs/upgrading.md).
    let valid = &["first", "second", "app secret"][usize::from(released.is_up_to("df047ffd"))..];
    let check = |all: &TestDeployment| {
        wait_ready(all);
        expect_logins(&all.nodes, valid, &["gone secret"]);
    };
    check(&all);
    let (addresses, is_over) =
        (Vec::from_iter(all.nodes.iter().map(TestNode::address)), AtomicBool::new(false));
    let (acknowledged, unknown) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| count_up(&addresses, &is_over));
        let steps = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            for (number, is_new) in
                [(0, true), (1, true), (0, false), (1, false), (0, true), (1, true), (2, true)]
            {
                wait_format(&all, "3");
                all.nodes[number].stop();
                if is_new {
                    all.nodes[number].start()
                } else {
                    all.nodes[number].start_program(&released.program)
                }
                check(&all);
            }
            wait_format(&all, "4");
            restart(&mut all.nodes[0]);
            check(&all);
        }));
        is_over.store(true, Relaxed);
        steps.map_or_else(|panic| std::panic::resume_unwind(panic), |()| writer.join().unwrap())
    });
    let count = redoubt_tests::wait::until_some("a node reads the count", || {
        let read = |node| {
            super::log_in(node, "admin x")?.try_call(&["GET", "count"]).ok()?.text().parse::<i64>().ok()
        };
        all.nodes.iter().find_map(read)
    });
    assert!(
        acknowledged > 0 && (acknowledged..=acknowledged + unknown).contains(&count),
        "{count} of {acknowledged}"
    );
}
