//! One budget bounds the memory that a call builds.

use super::{DEBUG, call, many, peak_mb};
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestServer};

const MB: usize = 1 << 20;

/// Writes values that small calls can multiply.
fn fill(client: &mut TestClient) {
    let large = "x".repeat(MB);
    let mut lines = vec![
        format!("SET string {large}"),
        format!("SADD set {large}"),
        format!("HSET hash f {large}"),
        format!("XADD stream 1-1 f {large}"),
        "XGROUP CREATE stream g 0".into(),
        "XREADGROUP GROUP g c STREAMS stream >".into(),
        format!("RPUSH list {}", many("string", 2000, " ")),
        format!("JSON.SET text $ [[[\"{large}\"]]]"),
        format!("JSON.SET object $ {{\"{large}\":1}}"),
        format!("JSON.SET zeros $ [{}]", many("0", 5000, ",")),
        format!("JSON.SET arrays $ [{}]", many("[]", 5000, ",")),
        format!("JSON.SET strings $ [{}]", many("\"\"", 5000, ",")),
        "ARSET array 0 x".into(),
        format!("ARSET letters 0 {}", (0..3000u32).map(|at| format!("{:b}", at * at)).collect::<String>()),
        format!("FT.CREATE named PREFIX 1 named SCHEMA {} TEXT", "n".repeat(100_000)),
        "FT.CREATE tags PREFIX 1 tagged SCHEMA g TAG".into(),
        "FT.CREATE words PREFIX 1 words SCHEMA t TEXT".into(),
        "FT.CREATE documents ON JSON PREFIX 1 text SCHEMA $.n AS n NUMERIC".into(),
        format!("HSET words t {}", many("aa", 100_000, ",")),
    ];
    lines.extend((0..2000).map(|number| format!("HSET tagged{number} g a,b,c,d,e,f,g,h,i,j")));
    for line in lines {
        assert!(!call(client, &line).is_error(), "{line:.60}");
    }
}

fn multiplying_calls() -> Vec<String> {
    let (large, often) = ("x".repeat(MB), format!("${}", format!("[{}]", many("0", 100, ",")).repeat(3)));
    vec![
        format!("MGET {}", many("string", 2000, " ")),
        format!("HMGET hash {}", many("f", 2000, " ")),
        format!("HGETEX hash EX 100 FIELDS 2000 {}", many("f", 2000, " ")),
        "SRANDMEMBER set -2000".into(),
        "SORT list BY nosort GET * STORE sorted".into(),
        "SORT list BY * ALPHA".into(),
        format!("XREAD STREAMS {} {}", many("stream", 2000, " "), many("0", 2000, " ")),
        format!("XREADGROUP GROUP g c STREAMS {} {}", many("stream", 2000, " "), many("0", 2000, " ")),
        format!("XCLAIM stream g d 0 {}", many("1-1", 2000, " ")),
        format!("COMMAND DOCS {}", many("client", 20_000, " ")),
        format!("JSON.RESP text {often}"),
        format!("JSON.GET text {often}"),
        format!("JSON.MGET {} $", many("text", 2000, " ")),
        format!("JSON.GET zeros NEWLINE {large} $[*]"),
        format!("JSON.GET text concat({})", many("$[0][0][0]", 2000, ",")),
        format!("JSON.GET text $[0].append({often})"),
        format!("JSON.GET text {often}.append(1)"),
        format!("JSON.GET object keys($[*].append({}))", many("$", 2000, ",")),
        format!("JSON.MERGE zeros $[*] \"{large}\""),
        format!("JSON.SET zeros $[*] \"{large}\""),
        format!("JSON.MSET first $ 1 zeros $[*] \"{large}\""),
        format!("JSON.ARRAPPEND arrays $[*] \"{large}\""),
        format!("JSON.STRAPPEND strings $[*] \"{large}\""),
        format!("JSON.GET strings $[?(@=~\"{}\")]", r"\\w".repeat(20_000)),
        format!("ARGREP array - + {}", many(r"RE \w{20}", 5000, " ")),
        format!("ARGREP letters - + {}", many("RE [01]*1[01]{14}[^01]", 300, " ")),
        format!("JSON.GET strings $[?(@=~\"(?i){}\")]", r"\\pL".repeat(1500)),
        format!("FT.EXPLAIN named @{}:({})", "n".repeat(100_000), many("aa", 3000, "\t")),
        format!("FT.AGGREGATE tags * APPLY split(@g) AS a GROUPBY 12 {}", many("@a", 12, " ")),
        format!("FT.AGGREGATE tags * LOAD 3 g AS {large}"),
        format!("FT.SEARCH tags * RETURN 3 g AS {large} LIMIT 0 2000"),
        format!("FT.SEARCH words \"{}\"", many("aa", 5000, "\t")),
        format!("FT.SEARCH documents * RETURN 1 {often} DIALECT 3"),
    ]
}

