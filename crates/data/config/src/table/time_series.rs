//! Settings of time series.

use super::{Group, Setting, ValueKind, int};
use redoubt_store::time_series::{DefaultRule, DuplicatePolicy, parse_chunk_size};

pub(super) const GROUP: Group = Group { title: "Time series", rows: ROWS };

const SHARDS: &str = "queries follow the topology that the nodes have agreed on";

const ROWS: &[Setting] = &[
    Setting::new("ts-retention-policy", int(0, i64::MAX), "0")
        .about("the default `RETENTION` of a new series, in milliseconds; 0: samples are kept for ever"),
    Setting::new("ts-duplicate-policy", ValueKind::Choice(&DuplicatePolicy::NAMES), "block")
        .about("the default `DUPLICATE_POLICY` of a new series"),
    Setting::new("ts-chunk-size-bytes", int(48, 1 << 20), "4096")
        .verified(check_chunk_size)
        .about("the default `CHUNK_SIZE` of a new series; it must be a multiple of 8"),
    Setting::new("ts-ignore-max-time-diff", int(0, i64::MAX), "0")
        .about("the default time difference of `IGNORE` for a new series, in milliseconds"),
    Setting::new("ts-ignore-max-val-diff", ValueKind::Text, "0")
        .verified(check_difference)
        .about("the default value difference of `IGNORE` for a new series"),
    Setting::new("ts-compaction-policy", ValueKind::Text, "")
        .verified(|text| DefaultRule::parse_all(text).map(drop))
        .about("the [compaction rules](time-series.md#compaction) for a series that is created implicitly, by adding a sample"),
    Setting::new("ts-encoding", ValueKind::Choice(&["compressed", "uncompressed"]), "compressed")
        .about("the `ENCODING` of the destinations that `ts-compaction-policy` creates"),
    Setting::new("ts-num-threads", int(1, 16), "3")
        .at_start()
        .no_effect("queries over all shards run in the pool of long calls"),
    Setting::new("ts-libmr-protocol", ValueKind::Text, "INTERNAL").hidden().no_effect(SHARDS),
    Setting::new("ts-topology-events", ValueKind::Bool, "yes").hidden().no_effect(SHARDS),
];

fn check_chunk_size(text: &str) -> Result<(), String> {
    text.parse()
        .ok()
        .and_then(parse_chunk_size)
        .map(drop)
        .ok_or_else(|| "argument must be a multiple of 8".into())
}

fn check_difference(text: &str) -> Result<(), String> {
    match text.parse::<f64>() {
        Ok(difference) if difference >= 0.0 => Ok(()),
        _ => Err("argument must be a number that is not negative".into()),
    }
}
