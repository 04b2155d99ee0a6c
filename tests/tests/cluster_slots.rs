//! Slots that move to other shards: by one command, and key by key as tools do it, while clients write and nodes die.

use redoubt_tests::client::encode;
use redoubt_tests::cluster::{CountingClients, cluster_cli, redis_cli};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::random::{state, template::CallWords};
use redoubt_tests::replication::random_calls;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::until;
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Asks for slots to move to another shard, and how that ended.
pub(crate) fn migrate(cluster: &TestDeployment, (first, last): (i64, i64), to: usize) -> Option<String> {
    let source = &cluster.nodes[cluster.try_primary_of(first)?];
    let id = cluster.nodes[to].ask("CLUSTER MYID")?.text();
    let begun = source.ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}"))?;
    if begun != ok() {
        return Some(begun.text());
    }
    let end = Instant::now() + Duration::from_secs(120);
    while Instant::now() < end {
        let newest = source.ask("CLUSTER GETSLOTMIGRATIONS")?.list().first()?.list();
        let field =
            |name: &str| newest.iter().skip_while(|word| word.text() != name).nth(1).map(TestReply::text);
        let state = field("state")?;
        if !["waiting", "moving"].contains(&state.as_str()) {
            return Some(state);
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    panic!("the slots are still on their way");
}

#[test]
fn slots_move_while_clients_write_and_nodes_die() {
    let mut cluster = TestDeployment::start_cluster(2, 1, &[]);
    let filling = SpreadKeys::write(&cluster);
    let counters = CountingClients::start(&cluster);
    let mut rng = fastrand::Rng::with_seed(redoubt_effort::varied(25));
    let mut ends = Vec::new();
    for round in 0..6 {
        // Part of the slots may have stayed behind the last time.
        let source = cluster.primary_of(100);
        let target = cluster.leaders().into_iter().find(|node| *node != source).unwrap();
        let (first, last) = cluster.range_of(100);
        let slots = (first, last.min(4095));
        let victim = [None, Some(source), Some(target)][round / 2 % 3];
        let delay = Duration::from_millis(rng.u64(0..500));
        let end = std::thread::scope(|scope| {
            let moving = scope.spawn(|| migrate(&cluster, slots, target));
            std::thread::sleep(delay);
            if let Some(victim) = victim {
                cluster.nodes[victim].signal("KILL");
            }
            moving.join().unwrap()
        });
        ends.push(end);
        if let Some(victim) = victim {
            cluster.nodes[victim].kill();
            cluster.primary_of(100);
            cluster.nodes[victim].start();
        }
        cluster.wait_cluster();
        filling.check(&cluster);
    }
    assert!(ends.iter().filter(|end| end.as_deref() == Some("success")).count() >= 2, "{ends:?}");
    counters.finish();
}

#[test]
fn redis_cli_reshards_and_rebalances() {
    let Some(_) = redoubt_tests::needs::program("redis-cli") else { return };
    let cluster = TestDeployment::start_apart(4, &[]);

    let at: Vec<String> = cluster.nodes.iter().map(|node| node.address().to_string()).collect();
    let ids: Vec<String> =
        cluster.nodes.iter().map(|node| node.client().line("CLUSTER MYID").text()).collect();
    cluster_cli(&["create", &at[0], &at[1], &at[2], "--cluster-yes"]);
    let filling = SpreadKeys::write(&cluster);
    let counters = CountingClients::start(&cluster);
    let slots =
        ["--cluster-from", &ids[0], "--cluster-to", &ids[2], "--cluster-slots", "100", "--cluster-yes"];
    cluster_cli(&[&["reshard", &at[1]], &slots[..]].concat());
    filling.check(&cluster);
    cluster_cli(&["add-node", &at[3], &at[0]]);
    let weight = format!("{}=0.05", ids[3]);
    cluster_cli(&["rebalance", &at[0], "--cluster-use-empty-masters", "--cluster-weight", &weight]);
    assert!(cluster_cli(&["check", &at[3]]).contains("[OK] All 16384 slots covered"));
    assert_eq!(cluster.leaders().len(), 4, "the new node has slots");
    filling.check(&cluster);
    counters.finish();
}

#[test]
fn a_new_shard_gets_its_share_by_itself() {
    let cluster = TestDeployment::start_apart(3, &[("cluster-auto-rebalance", "yes")]);
    assert_eq!(cluster.nodes[0].client().line("CLUSTER ADDSLOTSRANGE 0 16383"), ok());
    let filling = SpreadKeys::write(&cluster);
    for (node, share) in [(1, 8192), (2, 5461)] {
        let first = cluster.nodes[0].ip;
        assert_eq!(cluster.nodes[node].client().line(&format!("CLUSTER MEET {first} 6379")), ok());
        until("the shards are even", || {
            let counts = cluster.slot_counts();
            counts.len() == node + 1 && counts.iter().all(|count| count.abs_diff(share) <= 1)
        });
        filling.check(&cluster);
    }
}

#[test]
fn whoever_waits_for_a_slot_hears_that_it_has_gone() {
    let cluster = TestDeployment::start_cluster(2, 0, &[]);
    // Slot 3300.
    let (source, target) = (cluster.primary_of(3300), cluster.primary_of(12000));
    let mut waiting = cluster.nodes[source].client();
    waiting.send(&["BLPOP", "b", "0"]).unwrap();
    until("it waits", || cluster.nodes[source].field("clients", "blocked_clients") == "1");
    let mut listening = cluster.nodes[source].client();
    for channel in ["b", "{b}2", "c"] {
        assert_eq!(listening.line(&format!("SSUBSCRIBE {channel}")).list()[0].text(), "ssubscribe");
    }
    assert_eq!(migrate(&cluster, (3300, 3300), target).as_deref(), Some("success"));
    let address = cluster.nodes[target].address();
    assert_eq!(waiting.read().unwrap().text(), format!("MOVED 3300 {address}"));
    assert_eq!(cluster.nodes[source].client().line("GET b").text(), format!("MOVED 3300 {address}"));
    assert_eq!(cluster.nodes[target].client().line("RPUSH b 1"), TestReply::Int(1));
    // Slot 7365 has stayed.
    let mut left = [(); 2].map(|()| listening.read().unwrap().list()[1].text());
    left.sort();
    assert_eq!(left, ["b", "{b}2"]);
    assert_eq!(cluster.nodes[source].client().line("SPUBLISH c x"), TestReply::Int(1));
    assert_eq!(listening.read().unwrap().list()[0].text(), "smessage");
}

/// Keys are removed that are left of moves. Those of a slot that has come are not, whatever becomes of the cluster meanwhile.
#[test]
fn slots_move_while_the_cluster_is_down() {
    let cluster = TestDeployment::start_apart(2, &[("cluster-auto-rebalance", "no")]);
    let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    assert_eq!(one.client().line("CLUSTER ADDSLOTSRANGE 0 16383"), ok());
    assert_eq!(other.client().line(&format!("CLUSTER MEET {} 6379", one.ip)), ok());
    let filling = SpreadKeys::write(&cluster);
    let kept = |node: &TestNode| node.client().line("DBSIZE").int();
    let all = kept(one);
    assert_eq!(one.client().line("CLUSTER DELSLOTS 16383"), ok());
    until("it is down", || other.client().line("CLUSTER INFO").text().contains("cluster_state:fail"));
    assert_eq!(migrate(&cluster, (0, 16382), 1).as_deref(), Some("success"));
    until("the old keys are removed", || kept(one) == 0);
    assert_eq!(kept(other), all);
    assert_eq!(other.client().line("CLUSTER ADDSLOTS 16383"), ok());
    filling.check(&cluster);
}

#[test]
fn a_move_ends_whose_slots_are_taken_away() {
    let cluster = TestDeployment::start_apart(2, &[("cluster-auto-rebalance", "no")]);
    let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    assert_eq!(one.client().line("CLUSTER ADDSLOTSRANGE 0 16383"), ok());
    assert_eq!(other.client().line(&format!("CLUSTER MEET {} 6379", one.ip)), ok());
    let filling = SpreadKeys::write(&cluster);
    let end = std::thread::scope(|scope| {
        let moving = scope.spawn(|| migrate(&cluster, (0, 16383), 1));
        until("some have moved", || cluster.slot_counts().len() == 2);
        assert_eq!(one.client().line("CLUSTER DELSLOTS 16383"), ok());
        let end = moving.join().unwrap();
        assert_eq!(one.client().line("CLUSTER ADDSLOTS 16383"), ok());
        end
    });
    assert_eq!(end.as_deref(), Some("failed"));
    // The other node may hear a moment later that all slots are served again.
    cluster.wait_cluster();
    filling.check(&cluster);
}

/// The second move of the same slots finds them gone, and their keys are those of the new owner.
#[test]
fn slots_that_are_asked_for_twice_move_once() {
    let cluster = TestDeployment::start_cluster(2, 0, &[("cluster-auto-rebalance", "no")]);
    let (source, target) = (cluster.primary_of(0), cluster.primary_of(16383));
    let filling = SpreadKeys::write(&cluster);
    let id = cluster.nodes[target].client().line("CLUSTER MYID").text();
    let mut client = cluster.nodes[source].client();
    let call = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {id}");
    for _ in 0..3 {
        client.send(&call.split(' ').collect::<Vec<_>>()).unwrap();
    }
    let answers = [(); 3].map(|()| client.read().unwrap());
    assert_eq!(answers, [ok(), ok(), ok()]);
    until("all moves are over", || {
        let moves = client.line("CLUSTER GETSLOTMIGRATIONS").list();
        let has = |one: &TestReply, state: &str| {
            one.list().iter().any(|word| *word == TestReply::Bulk(state.into()))
        };
        let count = |state: &str| moves.iter().filter(|one| has(one, state)).count();
        (count("success"), count("failed")) == (1, 2)
    });
    filling.check(&cluster);
}

/// Data from a primary's aborted migration may arrive after it has started a new one, and is stale.
#[test]
fn only_the_last_connection_fills_a_slot() {
    let options = [("cluster-auto-rebalance", "no"), ("enable-debug-command", "yes")];
    let cluster = TestDeployment::start_cluster(2, 0, &options);
    // Slot 3300.
    let (source, target) = (cluster.primary_of(3300), cluster.primary_of(12000));
    let id = cluster.nodes[target].field("ha", "ha_cluster_id");
    let value = {
        let mut client = cluster.nodes[source].client();
        assert_eq!(client.line("SET b old"), ok());
        let TestReply::Bulk(value) = client.line("DUMP b") else { panic!("no value") };
        value
    };
    let begin = |client: &mut TestClient| {
        client.run("DEBUG MARK-INTERNAL-CLIENT");
        let name = format!("{:040x}", client.run("CLIENT ID").int());
        let ask = |shard: u8| {
            format!(
                "REPLCONF redoubt 1 slot-stream {id} {shard} 1 3300 3300 {} 1 {name} 3300-3300",
                1 - shard
            )
        };
        (0..2).any(|shard| client.line(&ask(shard)) == ok())
    };
    let restore = |client: &mut TestClient| client.call(&[&b"RESTORE"[..], b"b", b"0", &value, b"REPLACE"]);
    let [mut first, mut second] = [cluster.nodes[target].client(), cluster.nodes[target].client()];
    assert!(begin(&mut first));
    assert_eq!(restore(&mut first), ok());
    assert!(begin(&mut second));
    assert!(restore(&mut first).is_error() && !begin(&mut first));
    assert_eq!(restore(&mut second), ok());
    drop(second);
    // Nor does it once the slot has come.
    assert_eq!(cluster.nodes[source].client().line("SET b new"), ok());
    assert_eq!(migrate(&cluster, (3300, 3300), target).as_deref(), Some("success"));
    assert!(restore(&mut first).is_error());
    assert_eq!(cluster.nodes[target].client().line("GET b").text(), "new");
}

/// Every acknowledged change survives while its slot moves back and forth, including consumer groups and scripts that
/// change two keys.
#[test]
fn nothing_that_was_acknowledged_is_lost_on_the_way() {
    let cluster = TestDeployment::start_cluster(2, 0, &[("ha-route", "forward")]);
    let mut client = cluster.nodes[0].client();
    let slot = client.line("CLUSTER KEYSLOT {b}").int();
    client.line("XADD {b}s * f v");
    let fills = "for i = 1, 20000 do redis.call('SET', KEYS[1] .. i, string.rep('x', 300)) end";
    client.call(&["EVAL", fills, "1", "{b}"]);
    let ends = AtomicBool::new(false);
    let is_over = || ends.load(Relaxed);
    let (mut groups, mut moves) = (0, 0);
    std::thread::scope(|scope| {
        let counts = scope.spawn(|| {
            let (mut client, mut told) = (cluster.nodes[1].client(), 0);
            let both =
                "redis.call('INCR', KEYS[1]) for i = 1, 20000 do end return redis.call('INCR', KEYS[2])";
            while !is_over() {
                let reply = client.call(&["EVAL", both, "2", "{b}x", "{b}y"]);
                assert!(!reply.is_error(), "{reply}");
                told = reply.int();
            }
            told
        });
        let makes = scope.spawn(|| {
            let (mut client, mut made) = (cluster.nodes[0].client(), 0);
            while !is_over() {
                let reply = client.call(&["XGROUP", "CREATE", "{b}s", &format!("g{made}"), "0"]);
                assert_eq!(reply, ok());
                made += 1;
            }
            made
        });
        for _ in 0..8 {
            let owner = cluster.primary_of(slot);
            moves += usize::from(migrate(&cluster, (slot, slot), 1 - owner).as_deref() == Some("success"));
        }
        ends.store(true, Relaxed);
        groups = makes.join().unwrap();
        let told = counts.join().unwrap();
        assert_eq!(client.line("GET {b}x").text(), told.to_string());
    });
    assert!(moves >= 4, "{moves} moves");
    assert_eq!(client.line("GET {b}x"), client.line("GET {b}y"));
    assert_eq!(client.line("XINFO GROUPS {b}s").list().len(), groups);
}

/// Moves a slot to and fro while this runs. Returns how often it has moved.
pub(crate) fn while_moving(cluster: &TestDeployment, slot: i64, work: impl FnOnce()) -> usize {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let moves = scope.spawn(|| {
            let mut moves = 0;
            while !is_over.load(Relaxed) {
                let end = migrate(cluster, (slot, slot), 1 - cluster.primary_of(slot));
                assert_eq!(end.as_deref(), Some("success"));
                moves += 1;
            }
            moves
        });
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        is_over.store(true, Relaxed);
        let moves = moves.join().unwrap();
        outcome.unwrap();
        moves
    })
}