#[test]
fn a_call_beyond_its_budget_is_refused_and_changes_nothing() {
    let server = TestServer::ours(&[DEBUG, ("maxmemory-per-call", "16mb")]);
    let mut client = server.client();
    fill(&mut client);
    let digest = client.run("DEBUG DIGEST");
    for line in multiplying_calls() {
        let reply = call(&mut client, &line);
        assert!(
            reply.is_error() && reply.text().contains("maxmemory-per-call"),
            "{line:.80}: {:.200}",
            reply.to_string()
        );
        assert!(peak_mb(&server) < 300, "{line:.80}: {} MB", peak_mb(&server));
    }
    for line in ["BF.RESERVE f 0.01 100000000", "TOPK.RESERVE f 10000000", "CF.RESERVE f 400000000"] {
        assert!(client.line(line).is_error(), "{line}");
    }
    for result in [
        "t",
        "string.rep(ARGV[1], 400)",
        "redis.call('RPUSH', 'new', unpack(t))",
        "redis.log(redis.LOG_DEBUG, unpack(t))",
        "redis.acl_check_cmd('DEL', unpack(t))",
        "#struct.pack(string.rep('s', 400), unpack(t))",
    ] {
        let script = format!("local t = {{}} for i = 1, 400 do t[i] = ARGV[1] end return {result}");
        assert!(client.call(&["EVAL", &script, "0", &"x".repeat(MB)]).is_error(), "{result}");
    }
    let library = "#!lua name=a\nlocal s = 'x' for i = 1, 26 do s = s .. s end redis.register_function('f', function() end)";
    assert!(client.call(&["FUNCTION", "LOAD", library]).text().contains("not enough memory"));
    assert_eq!(client.run("DEBUG DIGEST"), digest);
    assert!(peak_mb(&server) < 300, "{} MB", peak_mb(&server));
}

#[test]
fn the_reads_of_a_transaction_share_a_budget_and_its_writes_run() {
    let server = TestServer::ours(&[("maxmemory-per-call", "4mb")]);
    let mut client = server.client();
    client.call(&["SET", "k", &"x".repeat(MB)]);
    client.run_all(&[&["MULTI"][..], &["GET k"; 6], &["GETDEL k"]].concat());
    let refused: Vec<bool> = client.line("EXEC").list().iter().map(|reply| reply.is_error()).collect();
    assert_eq!(refused, [false, false, false, false, true, true, false]);
}

#[test]
fn one_value_and_the_reply_of_a_write_are_never_cut_off() {
    let server = TestServer::ours(&[("maxmemory-per-call", "1mb")]);
    let (mut client, large) = (server.client(), "x".repeat(3 * MB));
    call(&mut client, &format!("RPUSH list {large} {large}"));
    assert_eq!(client.run("LINDEX list 0").text().len(), large.len());
    assert!(client.line("LRANGE list 0 -1").is_error());
    assert_eq!(client.run("LPOP list 2").list().len(), 2);
}

#[test]
fn by_default_a_client_can_read_all_data_and_a_small_call_takes_little() {
    let server = TestServer::ours(&[("maxmemory", "50mb")]);
    let mut client = server.client();
    (0..30).for_each(|_| drop(client.call(&["RPUSH", "list", &"x".repeat(MB)])));
    assert_eq!(client.run("LRANGE list 0 -1").list().len(), 30);
    client.run("DEL list");
    call(&mut client, &format!("SET string {}", "x".repeat(MB)));
    assert!(call(&mut client, &format!("MGET {}", many("string", 2000, " "))).is_error());
}

#[test]
fn neither_a_refused_reply_nor_an_unread_one_raises_the_default_budget() {
    // The memory is measured while a reply grows, and not again before the next call.
    let server = TestServer::ours(&[("hz", "20")]);
    let (mut client, mut idle) = (server.client(), server.client());
    client.call(&["SADD", "set", &"x".repeat(MB)]);
    let mut assert_refused = |attempt: &str| {
        client.send(&["SRANDMEMBER", "set", "-800"]).unwrap();
        let mut first = [0];
        until("the reply begins", || client.stream().peek(&mut first).is_ok());
        assert_eq!(first, *b"-", "{attempt}");
        assert!(client.read().unwrap().text().contains("maxmemory-per-call"));
    };
    (1..=6).for_each(|attempt| assert_refused(&format!("attempt {attempt}")));
    idle.send(&["SRANDMEMBER", "set", "-200"]).unwrap();
    until("the reply waits", || number(&server, "memory", "mem_clients_normal") > 100 << 20);
    // Only the periodic task removes these keys, and it measures the memory between two of them.
    for expired in 1..=2 {
        server.client().run("SET brief v PX 1");
        until("the key has expired", || number(&server, "stats", "expired_keys") == expired);
    }
    assert_refused("beside an unread reply");
}

#[test]
fn the_words_in_the_first_line_of_a_script_do_not_multiply_its_memory() {
    let server = TestServer::ours(&[]);
    let code = format!("#!lua{}\nreturn 1", " a".repeat(10 * MB));
    assert!(server.client().call(&["EVAL", &code, "0"]).is_error());
    assert!(server.client().call(&["FUNCTION", "LOAD", &code]).is_error());
    assert!(peak_mb(&server) < 300, "{} MB", peak_mb(&server));
}

#[test]
fn a_document_that_an_index_would_multiply_is_stored_and_not_indexed() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let fields =
        |path: &str, kind: &str| (0..1000).map(|at| format!(" {path} AS f{at} {kind}")).collect::<String>();
    let wide = format!("${}.x", format!("[{}]", many("0", 20, ",")).repeat(4));
    for (name, schema, write) in [
        (
            "a",
            format!("HASH PREFIX 1 a SCHEMA{}", fields("t", "TAG SORTABLE")),
            format!("HSET a t {}", "x".repeat(MB)),
        ),
        (
            "b",
            format!("JSON PREFIX 1 b SCHEMA{}", fields("$", "NUMERIC")),
            format!("JSON.SET b $ [{}]", many("1", 100_000, ",")),
        ),
        ("c", format!("JSON PREFIX 1 c SCHEMA{}", fields(&wide, "NUMERIC")), "JSON.SET c $ [[[[1]]]]".into()),
    ] {
        assert!(!call(&mut client, &format!("FT.CREATE {name} ON {schema}")).is_error(), "{name}");
        assert!(!call(&mut client, &write).is_error(), "{name}");
        assert_eq!(client.run(&format!("FT.SEARCH {name} * NOCONTENT")).list()[0].int(), 0, "{name}");
    }
    assert!(peak_mb(&server) < 300, "{} MB", peak_mb(&server));
}
