//! Throughput and server CPU per request of `redis-benchmark`'s tests.

use super::LOAD_CORE;
use super::link::BenchClient;
use super::options::BenchOptions;
use super::report::{MarkdownTable, median, names};
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::{Context, Result};
use std::process::Command;

/// Connections of the load generator.
const CONNECTIONS: &str = "50";
/// No run begins with more than this many bytes of values per server.
const PREFILL_BYTES_MAX: u64 = 1 << 30;
/// Elements of the list that the LRANGE tests read.
const LIST_LENGTH: u64 = 1000;

/// One test of redis-benchmark's default run.
struct Test {
    /// Its name after `-t`.
    name: &'static str,
    /// The command it needs.
    command: &'static str,
    /// A command line that stands for it, where `-t` would do more than the test.
    line: &'static [&'static str],
    /// Requests relative to the usual number.
    weight: f64,
    /// A script that it calls by its hash, before the words of the line.
    script: Option<&'static str>,
    /// The test whose work this one undoes: it goes before each repeat, unmeasured.
    after: Option<&'static str>,
}

const fn test(name: &'static str, command: &'static str) -> Test {
    Test { name, command, line: &[], weight: 1.0, script: None, after: None }
}

/// Returns a pop test. Each repeat first runs the push test `after`, as a default run does, so that it does not pop from
/// what earlier repeats have emptied.
const fn pop(name: &'static str, after: &'static str) -> Test {
    Test { name, command: name, line: &[], weight: 1.0, script: None, after: Some(after) }
}

/// Returns an LRANGE test with its own command line, because `-t lrange_*` fills the list first, which would be measured
/// too.
const fn range(name: &'static str, last: &'static [&'static str], weight: f64) -> Test {
    Test { name, command: "lrange", line: last, weight, script: None, after: None }
}

/// Returns an EVALSHA test of a script that is typical for applications. redis-benchmark's own run has none.
const fn script(name: &'static str, script: &'static str, line: &'static [&'static str]) -> Test {
    Test { name, command: "evalsha", line, weight: 0.5, script: Some(script), after: None }
}

const SCRIPT_GET: &str = "return redis.call('GET', KEYS[1])";
const SCRIPT_LIMIT: &str = "local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return count";

/// In redis-benchmark's order, then scripts.
const TESTS: &[Test] = &[
    test("ping_inline", "ping"),
    test("ping_mbulk", "ping"),
    test("set", "set"),
    test("get", "get"),
    test("incr", "incr"),
    test("lpush", "lpush"),
    test("rpush", "rpush"),
    pop("lpop", "lpush"),
    pop("rpop", "rpush"),
    test("sadd", "sadd"),
    test("hset", "hset"),
    pop("spop", "sadd"),
    test("zadd", "zadd"),
    pop("zpopmin", "zadd"),
    range("lrange_100", &["lrange", "range", "0", "99"], 0.2),
    range("lrange_300", &["lrange", "range", "0", "299"], 0.1),
    range("lrange_500", &["lrange", "range", "0", "499"], 0.05),
    range("lrange_600", &["lrange", "range", "0", "599"], 0.05),
    test("mset", "mset"),
    script("script_get", SCRIPT_GET, &["1", "key:__rand_int__"]),
    script("script_limit", SCRIPT_LIMIT, &["1", "limit:__rand_int__", "60000"]),
];

/// Measurements of one server: requests per second and CPU microseconds per request, one entry per repeat.
#[derive(Default)]
pub(super) struct SpeedSamples {
    pub(super) rate: Vec<f64>,
    pub(super) cpu_us: Vec<f64>,
}

/// Measures and prints one table per value size.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    options.sizes.iter().try_for_each(|size| table(options, contenders, *size).map(MarkdownTable::print))
}

/// Measures with values of one size, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender], size: u64) -> Result<MarkdownTable> {
    let keys = options.keys.min(PREFILL_BYTES_MAX / size.max(1));
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    for server in &servers {
        eprintln!("filling {} with {keys} keys of {size} bytes", server.name);
        prefill(server, keys, size)?;
    }
    let mut table = MarkdownTable::new(&["test", "-P"], &names(contenders));
    for &pipeline in &options.pipelines {
        for test in TESTS.iter().filter(|test| chosen(options, test, size)) {
            if !knows(&servers[0], test.command)? {
                eprintln!("{} is skipped: ours does not know {}", test.name, test.command);
                continue;
            }
            let samples = measure(options, &servers, test, pipeline, size, keys)?;
            add_row(&mut table, &[test.name.to_string(), pipeline.to_string()], &samples);
        }
    }
    Ok(table.with_caption(format!(
        "Values of {size} bytes, {keys} keys, {CONNECTIONS} connections, median of {}:",
        options.repeats
    )))
}

