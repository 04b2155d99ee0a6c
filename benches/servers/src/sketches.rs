//! Bloom and cuckoo filters, count-min, top-k and t-digest: CPU per request, and how exact and how large they are.

use super::link::{BenchClient, encode};
use super::options::BenchOptions;
use super::push::{TrafficPattern, Workload, compare, words};
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::Result;

/// Items that filters are asked for in vain.
const ABSENT: u64 = 100_000;
/// Items that the top-k list keeps.
const TOP: u64 = 50;

/// Makes every sketch, with room for this many items.
fn make(link: &mut BenchClient, items: u64) -> Result<()> {
    let (items, twice, top) = (items.to_string(), (items * 2).to_string(), TOP.to_string());
    for call in [
        &["BF.RESERVE", "bloom", "0.01", &items][..],
        &["CF.RESERVE", "cuckoo", &twice],
        &["CMS.INITBYPROB", "counts", "0.0001", "0.01"],
        &["TOPK.RESERVE", "top", &top, "2000", "7", "0.925"],
        &["TDIGEST.CREATE", "digest"],
    ] {
        link.call(call)?;
    }
    Ok(())
}

fn item(number: u64) -> String {
    format!("item:{number:011}")
}

/// Maps a sequence number to an item number below 10,000, so that item n occurs about 1 / sqrt(n) as often as item 1.
fn skewed(number: u64) -> u64 {
    let draw = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 44;
    draw * draw / (1 << 20) * 10_000 / (1 << 20)
}

/// Numbers from 0 to 1000, small ones more often.
fn value(number: u64) -> f64 {
    let draw = (number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 44) as f64 / f64::from(1 << 20);
    (draw * draw * 1e6).round() / 1e3
}

const WORKLOADS: &[Workload] = &[
    workload("bf.add", |number| words(&["BF.ADD", "bloom", &item(number)])),
    Workload {
        prepare: |link, requests| {
            make(link, requests)?;
            link.fill(requests / 2, |number| words(&["BF.ADD", "bloom", &item(number * 2)]))
        },
        ..workload("bf.exists", |number| words(&["BF.EXISTS", "bloom", &item(number)]))
    },
    workload("cf.add", |number| words(&["CF.ADD", "cuckoo", &item(number)])),
    workload("cms.incrby", |number| words(&["CMS.INCRBY", "counts", &item(skewed(number)), "1"])),
    workload("topk.add", |number| words(&["TOPK.ADD", "top", &item(skewed(number))])),
    workload("tdigest.add", |number| words(&["TDIGEST.ADD", "digest", &value(number).to_string()])),
];

const fn workload(name: &'static str, call: fn(u64) -> Vec<String>) -> Workload {
    Workload { name, command: name, shape: TrafficPattern::Calls(call), prepare: make, weight: 1.0 }
}

/// Measures the CPU time per request.
pub(super) fn speed(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    compare(options, "Sketches", WORKLOADS, &servers)
}

/// Measures and prints the tables.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    speed(options, contenders)?.print();
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    println!("Error and bytes (MEMORY USAGE) after {} items:\n", options.keys);
    let names: Vec<&str> = servers.iter().map(|server| server.name).collect();
    let mut table = MarkdownTable::new(&["sketch", "error"], &names);
    let measured = servers.iter().map(|server| measure(server, options.keys)).collect::<Result<Vec<_>>>()?;
    for (at, (key, meaning)) in SKETCHES.iter().enumerate() {
        let text = |figures: &Vec<SketchResults>| {
            format!("error {:.5}, {} bytes", figures[at].error, figures[at].bytes)
        };
        table.compare(
            &[(*key).to_string(), (*meaning).to_string()],
            &measured,
            |figures| figures[at].bytes,
            text,
        );
    }
    println!("{table}");
    Ok(())
}