/// Calls on keys of one slot that mean the same at any time, and some on long values.
fn calls_on_a_slot(count: usize) -> Vec<CallWords> {
    let apart = ["MULTI", "EXEC", "DISCARD", "WATCH", "UNWATCH", "MOVE"];
    let on_long = [
        "LMOVE {b}l {b}m LEFT RIGHT",
        "RPOPLPUSH {b}m {b}l",
        "RENAME {b}l {b}o",
        "RENAME {b}o {b}l",
        "COPY {b}m {b}a REPLACE",
    ];
    let mut calls = Vec::new();
    for (number, mut call) in random_calls(true, count).into_iter().enumerate() {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        // SORT reads no other keys in a cluster.
        let reads_others = is(&call[0], "SORT") && call.iter().any(|word| is(word, "BY") || is(word, "GET"));
        if reads_others || apart.iter().any(|name| is(&call[0], name)) {
            continue;
        }
        for word in &mut call[1..] {
            match &word[..] {
                b"a" | b"b" | b"c" | b"d" => word.splice(0..0, *b"{b}").for_each(drop),
                // Of a time to live.
                b"100" => *word = b"1000000".to_vec(),
                _ => {}
            }
        }
        calls.push(call);
        if number % 4 == 0 {
            calls.push(on_long[number / 4 % 5].split(' ').map(|word| word.as_bytes().to_vec()).collect());
        }
    }
    calls
}

