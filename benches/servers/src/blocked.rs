//! Blocked clients: how soon one of many is woken, and what it costs to register many and let their time run out.

use super::link::{BenchClient, encoded};
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median, median_and_p99};
use super::server::{BenchServer, Contender};
use super::speed::knows;
use anyhow::{Result, bail};
use std::time::{Duration, Instant};

/// Clients that wait, each for a key of its own, while one after the other is woken.
const WAITING: usize = 1000;
/// Numbers of clients whose time runs out together. What one costs must not depend on it.
const TIMED_OUT: [usize; 2] = [1000, 10_000];
/// Timeout for all clients to become blocked.
const PARK_TIMEOUT: Duration = Duration::from_secs(30);

/// One case of the benchmark of blocked clients: builds the blocking call on a numbered key, and the call that wakes it.
struct Waking {
    name: &'static str,
    command: &'static str,
    wait: fn(usize) -> Vec<String>,
    wake: fn(usize) -> Vec<String>,
}

const WAKINGS: &[Waking] = &[
    Waking {
        name: "BLPOP",
        command: "blpop",
        wait: |number| words(&["BLPOP", &format!("queue:{number}"), "0"]),
        wake: |number| words(&["RPUSH", &format!("queue:{number}"), "x"]),
    },
    Waking {
        name: "BZPOPMIN",
        command: "bzpopmin",
        wait: |number| words(&["BZPOPMIN", &format!("sorted:{number}"), "0"]),
        wake: |number| words(&["ZADD", &format!("sorted:{number}"), "1", "x"]),
    },
    Waking {
        name: "XREAD",
        command: "xread",
        wait: |number| words(&["XREAD", "BLOCK", "0", "STREAMS", &format!("stream:{number}"), "$"]),
        wake: |number| words(&["XADD", &format!("stream:{number}"), "*", "f", "v"]),
    },
];

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_string()).collect()
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    println!("Blocked clients, median of {}:\n", options.repeats);
    let mut table =
        MarkdownTable::new(&["test"], &servers.iter().map(|server| server.name).collect::<Vec<_>>());
    for waking in WAKINGS {
        if !knows(&servers[0], waking.command)? {
            eprintln!("{} is skipped: ours does not know it", waking.name);
            continue;
        }
        let runs = in_turns(options.repeats, &servers, |server, _| {
            eprintln!("waking {WAITING} clients from {}: {}", waking.name, server.name);
            wake(server, waking)
        })?;
        let values: Vec<_> = runs.iter().map(|runs| median_and_p99(runs)).collect();
        let text = |(middle, late): &(f64, f64)| format!("p99 {late:.0} us, median {middle:.0} us");
        table.compare(&[format!("{} woken, {WAITING} blocked", waking.name)], &values, |times| times.0, text);
    }
    for count in TIMED_OUT {
        let costs = in_turns(options.repeats, &servers, |server, _| {
            eprintln!("{count} clients whose time runs out: {}", server.name);
            time_out(server, count)
        })?;
        let values: Vec<f64> = costs.iter().map(|costs| median(costs)).collect();
        let text = |cost: &f64| format!("{cost:.1} us CPU each");
        table.compare(&[format!("BLPOP of {count} clients, timed out")], &values, |cost| *cost, text);
    }
    println!("{table}");
    Ok(())
}

/// Microseconds from the sending of each waking call to the reply of the client it wakes.
fn wake(server: &BenchServer, waking: &Waking) -> Result<Vec<f64>> {
    let mut waker = BenchClient::open(server.port)?;
    let mut waiting = (0..WAITING).map(|_| BenchClient::open(server.port)).collect::<Result<Vec<_>>>()?;
    for (number, link) in waiting.iter_mut().enumerate() {
        link.send(&encoded(&(waking.wait)(number)))?;
    }
    wait_parked(&mut waker, WAITING)?;
    let mut bulks = Vec::new();
    let mut times = Vec::new();
    for step in 0..WAITING {
        // Not in the order they came.
        let number = step * 387 % WAITING;
        let call = encoded(&(waking.wake)(number));
        let started = Instant::now();
        waker.send(&call)?;
        waiting[number].reply(&mut bulks)?;
        times.push(started.elapsed().as_secs_f64() * 1e6);
        waker.reply(&mut bulks)?;
    }
    Ok(times)
}

/// Server CPU per client, microseconds, from sending a call that waits for a second to its reply.
fn time_out(server: &BenchServer, count: usize) -> Result<f64> {
    let mut clients = (0..count).map(|_| BenchClient::open(server.port)).collect::<Result<Vec<_>>>()?;
    let before = server.cpu_us()?;
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(&encoded(&["BLPOP", &format!("nothing:{number}"), "1"]))?;
    }
    let mut bulks = Vec::new();
    clients.iter_mut().try_for_each(|client| client.reply(&mut bulks))?;
    Ok((server.cpu_us()? - before) / count as f64)
}

fn wait_parked(link: &mut BenchClient, count: usize) -> Result<()> {
    let deadline = Instant::now() + PARK_TIMEOUT;
    let wanted = format!("blocked_clients:{count}");
    while !link.call(&["INFO", "clients"])?.lines().any(|line| line.trim() == wanted) {
        if Instant::now() > deadline {
            bail!("the server does not count {count} blocked clients");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}
