//! Random command sequences on ours and on the reference, compared reply by reply and by the final keyspace.

use proptest::collection::vec;
use proptest::test_runner::{Config, TestCaseError, TestError};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::random::current::CURRENT;
use redoubt_tests::random::families::{FAMILIES, NEWER};
use redoubt_tests::random::modules::MODULES;
use redoubt_tests::random::template;
use redoubt_tests::random::{cases, compare, seeded_runner};
use redoubt_tests::server::{ServerKind, TestServer};
use redoubt_tests::words;
use std::cell::RefCell;

/// Sequences per family in one sample.
const CASES: u32 = 150;
/// Time limit for shrinking a failing sequence, in milliseconds. Each attempt waits if a server does not answer.
const SHRINK_MS_MAX: u32 = 60_000;
/// Calls per sequence.
const CALLS_MAX: usize = 40;

/// Small limits, so that short sequences cross from one encoding to the next.
const LIMITS: &[(&str, &str)] = &[
    ("hash-max-listpack-entries", "4"),
    ("hash-max-listpack-value", "16"),
    ("list-max-listpack-size", "4"),
    ("set-max-intset-entries", "4"),
    ("zset-max-listpack-entries", "4"),
    ("zset-max-listpack-value", "16"),
    ("stream-node-max-entries", "4"),
];
/// Those that 7.0 does not know.
const NEWER_LIMITS: &[(&str, &str)] = &[("set-max-listpack-entries", "4"), ("set-max-listpack-value", "16")];

fn limits(kind: ServerKind) -> Vec<(&'static str, &'static str)> {
    [LIMITS, if kind == ServerKind::Redis7 { &[] } else { NEWER_LIMITS }].concat()
}

fn check(name: &str, templates: &[&[&str]], reference: ServerKind) {
    let Some(reference) = TestServer::start(reference, &limits(reference)) else { return };
    compare_family(name, templates, (&TestServer::ours(&limits(ServerKind::Ours)), &reference), cases(CASES));
}

/// Runs each family through each node of three. Two of them lose the first reply to each write, and have to ask for it.
fn check_through_nodes(families: &[(&str, &[&[&str]])], reference: ServerKind) {
    let Some(reference) = TestServer::start(reference, &limits(reference)) else { return };
    let mut all = TestDeployment::new(3, &limits(ServerKind::Ours));
    all.nodes[1..].iter_mut().for_each(|node| node.environment.push(("REDOUBT_LOSE_REPLIES", "yes".into())));
    all.nodes.iter_mut().for_each(TestNode::start);
    all.wait_ready();
    for (name, templates) in families {
        all.nodes
            .iter()
            .for_each(|node| compare_family(name, templates, (node, &reference), cases(CASES) / 10));
    }
    let resolved =
        all.nodes.iter().map(|node| redoubt_tests::wait::number(node, "ha", "ha_relayed_resolved_outcomes"));
    assert!(resolved.sum::<i64>() > 0 || !cfg!(debug_assertions));
}

fn compare_family(
    name: &str,
    templates: &[&[&str]],
    (our_server, reference_server): (&TestNode, &TestServer),
    cases: u32,
) {
    let clients = RefCell::new((our_server.client(), reference_server.client()));
    let sequences = vec(template::calls(&templates.concat()), 1..=CALLS_MAX);

    let (mut runner, seed) = seeded_runner(Config {
        cases,
        max_shrink_iters: 3000,
        max_shrink_time: SHRINK_MS_MAX,
        ..Config::default()
    });

    let result = runner.run(&sequences, |calls| {
        let (ours, reference) = &mut *clients.borrow_mut();
        match compare::difference(ours, reference, &calls) {
            Ok(None) => Ok(()),
            Ok(Some(text)) => Err(TestCaseError::fail(text)),
            Err(error) => {
                // A connection that lost its place would fail every shorter sequence too.
                (*ours, *reference) = (our_server.client(), reference_server.client());
                let lines: Vec<String> =
                    calls.iter().map(|call| format!("> {}", words::join(call))).collect();
                let text = format!("{}\n# {error:#}", lines.join("\n"));
                eprintln!("{text}\n");
                Err(TestCaseError::fail(text))
            }
        }
    });
    match result {
        Ok(()) => {}
        Err(TestError::Fail(reason, _)) => {
            panic!("{name}, seed {seed}: ours differs:\n{}\n{}", reason.message(), our_server.log())
        }
        Err(TestError::Abort(reason)) => panic!("{name}, seed {seed}: {}", reason.message()),
    }
}

/// Makes a test of each family of a table, one of all through three nodes, and one that no family is left out.
macro_rules! families {
    ($table:ident, $reference:expr, $complete:ident, $nodes:ident: $($name:ident)*) => {
        $(#[test]
        fn $name() {
            let (name, templates) = $table.iter().find(|(name, _)| *name == stringify!($name)).expect("it is in the table");
            check(name, templates, $reference);
        })*

        #[test]
        fn $nodes() {
            check_through_nodes($table, $reference);
        }

        #[test]
        fn $complete() {
            assert_eq!($table.iter().map(|(name, _)| *name).collect::<Vec<_>>(), [$(stringify!($name)),*]);
        }
    };
}

families! { FAMILIES, ServerKind::Redis7, every_family_has_a_test, families_through_nodes:
    string bitmap hyperloglog generic list hash set sorted_set lex expiry sort mixed multi geo pubsub dump
}
families! { NEWER, ServerKind::Redis8, every_newer_family_has_a_test, newer_families_through_nodes: newer hash_fields stream dump_newer }
families! { MODULES, ServerKind::Redis8Modules, every_family_of_modules_has_a_test, modules_through_nodes: bloom cuckoo count_min top_k t_digest time_series }
families! { CURRENT, ServerKind::Redis88, every_current_family_has_a_test, current_families_through_nodes:
    arrays rings conditions bounded_counters combinations releases references
}