/// Commands on a migrating slot leave the same data as on a standalone server.
#[test]
fn changes_follow_a_slot_that_moves() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    let alone = TestServer::ours(&[("databases", "1")]);
    let (mut ours, mut other) = (cluster.nodes[0].client(), alone.client());
    let slot = ours.line("CLUSTER KEYSLOT {b}").int();
    let fill = "for i = 1, ARGV[1] do redis.call('RPUSH', KEYS[1], i, i, i, i, i, i, i, i, i, i) end";
    for client in [&mut ours, &mut other] {
        ["{b}l", "{b}m"].iter().for_each(|key| drop(client.call(&["EVAL", fill, "1", key, "1000"])));
    }
    // So that copying the slot takes a while.
    let others = "for i = 1, 20000 do redis.call('SET', KEYS[1] .. i, string.rep('x', 100)) end";
    assert!(!ours.call(&["EVAL", others, "1", "{b}"]).is_error());
    let moves = while_moving(&cluster, slot, || {
        for call in calls_on_a_slot(4000) {
            let words: Vec<&[u8]> = call.iter().map(|word| &word[..]).collect();
            let keys = other.call(&[&[&b"COMMAND"[..], b"GETKEYS"], &words[..]].concat());
            if !keys.is_error() && keys.list().iter().any(|key| !key.text().starts_with("{b}")) {
                continue;
            }
            let (ours, other) = (ours.call(&call), other.call(&call));
            assert_eq!(ours.is_error(), other.is_error(), "{call:?}: {ours}, and alone {other}");
        }
    });
    assert!(moves >= 4, "{moves} moves");
    let removes = "for i = 1, 20000 do redis.call('DEL', KEYS[1] .. i) end";
    assert!(!ours.call(&["EVAL", removes, "1", "{b}"]).is_error());
    let mut owner = cluster.nodes[cluster.primary_of(slot)].client();
    let states = [&mut owner, &mut other].map(|client| state::read_selected(client).unwrap());
    assert!(states[0].len() >= 4, "{:?}", states[0]);
    assert_eq!(state::difference(&states[0], &states[1]), None);

    keys_that_persist(&cluster, slot);
    long_list(&cluster, slot);
    // The copy begins anew after a flush of its source.
    let from = cluster.primary_of(slot);
    let moved = std::thread::scope(|scope| {
        let moving = scope.spawn(|| migrate(&cluster, (slot, slot), 1 - from));
        let mut owner = cluster.nodes[from].client();
        until("the move has begun", || {
            moving.is_finished() || owner.line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("moving")
        });
        owner.run("FLUSHALL");
        ours.run("SET {b} later");
        moving.join().unwrap()
    });
    assert_eq!((moved.as_deref(), ours.line("GET {b}").text().as_str()), (Some("success"), "later"));
}

