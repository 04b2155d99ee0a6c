//! Benchmark of the latency of clients that share one worker, with and without slow commands or long pipelines.
//!
//! All connections are driven by one thread, each of them in a closed loop: the next batch is sent when the last one is
//! answered whole. `DEBUG SLEEP` is the slow command, which takes every server as long.

use super::link::{BenchClient, encode};
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median_and_p99, row};
use super::server::{BenchServer, Contender};
use anyhow::{Context, Result, ensure};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

/// Connections that read one key again and again.
const READERS: usize = 20;
/// Duration of each case.
const WATCHED: Duration = Duration::from_secs(2);
/// The readers' request.
const READ: ExpectedCall = ExpectedCall { words: &["GET", "key"], reply: "$5\r\nvalue\r\n" };
const SLEEP: ExpectedCall = ExpectedCall { words: &["DEBUG", "SLEEP", "0.001"], reply: "+OK\r\n" };
/// The background load of each case, and the requests in flight per reader.
const CASES: [(BackgroundLoad, u64); 8] = [
    (BackgroundLoad::sleepers("nothing", 0), 1),
    (BackgroundLoad::sleepers("nothing", 0), 16),
    (BackgroundLoad::sleepers("1 of 1 ms", 1), 1),
    (BackgroundLoad::sleepers("1 of 1 ms", 1), 16),
    (BackgroundLoad::sleepers("5 of 1 ms", 5), 1),
    (BackgroundLoad::sleepers("5 of 1 ms", 5), 16),
    (BackgroundLoad { name: "5 of 16 GETs", count: 5, call: READ, pipeline: 16 }, 1),
    (BackgroundLoad { name: "5 of 256 GETs", count: 5, call: READ, pipeline: 256 }, 1),
];

/// A command that the latency benchmark sends, and the reply that it expects.
#[derive(Clone, Copy)]
struct ExpectedCall {
    words: &'static [&'static str],
    reply: &'static str,
}

/// Load that other connections put on the server while read latency is measured.
#[derive(Clone, Copy)]
struct BackgroundLoad {
    name: &'static str,
    count: usize,
    call: ExpectedCall,
    pipeline: u64,
}

impl BackgroundLoad {
    const fn sleepers(name: &'static str, count: usize) -> BackgroundLoad {
        BackgroundLoad { name, count, call: SLEEP, pipeline: 1 }
    }
}

/// A benchmark connection that sends its next batch as soon as the last is answered.
struct Looper {
    stream: TcpStream,
    batch: Vec<u8>,
    /// Bytes of the replies to a batch.
    length: usize,
    received: usize,
    sent: Instant,
    /// Microseconds of each batch.
    times: Vec<f64>,
}

impl Looper {
    fn open(server: &BenchServer, call: ExpectedCall, pipeline: u64) -> Result<Looper> {
        let stream = std::net::TcpStream::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, server.port)))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let mut batch = Vec::new();
        (0..pipeline).for_each(|_| encode(&mut batch, call.words));
        Ok(Looper {
            stream: TcpStream::from_std(stream),
            batch,
            length: call.reply.len() * pipeline as usize,
            received: 0,
            sent: Instant::now(),
            times: Vec::new(),
        })
    }

    fn send(&mut self) -> Result<()> {
        self.sent = Instant::now();
        // A batch is less than a socket takes.
        self.stream.write_all(&self.batch).context("a batch is not taken")
    }

    /// Takes what has come, and sends the next batch if that was all.
    fn receive(&mut self, buffer: &mut [u8]) -> Result<()> {
        loop {
            match self.stream.read(buffer) {
                Ok(read @ 1..) => self.received += read,
                Ok(_) => anyhow::bail!("the server closed a connection"),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.into()),
            }
            ensure!(self.received <= self.length, "replies longer than expected");
            if self.received == self.length {
                self.received = 0;
                self.times.push(self.sent.elapsed().as_secs_f64() * 1e6);
                self.send()?;
            }
        }
    }
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let servers = contenders
        .iter()
        .map(|contender| contender.start_on(super::SERVER_CORE, &["--enable-debug-command", "yes"]))
        .collect::<Result<Vec<_>>>()?;
    println!(
        "GET over {READERS} connections on one core, us until a batch is answered: median, p99; median of {}:\n",
        options.repeats
    );
    let names: Vec<_> = servers.iter().map(|server| server.name).collect();
    let mut table = MarkdownTable::new(&["beside them", "-P"], &names);
    for (beside, pipeline) in CASES {
        let runs = in_turns(options.repeats, &servers, |server, _| {
            eprintln!("latency at -P {pipeline} beside {}: {}", beside.name, server.name);
            watch(server, beside, pipeline)
        })?;
        let values: Vec<_> = runs.iter().map(|runs| median_and_p99(runs)).collect();
        let cells = row(&values, |times| times.0, |(middle, late)| format!("{middle:.0}, {late:.0}"));
        table.row(&[beside.name.to_string(), pipeline.to_string()], &cells);
    }
    println!("{table}");
    Ok(())
}

/// Runs readers beside a background load, and returns the latency of each of their batches.
fn watch(server: &BenchServer, beside: BackgroundLoad, pipeline: u64) -> Result<Vec<f64>> {
    BenchClient::open(server.port)?.call(&["SET", "key", "value"])?;
    let readers = (0..READERS).map(|_| Looper::open(server, READ, pipeline));
    let others = (0..beside.count).map(|_| Looper::open(server, beside.call, beside.pipeline));
    let mut loopers = readers.chain(others).collect::<Result<Vec<_>>>()?;
    let mut poll = Poll::new()?;
    for (number, looper) in loopers.iter_mut().enumerate() {
        poll.registry().register(&mut looper.stream, Token(number), Interest::READABLE)?;
        looper.send()?;
    }
    let mut events = Events::with_capacity(1024);
    let mut buffer = vec![0; 1 << 16];
    let end = Instant::now() + WATCHED;
    while Instant::now() < end {
        poll.poll(&mut events, Some(WATCHED))?;
        for event in &events {
            loopers[event.token().0].receive(&mut buffer)?;
        }
    }
    let times: Vec<f64> = loopers.drain(..).take(READERS).flat_map(|looper| looper.times).collect();
    ensure!(!times.is_empty(), "no batch was answered in {WATCHED:?}");
    Ok(times)
}
