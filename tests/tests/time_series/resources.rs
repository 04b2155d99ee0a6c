//! The memory of series, and the time and memory of calls on them.

use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestServer};

fn fill(client: &mut TestClient, key: &str, options: &str, samples: u32) {
    client.run(&format!("TS.CREATE {key} {options}"));
    let script = format!("for n = 1, {samples} do redis.call('TS.ADD', KEYS[1], n * 10, n % 97) end");
    assert!(client.call(&["EVAL", &script, "1", key]).is_nil());
}

#[test]
fn a_series_with_one_sample_takes_at_most_400_bytes() {
    const COUNT: i64 = 50_000;
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let before = number(&server, "memory", "used_memory");
    client.run(&format!(r#"EVAL "for n = 1, {COUNT} do redis.call('TS.ADD', 'sensor:' .. n, 1, 1) end" 0"#));
    let each = (number(&server, "memory", "used_memory") - before) / COUNT;
    let reported = client.run("MEMORY USAGE sensor:1").int();
    assert!((200..=400).contains(&each) && (200..=400).contains(&reported), "{each} and {reported} bytes");
}

#[test]
fn retention_frees_old_chunks() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    fill(&mut client, "k", "RETENTION 1000 CHUNK_SIZE 64", 20_000);
    assert_eq!(client.run("TS.INFO k").get("totalSamples").unwrap().int(), 101);
    assert!(client.run("MEMORY USAGE k").int() < 2000);
}

#[test]
fn long_calls_leave_their_worker_and_stay_within_their_memory() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    fill(&mut client, "k", "CHUNK_SIZE 1048576 DUPLICATE_POLICY SUM LABELS a b", 300_000);
    let long_calls = || number(&server, "stats", "redoubt_long_calls");
    for (line, expected) in [
        ("TS.RANGE k - + AGGREGATION count 10000000", "300000"),
        ("TS.MRANGE - + AGGREGATION count 10000000 FILTER a=b", "300000"),
        ("TS.ADD k 10 5", "10"),
        ("TS.RANGE k 10 10", "6"),
        ("TS.DEL k 20 20", "1"),
        ("TS.MADD k 9000002 1 k 9000001 1", "9000001"),
    ] {
        let before = long_calls();
        assert!(client.run(line).to_string().contains(expected), "{line}");
        assert_eq!(long_calls(), before + 1, "{line}");
    }
    client.run_all(&[
        "TS.ADD gap 0 1 LABELS c d",
        "TS.ADD gap 9223372036854775807 1",
        "CONFIG SET maxmemory-per-call 8mb",
    ]);
    for line in
        ["TS.RANGE k - +", "TS.MRANGE - + FILTER a=b", "TS.MREVRANGE - + AGGREGATION sum 1 EMPTY FILTER c=d"]
    {
        assert!(client.line(line).text().contains("maxmemory-per-call"), "{line}");
    }
}

#[test]
fn the_index_of_labels_follows_every_change_of_the_keyspace() {
    let server = TestServer::ours(&[("enable-debug-command", "yes")]);
    let mut client = server.client();
    ["a", "b", "c", "d", "e"]
        .iter()
        .for_each(|key| drop(client.run(&format!("TS.CREATE {key} LABELS l v l v"))));
    client.run_all(&[
        "MOVE a 1",
        "COPY b b DB 1",
        "RENAME c d",
        "PEXPIRE e 1",
        "EXPIRE d 1000",
        "SET b text",
    ]);
    until("the key has expired", || client.run("EXISTS e").int() == 0);
    for (change, expected) in
        [("PING", "d"), ("SWAPDB 0 1", "ab"), ("DEBUG RELOAD", "ab"), ("FLUSHDB ASYNC", "")]
    {
        client.run(change);
        let found: String = client.run("TS.QUERYINDEX l=v").list().iter().map(|key| key.text()).collect();
        assert_eq!(found, expected, "{change}");
    }
}