#[test]
fn a_slot_moves_beside_cached_estimates_and_stored_sorts() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    let mut client = cluster.nodes[0].client();
    let fill = "for i = 1, 20000 do redis.call('SET', KEYS[1] .. i, i) end";
    assert!(client.call(&["EVAL", fill, "1", "{b}"]).is_nil());
    client.run_all(&["RPUSH {b}list 3 1 2", "RPUSH {f}list 3 1 2"]);
    let is_over = AtomicBool::new(false);
    let ends = std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in (0..).take_while(|_| !is_over.load(Relaxed)) {
                client.run(&format!("PFADD {{b}}seen {round}"));
                client.run_all(&["PFCOUNT {b}seen", "SORT {f}list STORE {f}sorted"]);
                client.run("SORT {b}list BY {b}* GET {b}* STORE {b}sorted");
            }
        });
        let ends = [0; 3].map(|_| migrate(&cluster, (3300, 3300), 1 - cluster.primary_of(3300)));
        is_over.store(true, Relaxed);
        ends
    });
    assert!(ends.iter().all(|end| end.as_deref() == Some("success")), "{ends:?}");
    let sorted: Vec<String> =
        client.run("LRANGE {b}sorted 0 -1").list().iter().map(TestReply::text).collect();
    assert_eq!(sorted, ["1", "2", "3"]);
}