/// Keys, and what their errors are.
const SKETCHES: [(&str, &str); 5] = [
    ("bloom", "part of the absent items that it has"),
    ("cuckoo", "part of the absent items that it has"),
    ("counts", "mean excess of a count"),
    ("top", "part of the most frequent items that it lacks"),
    ("digest", "mean distance of the quantiles 0.01, 0.1, 0.5, 0.9, 0.99, in percent"),
];

/// The measured error and the memory use in bytes of one sketch on one server.
struct SketchResults {
    error: f64,
    bytes: f64,
}

fn measure(server: &BenchServer, items: u64) -> Result<Vec<SketchResults>> {
    eprintln!("filling {}", server.name);
    let mut link = BenchClient::open(server.port)?;
    link.call(&["FLUSHALL"])?;
    make(&mut link, items)?;
    link.fill(items, |number| words(&["BF.ADD", "bloom", &item(number)]))?;
    link.fill(items, |number| words(&["CF.ADD", "cuckoo", &item(number)]))?;
    link.fill(items, |number| words(&["CMS.INCRBY", "counts", &item(skewed(number)), "1"]))?;
    link.fill(items, |number| words(&["TOPK.ADD", "top", &item(skewed(number))]))?;
    link.fill(items, |number| words(&["TDIGEST.ADD", "digest", &value(number).to_string()]))?;
    let errors = [
        wrongly_there(&mut link, "BF.EXISTS", "bloom", items)?,
        wrongly_there(&mut link, "CF.EXISTS", "cuckoo", items)?,
        excess(&mut link, items)?,
        missing(&mut link, items)?,
        distance(&mut link, items)?,
    ];
    let with_size = |(error, (key, _)): (f64, &(&str, &str))| {
        Ok(SketchResults { error, bytes: link.number(&["MEMORY", "USAGE", key])? })
    };
    errors.into_iter().zip(&SKETCHES).map(with_size).collect()
}

fn wrongly_there(link: &mut BenchClient, command: &str, key: &str, items: u64) -> Result<f64> {
    let mut found = 0.0;
    for number in items..items + ABSENT {
        found += link.number(&[command, key, &item(number)])?;
    }
    Ok(found / ABSENT as f64)
}

/// Returns the true count of each item.
fn counts(items: u64) -> Vec<u64> {
    let mut counts = vec![0; 10_000];
    (0..items).for_each(|number| counts[skewed(number) as usize] += 1);
    counts
}

fn excess(link: &mut BenchClient, items: u64) -> Result<f64> {
    let (counts, mut sum) = (counts(items), 0.0);
    for (number, count) in counts.iter().enumerate() {
        sum += link.number(&["CMS.QUERY", "counts", &item(number as u64)])? - *count as f64;
    }
    Ok(sum / counts.len() as f64)
}

fn missing(link: &mut BenchClient, items: u64) -> Result<f64> {
    let mut counts: Vec<(usize, u64)> = counts(items).into_iter().enumerate().collect();
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let (mut bytes, mut listed) = (Vec::new(), Vec::new());
    encode(&mut bytes, &["TOPK.LIST", "top"]);
    link.send(&bytes)?;
    link.reply(&mut listed)?;
    let most = counts.iter().take(TOP as usize);
    let lacks = most.filter(|(number, _)| !listed.contains(&item(*number as u64))).count();
    Ok(lacks as f64 / TOP as f64)
}

fn distance(link: &mut BenchClient, items: u64) -> Result<f64> {
    let mut values: Vec<f64> = (0..items).map(value).collect();
    values.sort_by(f64::total_cmp);
    let (parts, mut sum) = ([0.01, 0.1, 0.5, 0.9, 0.99], 0.0);
    for part in parts {
        let found = link.number(&["TDIGEST.QUANTILE", "digest", &part.to_string()])?;
        // Its place among all numbers is what a quantile means.
        let quantile = values.partition_point(|value| *value < found) as f64 / items as f64;
        sum += (quantile - part).abs() * 100.0;
    }
    Ok(sum / parts.len() as f64)
}
