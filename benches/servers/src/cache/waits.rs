//! Waits of a client's GETs while the server expires, evicts or defragments many keys.

use super::{defragment, field};
use crate::link::BenchClient;
use crate::report::MarkdownTable;
use crate::server::{BenchServer, Contender};
use anyhow::Result;
use std::time::{Duration, Instant, SystemTime};

const KEYS: u64 = 500_000;
/// Longest time of a measurement.
const LIMIT: Duration = Duration::from_secs(20);
/// GETs between two looks at the progress of the work.
const GETS: u64 = 2000;

/// The work that the server does beside the GETs.
#[derive(Clone, Copy, Debug)]
enum Upkeep {
    Expiry,
    Eviction,
    Defragmentation,
}

/// Measures and prints the table.
pub(super) fn run(contenders: &[Contender]) -> Result<()> {
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    println!("Wait of GET beside work on {KEYS} keys, and the time of the work:\n");
    let mut table = MarkdownTable::new(&["work", "keys"], &names);
    for work in [Upkeep::Expiry, Upkeep::Eviction, Upkeep::Defragmentation] {
        for (prefix, keys) in [("key:", "spread"), ("{a}:", "under one tag")] {
            eprintln!("{work:?}, {keys}");
            let cells = contenders.iter().map(|contender| measure(&contender.start(), work, prefix));
            table
                .row(&[format!("{work:?}").to_lowercase(), keys.into()], &cells.collect::<Result<Vec<_>>>()?);
        }
    }
    println!("{table}");
    Ok(())
}

fn measure(server: &BenchServer, work: Upkeep, prefix: &str) -> Result<String> {
    let (mut link, key) = (BenchClient::open(server.port)?, |number: u64| format!("{prefix}{number}"));
    let filling = Instant::now();
    link.fill(KEYS, |number| vec!["SET".into(), key(number), "x".repeat(200)])?;
    let cold = |number: u64| key(number / 3 * 4 + number % 3 + 1);
    let used = field(server, "used_memory")?;
    match work {
        Upkeep::Expiry => {
            let due = SystemTime::now() + 2 * filling.elapsed();
            let at = due.duration_since(SystemTime::UNIX_EPOCH)?.as_millis().to_string();
            link.fill(KEYS, |number| vec!["PEXPIREAT".into(), key(number), at.clone()])?;
            std::thread::sleep(due.duration_since(SystemTime::now()).unwrap_or_default());
        }
        Upkeep::Eviction => {
            let limit = ((used / 4.0) as u64).to_string();
            link.call(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", &limit])?;
        }
        Upkeep::Defragmentation => {
            link.fill(KEYS / 4 * 3, |number| vec!["DEL".into(), cold(number)])?;
            if !defragment(&mut link) {
                return Ok("has none".into());
            }
        }
    }
    let is_done = || match work {
        Upkeep::Expiry => Ok(field(server, "expired_keys")? >= KEYS as f64),
        Upkeep::Eviction => Ok(field(server, "used_memory")? < used * 0.26),
        Upkeep::Defragmentation => anyhow::Ok(field(server, "allocator_active")? < used * 0.45),
    };
    let (began, mut waits) = (Instant::now(), Vec::new());
    while waits.is_empty() || began.elapsed() < LIMIT && !is_done()? {
        for number in 0..GETS {
            let sent = Instant::now();
            link.call(&["GET", &key(KEYS + number)])?;
            waits.push(sent.elapsed().as_secs_f64() * 1e3);
        }
    }
    waits.sort_by(f64::total_cmp);
    let (high, longest) = (waits[waits.len() * 999 / 1000], waits[waits.len() - 1]);
    Ok(format!("p99.9 {high:.2} ms, longest {longest:.1} ms, work {:.1} s", began.elapsed().as_secs_f64()))
}
