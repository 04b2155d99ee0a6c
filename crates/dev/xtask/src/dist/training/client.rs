//! The clients of the training. This program is not optimized, so a load is encoded once, and only its digits change.

use super::loads::{FUNCTIONS, SCRIPTS, TrainingLoad};
use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// The timeout of all waits. An instrumented server is slow, and more so in an emulator.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// A blocking connection, for which an error reply is an error.
pub(super) struct TrainingClient {
    stream: BufReader<TcpStream>,
    /// The last line that was read.
    line: String,
    /// The last string that was read, with its line end.
    string: Vec<u8>,
}

impl TrainingClient {
    pub(super) fn open(port: u16) -> Result<TrainingClient> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(TrainingClient { stream: BufReader::new(stream), line: String::new(), string: Vec::new() })
    }

    /// Sends a call, and returns the last string in its reply.
    pub(super) fn call(&mut self, words: &[&str]) -> Result<String> {
        self.stream.get_mut().write_all(encode(words).as_bytes())?;
        self.read_reply().with_context(|| words[0].to_owned())?;
        Ok(String::from_utf8_lossy(&self.string).trim().into())
    }

    /// Subscribes to some of the channels of the loads, and reads their messages until the server ends.
    pub(super) fn subscribe(mut self) -> Result<()> {
        self.call(&["SUBSCRIBE", "room:10"])?;
        self.call(&["PSUBSCRIBE", "room:2?"])?;
        self.stream.get_ref().set_read_timeout(None)?;
        std::thread::spawn(move || while self.read_reply().is_ok() {});
        Ok(())
    }

    /// Reads one reply, in RESP2 or RESP3.
    fn read_reply(&mut self) -> Result<()> {
        let mut frames = 1;
        while frames > 0 {
            frames -= 1;
            self.line.clear();
            self.stream.read_line(&mut self.line)?;
            // A null has the length -1.
            let length = || self.line[1..self.line.len() - 2].parse::<usize>().ok();
            match self.line.as_bytes().first() {
                None => bail!("the server has closed the connection"),
                Some(b'-' | b'!') => bail!("the server answered {}", self.line.trim()),
                Some(b'*' | b'~' | b'>') => frames += length().unwrap_or(0),
                Some(b'%') => frames += 2 * length().unwrap_or(0),
                Some(b'$' | b'=') => {
                    // Zeroed by the allocator: `resize` is a slow loop here.
                    self.string = vec![0; length().map_or(0, |length| length + 2)];
                    self.stream.read_exact(&mut self.string)?;
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}

/// Calls that are sent in one write.
#[derive(Clone)]
struct TrainingBatch {
    /// The calls as they stand in the load.
    lines: Vec<&'static str>,
    bytes: Vec<u8>,
    /// The position of each `#`.
    random: Vec<usize>,
    /// The position of each `?`, and the number of those right before it.
    own: Vec<(usize, usize)>,
}

impl TrainingBatch {
    fn new(lines: &[&'static str], hashes: &[(&str, String)]) -> TrainingBatch {
        let call = |line: &&str| {
            // Every second part stood in quotes.
            let parts = line.split('\'').enumerate();
            let words =
                parts.flat_map(
                    |(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() },
                );
            encode(&Vec::from_iter(words.map(|word| expand(word, hashes))))
        };
        let text = String::from_iter(lines.iter().map(call));
        let random = text.match_indices('#').map(|(at, _)| at).collect();
        // A filter of JSONPath begins with `?(`.
        let own = text.match_indices('?').filter(|(at, _)| !text[*at..].starts_with("?("));
        let own = own.map(|(at, _)| (at, at - text[..at].trim_end_matches('?').len())).collect();
        TrainingBatch { lines: lines.into(), bytes: text.into(), random, own }
    }
}

/// Returns what a word in angle brackets stands for, and any other word as it is.
fn expand(word: &str, hashes: &[(&str, String)]) -> String {
    let Some(name) = word.strip_prefix('<').and_then(|rest| rest.strip_suffix('>')) else {
        return word.into();
    };
    if let Ok(length) = name.parse::<usize>() {
        let mut state = length as u64;
        let record =
            |_| format!("{{\"id\":{},\"token\":\"{:x}\"}},", next(&mut state) % 1000, next(&mut state));
        return String::from_iter((0..=length / 16).map(record))[..length].into();
    }
    // Four digits are the bytes of a small positive float.
    hashes
        .iter()
        .find(|(script, _)| *script == name)
        .map_or_else(|| "####".repeat(64), |(_, hash)| hash.clone())
}

fn encode(words: &[impl AsRef<str>]) -> String {
    let strings = words.iter().map(|word| format!("${}\r\n{}\r\n", word.as_ref().len(), word.as_ref()));
    format!("*{}\r\n{}", words.len(), String::from_iter(strings))
}

/// Returns the next number of a fixed random sequence.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

/// Sends a load, with `scale` as a factor on its rounds. Each connection has a thread, and makes at least one round.
pub(super) fn drive(port: u16, load: &TrainingLoad, scale: f64) -> Result<()> {
    let mut client = TrainingClient::open(port)?;
    let mut hashes = Vec::new();
    for (name, script) in SCRIPTS.into_iter().filter(|(name, _)| load.calls.contains(&format!("<{name}>"))) {
        hashes.push((name, client.call(&["SCRIPT", "LOAD", script])?));
    }
    if load.calls.contains("FCALL") {
        client.call(&["FUNCTION", "LOAD", "REPLACE", FUNCTIONS])?;
    }
    let lines = Vec::from_iter(load.calls.lines().map(str::trim));
    let calls = Vec::from_iter(lines.iter().copied().cycle().take(lines.len().max(load.pipeline)));
    let batches = Vec::from_iter(calls.chunks(load.pipeline).map(|lines| TrainingBatch::new(lines, &hashes)));
    let rounds = ((f64::from(load.rounds) * scale) as u32 / load.connections).max(1);
    std::thread::scope(|scope| {
        let start = |number| {
            let batches = batches.clone();
            scope.spawn(move || converse(port, number, batches, rounds))
        };
        let threads = Vec::from_iter((0..load.connections).map(start));
        threads.into_iter().try_for_each(|thread| thread.join().expect("a client does not panic"))
    })
}

/// Makes the rounds of the connection with this number.
fn converse(port: u16, number: u32, mut batches: Vec<TrainingBatch>, rounds: u32) -> Result<()> {
    let (mut client, mut state) = (TrainingClient::open(port)?, u64::from(number) << 32 | u64::from(rounds));
    if number % 4 == 3 {
        client.call(&["HELLO", "3"])?;
    }
    for _ in 0..rounds {
        let own = format!("{number:02}{:04}", next(&mut state) % 10_000).into_bytes();
        for batch in &mut batches {
            batch.random.iter().for_each(|at| batch.bytes[*at] = b'0' + (next(&mut state) % 10) as u8);
            batch.own.iter().for_each(|(at, digit)| batch.bytes[*at] = own[*digit]);
            client.stream.get_mut().write_all(&batch.bytes)?;
            batch.lines.iter().try_for_each(|line| client.read_reply().context(*line))?;
        }
    }
    Ok(())
}
