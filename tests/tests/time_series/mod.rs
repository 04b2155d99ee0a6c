//! Time series beside Redis, in deployments, and within their limits.

mod deployments;
mod exchange;
mod resources;

use fastrand::Rng;
use redoubt_tests::{TestClient, TestReply};

const AGGREGATORS: [&str; 13] = [
    "min", "max", "sum", "avg", "count", "first", "last", "range", "std.p", "std.s", "var.p", "var.s", "twa",
];

/// Creates a source with a rule for each aggregator. The key of a destination is `<source>:<aggregator>`.
fn create_with_rules(client: &mut TestClient, source: &str, options: &str) {
    client.run(&format!("TS.CREATE {source} DUPLICATE_POLICY LAST {options} LABELS kind source"));
    for aggregator in AGGREGATORS {
        client
            .run(&format!("TS.CREATE {source}:{aggregator} DUPLICATE_POLICY BLOCK LABELS kind {aggregator}"));
        client.run(&format!("TS.CREATERULE {source} {source}:{aggregator} AGGREGATION {aggregator} 100 7"));
    }
}

/// Adds samples at irregular times. Each step has a sample of its own, whichever call adds it.
fn append(client: &mut TestClient, source: &str, steps: std::ops::Range<u64>) {
    for step in steps {
        let mut rng = Rng::with_seed(step);
        client.run(&format!(
            "TS.ADD {source} {} {}",
            10 + step * 13 + rng.u64(..13),
            f64::from(rng.i16(..)) / 8.0
        ));
    }
}

/// Checks that each destination, with its open bucket, is the aggregation of the source.
#[track_caller]
fn assert_compacted(client: &mut TestClient, source: &str) {
    for aggregator in AGGREGATORS {
        let expected = client.run(&format!("TS.RANGE {source} - + ALIGN 7 AGGREGATION {aggregator} 100"));
        assert!(expected.list().len() > 1, "{source} has too few samples");
        assert_eq!(
            client.run(&format!("TS.RANGE {source}:{aggregator} - + LATEST")),
            expected,
            "{source}:{aggregator}"
        );
    }
}

/// Returns all that clients can learn about each series, except its memory.
fn describe(client: &mut TestClient) -> Vec<String> {
    let mut keys: Vec<String> = client.run("KEYS *").list().iter().map(TestReply::text).collect();
    keys.sort();
    let of_key = |key: &String| {
        let mut info = client.run(&format!("TS.INFO {key}")).list();
        info.drain(2..4);
        format!("{key} {info:?} {}", client.run(&format!("TS.RANGE {key} - + LATEST")))
    };
    keys.iter().map(of_key).collect()
}

#[track_caller]
fn assert_same(one: &mut TestClient, other: &mut TestClient) {
    let (left, right) = (describe(one), describe(other));
    assert!(!left.is_empty() && left.len() == right.len(), "{} and {} keys", left.len(), right.len());
    left.iter().zip(&right).for_each(|(left, right)| assert_eq!(left, right));
}
