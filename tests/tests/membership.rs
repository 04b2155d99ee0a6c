//! The right nodes in the right places: foreign nodes, copied folders, zones, clocks and scripts that do not end.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;
use std::process::Command;

fn await_log(node: &TestNode, text: &str) {
    until(text, || node.log().contains(text));
}

fn value(node: &TestNode) -> String {
    node.client().line("GET k").text()
}

#[test]
fn an_empty_node_joins_only_the_deployment_that_its_settings_mean() {
    let mut all = TestDeployment::start(3, &[("ha-name", "shop"), ("ha-identity", "shop")]);
    all.nodes[2].stop();
    all.nodes[2].empty();
    for setting in ["ha-name", "ha-identity"] {
        let (node, refusal) = (&mut all.nodes[2], "their settings mean different deployments");
        let before = node.log().matches(refusal).count();
        node.set(setting, "bank");
        node.start();
        until("both members refuse it", || node.log().matches(refusal).count() >= before + 2);
        assert_eq!(node.field("ha", "ha_cluster_id"), "");
        node.kill();
        node.set(setting, "shop");
        await_log(&all.nodes[0], refusal);
    }
    all.nodes[2].start();
    until("it joins", || all.nodes[2].field("ha", "ha_ready") == "1");
}

/// Returns a running deployment with the key `k`, and one that is not started, on copies of its folders.
fn copied(options: &[(&str, &str)]) -> (TestDeployment, TestDeployment) {
    let options = [options, &[("appendonly", "yes"), ("appendfsync", "always")]].concat();
    let (original, copy) = (TestDeployment::start(3, &options), TestDeployment::new(3, &options));
    original.nodes[0].client().run("SET k original");
    original.nodes.iter().for_each(|node| node.signal("STOP"));
    for (from, to) in original.nodes.iter().zip(&copy.nodes) {
        assert!(
            Command::new("cp").arg("-R").arg(from.dir.join(".")).arg(&to.dir).status().unwrap().success()
        );
    }
    original.nodes.iter().for_each(|node| node.signal("CONT"));
    original.settle();
    (original, copy)
}

fn assert_apart(original: &TestDeployment, copy: &mut TestDeployment) {
    for before in ["original", "copy"] {
        copy.nodes.iter_mut().for_each(TestNode::start);
        copy.settle();
        assert_eq!(value(&copy.nodes[0]), before);
        copy.nodes[0].client().run("SET k copy");
        assert_ne!(
            copy.nodes[0].field("ha", "ha_cluster_id"),
            original.nodes[0].field("ha", "ha_cluster_id")
        );
        original.settle();
        assert_eq!(value(&original.nodes[0]), "original");
        copy.nodes.iter_mut().for_each(TestNode::kill);
    }
}

#[test]
fn copied_folders_do_not_start_until_they_are_forked() {
    let (mut original, mut copy) = copied(&[]);
    for (node, other) in copy.nodes.iter_mut().zip(&original.nodes) {
        node.set("requirepass", "another");
        node.start();
        until("the copy gives up", || node.has_ended());
        await_log(node, "this folder is a copy");
        await_log(other, "two nodes run from copies of one folder");
        node.unset("requirepass");
    }
    original.nodes[0].stop();
    copy.nodes[0].start();
    until("it gives up while its original is down", || copy.nodes[0].has_ended());
    original.nodes[0].start();
    copy.nodes.iter_mut().for_each(|node| node.set("ha-fork", "staging"));
    assert_apart(&original, &mut copy);
}

#[test]
fn copied_folders_with_another_identity_are_another_deployment() {
    let (original, mut copy) = copied(&[("ha-identity", "production")]);
    copy.nodes.iter_mut().for_each(|node| node.set("ha-identity", "staging"));
    assert_apart(&original, &mut copy);
}

#[test]
fn a_frozen_node_returns_when_the_copy_that_took_its_place_has_gone() {
    let (original, mut copy) = copied(&[]);
    let (primary, replica) = (&original.nodes[original.primary()], (original.primary() + 1) % 3);
    original.nodes[replica].signal("STOP");
    copy.nodes[replica].start();
    until("the copy has its place", || copy.nodes[replica].field("ha", "ha_ready") == "1");
    original.nodes[replica].signal("CONT");
    await_log(&original.nodes[replica], "two nodes run from copies of one folder");
    primary.client().run("SET k later");
    copy.nodes[replica].kill();
    let line = format!("address={},role=replica,in_sync=1", original.nodes[replica].address());
    until("it is back", || primary.client().line("INFO ha").text().contains(&line));
    assert_eq!(value(&original.nodes[replica]), "later");
}

fn in_zones(zones: &str, shards: &str) -> TestDeployment {
    let options = [
        ("cluster-enabled", "yes"),
        ("cluster-shards", shards),
        ("ha-route", "forward"),
        ("appendonly", "yes"),
        ("io-threads", "1"),
    ];
    let mut all = TestDeployment::new(zones.len() as u8, &options);
    all.nodes.iter_mut().zip(zones.chars()).for_each(|(node, zone)| node.set("ha-zone", &zone.to_string()));
    all
}

fn await_spread(all: &TestDeployment) {
    for name in ["ha_ready", "ha_survives_zone_loss"] {
        until(name, || all.nodes.iter().all(|node| node.field("ha", name) == "1"));
    }
}

