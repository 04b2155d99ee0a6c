//! Bytes per key, and per element of big collections.

use super::SERVER_CORE;
use super::link::BenchClient;
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::Result;
use redoubt_tests::data::TestDir;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// A function that returns the words of the command that adds the key or element with a given number.
pub(super) type CallGenerator = fn(u64) -> Vec<String>;

/// One case of the memory benchmark: its name, and the calls that add each key or element.
struct MemoryCase(&'static str, &'static [CallGenerator]);

const SHAPES: &[MemoryCase] = &[
    MemoryCase("string 16/16", &[|number| words(&["SET", &key(number), &value(number)])]),
    MemoryCase(
        "string 16/16 with TTL",
        &[|number| words(&["SET", &key(number), &value(number), "EX", "1000000"])],
    ),
    MemoryCase("string 16/100", &[|number| words(&["SET", &key(number), &format!("{number:0>100}x")[1..]])]),
    MemoryCase("counter", &[|number| words(&["SET", &key(number), &(number + 100_000).to_string()])]),
    MemoryCase("hash of 2 fields", &[|number| fields(number, 2)]),
    MemoryCase("hash of 8 fields", &[|number| fields(number, 8)]),
    MemoryCase(
        "session: hash of 12 fields with TTL",
        &[|number| fields(number, 12), |number| words(&["EXPIRE", &key(number), "1000000"])],
    ),
    MemoryCase("set of 3", &[|number| words(&["SADD", &key(number), "member:1", "member:2", "member:3"])]),
    MemoryCase("set of 3 integers", &[|number| words(&["SADD", &key(number), "1001", "1002", "1003"])]),
    MemoryCase(
        "sorted set of 3",
        &[|number| words(&["ZADD", &key(number), "1", "member:1", "2", "member:2", "3", "member:3"])],
    ),
    MemoryCase("list of 3", &[|number| words(&["RPUSH", &key(number), "element1", "element2", "element3"])]),
    MemoryCase(
        "element of a big hash, 16/16",
        &[|number| words(&["HSET", "hash", &key(number), &value(number)])],
    ),
    MemoryCase("member of a big set, 16", &[|number| words(&["SADD", "set", &key(number)])]),
    MemoryCase(
        "member of a big sorted set, 16",
        &[|number| words(&["ZADD", "zset", &number.to_string(), &key(number)])],
    ),
    MemoryCase("element of a big list, 16", &[|number| words(&["RPUSH", "list", &value(number)])]),
    MemoryCase(
        "entry of a stream",
        &[|number| words(&["XADD", "stream", &format!("{}-1", number + 1), "field", &number.to_string()])],
    ),
];

/// Returns the HSET command that creates test key `number` with `count` fields. Field names have about 6 bytes and
/// values have 8.
fn fields(number: u64, count: u64) -> Vec<String> {
    let mut call = words(&["HSET", &key(number)]);
    for field in 0..count {
        call.extend([format!("field{field}"), format!("v{:07}", (number + field) % 10_000_000)]);
    }
    call
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_string()).collect()
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

fn value(number: u64) -> String {
    format!("val:{number:012}")
}

/// Connections that are counted, each of which has been used once.
const CLIENTS: u32 = 8000;

/// Measured memory per key or element, in bytes: resident, `used_memory`, and `used_memory` after a restart.
pub(super) struct Growth {
    pub(super) resident: f64,
    pub(super) used: f64,
    /// `used_memory` of another server that has loaded the data; none where there are none.
    restarted: Option<f64>,
}

impl Growth {
    fn text(&self) -> String {
        let restarted =
            self.restarted.map(|bytes| format!(" ({bytes:.0} after a restart)")).unwrap_or_default();
        format!("{:.0} used{restarted}, {:.0} resident", self.used, self.resident)
    }
}

/// Measures, and returns the table. Each shape has a server of its own.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let caption = format!(
        "Bytes per key or element, {} of them, in `used_memory` and in resident memory:",
        options.keys
    );
    let mut table = MarkdownTable::new(
        &["shape"],
        &contenders.iter().map(|contender| contender.name).collect::<Vec<_>>(),
    );
    for MemoryCase(name, calls) in SHAPES.iter().filter(|case| options.wants(case.0)) {
        let mut growths = Vec::new();
        for contender in contenders {
            eprintln!("{name}: {}", contender.name);
            growths.push(measure(contender, options.keys, calls)?);
        }
        table.compare(&[(*name).to_string()], &growths, |growth| growth.resident, Growth::text);
    }
    if options.wants("connection") {
        let clients: Vec<Growth> =
            contenders.iter().map(|contender| per_client(&contender.start())).collect::<Result<_>>()?;
        let title = format!("connection that waits, of {CLIENTS}");
        table.compare(&[title], &clients, |growth| growth.resident, Growth::text);
    }
    Ok(table.with_caption(caption))
}

fn per_client(server: &BenchServer) -> Result<Growth> {
    BenchClient::open(server.port)?.call(&["PING"])?;
    let (resident, used) = (at_rest(server)?, server.used_bytes()?);
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, server.port))?;
        client.write_all(b"PING\r\n")?;
        client.read_exact(&mut [0; 7])?;
        clients.push(client);
    }
    let each = |bytes: f64| bytes / f64::from(CLIENTS);
    Ok(Growth {
        resident: each(at_rest(server)? - resident),
        used: each(server.used_bytes()? - used),
        restarted: None,
    })
}

/// Measures the memory growth per key or element.
pub(super) fn measure(contender: &Contender, count: u64, calls: &[CallGenerator]) -> Result<Growth> {
    let folder = TestDir::empty();
    let settings = ["--dir", folder.path()];
    let server = contender.start_on(SERVER_CORE, &settings);
    // What is needed once, whatever the number of elements: pages of the program, counters of the command.
    let mut link = BenchClient::open(server.port)?;
    let mut fill = |count| calls.iter().try_for_each(|call| link.fill(count, call));
    fill(count / 1000)?;
    BenchClient::open(server.port)?.call(&["FLUSHALL"])?;
    let (resident, used) = (at_rest(&server)?, server.used_bytes()?);
    fill(count)?;
    let each = |bytes: f64| bytes / count as f64;
    let (resident, grown) = (each(at_rest(&server)? - resident), each(server.used_bytes()? - used));
    BenchClient::open(server.port)?.call(&["SAVE"])?;
    drop(server);
    let server = contender.start_on(SERVER_CORE, &settings);
    at_rest(&server)?;
    Ok(Growth { resident, used: grown, restarted: Some(each(server.used_bytes()? - used)) })
}

/// Resident memory after the allocator has given back what it keeps for a while.
fn at_rest(server: &BenchServer) -> Result<f64> {
    // The first call ends what is under way; only what is left then shows what the server needs.
    for _ in 0..2 {
        BenchClient::open(server.port)?.call(&["MEMORY", "PURGE"])?;
        std::thread::sleep(Duration::from_millis(300));
    }
    server.resident_bytes()
}
