//! Much data: what a node has it does not copy again, and nobody waits for what has to be copied.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::heavy::{HeavyLoad, value};
use redoubt_e2e::scenario::under_load;
use redoubt_e2e::{E2eDeployment, E2eOptions, LoadOptions};
use redoubt_tests::TestClient;
use redoubt_tests::TestReply;
use std::time::Duration;

const MEGABYTE: usize = 1 << 20;
/// For a call with much data, on a machine that does other things too.
const LONG: Duration = Duration::from_secs(60);

fn ask(deployment: &E2eDeployment, node: usize, words: &[&[u8]]) -> TestReply {
    let mut link = TestClient::connect_within(deployment.nodes[node].address(), LONG).expect("it accepts");
    link.call_within(words, LONG).expect("it answers")
}

/// So many keys with a megabyte each.
fn fill(deployment: &E2eDeployment, keys: usize) {
    let (primary, value) = (deployment.primary().expect("a primary"), value(MEGABYTE));
    for key in 0..keys {
        let reply = ask(deployment, primary, &[b"SET", format!("data:{key}").as_bytes(), &value]);
        assert!(!reply.is_error(), "{reply}");
    }
}

/// Number of times that a node had to copy everything.
fn copies(deployment: &E2eDeployment, node: usize) -> usize {
    deployment.nodes[node].log().matches("Full resync from").count()
}

/// More is on its way than the backlog holds when the primary goes, one way or another, and again before the last one has
/// long been back.
#[test]
fn a_replica_goes_on_from_where_it_is() {
    let options = E2eOptions::default().with("repl-backlog-size", "16kb");
    under_load(&options, &LoadOptions::default(), |deployment, load| {
        fill(deployment, 60);
        let heavy = HeavyLoad::start(&deployment.addresses(), 4, MEGABYTE);
        for planned in [false, true, false] {
            heavy.wait_acked(20, PATIENCE).expect("large values are written");
            let primary = deployment.primary().expect("a primary");
            let before: Vec<usize> = (0..3).map(|node| copies(deployment, node)).collect();
            if planned {
                deployment.nodes[primary].signal("TERM");
                deployment.nodes[primary].wait_exit(PATIENCE).expect("it ends");
            } else {
                deployment.nodes[primary].kill();
            }
            deployment.wait_other_primary(primary).expect("another leads");
            load.wait_acked(100, PATIENCE).expect("writes go on");
            for node in (0..3).filter(|node| *node != primary) {
                assert_eq!(copies(deployment, node), before[node], "{}", deployment.state());
            }
            // It has nothing, and gets in sync while all go on writing.
            deployment.start_node(primary);
            deployment.wait_ready().expect("it copies the data");
        }
        drop(heavy);
        // A single value that takes long is no failure of anybody.
        let epoch = deployment.facts(0).expect("facts").epoch();
        let reply = ask(deployment, 0, &[b"SET", b"large", &value(32 * MEGABYTE)]);
        assert!(!reply.is_error(), "{reply}");
        assert_eq!(deployment.facts(0).expect("facts").epoch(), epoch, "{}", deployment.state());
        ask(deployment, 0, &[b"UNLINK", b"large"]);
    });
}

/// Two of three nodes only hold copies (`replica-priority 0`). What only they have goes to the one that may lead.
#[test]
fn nodes_that_may_not_lead_hand_their_data_on() {
    let mut deployment = E2eDeployment::prepare(&E2eOptions::default()).expect("loopback");
    for node in 0..3 {
        if node > 0 {
            deployment.nodes[node].set("replica-priority", "0");
        }
        deployment.start_node(node);
    }
    let the_first_leads = |deployment: &mut E2eDeployment| {
        deployment
            .until("node 0 leads again", PATIENCE, |all| all.primary().filter(|node| *node == 0))
            .expect("it can");
        assert_eq!(deployment.wait_ready().expect("all in sync"), 0);
    };
    for planned in [true, false] {
        the_first_leads(&mut deployment);
        assert!(!ask(&deployment, 1, &[b"INCR", b"n"]).is_error());
        if planned {
            deployment.nodes[0].signal("TERM");
            deployment.nodes[0].wait_exit(PATIENCE).expect("it ends");
        } else {
            deployment.nodes[0].kill();
        }
        deployment.start_node(0);
    }
    the_first_leads(&mut deployment);
    assert_eq!(ask(&deployment, 2, &[b"GET", b"n"]), TestReply::Bulk(b"2".to_vec()), "nothing was on a disk");
}

/// The data are in the memory of one node. Who stops it after the others have begun to copy them loses nothing.
#[test]
fn the_last_copy_waits_until_there_is_another() {
    let mut deployment = E2eDeployment::start(&E2eOptions::default()).expect("it starts").expect("loopback");
    fill(&deployment, 60);
    let primary = deployment.primary().expect("a primary");
    let others: Vec<usize> = (0..3).filter(|node| *node != primary).collect();
    others.iter().for_each(|node| deployment.nodes[*node].kill());
    others.iter().for_each(|node| deployment.start_node(*node));
    deployment
        .until("they are there again", PATIENCE, |all| {
            let members = all.facts(primary)?.members();
            others.iter().all(|node| all.facts(*node).is_some()).then_some(())?;
            (members.len() == 3 && all.facts(primary)?.is_serving()).then_some(())
        })
        .expect("a majority again");
    deployment.nodes[primary].signal("TERM");
    deployment.nodes[primary].wait_exit(LONG).expect("it ends");
    let next = deployment.wait_other_primary(primary).expect("another leads");
    assert_eq!(ask(&deployment, next, &[b"STRLEN", b"data:59"]), TestReply::Int(MEGABYTE as i64));
}

/// A value that takes longer to copy than writes wait for a replica is no failure of anybody, whatever command brings it. Others go on
/// writing small ones.
#[test]
fn a_large_value_is_no_failure() {
    const BYTES: usize = 200 * MEGABYTE;
    under_load(&E2eOptions::default().durable(), &LoadOptions::default(), |deployment, load| {
        let primary = deployment.primary().expect("a primary");
        let epoch = deployment.facts(primary).expect("facts").epoch();
        let (text, size) = (value(BYTES), BYTES.to_string());
        let script: &[u8] =
            b"redis.call('SET', KEYS[1], string.rep('x', ARGV[1])) return redis.call('GET', KEYS[1])";
        let bring = |words: &[&[u8]]| {
            let (command, reply) = (String::from_utf8_lossy(words[0]), ask(deployment, primary, words));
            assert!(!reply.is_error(), "{command}: {reply}");
            load.wait_acked(20, PATIENCE).expect("small writes go on");
            assert_eq!(
                deployment.facts(primary).expect("facts").epoch(),
                epoch,
                "{command}: {}",
                deployment.state()
            );
        };
        bring(&[b"SET", b"large:source", &text]);
        for command in redoubt_effort::sample_of(["APPEND", "RESTORE", "EVAL"], 1) {
            match command {
                "APPEND" => bring(&[b"APPEND", b"large:other", &text]),
                "RESTORE" => match ask(deployment, primary, &[b"DUMP", b"large:source"]) {
                    TestReply::Bulk(dump) => bring(&[b"RESTORE", b"large:other", b"0", &dump]),
                    _ => panic!("the value is there: {}", deployment.state()),
                },
                _ => bring(&[b"EVAL", script, b"1", b"large:other", size.as_bytes()]),
            }
            ask(deployment, primary, &[b"UNLINK", b"large:other"]);
        }
        ask(deployment, primary, &[b"UNLINK", b"large:source"]);
    });
}