/// Checks that keys of all shards have the number of the last round, and gives them that of this one.
fn write_round(node: &TestNode, round: usize) {
    for key in 0..40 {
        let before = std::cell::RefCell::new(None);
        until("the key is read", || {
            *before.borrow_mut() = node
                .ask(&format!("INCRBY k{key} 0"))
                .filter(|reply| matches!(reply, redoubt_tests::TestReply::Int(_)));
            before.borrow().is_some()
        });
        assert_eq!(before.take().unwrap().int(), round as i64, "k{key}");
        until("the key is written", || {
            node.ask(&format!("SET k{key} {}", round + 1))
                .is_some_and(|reply| reply.to_string().contains("OK"))
        });
    }
}

#[test]
fn each_zone_is_lost_and_restored_twice() {
    let mut all = in_zones("abcabcabc", "4");
    all.nodes.iter_mut().for_each(TestNode::start);
    for round in 0..6 {
        await_spread(&all);
        let (lost, asked) = (round % 3, (round + 1) % 3);
        write_round(&all.nodes[asked], 2 * round);
        all.nodes[lost..].iter_mut().step_by(3).for_each(TestNode::kill);
        write_round(&all.nodes[asked], 2 * round + 1);
        assert_eq!(all.nodes[asked].field("ha", "ha_survives_zone_loss"), "0");
        let has_dead_voter = || {
            all.nodes[asked]
                .client()
                .line("INFO ha")
                .text()
                .lines()
                .any(|line| line.contains("voter=1") && line.contains("down=1"))
        };
        until("the first outage has cost the zone its votes", || round > 0 || !has_dead_voter());
        all.nodes[lost..].iter_mut().step_by(3).for_each(TestNode::start);
    }
}

#[test]
fn shards_that_each_sit_in_one_zone_exchange_replicas_through_a_spare() {
    let mut all = in_zones("aaaaaaa", "3");
    all.nodes.iter_mut().for_each(TestNode::start);
    all.wait_cluster();
    write_round(&all.nodes[0], 0);
    for node in &mut all.nodes {
        let shard = node.client().line("CLUSTER MYSHARDID").text();
        node.stop();
        node.set("ha-zone", &shard);
        node.start();
        until("it is back", || node.field("ha", "ha_ready") == "1");
    }
    until("the moves begin", || all.nodes.iter().any(|node| node.log().contains("For a better spread")));
    await_spread(&all);
    write_round(&all.nodes[0], 1);
}

#[test]
fn a_primary_with_an_endless_script_is_replaced_and_returns_without_its_writes() {
    let all = TestDeployment::start(3, &[("ha-script-timeout", "0"), ("appendonly", "yes")]);
    for way in ["SENTINEL FAILOVER mymaster", "CLUSTER FAILOVER FORCE", "CONFIG SET ha-script-timeout 500"] {
        let (old, replica, is_forced) = (&all.nodes[all.primary()], all.other(), !way.starts_with("CONFIG"));
        let mut looping = old.client();
        looping.run_all(&["SET k acknowledged", if is_forced { "PING" } else { way }]);
        let script = "redis.call('SET', KEYS[1], 'half') redis.log(redis.LOG_WARNING, ARGV[1] .. '!') while true do pcall(type, 1) end";
        looping.send(&["EVAL", script, "1", "k", way]).unwrap();
        await_log(old, &format!("{way}!"));
        replica.client().run(if is_forced { way } else { "PING" });
        assert!(
            !way.ends_with("FORCE") || replica.field("ha", "ha_primary") == replica.field("ha", "ha_node_id")
        );
        for node in &all.nodes {
            until("the former primary follows", || old.field("replication", "master_link_status") == "up");
            all.settle();
            let mut local = node.client();
            local.run("READONLY");
            assert_eq!(local.line("GET k").text(), "acknowledged", "{way}");
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_with_a_wrong_clock_leads_only_if_no_other_can() {
    let mut all = TestDeployment::new(3, &[]);
    let library = all.nodes[2].dir.join("ahead.so");
    let mut compile = Command::new("cc");
    assert!(
        compile
            .args(["-shared", "-fPIC", "src/clock_ahead.c", "-o"])
            .arg(&library)
            .status()
            .unwrap()
            .success()
    );
    all.nodes[2].environment.push(("LD_PRELOAD", library));
    all.nodes[2].set("replica-priority", "1");
    all.nodes.iter_mut().for_each(TestNode::start);
    all.nodes.iter().for_each(|node| await_log(node, "is far from those of the majority"));
    until("it does not lead", || all.nodes[2].field("ha", "ha_role") == "replica");
    all.settle();
    assert_eq!(
        Vec::from_iter(all.nodes.iter().map(|node| node.field("ha", "ha_clock_wrong"))),
        ["0", "0", "1"]
    );
    let (first, mut client) = (all.primary(), all.nodes[2].client());
    client.run("SET k v EX 1800");
    assert!(
        client.line(&format!("FAILOVER TO {} 6379", all.nodes[2].ip)).to_string().contains("clock is wrong")
    );
    all.nodes[first].kill();
    until("the other takes over", || all.nodes[1 - first].field("ha", "ha_serving") == "1");
    assert_eq!(value(&all.nodes[1 - first]), "v");
    all.nodes[first].set("replica-priority", "0");
    all.nodes[first].start();
    all.settle();
    all.nodes[1 - first].kill();
    until("it is the only one that may lead", || all.nodes[2].field("ha", "ha_serving") == "1");
}
