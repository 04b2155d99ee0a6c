//! Settings of Bloom and cuckoo filters.

use super::{Group, Setting, ValueKind, int};

pub(super) const GROUP: Group = Group { title: "Bloom and cuckoo filters", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("bf-error-rate", ValueKind::Text, "0.01")
        .verified(check_rate)
        .about("the error rate of a new Bloom filter that names none"),
    Setting::new("bf-initial-size", int(1, 1 << 30), "100")
        .about("the capacity of a new Bloom filter that names none"),
    Setting::new("bf-expansion-factor", int(0, 32768), "2")
        .about("the `EXPANSION` of a new Bloom filter that names none; 0 is `NONSCALING`"),
    Setting::new("cf-initial-size", int(2, 1 << 30), "1024")
        .about("the capacity of a new cuckoo filter that names none; at least two buckets are made"),
    Setting::new("cf-bucket-size", int(1, 255), "2")
        .about("the `BUCKETSIZE` of a new cuckoo filter that names none"),
    Setting::new("cf-max-iterations", int(1, 65535), "20")
        .about("the `MAXITERATIONS` of a new cuckoo filter that names none"),
    Setting::new("cf-expansion-factor", int(0, 32768), "1")
        .about("the `EXPANSION` of a new cuckoo filter that names none"),
    Setting::new("cf-max-expansions", int(1, 65536), "32")
        .about("a cuckoo filter that has grown to so many layers takes no more items"),
];

fn check_rate(text: &str) -> Result<(), String> {
    match text.parse::<f64>() {
        Ok(rate) if rate > 0.0 && rate < 1.0 => Ok(()),
        _ => Err("argument must be a number above 0 and below 1".into()),
    }
}