#[test]
fn every_node_knows_the_new_owner_once_a_move_shows_success() {
    let options = [("cluster-auto-rebalance", "no"), ("ha-node-timeout", "6000")];
    let cluster = TestDeployment::start_cluster(3, 0, &options);
    let from = cluster.primary_of(3300);
    let others = [1, 2].map(|step| (from + step) % 3);
    let is_leader = cluster.nodes[others[0]].field("ha", "ha_raft_role") == "leader";
    let (to, late) = if is_leader { (others[0], others[1]) } else { (others[1], others[0]) };
    let (source, late) = (&cluster.nodes[from], &cluster.nodes[late]);
    let moved = format!("MOVED 3300 {}:{}", cluster.nodes[to].ip, cluster.nodes[to].port);
    let (id, mut asker) = (cluster.nodes[to].client().run("CLUSTER MYID").text(), late.client());
    let is_done = || source.client().run("CLUSTER GETSLOTMIGRATIONS").to_string().contains("success");
    late.signal("STOP");
    source.client().run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {id}"));
    until("the source has handed over", || source.client().line("GET b").is_error());
    assert!(!(0..20).any(|_| is_done()), "a node that is up does not know the new owner");
    late.signal("CONT");
    until("the move shows success", is_done);
    assert_eq!(asker.line("GET b").text(), moved);
}

