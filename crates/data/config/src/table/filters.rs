//! Settings of Bloom and cuckoo filters.

use super::{Group, Setting, ValueKind, int};

pub(super) const GROUP: Group = Group { title: "Bloom and cuckoo filters", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("bf-error-rate", ValueKind::Text, "0.01")
        .verified(check_rate)
        .about("the default error rate of a new Bloom filter"),
    Setting::new("bf-initial-size", int(1, 1 << 30), "100")
        .about("the default capacity of a new Bloom filter"),
    Setting::new("bf-expansion-factor", int(0, 32768), "2")
        .about("the default `EXPANSION` of a new Bloom filter; 0 means `NONSCALING`"),
    Setting::new("cf-initial-size", int(2, 1 << 30), "1024")
        .about("the default capacity of a new cuckoo filter. A filter always has at least two buckets"),
    Setting::new("cf-bucket-size", int(1, 255), "2").about("the default `BUCKETSIZE` of a new cuckoo filter"),
    Setting::new("cf-max-iterations", int(1, 65535), "20")
        .about("the default `MAXITERATIONS` of a new cuckoo filter"),
    Setting::new("cf-expansion-factor", int(0, 32768), "1")
        .about("the default `EXPANSION` of a new cuckoo filter"),
    Setting::new("cf-max-expansions", int(1, 65536), "32")
        .about("a cuckoo filter that has grown to this many layers accepts no more items"),
];

fn check_rate(text: &str) -> Result<(), String> {
    match text.parse::<f64>() {
        Ok(rate) if rate > 0.0 && rate < 1.0 => Ok(()),
        _ => Err("argument must be a number above 0 and below 1".into()),
    }
}
