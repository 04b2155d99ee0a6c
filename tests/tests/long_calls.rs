//! Calls that take long go on in a pool of threads, and nothing else about them changes.

mod pauses;
mod waiting;

use crate::cluster_slots::migrate;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::ops::Range;

/// Sends a command with the words for each number, in pieces.
fn fill(client: &mut TestClient, head: &str, numbers: Range<u32>, each: impl Fn(u32) -> String) {
    for from in numbers.clone().step_by(10_000) {
        let tail = (from..numbers.end.min(from + 10_000)).map(&each).collect::<Vec<_>>().join(" ");
        let words: Vec<&str> = head.split(' ').chain(tail.split(' ')).collect();
        assert!(!client.call(&words).is_error(), "{head}");
    }
}

/// Starts a server with a large key of each type.
fn with_large_keys() -> (TestServer, TestClient) {
    let server = TestServer::ours(&[("enable-debug-command", "yes")]);
    let mut client = server.client();
    fill(&mut client, "RPUSH list", 0..520_000, |n| n.to_string());
    fill(&mut client, "SADD set", 0..210_000, |n| n.to_string());
    fill(&mut client, "HSET hash", 0..110_000, |n| format!("{n} v"));
    fill(&mut client, "ZADD zset", 0..110_000, |n| format!("{n} {n}"));
    fill(&mut client, "ARINSERT array", 0..210_000, |n| n.to_string());
    fill(&mut client, "MSET", 0..51_000, |n| format!("k{n} v"));
    for from in (1..=51_000).step_by(1000) {
        let calls: String = (from..from + 1000).map(|n| format!("XADD stream {n} f v\r\n")).collect();
        client.send_raw(calls.as_bytes()).unwrap();
        (0..1000).for_each(|_| assert!(!client.read().unwrap().is_error()));
    }
    for call in ["SETRANGE text 7000000 x", "SETRANGE word 2000 x", "SADD few 1 x", "ZADD some 1 1"] {
        client.line(call);
    }
    (server, client)
}

/// Returns the elements of a reply in an order that is the same on each server.
fn sorted(reply: &TestReply) -> Vec<String> {
    let elements = reply.elements().unwrap_or_else(|| vec![reply.clone()]);
    let mut texts: Vec<String> = elements.iter().map(|element| format!("{element:?}")).collect();
    texts.sort_unstable();
    texts
}

const LONG: &[&str] = &[
    "KEYS k5099?",
    "LRANGE list 0 -1",
    "LPOS list none",
    "LINSERT list BEFORE 519990 x",
    "LREM list 1 519991",
    "LREM list 0 3",
    "SORT list ALPHA LIMIT 0 3",
    "LPOP list 210000",
    "HGETALL hash",
    "HKEYS hash",
    "HRANDFIELD hash 200000",
    "SMEMBERS set",
    "SRANDMEMBER set 300000",
    "SUNIONSTORE copy set few none",
    "SINTER set copy",
    "SINTERCARD 2 set copy",
    "SDIFF copy set",
    "SDIFFCARD 2 copy set",
    "SUNIONCARD 2 copy set",
    "SINTERSTORE copy few few",
    "SPOP set 210000",
    "ZRANGE zset -inf +inf BYSCORE WITHSCORES",
    "ZRANDMEMBER zset 110000",
    "GEOSEARCH zset FROMMEMBER 0 BYRADIUS 100 km ASC COUNT 1",
    "ZRANGESTORE copy zset 0 -1",
    "ZINTERCARD 2 zset copy",
    "ZDIFF 2 zset copy",
    "ZUNIONSTORE copy 2 zset some",
    "ZPOPMIN copy 60000",
    "COPY zset copy REPLACE",
    "ZREMRANGEBYSCORE copy 5 +inf",
    "XRANGE stream - +",
    "XREVRANGE stream + -",
    "AROP array 0 300000 SUM",
    "ARSCAN array 0 300000",
    "ARGREP array - + EXACT 209999",
    "BITCOUNT text",
    "BITOP NOT copy text",
    "LCS word word LEN",
];

/// A call in a transaction never moves, so a second server shows what each has to reply, count and leave behind.
#[test]
fn a_long_call_moves_and_does_the_same_as_on_its_worker() {
    let [(moving, mut client), (staying, mut model)] = [(); 2].map(|()| with_large_keys());
    for (moved, call) in (1..).zip(LONG) {
        let reply = client.line(call);
        let [_, _, replies] = ["MULTI", call, "EXEC"].map(|line| model.line(line));
        let expected = replies.list().remove(0);
        assert!(!reply.is_error() && (reply == expected || sorted(&reply) == sorted(&expected)), "{call}");
        assert_eq!(number(&moving, "stats", "redoubt_long_calls"), moved, "{call}");
        for field in ["keyspace_hits", "keyspace_misses", "total_error_replies"] {
            assert_eq!(number(&moving, "stats", field), number(&staying, "stats", field), "{field}: {call}");
        }
    }
    assert_eq!(number(&staying, "stats", "redoubt_long_calls"), 0);
    assert_eq!(client.line("DEBUG DIGEST"), model.line("DEBUG DIGEST"));
    let TestReply::Bulk(dump) = client.line("DUMP hash") else { panic!("there is no dump") };
    assert_eq!(client.call(&[b"RESTORE", &b"restored"[..], b"0", &dump]).text(), "OK");
    assert_eq!(client.line("HLEN restored").int(), 110_000);
}

