//! Calls with their options in every order, beside Redis 8.8 and Valkey 9: the replies, and our data as their replica and from
//! their append-only file.

mod calls;

use calls::{PAYLOAD, PermutedCall, generate};
use redoubt_tests::data::{TestDir, copy_folder};
use redoubt_tests::random::state;
use redoubt_tests::replication::follow;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};

/// Parts of calls whose replies depend on chance, on the clock or on the layout in memory.
const UNSTABLE: &[&str] = &[
    "randfield",
    "randmember",
    "hpttl",
    "httl",
    "xpending",
    "xinfo",
    "arinfo",
    " CLAIM ",
    " *",
    " ~",
    " ANY",
];

fn count() -> usize {
    redoubt_effort::cases(60) as usize
}

/// Fills the keys of a call, whose names begin with `prefix`, and returns its reply.
fn run(client: &mut TestClient, call: &PermutedCall, prefix: &str) -> TestReply {
    for key in 1..=call.keys {
        // Valkey has no arrays, and refuses these calls like the call itself.
        call.fill
            .split("; ")
            .for_each(|line| drop(client.line(&line.replace('@', &format!("{prefix}{key}")))));
    }
    let line = call.line.replace('@', prefix);
    let word =
        |word: &str| if word == PAYLOAD { crate::module_versions::framed(b"\x00\x01v") } else { word.into() };
    client.call(&line.split(' ').map(word).collect::<Vec<_>>())
}

/// Returns the parts of a value that `state` does not read: the expiries of its fields, or its pending entries.
fn details(client: &mut TestClient, key: &str) -> Vec<String> {
    match &*client.call(&["TYPE", key]).text() {
        "hash" => {
            let [times, left] = ["HEXPIRETIME", "HTTL"]
                .map(|name| client.run(&format!("{name} {key} FIELDS 4 1 2 3 9")).list());
            // A relative expiry depends on the moment of the call, so only its days count.
            let shown = |(time, left): (&TestReply, TestReply)| match left.int() {
                seconds @ 0..1_000_000 => format!("{} days", seconds / 86_400),
                _ => time.text(),
            };
            times.iter().zip(left).map(shown).collect()
        }
        "stream" => {
            let pending = client.run(&format!("XPENDING {key} g - + 9")).list();
            pending.iter().map(|entry| format!("{:?}", [0, 1, 3].map(|at| entry.list()[at].text()))).collect()
        }
        _ => Vec::new(),
    }
}

/// True for an HSETEX with Valkey's NX or XX and with options behind its fields, which only Redis takes. Redoubt takes both.
fn mixes_dialects(line: &str) -> bool {
    let has_late_option = line.rsplit(' ').nth(3) != Some("FIELDS");
    line.starts_with("hsetex") && has_late_option && line.split(' ').any(|word| word == "NX" || word == "XX")
}

/// Returns a reply as text, without the last digits of coordinates, which servers print differently.
fn shown(reply: &TestReply) -> String {
    match (reply.elements(), reply) {
        (Some(elements), _) => format!("{:?}", elements.iter().map(shown).collect::<Vec<_>>()),
        (_, TestReply::Bulk(_)) => {
            reply.text().parse::<f64>().map_or(reply.text(), |number| format!("{number:.9}"))
        }
        _ => reply.to_string(),
    }
}

#[test]
fn a_call_is_accepted_if_redis_or_valkey_accepts_it_and_has_the_same_result() {
    let kinds = [ServerKind::Ours, ServerKind::Redis88, ServerKind::Valkey9];
    let [Some(ours), Some(redis), Some(valkey)] = kinds.map(|kind| TestServer::start(kind, &[])) else {
        return;
    };
    let mut clients = [&ours, &redis, &valkey].map(|server| server.client());
    let mut calls = generate(&mut clients[1], count(), false);
    calls.extend(generate(&mut clients[2], count(), false));
    let (mut wrong, mut accepted) = (Vec::new(), 0);
    for call in &calls {
        let [own, peers @ ..] = clients.each_mut().map(|client| {
            (run(client, call, "k"), state::read_selected(client).unwrap(), details(client, "k1"))
        });
        let mut accepting = peers.iter().filter(|peer| !peer.0.is_error());
        let is_right = match own.0.is_error() {
            true => accepting.next().is_none(),
            false if mixes_dialects(&call.line) => true,
            false => accepting.any(|peer| {
                let has_same_data = own.2 == peer.2 && state::difference(&own.1, &peer.1).is_none();
                shown(&own.0) == shown(&peer.0) && has_same_data
                    || UNSTABLE.iter().any(|part| call.line.contains(part))
            }),
        };
        accepted += usize::from(!own.0.is_error());
        if !is_right {
            let results =
                [&own, &peers[0], &peers[1]].map(|result| format!("{} {:?}", shown(&result.0), result.2));
            wrong.push(format!(
                "{}: {} {:?}",
                call.line,
                results.join(" | "),
                state::difference(&own.1, &peers[0].1)
            ));
        }
        clients.iter_mut().for_each(|client| drop(client.run("FLUSHALL")));
    }
    assert!(wrong.is_empty(), "Redoubt | Redis | Valkey\n{}", wrong.join("\n"));
    println!("{} calls, of which {accepted} were accepted", calls.len());
    assert!(accepted > 1000, "only {accepted} of {} calls were accepted", calls.len());
}

