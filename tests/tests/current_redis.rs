//! Files, dumps and replication of a real Redis 8.8 (RDB 14), with the values that older servers do not have.

use redoubt_tests::data::{self, TestDir};
use redoubt_tests::foreign_module::redis_with_foreign_module;
use redoubt_tests::moving::{migrate, url};
use redoubt_tests::process::printed;
use redoubt_tests::random::current::CURRENT;
use redoubt_tests::random::state;
use redoubt_tests::replication::{calls_of, follow, run, settle};
use redoubt_tests::server::{on_ours_and, our_program};
use redoubt_tests::wait::{number, until, until_some};
use redoubt_tests::{ServerKind, TestReply, TestServer};
use std::process::Command;

const AT_ONCE: &[(&str, &str)] = &[("repl-diskless-sync-delay", "0")];

const VALUES: &[&str] = &[
    "ARSET new:array 5 1.0 -0.0 0.0 1.5 1.50 1e3 0.0009765625 4611686018427387904.0 9223372036854776000.0 7 007 a-longer-text",
    "ARSET new:array 18446744073709551614 last",
    "ARRING new:ring 3 a b c d",
    "XADD new:stream 1 f a",
    "XADD new:stream 2 f b",
    "XCFGSET new:stream IDMP-DURATION 5000",
    "XADD new:stream IDMP producer message * f c",
    "XADD new:stream IDMPAUTO producer * f d other e",
    "XGROUP CREATE new:stream group 0",
    "XREADGROUP GROUP group ann STREAMS new:stream >",
    "XNACK new:stream group FATAL IDS 1 2",
    "XNACK new:stream group SILENT IDS 1 1",
];

/// Calls about what `state` does not read. The messages are repeated ones, and add nothing.
const QUESTIONS: &[&str] = &[
    "ARNEXT new:ring",
    "XPENDING new:stream group 1 2 10",
    "XADD new:stream IDMP producer message * f c",
    "XADD new:stream IDMPAUTO producer * other e f d",
];

fn answers(server: &TestServer, lines: &[&str]) -> Vec<TestReply> {
    let mut client = server.client();
    let replies: Vec<TestReply> = lines.iter().map(|line| client.line(line)).collect();
    assert!(!replies.iter().any(TestReply::is_error), "{replies:?}");
    replies
}

#[track_caller]
fn assert_same(ours: &TestServer, redis: &TestServer) {
    let [left, right] = [ours, redis].map(|server| state::read(&mut server.client()).unwrap());
    assert_eq!(state::difference(&left, &right), None);
    assert_eq!(answers(ours, QUESTIONS), answers(redis, QUESTIONS));
}

#[test]
fn snapshots_and_append_only_files_are_read() {
    let options = [("appendonly", "yes"), ("appendfsync", "always"), ("aof-use-rdb-preamble", "no")];
    let Some(redis) = TestServer::start(ServerKind::Redis88, &options) else { return };
    data::fill(&mut redis.client(), true);
    answers(&redis, &[VALUES, &["SAVE", "BGREWRITEAOF"]].concat());
    until("it is rewritten", || number(&redis, "persistence", "aof_rewrite_in_progress") == 0);
    let snapshot = std::fs::read(redis.dir.join("dump.rdb")).unwrap();
    assert!(snapshot.starts_with(b"REDIS0014"));
    let folder = TestDir::with("dump.rdb", &snapshot);
    assert_same(&TestServer::ours(&[("dir", folder.path())]), &redis);
    let folder = TestDir::empty();
    std::fs::rename(redis.dir.join("appendonlydir"), folder.0.join("appendonlydir")).unwrap();
    assert_same(&TestServer::ours(&[("dir", folder.path()), ("appendonly", "yes")]), &redis);
}

#[test]
fn new_values_come_by_full_sync_and_by_commands() {
    for (before, after) in [(VALUES, &[][..]), (&[], VALUES)] {
        let Some(redis) = TestServer::start(ServerKind::Redis88, AT_ONCE) else { return };
        let ours = TestServer::ours(&[]);
        answers(&redis, before);
        follow(&ours, redis.port);
        answers(&redis, after);
        settle(&redis, &ours);
        assert_eq!(number(&redis, "stats", "sync_full"), 1, "{}", ours.log());
        answers(&ours, &["REPLICAOF NO ONE"]);
        assert_same(&ours, &redis);
    }
}

#[test]
fn random_calls_reach_the_replica_in_both_directions() {
    for kinds in [[ServerKind::Redis88, ServerKind::Ours], [ServerKind::Ours, ServerKind::Redis88]] {
        let [Some(primary), Some(replica)] = kinds.map(|kind| TestServer::start(kind, AT_ONCE)) else {
            return;
        };
        answers(&primary, &VALUES[..3]);
        follow(&replica, primary.port);
        settle(&primary, &replica);
        // Redis shows the entries that we have released as those of a consumer without a name.
        for (_, templates) in
            CURRENT.iter().filter(|(name, _)| primary.kind != ServerKind::Ours || *name != "releases")
        {
            // Redis does not log the consumer that a fruitless claim makes.
            let mut templates = templates.concat();
            templates.retain(|template| !template.contains("CLAIM"));
            for calls in calls_of(&templates, 300).chunks(60) {
                answers(&primary, &["FLUSHALL"]);
                run(&mut primary.client(), calls);
                settle(&primary, &replica);
            }
        }
        assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}", replica.log());
    }
}

