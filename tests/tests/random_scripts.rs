//! Random Lua scripts on ours and on the reference, compared by reply, error, the keys they leave and what reaches replicas.

use proptest::test_runner::{Config, TestCaseError, TestError};
use redoubt_tests::node::TestNode;
use redoubt_tests::random::scripts::ScriptStrategy;
use redoubt_tests::random::scripts::compare::{ScriptTarget, difference};
use redoubt_tests::random::{cases, seeded_runner};
use redoubt_tests::server::{ServerKind, TestServer};
use std::cell::RefCell;

/// Scripts of a test in one sample.
const CASES: u32 = 400;
/// Time limit for shrinking a failing script, in milliseconds.
const SHRINK_MS_MAX: u32 = 60_000;

/// Runs scripts whose lines are of this class of the grammar.
fn check(reference: ServerKind, lines: &'static str, connect: fn(&TestNode) -> anyhow::Result<ScriptTarget>) {
    let options =
        [("repl-diskless-sync-delay", "0"), ("repl-timeout", "3600"), ("repl-ping-replica-period", "3000")];
    let Some(reference) = TestServer::start(reference, &options) else { return };
    let ours = TestServer::ours(&options);
    let (mut runner, seed) = seeded_runner(Config {
        cases: cases(CASES),
        max_shrink_iters: 5000,
        max_shrink_time: SHRINK_MS_MAX,
        ..Config::default()
    });
    let sides = || [&ours, &reference].map(|server| connect(server).expect("it answers"));
    let pair = RefCell::new(sides());
    let result = runner.run(&ScriptStrategy(lines), |script| {
        let [left, right] = &mut *pair.borrow_mut();
        match difference(left, right, &script) {
            Ok(None) => Ok(()),
            Ok(Some(text)) => Err(TestCaseError::fail(text)),
            Err(error) => {
                let text = format!("{:?}\n{}\n{error:#}", script.way, script.text());
                // The next line fails if a server is gone; then this is what it went with.
                eprintln!("{text}\n");
                [*left, *right] = sides();
                Err(TestCaseError::fail(text))
            }
        }
    });
    match result {
        Ok(()) => {}
        Err(TestError::Fail(reason, _)) => panic!("seed {seed}: ours differs:\n{}", reason.message()),
        Err(TestError::Abort(reason)) => panic!("seed {seed}: {}", reason.message()),
    }
}

#[test]
fn redis_7_answers_the_same() {
    check(ServerKind::Redis7, "line", ScriptTarget::new);
}

#[test]
fn redis_8_answers_the_same() {
    check(ServerKind::Redis8, "newer", ScriptTarget::new);
}

#[test]
fn replicas_of_redis_7_get_the_same() {
    check(ServerKind::Redis7, "write", ScriptTarget::following);
}

#[test]
fn replicas_of_redis_8_get_the_same() {
    check(ServerKind::Redis8, "write", ScriptTarget::following);
}