fn check_stream_and_file(kind: ServerKind) {
    let options = [("repl-diskless-sync-delay", "0"), ("appendonly", "yes"), ("appendfsync", "no")];
    let Some(primary) = TestServer::start(kind, &options) else { return };
    // The peer's own replica is the oracle: its stream does not carry everything.
    let [Some(replica), Some(oracle)] = [ServerKind::Ours, kind].map(|kind| TestServer::start(kind, &[]))
    else {
        return;
    };
    [&replica, &oracle].into_iter().for_each(|server| follow(server, primary.port));
    let mut client = primary.client();
    // The name of a key tells which call has made it differ.
    let prefix = |call: &PermutedCall| call.line.replace(' ', "_") + ":";
    let mut calls = generate(&mut client, count(), false);
    // The peers log MSETEX or HSETEX with two times in a form that their own replicas refuse.
    let has_two_times =
        |line: &str| line.contains("setex ") && line.matches(" EX").chain(line.matches(" PX")).count() > 1;
    calls.extend(
        generate(&mut client, 2 * count(), true).into_iter().filter(|call| !has_two_times(&call.line)),
    );
    calls.iter().for_each(|call| drop(run(&mut client, call, &prefix(call))));
    until("both replicas have acknowledged", || client.run("WAIT 2 100").int() == 2);
    assert_eq!(number(&primary, "stats", "sync_full"), 2, "{}", replica.log());
    let folder = TestDir::empty();
    copy_folder(&primary.dir.join("appendonlydir"), &folder.0.join("appendonlydir"));
    let loaded = TestServer::ours(&[("dir", folder.path()), ("appendonly", "yes")]);
    let mut oracle = oracle.client();
    let expected = state::read_selected(&mut oracle).unwrap();
    assert!(expected.len() > 1000, "{} keys", expected.len());
    for mut copy in [replica.client(), loaded.client()] {
        assert_eq!(state::difference(&state::read_selected(&mut copy).unwrap(), &expected), None);
        for key in calls.iter().map(|call| prefix(call) + "1") {
            assert_eq!(details(&mut copy, &key), details(&mut oracle, &key), "{key}");
        }
    }
}

#[test]
fn the_stream_and_the_file_of_redis_give_its_data() {
    check_stream_and_file(ServerKind::Redis88);
}

#[test]
fn the_stream_and_the_file_of_valkey_give_its_data() {
    check_stream_and_file(ServerKind::Valkey9);
}

#[test]
fn any_three_conditions_of_set_act_as_in_redis() {
    const CONDITIONS: [&str; 7] =
        ["GET", "NX", "XX", "IFEQ a", "IFNE a", "IFDEQ 0123456789abcdef", "IFDNE 0123456789abcdef"];
    let (ours, Some(redis)) = (TestServer::ours(&[]), TestServer::start(ServerKind::Redis88, &[])) else {
        return;
    };
    let mut clients = [ours.client(), redis.client()];
    for number in 0..7 * 7 * 7 {
        let line = format!("SET k v {}", [1, 7, 49].map(|place| CONDITIONS[number / place % 7]).join(" "));
        for before in ["PING", "SET k a", "SET k b", "RPUSH k a"] {
            let [own, wanted] = clients.each_mut().map(|client| {
                client.run_all(&["DEL k", before]);
                [client.line(&line), client.line("GET k")]
            });
            assert_eq!(own, wanted, "{before}; {line}");
        }
    }
}