/// True if the test is selected for this value size. Sizes other than the first apply only to SET and GET.
fn chosen(options: &BenchOptions, test: &Test, size: u64) -> bool {
    options.wants(test.name) && (size == options.sizes[0] || matches!(test.name, "set" | "get"))
}

/// Repeats, each of them over all servers in turn.
fn measure(
    options: &BenchOptions,
    servers: &[BenchServer],
    test: &Test,
    pipeline: u64,
    size: u64,
    keys: u64,
) -> Result<Vec<SpeedSamples>> {
    let base = match pipeline {
        0..=3 => 200_000.0,
        4..=31 => 1_000_000.0,
        _ => 2_000_000.0,
    };
    let large = if size > 4096 { 0.1 } else { 1.0 };
    let requests = (base * large * test.weight * options.scale).max(1000.0) as u64;
    let mut samples: Vec<SpeedSamples> = servers.iter().map(|_| SpeedSamples::default()).collect();
    for repeat in 0..options.repeats {
        for (server, samples) in servers.iter().zip(&mut samples) {
            eprintln!(
                "{} -P {pipeline} -d {size}: {} {}/{}",
                test.name,
                server.name,
                repeat + 1,
                options.repeats
            );
            if let Some(name) = test.after {
                load(server, &self::test(name, name), pipeline, size, keys, requests)?;
            }
            let before = server.cpu_us()?;
            let rate = load(server, test, pipeline, size, keys, requests)?;
            samples.rate.push(rate);
            samples.cpu_us.push((server.cpu_us()? - before) / requests as f64);
        }
    }
    Ok(samples)
}

/// SET alone, once; requests per second.
pub(super) fn set(server: &BenchServer, pipeline: u64, size: u64, keys: u64, requests: u64) -> Result<f64> {
    load(server, &test("set", "set"), pipeline, size, keys, requests)
}

/// Runs redis-benchmark once; requests per second.
fn load(
    server: &BenchServer,
    test: &Test,
    pipeline: u64,
    size: u64,
    keys: u64,
    requests: u64,
) -> Result<f64> {
    let mut command = Command::new("taskset");
    command.args(["-c", LOAD_CORE, "redis-benchmark", "--csv", "-c", CONNECTIONS]);
    for (name, value) in
        [("-p", u64::from(server.port)), ("-n", requests), ("-r", keys), ("-P", pipeline), ("-d", size)]
    {
        command.arg(name).arg(value.to_string());
    }
    if let Some(script) = test.script {
        let sha = BenchClient::open(server.port)?.call(&["SCRIPT", "LOAD", script])?;
        command.args(["evalsha", sha.trim()]);
    }
    if test.line.is_empty() {
        command.args(["-t", test.name]);
    } else {
        command.args(test.line);
    }
    let csv = output(&mut command)?;
    let line = csv.lines().next_back().context("redis-benchmark printed nothing")?;
    // "test","rps",...: test names hold no quotes, but may hold commas.
    let rate = line.split("\",\"").nth(1).with_context(|| format!("redis-benchmark printed {line}"))?;
    rate.parse().with_context(|| format!("redis-benchmark printed {line}"))
}

/// Creates the string keys that the SET and GET tests use.
pub(super) fn prefill_texts(server: &BenchServer, keys: u64, size: u64) -> Result<()> {
    let value = "x".repeat(size as usize);
    BenchClient::open(server.port)?
        .fill(keys, |number| vec!["SET".into(), format!("key:{number:012}"), value.clone()])
}

/// Creates the keys that SET, GET, INCR and LRANGE use, so that they work on a full keyspace from the first request.
fn prefill(server: &BenchServer, keys: u64, size: u64) -> Result<()> {
    prefill_texts(server, keys, size)?;
    let mut link = BenchClient::open(server.port)?;
    link.fill(keys, |number| vec!["SET".into(), format!("counter:{number:012}"), "0".into()])?;
    let element = "x".repeat(16);
    link.fill(LIST_LENGTH, |_| vec!["RPUSH".into(), "range".into(), element.clone()])
}

/// True if the server knows the command: called without arguments, it does not reply "unknown command".
pub(super) fn knows(server: &BenchServer, command: &str) -> Result<bool> {
    let answer = BenchClient::open(server.port)?.call(&[command]);
    Ok(answer.map_or_else(|error| !error.to_string().contains("unknown command"), |_| true))
}

/// Adds a row with the rate and the CPU time of each server.
pub(super) fn add_row(table: &mut MarkdownTable, leading: &[String], samples: &[SpeedSamples]) {
    let cpu = |samples: &SpeedSamples| median(&samples.cpu_us);
    table.compare(leading, samples, cpu, |samples| {
        format!("{:.0}k/s, {:.2} µs", median(&samples.rate) / 1000.0, median(&samples.cpu_us))
    });
}
