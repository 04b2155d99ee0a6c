//! A forwarded call that crashes or hangs its primary does not reach the next one, and the calls of other clients do.

use super::*;
use crate::matrix::cell::Stage;
use crate::matrix::hook::{Hold, can_hold_calls};
use redoubt_tests::client::encode_lines;

/// Pipelines whose last reply is that of a call which pops from `list`, each with the name of the command that does so.
const CALLS: [(&[&str], &str); 4] = [
    (&["SET other 1", "LPOP list"], "lpop"),
    (&["MULTI", "LPOP list", "EXEC"], "lpop"),
    (&["EVAL return(redis.call('lpop',KEYS[1])) 1 list"], "lpop"),
    (&["BLPOP list 0"], "blpop"),
];

fn check_calls(crashes: bool, count: u32) {
    let mut all =
        TestDeployment::start(3, &[QUICK, ("enable-debug-command", "yes"), ("ha-stall-timeout", "4000")]);
    for (lines, name) in redoubt_effort::seeds(count).map(|seed| CALLS[seed as usize % CALLS.len()]) {
        let old = all.wait_ready();
        if !can_hold_calls(&all.nodes[old]) {
            return;
        }
        let [mut client, mut producer, mut bystander] = [(); 3].map(|()| all.other().client());
        producer.run("FLUSHALL");
        send(&mut bystander, "BLPOP jobs 0");
        // A blocked call runs on the thread of the client that wakes it.
        let blocks = name == "blpop";
        let mut call = || client.send_raw(&encode_lines(lines)).unwrap();
        blocks.then(&mut call);
        await_blocked(&all, 1 + usize::from(blocks));
        let mut hold = Hold::next(&all.nodes[old], Stage::Written, name, || {
            send(&mut producer, "RPUSH list a b");
            if !blocks {
                until("the list is there", || all.other().client().run("LLEN list").int() == 2);
                call();
            }
        });
        crashes.then(|| hold.panic());
        match Vec::from_iter(lines.iter().map(|_| client.read_unless(Duration::from_secs(60), || false)))
            .pop()
            .unwrap()
        {
            Ok(reply) => assert!(reply.to_string().contains("crashed or hung"), "{lines:?}: {reply}"),
            Err(error) => assert!(blocks, "{lines:?}: {error}"),
        }
        assert_eq!([producer.read().unwrap().int(), producer.run("LLEN list").int()], [2, 2], "{lines:?}");
        producer.run("RPUSH jobs job");
        assert_eq!(bystander.read().unwrap().list()[1].text(), "job");
        all.nodes[old].kill();
        all.nodes[old].start();
    }
}

#[test]
fn a_call_that_has_crashed_the_primary_is_not_repeated() {
    check_calls(true, 4);
}

#[test]
fn a_call_that_has_hung_the_primary_is_not_repeated() {
    check_calls(false, 1);
}

#[test]
fn a_call_behind_one_that_has_hung_for_a_while_is_repeated() {
    let mut all =
        TestDeployment::start(3, &[QUICK, ("enable-debug-command", "yes"), ("ha-stall-timeout", "16000")]);
    let (old, mut client) = (all.wait_ready(), all.other().client());
    if !can_hold_calls(&all.nodes[old]) {
        return;
    }
    let hold = Hold::next(&all.nodes[old], Stage::Written, "set", || send(&mut client, "SET n 0"));
    until("the call is named", || all.nodes[old].log().contains("A forwarded call crashes or hangs"));
    drop(hold);
    assert_eq!(client.read().unwrap(), ok());
    let _hold = Hold::next(&all.nodes[old], Stage::Locked, "incr", || send(&mut client, "INCR n"));
    all.nodes[old].kill();
    assert_eq!(client.read().unwrap().int(), 1);
}

/// Returns a read of `set` that takes about so many times as long as one pass over it.
fn slow_read(passes: usize) -> String {
    format!("SINTERCARD {passes}{}", " set".repeat(passes))
}

fn with_large_set(stall_timeout: &str) -> TestDeployment {
    let all = TestDeployment::start(3, &[("ha-node-timeout", "500"), ("ha-stall-timeout", stall_timeout)]);
    all.other().client().run("EVAL \"for i = 1, 100000 do redis.call('SADD', KEYS[1], 'm' .. i) end\" 1 set");
    all
}

#[test]
fn a_transaction_of_short_commands_that_has_hung_the_primary_is_not_repeated() {
    let all = with_large_set("2000");
    let (mut client, read) = (all.other().client(), slow_read(4));
    let lines = [vec!["MULTI", "INCR n"], vec![&*read; 20_000], vec!["EXEC"]].concat();
    client.send_raw(&encode_lines(&lines)).unwrap();
    let last =
        lines.iter().map(|_| client.read_unless(Duration::from_secs(60), || false).unwrap()).last().unwrap();
    assert!(last.to_string().contains("crashed or hung"), "{last}");
}

#[test]
fn a_slow_read_that_holds_no_worker_is_repeated() {
    let mut all = with_large_set("1000");
    let (old, mut client) = (all.wait_ready(), all.other().client());
    // This read takes minutes, but ends at once on a node where the set is gone.
    let other = format!("{} gone", slow_read(30_000)).replacen("30000", "30001", 1);
    all.nodes[old].client().run("COPY set gone");
    all.nodes[old].client().run("PEXPIRE gone 2000");
    client.send_raw(&encode_lines(&[&other, "INCR n"])).unwrap();
    let mut watcher = all.other().client();
    watcher.run("READONLY");
    until("the read has outlasted all limits", || watcher.run("EXISTS gone").int() == 0);
    all.nodes[old].kill();
    assert_eq!([client.read().unwrap(), client.read().unwrap()], [0, 1].map(TestReply::Int));
}
