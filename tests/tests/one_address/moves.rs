//! Watches, events, functions and reads from replicas while slots move.

use super::move_slots;
use crate::cluster_slots::{migrate, while_moving};
use redoubt_tests::client::encode_lines;
use redoubt_tests::deployment::{ONE_SERVER, TestDeployment};
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply};

/// The slot of the tag `b`. That of `c` is in the same shard, and that of `a` in the other.
const SLOT: i64 = 3300;
const OTHER_SLOT: i64 = 15495;

fn two_shards(replicas: u8, options: &[(&str, &str)]) -> TestDeployment {
    TestDeployment::start_cluster(2, replicas, &[ONE_SERVER, options].concat())
}

fn move_slot(cluster: &TestDeployment) {
    assert_eq!(migrate(cluster, (SLOT, SLOT), 1 - cluster.primary_of(SLOT)).as_deref(), Some("success"));
}

/// Tries every order of up to three moves and changes between WATCH and EXEC, through both nodes.
#[test]
fn exec_runs_only_if_no_watched_key_has_changed_in_any_shard() {
    const STEPS: [&str; 3] = ["move", "INCR b", "DEL b"];
    let cluster = two_shards(0, &[]);
    let (home, mut other) = (cluster.primary_of(SLOT), cluster.nodes[0].service());
    let order =
        |length: u32, number: usize| Vec::from_iter((0..length).map(|at| STEPS[number / 3usize.pow(at) % 3]));
    for steps in (0..=3).flat_map(|length| (0..3usize.pow(length)).map(move |number| order(length, number))) {
        other.run("SET b 1");
        let mut clients =
            [cluster.nodes[home].client(), cluster.nodes[home].service(), cluster.nodes[1 - home].service()];
        clients.iter_mut().for_each(|client| client.run_all(&["WATCH b", "WATCH c"]));
        for step in &steps {
            if *step == "move" { move_slot(&cluster) } else { drop(other.run(step)) }
        }
        for client in &mut clients {
            client.run_all(&["MULTI", "GET c"]);
            let has_run = !client.run("EXEC").is_nil();
            // A move alone may cancel it.
            assert!(
                has_run == steps.is_empty() || steps.iter().all(|step| *step == "move") && !steps.is_empty(),
                "{steps:?}"
            );
        }
        if cluster.primary_of(SLOT) != home {
            move_slot(&cluster);
        }
    }
}

#[test]
fn a_key_expires_in_one_shard_only() {
    const KEYS: usize = 1000;
    let cluster = two_shards(0, &[("notify-keyspace-events", "Ex")]);
    let mut client = cluster.nodes[0].service();
    let expired = || cluster.nodes.iter().map(|node| number(node, "stats", "expired_keys")).sum::<i64>();
    let fill = "for i = 1, ARGV[1] do redis.call('SET', KEYS[1] .. i, i, 'PX', 2 * i) end";
    while_moving(&cluster, SLOT, || {
        assert!(client.call(&["EVAL", fill, "1", "{b}", &KEYS.to_string()]).is_nil());
        until("all have expired", || client.run("DBSIZE").int() == 0);
    });
    assert!(expired() <= KEYS as i64, "{} of {KEYS} keys have expired", expired());
}

#[test]
fn a_shard_without_slots_neither_runs_nor_keeps_deleted_functions() {
    let cluster = two_shards(0, &[]);
    let (source, target) = (cluster.primary_of(SLOT), cluster.primary_of(OTHER_SLOT));
    let mut client = cluster.nodes[source].service();
    let release = |client: &mut TestClient, name: &str| {
        let code =
            format!("#!lua name={name}\nredis.register_function('version', function() return '{name}' end)");
        client.run("FUNCTION FLUSH");
        assert_eq!(client.call(&["FUNCTION", "LOAD", &code]).text(), name);
    };
    release(&mut client, "old");
    move_slots(&cluster, cluster.range_of(SLOT), OTHER_SLOT);
    release(&mut client, "new");
    let sha = client.call(&["SCRIPT", "LOAD", "return 7"]).text();
    assert_eq!(client.run("FCALL version 0").text(), "new");
    assert_eq!(client.run(&format!("EVALSHA {sha} 0")).int(), 7);
    assert_eq!(client.run("FUNCTION LIST"), cluster.nodes[target].client().run("FUNCTION LIST"));
    move_slot(&cluster);
    assert_eq!(client.run("FCALL version 1 b").text(), "new");
    assert_eq!(client.run("FUNCTION LIST"), cluster.nodes[target].client().run("FUNCTION LIST"));
}

#[test]
fn a_replica_that_was_held_up_during_a_move_shows_all_of_the_slot_or_nothing() {
    let cluster = two_shards(1, &[("ha-replica-timeout", "1000")]);
    let fill = "for i = 1, 4000 do redis.call('SET', KEYS[1] .. i, string.rep('x', 500)) end";
    assert!(cluster.nodes[0].service().call(&["EVAL", fill, "1", "{b}"]).is_nil());
    let exists =
        format!("EXISTS {}", Vec::from_iter((1..=100).map(|key| format!("{{b}}{}", key * 40))).join(" "));
    // The slot goes there and back, so that this is the replica of its target and then that of its source.
    let (replica, own) = (&cluster.nodes[cluster.replica_of(OTHER_SLOT)], cluster.primary_of(OTHER_SLOT));
    for (target, is_own) in [(own, true), (cluster.primary_of(SLOT), false)] {
        let mut reader = replica.client();
        reader.run("READONLY");
        replica.signal("STOP");
        until("writes go on without it", || number(&cluster.nodes[own], "ha", "ha_in_sync") == 1);
        until("the slot has moved", || migrate(&cluster, (SLOT, SLOT), target).as_deref() == Some("success"));
        let keys = |node: usize| cluster.nodes[node].field("keyspace", "db0");
        until("the source has removed it", || is_own || keys(own).is_empty());
        replica.signal("CONT");
        until("the replica has caught up", || {
            reader.send_raw(&encode_lines(&[exists.as_str(); 50])).unwrap();
            for reply in (0..50).map(|_| reader.read().unwrap()) {
                assert!(reply.is_error() || reply == TestReply::Int(100), "{reply} of 100 keys exist");
            }
            number(&cluster.nodes[own], "ha", "ha_in_sync") == 2
        });
        until("it answers for its slots only", || reader.line(&exists).is_error() != is_own);
    }
}

#[test]
fn a_shard_whose_last_node_has_joined_another_is_no_source_of_messages() {
    const MESSAGES: i64 = 200;
    let cluster = TestDeployment::start_cluster(3, 0, ONE_SERVER);
    let [publisher, listener, leaver] =
        [SLOT, 8000, OTHER_SLOT].map(|slot| &cluster.nodes[cluster.primary_of(slot)]);
    move_slots(&cluster, cluster.range_of(OTHER_SLOT), SLOT);
    let replicate = format!("CLUSTER REPLICATE {}", publisher.client().run("CLUSTER MYID").text());
    until("the node has changed its shard", || !leaver.client().line(&replicate).is_error());
    until("it is in sync", || number(publisher, "ha", "ha_in_sync") == 2);
    let (mut subscriber, mut client) = (listener.service(), publisher.service());
    subscriber.run("SSUBSCRIBE b");
    for message in 0..MESSAGES {
        client.run(&format!("SPUBLISH b {message}"));
        assert_eq!(subscriber.read().unwrap().list()[2].text(), message.to_string());
    }
}