/// Each reply shows that its request has run once and in order, although the slot of the request before has moved.
#[test]
fn forwarded_pipelines_run_once_while_one_of_their_slots_moves() {
    let cluster =
        TestDeployment::start_cluster(3, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    // The slots of `b` and `f` are in the first third.
    let (slot, home) = (3300, cluster.primary_of(3300));
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (number, node) in cluster.nodes.iter().cycle().take(6).enumerate() {
            let (mut client, is_over) = (node.client(), &is_over);
            scope.spawn(move || {
                let (keys, mut counts) = (["b", "f"].map(|tag| format!("{{{tag}}}{number}")), [0, 0]);
                let order: &[usize] = if number < 3 { &[1, 0, 1, 1, 0, 1] } else { &[0, 1, 0, 0, 1] };
                while !is_over.load(Relaxed) {
                    let mut requests: Vec<u8> =
                        order.iter().flat_map(|at| encode(&["INCR", &keys[*at]])).collect();
                    requests.extend(encode(&["MGET", &keys[0], &keys[1]]));
                    client.send_raw(&requests).unwrap();
                    for at in order {
                        counts[*at] += 1;
                        assert_eq!(client.read().unwrap(), TestReply::Int(counts[*at]), "{}", keys[*at]);
                    }
                    let values: Vec<String> =
                        client.read().unwrap().list().iter().map(TestReply::text).collect();
                    assert_eq!(values, counts.map(|count| count.to_string()));
                }
            });
        }
        let ends: Vec<_> = [1, 0, 2, 0, 1, 2, 0]
            .repeat(3)
            .iter()
            .map(|step| migrate(&cluster, (slot, slot), (home + step) % 3))
            .collect();
        is_over.store(true, Relaxed);
        assert!(ends.iter().all(|end| end.as_deref() == Some("success")), "{ends:?}");
    });
}

#[test]
fn blocked_consumers_get_each_job_once_while_their_slot_moves() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    let push = "local began = os.clock() while os.clock() - began < 0.007 do end redis.call('RPUSH', KEYS[1], ARGV[1])";
    let mut jobs: Vec<i64> = std::thread::scope(|scope| {
        let consumers = [0, 1, 0, 1].map(|node| {
            let mut client = cluster.nodes[node].client();
            let jobs = std::iter::repeat_with(move || client.run("BLPOP {b}jobs 0").list()[1].text());
            scope.spawn(move || jobs.map_while(|job| job.parse().ok()).collect::<Vec<i64>>())
        });
        let mut producer = cluster.nodes[0].client();
        let moves = while_moving(&cluster, 3300, || {
            (0..300).for_each(|job| {
                assert!(producer.call(&["EVAL", push, "1", "{b}jobs", &job.to_string()]).is_nil())
            });
        });
        producer.run("RPUSH {b}jobs end end end end");
        assert!(moves >= 4, "{moves} moves");
        consumers.into_iter().flat_map(|consumer| consumer.join().unwrap()).collect()
    });
    jobs.sort_unstable();
    assert!(jobs.iter().copied().eq(0..300), "{jobs:?}");
}

