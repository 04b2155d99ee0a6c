//! Calls that would take long leave their worker, end at a limit, or do less work.

use super::{DEBUG, call, long_calls, many};
use redoubt_tests::TestServer;

fn numbers(count: usize, each: impl Fn(usize) -> String) -> String {
    (0..count).map(each).collect::<Vec<_>>().join(",")
}

/// With work that grows with the square of these sizes, each call would end at the limit on visited values.
#[test]
fn the_work_of_filters_and_of_many_paths_grows_with_their_size() {
    const COUNT: usize = 40_000;
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let members = numbers(COUNT, |at| format!("\"k{at}\":{{\"p\":{at}}}"));
    let (objects, plain) =
        (numbers(COUNT, |at| format!("{{\"p\":{at}}}")), numbers(COUNT, |at| at.to_string()));
    call(&mut client, &format!("JSON.SET j $ {{\"a\":[{objects}],\"n\":[{plain}],{members},\"limit\":2}}"));
    for (path, expected) in [
        ("$.a[?(@.p >= $.a[-1].p)].p", "[39999]"),
        ("$[?(@.p < $.limit)].p", "[0,1]"),
        ("$.n[?(@ > $.n.avg() * 2 - 2)]", "[39998,39999]"),
        ("$.a[?(@.p == count($..p) / 4)].p", "[20000]"),
    ] {
        assert_eq!(client.call(&["JSON.GET", "j", path]).text(), expected, "{path}");
    }
    for path in ["$.k#.p", "$.a[#].p"] {
        let name = |at: usize| path.replace('#', &at.to_string());
        let reply = call(&mut client, &format!("JSON.GET j {}", numbers(COUNT, name).replace(',', " ")));
        assert!(
            reply.text() == format!("{{{}}}", numbers(COUNT, |at| format!("\"{}\":[{at}]", name(at)))),
            "{path}"
        );
    }
}

#[test]
fn long_calls_on_documents_and_sketches_leave_their_worker_and_run_once() {
    let server = TestServer::ours(&[DEBUG]);
    let (mut client, items) = (server.client(), numbers(30_000, |at| at.to_string()).replace(',', " "));
    client.run_all(&[
        "CMS.INITBYDIM cms 100000 5",
        "TOPK.RESERVE top 10",
        "TDIGEST.CREATE digest",
        "ARSET a 0 alice",
    ]);
    call(&mut client, r#"JSON.SET small $ ["alice"]"#);
    call(&mut client, &format!("ARSET long 0 {}", "a".repeat(10_000)));
    call(&mut client, &format!("JSON.SET empty $ [{}]", many("{}", 1000, ",")));
    for (line, expected) in [
        (format!("JSON.SET j $ [{}]", many("{\"n\":1}", 100_000, ",")), "OK"),
        ("JSON.NUMINCRBY j $..n 1".into(), "[2,2,"),
        ("JSON.GET j $[?(@.n!=2)]".into(), "[]"),
        ("JSON.GET j $".into(), "[[{\"n\":2}"),
        ("JSON.ARRINDEX j . 1".into(), "-1"),
        ("JSON.DEL j $[*].n".into(), "100000"),
        (r#"JSON.GET small $[?(@=~"^\\w{3,32}$")]"#.into(), "[\"alice\"]"),
        (r"ARGREP a - + RE ^\w{3,32}$ WITHVALUES".into(), "alice"),
        (format!("ARGREP long - + GLOB *{}b", "a".repeat(3000)), ""),
        (format!("JSON.MERGE empty $[*] {{{}}}", numbers(300, |at| format!("\"{at}\":null"))), "OK"),
        (format!("BF.MADD bloom {items}"), "1"),
        (format!("CF.INSERT cuckoo CAPACITY 100000 ITEMS {items}"), "1"),
        (format!("CMS.INCRBY cms {}", many("a 1", 30_000, " ")), "30000"),
        ("CMS.MERGE cms 1 cms".into(), "OK"),
        (format!("TOPK.ADD top {items}"), ""),
        (format!("TDIGEST.ADD digest {items}"), "OK"),
    ] {
        let before = long_calls(&server);
        let reply = call(&mut client, &line);
        let text = reply.elements().map_or_else(|| reply.text(), |_| reply.to_string());
        assert!(!reply.is_error() && text.contains(expected), "{line:.40}: {text:.80}");
        assert_eq!(long_calls(&server), before + 1, "{line:.40}");
    }
    assert_eq!(client.run("CMS.QUERY cms a").list()[0].int(), 30_000);
    assert_eq!(client.run("TDIGEST.INFO digest").get("Observations").unwrap().int(), 30_000);
}

#[test]
fn paths_that_are_too_deep_or_too_long_get_an_error() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    call(&mut client, &format!("JSON.SET j $ {}1{}", "[".repeat(127), "]".repeat(127)));
    // The deepest expressions that there can be, with descents in the innermost.
    let (open, close) = (format!("..[?({}@", "abs(".repeat(10)), format!("{})]", ")".repeat(10)));
    for path in [
        format!("${}", "..[?(@)]".repeat(20_000)),
        format!("${}{}{}", open.repeat(5), "..[?(@)]".repeat(20_000), close.repeat(5)),
        format!("$[?({})]", many("@", 300_000, "||")),
    ] {
        for words in [
            &["JSON.GET", "j", &path][..],
            &["EVAL", "return redis.call('JSON.DEL', 'j', ARGV[1])", "0", &path],
        ] {
            assert!(client.call(words).is_error(), "{path:.60}");
        }
    }
    client.run("FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC");
    for (path, cause) in [
        (format!("$[?({}@>0{})]", "(".repeat(70), ")".repeat(70)), "too deeply nested"),
        (format!("${}.x", format!("[{}]", many("0", 60, ",")).repeat(4)), "visits too many values"),
    ] {
        let reply = client.call(&["FT.SEARCH", "i", "*", "RETURN", "1", &path]);
        assert!(reply.is_error() && reply.text().contains(cause), "{path:.60}: {reply}");
    }
}

/// Each of these would run for minutes, so that the wait for the reply would fail.
#[test]
fn a_search_ends_at_its_timeout() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.run("FT.CREATE i SCHEMA t TEXT w TEXT");
    client.call(&[
        "HSET",
        "d",
        "t",
        &"a".repeat(600_000),
        "w",
        &format!("{} cc", many("bb", 50_000, " cc ")),
    ]);
    let applies = many("APPLY upper(@t)==lower(@t) AS u", 50_000, " ");
    for line in [
        format!("FT.SEARCH i w'*{}b' DIALECT 2", "a".repeat(300_000)),
        format!("FT.SEARCH i \"{}\tbb\tbb\" VERBATIM", many("bb\tcc", 500, "\t")),
        format!("FT.AGGREGATE i * {applies}"),
        "FT.AGGREGATE i * APPLY split(@w,'c') AS p GROUPBY 2 @p @p".into(),
    ] {
        let reply = call(&mut client, &format!("{line} TIMEOUT 100"));
        assert_eq!(reply.text(), "Timeout limit was reached", "{line:.60}");
    }
}