#[test]
fn migrate_copies_the_new_values() {
    let Some(redis) = TestServer::start(ServerKind::Redis88, &[]) else { return };
    let ours = TestServer::ours(&[]);
    answers(&redis, VALUES);
    let output = migrate(&["--copy", "--from", &url(&redis), "--to", &url(&ours)]);
    assert!(output.status.success(), "{}", printed(&output));
    assert_same(&ours, &redis);
}

#[test]
fn tools_name_a_value_of_an_unknown_kind_or_leave_it_out() {
    let Some(redis) = redis_with_foreign_module(AT_ONCE) else { return };
    answers(&redis, &["SET text v", "BF.ADD filter item", "FOREIGN.SET temperatures", "SAVE"]);
    let (file, from) = (redis.dir.join("dump.rdb").display().to_string(), url(&redis));
    assert!(printed(&migrate(&["--check", "--from", &from])).contains("do not come along"));
    for (tool, arguments) in [
        ("--check-rdb", file.clone()),
        ("restore", format!("--replace --to TARGET {file}")),
        ("migrate", format!("--copy --replace --from {from} --to TARGET")),
        ("migrate", format!("--cutover auto --from {from} --to TARGET")),
    ] {
        let ours = TestServer::ours(&[]);
        for skips in [false, true] {
            let mut command = Command::new(our_program());
            command.arg(tool).args(skips.then_some("--skip-unknown"));
            let output = command.args(arguments.replace("TARGET", &url(&ours)).split(' ')).output().unwrap();
            assert_eq!(output.status.success(), skips, "{command:?}: {}", printed(&output));
            assert!(printed(&output).contains("temperatures"), "{command:?}: {}", printed(&output));
        }
        if arguments.contains("TARGET") {
            assert_eq!(
                answers(&ours, &["DBSIZE", "BF.EXISTS filter item"]),
                [TestReply::Int(2), TestReply::Int(1)]
            );
        }
    }
}

#[test]
fn errors_in_scripts_are_counted_as_in_redis() {
    let Some(redis) = TestServer::start(ServerKind::Redis88, &[]) else { return };
    let ours = TestServer::ours(&[]);
    for script in [
        "return redis.error_reply('QUOTA used up')",
        "return redis.error_reply('odd:code#1 text')",
        "return redis.error_reply(string.rep('A', 99) .. ' text')",
        "return {1, redis.error_reply('A x'), redis.error_reply('B x')}",
        "for i = 1, 1e6 do end return {err = 'LATE x'}",
        "return redis.call('INCR', 'list')",
        "return redis.pcall('INCR', 'list')",
        "redis.pcall('INCR', 'list') return 1",
        "error(redis.pcall('INCR', 'list'))",
        "return redis.call('NOPE')",
        "redis.pcall('GET') return 1",
        "return redis.pcall('SUBSCRIBE', 'a')",
        "return redis.pcall()",
        "error('x')",
    ] {
        let [left, right] = [&ours, &redis].map(|server| {
            let mut client = server.client();
            client.run_all(&["RPUSH list a", "CONFIG RESETSTAT"]);
            client.call(&["EVAL", script, "0"]);
            let info = client.run("INFO errorstats commandstats").text();
            let counts = |line: &str| {
                line.split(',').filter(|part| part.contains("calls=") || part.contains(":count=")).collect()
            };
            info.lines().map(counts).collect::<std::collections::BTreeSet<String>>()
        });
        assert_eq!(left, right, "{script}");
    }
}

#[test]
fn function_stats_names_the_function_that_runs() {
    on_ours_and(ServerKind::Redis88, &[("busy-reply-threshold", "10")], |server| {
        let (mut caller, mut client) = (server.client(), server.client());
        client.call(&[
            "FUNCTION",
            "LOAD",
            "#!lua name=l\nredis.register_function('spin', function() repeat until false end)",
        ]);
        caller.send(&["FCALL", "spin", "0", "word"]).unwrap();
        let mut running = || client.run("FUNCTION STATS").get("running_script").filter(|call| !call.is_nil());
        let call = until_some("the function runs", &mut running);
        assert_eq!(call.get("name").unwrap().text(), "spin");
        assert_eq!(
            Vec::from_iter(call.get("command").unwrap().list().iter().map(TestReply::text)),
            ["FCALL", "spin", "0", "word"]
        );
        until("its duration grows", || running().unwrap().get("duration_ms") != call.get("duration_ms"));
        server.client().run("FUNCTION KILL");
        assert!(caller.read().unwrap().is_error());
        assert_eq!(running(), None);
    });
}

#[test]
fn time_stands_still_within_a_script_and_a_transaction() {
    on_ours_and(ServerKind::Redis88, &[], |server| {
        let mut client = server.client();
        let script =
            r#"EVAL "local t = redis.call('TIME') for i = 1, 1e6 do end return {t, redis.call('TIME')}" 0"#;
        let alone = client.run(script).list();
        assert_eq!(alone[0], alone[1]);
        client.run_all(&["MULTI", "TIME", script, "TIME"]);
        let replies = client.run("EXEC").list();
        assert_eq!(replies[1].list(), [replies[0].clone(), replies[2].clone()]);
        assert_eq!(replies[0], replies[2]);
        assert_ne!(replies[0], alone[0]);
    });
}

#[test]
fn an_idle_stream_stops_counting_old_messages() {
    on_ours_and(ServerKind::Redis88, &[], |server| {
        answers(server, &["XADD s 1 f v", "XCFGSET s IDMP-DURATION 1", "XADD s IDMP p m * f v"]);
        until("the message is forgotten", || {
            let info = server.client().run("XINFO STREAM s");
            ["pids-tracked", "iids-tracked", "iids-added"].map(|name| info.get(name).unwrap().int())
                == [0, 0, 1]
        });
    });
}