#[test]
fn slots_move_to_and_from_a_released_node() {
    let Some(released) = needs::released_server() else { return };
    let options = [("cluster-enabled", "yes"), ("cluster-shards", "2"), ("cluster-replicas-per-shard", "0")];
    let mut cluster = TestDeployment::new(2, &[&options[..], &[("cluster-auto-rebalance", "no")]].concat());
    cluster.nodes[0].start_program(&released);
    cluster.nodes[1].start();
    cluster.wait_cluster();
    let first = cluster.primary_of(3300);
    let fill = "for i = 1, 50000 do redis.call('RPUSH', KEYS[1], i) end";
    assert!(cluster.nodes[first].client().call(&["EVAL", fill, "1", "b"]).is_nil());
    for to in [1 - first, first] {
        assert_eq!(migrate(&cluster, (3300, 3300), to).as_deref(), Some("success"));
        assert_eq!(cluster.nodes[to].client().line("LLEN b"), TestReply::Int(50_000));
    }
}

/// Checks that a key made persistent survives, however close its expiry was.
fn keys_that_persist(cluster: &TestDeployment, slot: i64) {
    let (mut client, mut kept) = (cluster.nodes[0].client(), Vec::new());
    while_moving(cluster, slot, || {
        for number in 0..400 {
            let key = format!("{{b}}t{number}");
            client.call(&["SET", &key, "v", "PX", "20"]);
            std::thread::sleep(Duration::from_millis(10 + number % 10));
            if client.call(&["PERSIST", &key]) == TestReply::Int(1) {
                kept.push(key);
            }
        }
    });
    assert!(kept.len() > 5, "{}", kept.len());
    kept.iter().for_each(|key| assert_eq!(client.call(&["GET", key]).text(), "v", "{key}"));
}

/// A long list moves while clients write it all the time.
fn long_list(cluster: &TestDeployment, slot: i64) {
    let mut client = cluster.nodes[0].client();
    let fill = "for i = 1, 50000 do redis.call('RPUSH', KEYS[1], i, i, i, i, i, i, i, i, i, i) end";
    client.call(&["EVAL", fill, "1", "{b}long"]);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writers = [0, 1].map(|node| {
            let (mut client, is_over) = (cluster.nodes[node].client(), &is_over);
            scope.spawn(move || {
                let mut pushed = 0;
                while !is_over.load(Relaxed) {
                    (0..50).for_each(|_| client.send(&["RPUSH", "{b}long", "more"]).unwrap());
                    (0..50).for_each(|_| assert!(client.read().unwrap().int() > 500_000));
                    pushed += 50;
                }
                pushed
            })
        });
        for _ in 0..3 {
            let to = 1 - cluster.primary_of(slot);
            assert_eq!(migrate(cluster, (slot, slot), to).as_deref(), Some("success"));
        }
        is_over.store(true, Relaxed);
        let pushed: i64 = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
        assert_eq!(client.line("LLEN {b}long").int(), 500_000 + pushed);
    });
}

/// Without its record nobody knows to which shard a node's data belong. It says so, and deletes nothing.
#[test]
fn a_node_without_its_record_keeps_its_keys() {
    let mut cluster = TestDeployment::start_cluster(
        2,
        0,
        // There are no other copies that could outlive a node.
        &[("appendonly", "yes"), ("appendfsync", "always"), ("ha-route", "forward")],
    );
    let mut client = cluster.nodes[0].client();
    for number in 0..200 {
        assert_eq!(client.call(&["SET", &format!("k{number}"), "v"]), ok());
    }
    let record = |node: &TestNode| node.dir.join("raft.redb");
    cluster.nodes.iter_mut().for_each(TestNode::kill);
    let records: Vec<Vec<u8>> =
        cluster.nodes.iter().map(|node| std::fs::read(record(node)).unwrap()).collect();
    for node in &mut cluster.nodes {
        std::fs::remove_file(record(node)).unwrap();
        node.start();
        until("it ends", || node.has_ended());
        assert!(node.log().contains("raft.redb is missing"), "{}", node.log());
        node.kill();
    }
    for (node, bytes) in cluster.nodes.iter_mut().zip(records) {
        std::fs::write(record(node), bytes).unwrap();
        node.start();
    }
    cluster.wait_cluster();
    let keys = |cluster: &TestDeployment| -> i64 {
        cluster.nodes.iter().map(|node| node.client().line("DBSIZE").int()).sum()
    };
    assert_eq!(keys(&cluster), 200);
    // What the line says to do where the record is lost.
    let Some(_) = redoubt_tests::needs::program("redis-cli") else { return };
    cluster.nodes.iter_mut().for_each(TestNode::kill);
    let set_aside = |node: &mut TestNode| {
        let old = format!("{}-old", node.dir.display());
        std::fs::rename(&node.dir, &old).unwrap();
        std::fs::create_dir(&node.dir).unwrap();
        node.start();
        old
    };
    let folders: Vec<String> = cluster.nodes.iter_mut().map(set_aside).collect();
    cluster.wait_cluster();
    let to = cluster.nodes[0].address().to_string();
    for folder in &folders {
        let alone = TestServer::ours(&[("dir", folder), ("appendonly", "yes")]);
        let from = alone.address().to_string();
        let words =
            ["--cluster", "import", &to, "--cluster-from", &from, "--cluster-copy", "--cluster-replace"];
        let output = redis_cli(&words).unwrap();
        assert!(!output.contains("ERR"), "{output}");
    }
    assert_eq!(keys(&cluster), 200);
}

