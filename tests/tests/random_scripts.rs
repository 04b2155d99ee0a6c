//! Random Lua scripts on ours and on the reference, compared by reply, error, the keys they leave and what reaches replicas.
//!
//! `REDOUBT_CASES` sets how many scripts each test runs, `REDOUBT_SEED` where the generator starts (a number).

use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};
use redoubt_tests::random::scripts::ScriptStrategy;
use redoubt_tests::random::scripts::compare::{ScriptTarget, difference};
use redoubt_tests::server::{ServerKind, TestServer};
use std::cell::RefCell;

/// Scripts of a test when `REDOUBT_CASES` does not say.
const CASES: u64 = 1000;
/// Time limit for shrinking a failing script, in milliseconds.
const SHRINK_MS_MAX: u32 = 60_000;

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// Runs scripts whose lines are of this class of the grammar.
fn check(
    reference: ServerKind,
    lines: &'static str,
    connect: fn(&TestServer) -> anyhow::Result<ScriptTarget>,
) {
    let options =
        [("repl-diskless-sync-delay", "0"), ("repl-timeout", "3600"), ("repl-ping-replica-period", "3000")];
    let Some(reference) = TestServer::start(reference, &options) else { return };
    let ours = TestServer::ours(&options);
    let seed = number("REDOUBT_SEED", 1);
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_le_bytes());
    let config = Config {
        cases: number("REDOUBT_CASES", CASES) as u32,
        failure_persistence: None,
        max_shrink_iters: 5000,
        max_shrink_time: SHRINK_MS_MAX,
        ..Config::default()
    };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &bytes));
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
