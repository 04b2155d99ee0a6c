//! Blocked calls whose primary changes, or whose own node is lost.

use super::*;
use redoubt_tests::client::encode_lines;
use std::time::Instant;

#[test]
fn ten_thousand_workers_connect_at_once_and_outlast_a_handover() {
    const WORKERS: usize = 10_000;
    if !needs::has(redoubt_os::process::raise_open_files(11_000) >= 11_000, "11,000 open files") {
        return;
    }
    let all = TestDeployment::start(3, &[("tcp-backlog", "4096")]);
    let mut workers = Vec::from_iter(all.others().into_iter().cycle().take(WORKERS).map(TestNode::client));
    workers.iter_mut().for_each(|worker| send(worker, "BLPOP jobs 0"));
    await_blocked(&all, WORKERS);
    let files = std::fs::read_dir(format!("/proc/{}/fd", all.nodes[all.primary()].pid())).unwrap().count();
    assert!(files < 100, "the primary has {files} open files");
    hand_over(&all);
    await_blocked(&all, WORKERS);
    let mut pusher = all.other().client();
    (0..WORKERS / 100).for_each(|_| drop(pusher.run(&format!("RPUSH jobs{}", " job".repeat(100)))));
    workers.iter_mut().for_each(|worker| assert_eq!(worker.read().unwrap().list()[1].text(), "job"));
}

#[test]
fn a_call_that_moves_keeps_its_deadline_and_its_ids() {
    let all = TestDeployment::start(3, &[("slowlog-log-slower-than", "0"), ("slowlog-max-len", "100000")]);
    all.other().client().run("XADD events 7-7 f v");
    let (began, mut clients) = (Instant::now(), Vec::new());
    for (node, line) in all
        .nodes
        .iter()
        .flat_map(|node| [(node, "BLPOP jobs 1000"), (node, "XREAD BLOCK 1000000 STREAMS events $")])
    {
        clients.push(node.client());
        send(clients.last_mut().unwrap(), line);
    }
    await_blocked(&all, 6);
    let (blocked, mut least) = (Instant::now(), 0.0);
    for round in 1..=2 {
        until("they have waited", || blocked.elapsed().as_millis() > 1500 * round);
        least = blocked.elapsed().as_secs_f64();
        hand_over(&all);
        await_blocked(&all, 6);
    }
    let mut primary = all.nodes[all.primary()].client();
    primary.run_all(&["RPUSH jobs a b c", "XADD events 8-8 f v"]);
    clients.iter_mut().for_each(|client| assert!(client.read().unwrap().elements().is_some()));
    let calls = primary
        .line("SLOWLOG GET -1")
        .list()
        .into_iter()
        .map(|entry| Vec::from_iter(entry.list()[3].list().iter().map(TestReply::text)));
    let calls = Vec::from_iter(calls.filter(|words| ["BLPOP", "XREAD"].contains(&&*words[0])));
    assert_eq!(calls.len(), 6);
    for words in calls {
        let left = words[2].parse::<f64>().unwrap() / if words[0] == "XREAD" { 1000.0 } else { 1.0 };
        // Each of the two waits counts.
        assert!(
            (least / 2.0 + 0.1..began.elapsed().as_secs_f64() + 0.01).contains(&(1000.0 - left)),
            "{words:?} after {least} s"
        );
    }
}

#[test]
fn after_a_crash_without_records_a_pop_is_closed_a_read_goes_on_and_a_write_keeps_its_error() {
    let mut all = TestDeployment::start(3, &[QUICK, ("ha-acks", "local")]);
    let pipelines: [&[&str]; 5] = [
        &["GET k", "BLPOP jobs 0"],
        &["XREAD BLOCK 0 STREAMS events $"],
        &["INCR n", "BLPOP jobs 0"],
        &["INCR n", "SELECT 0", "BLPOP jobs 0"],
        &["BLPOP jobs 0", "INCR n"],
    ];
    let mut clients = Vec::from_iter(all.others().into_iter().map(|node| {
        pipelines.map(|lines| {
            let mut client = node.client();
            client.run("INCR earlier");
            client.send_raw(&encode_lines(lines)).unwrap();
            client
        })
    }));
    await_blocked(&all, 10);
    for [pop, _, before, apart, _] in &mut clients {
        assert!(apart.read().unwrap().int() > 0 && apart.read().unwrap() == ok());
        assert!(pop.read().unwrap().is_nil() && before.read().unwrap().int() > 0);
    }
    all.kill_primary();
    until("a write is taken", || !all.nodes[0].client().line("XADD events * f v").is_error());
    for [pop, read, before, apart, behind] in &mut clients {
        pop.expect_close();
        assert_eq!(read.read().unwrap().list()[0].list()[0].text(), "events");
        for reply in [before.read(), apart.read(), behind.read(), behind.read()] {
            assert!(reply.unwrap().text().ends_with("is unknown"));
        }
    }
}

#[test]
fn a_frozen_node_gets_no_job_once_it_counts_as_down() {
    let all = TestDeployment::start(3, &[QUICK]);
    let (mut primary, frozen) = (all.nodes[all.primary()].client(), all.other());
    let mut worker = frozen.client();
    send(&mut worker, "BLPOP jobs 0");
    await_blocked(&all, 1);
    frozen.signal("STOP");
    until("it counts as down", || primary.line("INFO ha").text().contains("contact=silent"));
    until("a job is pushed", || !primary.line("RPUSH jobs job").is_error());
    assert_eq!(primary.line("LINDEX jobs 0").text(), "job");
    frozen.signal("CONT");
    assert_eq!(worker.read().unwrap().list()[1].text(), "job");
}
