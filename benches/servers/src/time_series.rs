//! Time series: CPU per request, and bytes for each sample and each series.

use super::link::BenchClient;
use super::options::BenchOptions;
use super::push::{TrafficPattern, Workload, compare, words};
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::Result;

/// Series that the requests spread over. It is more than the requests in flight, so that the samples of each arrive in order.
const SERIES: u64 = 4000;
/// Samples of one TS.MADD.
const BATCH: u64 = 20;
/// Series and samples of each that TS.RANGE reads, in buckets of 100 samples.
const RANGED: (u64, u64) = (50, 2000);
/// Series and samples of each whose bytes are measured.
const LONG: (u64, u64) = (40, 100_000);

fn draw(number: u64) -> u64 {
    let mixed = number.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ mixed >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 11
}

/// A measurement between 20 and 30 with one decimal.
fn gauge(number: u64) -> String {
    format!("{:.1}", 20.0 + (draw(number) % 100) as f64 / 10.0)
}

/// Returns the key, time and value of a sample. The series take turns, and each gets a sample every 10 seconds.
fn sample(number: u64, series: u64, value: fn(u64) -> String) -> [String; 3] {
    [
        format!("sensor:{:06}", number % series),
        (1_700_000_000_000 + number / series * 10_000).to_string(),
        value(number),
    ]
}

fn add(number: u64, series: u64, value: fn(u64) -> String) -> Vec<String> {
    [&words(&["TS.ADD"])[..], &sample(number, series, value)].concat()
}

fn create(link: &mut BenchClient, series: u64, options: &[&str]) -> Result<()> {
    link.fill(series, |number| words(&[&["TS.CREATE", &sample(number, series, gauge)[0]], options].concat()))
}

const WORKLOADS: &[Workload] = &[
    Workload {
        name: "ts.add",
        command: "ts.add",
        shape: TrafficPattern::Calls(|number| add(number, SERIES, gauge)),
        prepare: |link, _| create(link, SERIES, &[]),
        weight: 1.0,
    },
    Workload {
        name: "ts.madd",
        command: "ts.madd",
        shape: TrafficPattern::Calls(|number| {
            let samples = (0..BATCH).flat_map(|at| sample(number * BATCH + at, SERIES * BATCH, gauge));
            words(&["TS.MADD"]).into_iter().chain(samples).collect()
        }),
        prepare: |link, _| create(link, SERIES * BATCH, &[]),
        weight: 0.3,
    },
    Workload {
        name: "ts.range",
        command: "ts.range",
        shape: TrafficPattern::Calls(|number| {
            words(&[
                "TS.RANGE",
                &sample(number, RANGED.0, gauge)[0],
                "-",
                "+",
                "AGGREGATION",
                "avg",
                "1000000",
            ])
        }),
        prepare: |link, _| link.fill(RANGED.0 * RANGED.1, |number| add(number, RANGED.0, gauge)),
        weight: 0.1,
    },
];

/// A kind of series: its name, the options of TS.CREATE, the value of a sample, and the numbers of series and of their samples.
type SeriesShape = (&'static str, &'static [&'static str], fn(u64) -> String, (u64, u64));

const SHAPES: [SeriesShape; 7] = [
    ("series with one sample", &[], gauge, (50_000, 1)),
    (
        "the same with three labels",
        &["LABELS", "kind", "heat", "room", "hall", "floor", "2"],
        gauge,
        (50_000, 1),
    ),
    ("sample of a constant", &[], |_| "1".into(), LONG),
    ("sample of a counter", &[], |number| (number / LONG.0).to_string(), LONG),
    ("sample with one decimal", &[], gauge, LONG),
    (
        "sample of a random double",
        &[],
        |number| (draw(number) as f64 / (1u64 << 53) as f64).to_string(),
        LONG,
    ),
    (
        "the same, UNCOMPRESSED",
        &["UNCOMPRESSED"],
        |number| (draw(number) as f64 / (1u64 << 53) as f64).to_string(),
        LONG,
    ),
];

/// Returns the bytes of `used_memory` for each sample.
fn bytes_each(server: &BenchServer, (name, options, value, (series, samples)): &SeriesShape) -> Result<f64> {
    eprintln!("{name}: {}", server.name);
    let mut link = BenchClient::open(server.port)?;
    link.call(&["FLUSHALL", "SYNC"])?;
    let mut before = 0.0;
    // The first round fills the caches of the allocator, which `used_memory` counts too.
    for (db, series) in [("0", series / 8), ("1", *series)] {
        link.call(&["SELECT", db])?;
        before = server.used_bytes()?;
        create(&mut link, series, options)?;
        link.fill(series * samples, |number| add(number, series, *value))?;
    }
    Ok((server.used_bytes()? - before) / (series * samples) as f64)
}

/// Measures and prints the tables.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    compare(options, "Time series", WORKLOADS, &servers)?.print();
    let mut table =
        MarkdownTable::new(&["bytes for each"], &Vec::from_iter(servers.iter().map(|server| server.name)));
    for shape in SHAPES.iter().filter(|_| options.wants("memory")) {
        let bytes = servers.iter().map(|server| bytes_each(server, shape)).collect::<Result<Vec<_>>>()?;
        table.compare(&[shape.0.to_owned()], &bytes, |bytes| *bytes, |bytes| format!("{bytes:.2}"));
    }
    table.print();
    Ok(())
}
