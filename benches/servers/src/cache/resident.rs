//! Resident memory of a full cache whose values change their size while some of the old ones stay hot.

use super::{MB, defragment};
use crate::SERVER_CORE;
use crate::link::{BenchClient, encode};
use crate::report::MarkdownTable;
use crate::server::{BenchServer, Contender};
use anyhow::Result;
use std::time::{Duration, Instant};

const MAXMEMORY_MB: u64 = 128;
/// Bytes of the values in each phase.
const SIZES: [u64; 3] = [200, 1000, 20_000];
/// One key in so many of the earlier phases stays in use.
const HOT_EVERY: u64 = 8;
/// A phase writes twice `maxmemory` in this many rounds of a second.
const ROUNDS: u64 = 8;
/// Calls of a pipeline: so few that the client's buffer is no part of the figure.
const BATCH: usize = 50;
/// Time after a phase until the memory is read.
const SETTLE: Duration = Duration::from_secs(10);

/// Measures and prints the table.
pub(super) fn run(contenders: &[Contender]) -> Result<()> {
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    println!(
        "Resident memory beyond that of the idle server, as a multiple of `maxmemory`: highest, and {SETTLE:?} later:\n"
    );
    let mut table = MarkdownTable::new(&["bytes of new values"], &names);
    let columns = contenders.iter().map(measure).collect::<Result<Vec<_>>>()?;
    for (phase, size) in SIZES.iter().enumerate() {
        table.row(&[size.to_string()], &Vec::from_iter(columns.iter().map(|cells| cells[phase].clone())));
    }
    println!("{table}");
    Ok(())
}

fn measure(contender: &Contender) -> Result<Vec<String>> {
    eprintln!("resident memory: {}", contender.name);
    let limit = format!("{MAXMEMORY_MB}mb");
    let server =
        contender.start_on(SERVER_CORE, &["--maxmemory", &limit, "--maxmemory-policy", "allkeys-lru"]);
    let (mut link, idle) = (BenchClient::open(server.port)?, server.resident_bytes()?);
    let note = if contender.is_redoubt || defragment(&mut link) { "" } else { " (no defragmentation)" };
    let multiple = |bytes: f64| (bytes - idle) / MB / MAXMEMORY_MB as f64;
    let cell = |phase| {
        let highest = write_phase(&server, &mut link, phase)?;
        std::thread::sleep(SETTLE);
        Ok(format!("highest {:.2}, later {:.2}{note}", multiple(highest), multiple(server.resident_bytes()?)))
    };
    (0..SIZES.len()).map(cell).collect()
}

fn keys_per_round(phase: usize) -> u64 {
    ((2 * MAXMEMORY_MB) << 20) / ROUNDS / (SIZES[phase] + 100)
}

/// Writes the values of a phase, and returns the highest resident bytes.
fn write_phase(server: &BenchServer, link: &mut BenchClient, phase: usize) -> Result<f64> {
    let (value, count, mut highest) = ("x".repeat(SIZES[phase] as usize), keys_per_round(phase), 0.0f64);
    for round in 0..ROUNDS {
        let began = Instant::now();
        for earlier in 0..phase {
            let all = ROUNDS * keys_per_round(earlier);
            link.fill(all / 2 / HOT_EVERY, |number| {
                vec!["TOUCH".into(), format!("{earlier}:{}", all - 1 - number * HOT_EVERY)]
            })?;
        }
        for first in (round * count..(round + 1) * count).step_by(BATCH) {
            let mut calls = Vec::new();
            (first..first + BATCH as u64)
                .for_each(|key| encode(&mut calls, &["SET", &format!("{phase}:{key}"), &value]));
            link.send(&calls)?;
            // Redis refuses some while its eviction is behind.
            (0..BATCH).for_each(|_| drop(link.reply(&mut Vec::new())));
        }
        highest = highest.max(server.resident_bytes()?);
        std::thread::sleep(Duration::from_secs(1).saturating_sub(began.elapsed()));
    }
    Ok(highest)
}
