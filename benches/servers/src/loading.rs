//! Loading `dump.rdb` beside the peers: from the start of the process to the first answer on data, and the CPU of that.

use super::BOTH_CORES;
use super::link::BenchClient;
use super::options::BenchOptions;
use super::persistence::{VALUE_BYTES, key, value};
use super::report::{MarkdownTable, in_turns, median_of};
use super::server::Contender;
use anyhow::{Result, ensure};
use redoubt_tests::data::TestDir;
use std::time::{Duration, Instant};

/// Longest that loading may take.
const WITHIN: Duration = Duration::from_secs(300);
const ASK_EVERY: Duration = Duration::from_millis(1);
/// Version of the format that all of them read.
const VERSION: &str = "10";
/// Elements of a big collection.
const ELEMENTS: u64 = 10_000;
/// The newest command that the collections need is of version 2.
const SHAPES: &[LoadingCase] = &[
    LoadingCase { name: "strings", head: "SET", elements: 1, words: |number| vec![value(number)] },
    LoadingCase {
        name: "hashes",
        head: "HSET",
        elements: ELEMENTS,
        words: |number| vec![member(number), value(number)],
    },
    LoadingCase { name: "sets", head: "SADD", elements: ELEMENTS, words: |number| vec![member(number)] },
    LoadingCase {
        name: "sorted sets",
        head: "ZADD",
        elements: ELEMENTS,
        words: |number| vec![number.to_string(), member(number)],
    },
    LoadingCase { name: "lists", head: "RPUSH", elements: ELEMENTS, words: |number| vec![value(number)] },
];

/// One dataset of the benchmark of loading: the type and size of its keys.
struct LoadingCase {
    name: &'static str,
    head: &'static str,
    /// Elements of a key.
    elements: u64,
    /// The words of an element.
    words: fn(u64) -> Vec<String>,
}

/// Elapsed and CPU time of loading one file.
struct LoadTiming {
    seconds: f64,
    cpu_seconds: f64,
}

fn member(number: u64) -> String {
    format!("member:{number:010}")
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    println!(
        "Loading the `dump.rdb` (version {VERSION}, saved by the first) of {} strings of {VALUE_BYTES} bytes, and of big \
         collections of {ELEMENTS} elements each, as many in all; from the start of the process to the answer to DBSIZE, \
         and the CPU of all threads; median of {}, both cores.\n",
        options.keys, options.repeats
    );
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    let mut table = MarkdownTable::new(&["data", ""], &names);
    for shape in SHAPES.iter().filter(|shape| options.wants(shape.name)) {
        let folder = TestDir::empty();
        let keys = make(options, &contenders[0], shape, folder.path())?;
        let runs = in_turns(options.repeats, contenders, |contender, repeat| {
            eprintln!("load {}: {} {}", shape.name, repeat + 1, contender.name);
            load(contender, folder.path(), keys)
        })?;
        let mut row = |unit: &str, of: fn(&LoadTiming) -> f64| {
            let all: Vec<f64> = runs.iter().map(|runs| median_of(runs, of)).collect();
            table.compare(
                &[shape.name.to_owned(), unit.to_owned()],
                &all,
                |value| *value,
                |value| format!("{value:.3}"),
            );
        };
        row("s", |load| load.seconds);
        row("s of CPU", |load| load.cpu_seconds);
    }
    println!("{table}");
    Ok(())
}

/// Has a server save the data; returns how many keys there are.
fn make(options: &BenchOptions, contender: &Contender, shape: &LoadingCase, path: &str) -> Result<u64> {
    let server = contender.start_on(BOTH_CORES, &["--dir", path, "--rdb-version", VERSION]);
    let mut link = BenchClient::open(server.port)?;
    let elements = ((options.keys as f64 * options.scale) as u64).max(shape.elements);
    let keys = elements / shape.elements;
    link.fill(keys, |number| {
        let mut words = vec![shape.head.to_owned(), key(number)];
        let first = number * shape.elements;
        (first..first + shape.elements).for_each(|number| words.extend((shape.words)(number)));
        words
    })?;
    link.call(&["SAVE"])?;
    Ok(keys)
}

/// Starts a server on the folder and waits until everything is there.
fn load(contender: &Contender, path: &str, keys: u64) -> Result<LoadTiming> {
    let started = Instant::now();
    let server = contender.begin(BOTH_CORES, &["--dir", path]);
    let found = loop {
        ensure!(started.elapsed() < WITHIN, "{} does not load it", contender.name);
        if let Ok(found) = BenchClient::open(server.port).and_then(|mut link| link.call(&["DBSIZE"])) {
            break found;
        }
        std::thread::sleep(ASK_EVERY);
    };
    let seconds = started.elapsed().as_secs_f64();
    ensure!(found == format!(":{keys}"), "{} has {found} of {keys} keys", contender.name);
    Ok(LoadTiming { seconds, cpu_seconds: server.cpu_us()? / 1e6 })
}
