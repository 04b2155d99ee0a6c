//! The agreed state forgets the users that have come and gone, and no node brings them back.

use super::{UserSource, expect_logins, restart, run, wait_ready};
use redoubt_tests::node::TestNode;

fn peak_kilobytes(node: &TestNode) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
fn a_start_replays_the_changes_of_users_in_little_memory_and_brings_none_back() {
    let mut all = UserSource::AclFile.start(3, "user app on >first\n");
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