#[test]
fn a_short_call_on_a_large_key_stays_on_its_worker() {
    let (server, mut client) = with_large_keys();
    for call in [
        "LRANGE list -10 -1",
        "LPOS list 7",
        "LINSERT list AFTER 7 x",
        "LREM list 1 8",
        "LREM list -1 519990",
        "LPOP list 10",
        "SORT list BY nosort LIMIT 0 10",
        "HRANDFIELD hash 5",
        "SINTER set few",
        "SDIFF few set",
        "SINTERCARD 2 set set LIMIT 5",
        "SDIFFCARD 2 set few LIMIT 5",
        "SPOP few 1000000",
        "ZINTERCARD 2 zset zset LIMIT 5",
        "ZRANGE zset 5000 5010 BYSCORE",
        "ZRANGE zset 0 +inf BYSCORE LIMIT 100000 10",
        "ZPOPMIN some 1000000",
        "ZREMRANGEBYSCORE zset -inf 10",
        "XRANGE stream 50990 +",
        "ARSCAN array 0 300000 LIMIT 10",
        "BITCOUNT text 0 1000",
    ] {
        assert!(!client.line(call).is_error(), "{call}");
        assert_eq!(number(&server, "stats", "redoubt_long_calls"), 0, "{call}");
    }
}

#[test]
fn a_caching_client_hears_of_a_change_after_the_reply_of_its_long_call() {
    let server = TestServer::ours(&[("io-threads", "2")]);
    let mut writer = server.client();
    fill(&mut writer, "SADD set", 0..210_000, |n| n.to_string());
    let script = "for n = 1, 3000000 do end return redis.call('SCARD', KEYS[1])";
    let calls = [&["EVAL", script, "1", "set"][..], &["SMEMBERS", "set"]];
    for (round, call) in (0..10).zip(calls.iter().cycle()) {
        // A client may get more invalidations than it needs, so none is kept for the next round.
        let mut reader = server.client();
        reader.hello3();
        reader.line("CLIENT TRACKING ON");
        let before = writer.line("SCARD set").int();
        reader.send(call).unwrap();
        until("the call has moved", || number(&server, "stats", "redoubt_long_calls") > round);
        writer.line(&format!("SADD set new{round}"));
        let seen = match reader.read().unwrap() {
            TestReply::Push(_) => panic!("the invalidation has overtaken the reply"),
            TestReply::Set(members) => members.len() as i64,
            count => count.int(),
        };
        if seen > before {
            // The write came first.
            writer.line(&format!("SREM set new{round}"));
        }
        assert!(matches!(reader.read().unwrap(), TestReply::Push(_)), "{call:?}");
    }
}

/// Repeats a call from before the beginning of an event until after its end.
fn repeat_during(mut call: impl FnMut(), event: impl FnOnce() + Send) {
    call();
    std::thread::scope(|scope| {
        let event = scope.spawn(event);
        while !event.is_finished() {
            call();
        }
    });
    call();
}

/// The handover of a slot waits for the locks of a long call, so it often comes between the call's end and its reply.
#[test]
fn a_long_write_of_a_forwarded_client_runs_once_while_its_slot_moves() {
    let cluster = TestDeployment::start_cluster(2, 0, &[("ha-route", "forward")]);
    let (mut client, mut count) = (cluster.nodes[0].client(), 0);
    let slot = client.line("CLUSTER KEYSLOT big").int();
    // Keys of both shards, so that the client is forwarded throughout.
    (0..20).for_each(|n| assert!(!client.line(&format!("SET k{n} v")).is_error()));
    // The target gets only the effect of a script, so it keeps up.
    let script = "local count = redis.call('INCR', KEYS[1]) for n = 1, 1000000 do end return count";
    let write = || {
        count += 1;
        assert_eq!(client.call(&["EVAL", script, "1", "big"]), TestReply::Int(count));
    };
    repeat_during(write, || {
        for _ in 0..4 {
            let to = 1 - cluster.primary_of(slot);
            assert_eq!(migrate(&cluster, (slot, slot), to).as_deref(), Some("success"));
            until("the slot has moved", || cluster.try_primary_of(slot) == Some(to));
        }
    });
    assert!(cluster.nodes.iter().all(|node| number(node, "stats", "redoubt_long_calls") > 0));
}