/// Calls that make documents and sketches, some of them so large that they move in parts.
fn module_calls() -> Vec<Vec<String>> {
    let numbers: Vec<String> = (0..50_000).map(|number| format!("{number}.5")).collect();
    let document = format!(r#"{{"town":"x","n":[{}]}}"#, numbers.join(","));
    let mut calls = vec![["JSON.SET", "{b}json", "$", &document].map(str::to_owned).to_vec()];
    let short = [
        r#"JSON.SET {b}small $ {"a":[1,2],"b":null}"#,
        "BF.RESERVE {b}bloom 0.001 200000",
        "CF.RESERVE {b}cuckoo 100000",
        "CMS.INITBYDIM {b}count 20000 5",
        "TOPK.RESERVE {b}top 10",
        "TDIGEST.CREATE {b}digest",
    ];
    calls.extend(short.map(|call| call.split(' ').map(str::to_owned).collect()));
    for number in 0..300 {
        for call in ["BF.ADD {b}bloom", "CF.ADD {b}cuckoo", "TOPK.ADD {b}top", "TDIGEST.ADD {b}digest"] {
            calls.push(format!("{call} {number}").split(' ').map(str::to_owned).collect());
        }
        calls.push(format!("CMS.INCRBY {{b}}count {number} 3").split(' ').map(str::to_owned).collect());
        calls.push(
            format!("VADD {{b}}vectors VALUES 2 1 {number} e{number}")
                .split(' ')
                .map(str::to_owned)
                .collect(),
        );
    }
    calls
}

/// Documents and sketches move with their slot like any other value, and any node answers for them.
#[test]
fn documents_and_sketches_move_with_their_slot() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    let alone = TestServer::ours(&[]);
    let (mut ours, mut other) = (cluster.nodes[0].client(), alone.client());
    for call in module_calls() {
        assert_eq!(ours.call(&call), other.call(&call), "{:?}", &call[..2]);
    }
    let slot = ours.line("CLUSTER KEYSLOT {b}").int();
    let questions = [
        "JSON.GET {b}json $.n[49999]",
        "JSON.ARRLEN {b}json $.n",
        "JSON.GET {b}small",
        "BF.MEXISTS {b}bloom 5 299 300",
        "BF.CARD {b}bloom",
        "CF.MEXISTS {b}cuckoo 5 299 300",
        "CMS.QUERY {b}count 5 299 300",
        "TOPK.LIST {b}top WITHCOUNT",
        "TDIGEST.QUANTILE {b}digest 0.1 0.5 0.99",
        "VSIM {b}vectors ELE e5 WITHSCORES",
    ];
    for _ in 0..2 {
        let target = 1 - cluster.primary_of(slot);
        assert_eq!(migrate(&cluster, (slot, slot), target).as_deref(), Some("success"));
        for (node, question) in cluster.nodes.iter().flat_map(|node| questions.map(|call| (node, call))) {
            assert_eq!(node.client().line(question), other.line(question), "{question}");
        }
        let changes = [
            "JSON.NUMINCRBY {b}small $.a[0] 5",
            "BF.ADD {b}bloom new",
            "TDIGEST.ADD {b}digest 7",
            "VREM {b}vectors e5",
            "VADD {b}vectors VALUES 2 -3 1 e5",
        ];
        for change in changes {
            assert_eq!(ours.line(change), other.line(change), "{change}");
        }
    }
}
