//! Server CPU per request of what `redis-benchmark` has no test for: streams, geo, hash field expiry, publishing to
//! many subscribers.
//!
//! The load comes from this process, in rounds: every connection sends a batch, then every one reads its replies, and
//! every subscriber its messages. So no server is measured with messages still to be delivered.

use super::link::{BenchClient, encode, encoded};
use super::options::BenchOptions;
use super::report::{MarkdownTable, median};
use super::server::{BenchServer, Contender};
use super::speed::knows;
use anyhow::Result;
use std::time::Instant;

/// Connections that send.
const CONNECTIONS: usize = 50;
/// Streams, hashes: keys that requests spread over.
const KEYS: u64 = 1000;
/// Places in the geo set.
const PLACES: u64 = 10_000;

/// The kind of requests that a workload sends: generated calls, reads of a consumer group, or PUBLISH to subscribers.
pub(super) enum TrafficPattern {
    /// The call of a number.
    Calls(fn(u64) -> Vec<String>),
    /// XREADGROUP of one new entry, and its XACK.
    Group,
    /// PUBLISH to a channel with this many subscribers, beside as many subscriptions to other channels.
    Publish(usize, usize),
}

/// One benchmark workload that `redis-benchmark` has no test for, such as XADD or PUBLISH: its name, traffic,
/// preparation and relative number of requests.
pub(super) struct Workload {
    pub(super) name: &'static str,
    /// The command it needs.
    pub(super) command: &'static str,
    pub(super) shape: TrafficPattern,
    /// Fills an empty server for that many requests.
    pub(super) prepare: fn(&mut BenchClient, u64) -> Result<()>,
    /// Requests relative to the usual number.
    pub(super) weight: f64,
}

const WORKLOADS: &[Workload] = &[
    Workload {
        name: "xadd",
        command: "xadd",
        shape: TrafficPattern::Calls(|number| {
            words(&["XADD", &key("stream", number), "*", "field", "value"])
        }),
        prepare: |_, _| Ok(()),
        weight: 1.0,
    },
    Workload {
        name: "xreadgroup+xack",
        command: "xreadgroup",
        shape: TrafficPattern::Group,
        prepare: |link, requests| {
            link.fill(requests / 2, |_| words(&["XADD", "stream", "*", "field", "value"]))?;
            link.call(&["XGROUP", "CREATE", "stream", "group", "0"]).map(drop)
        },
        weight: 1.0,
    },
    Workload {
        name: "geosearch",
        command: "geosearch",
        shape: TrafficPattern::Calls(|number| {
            let (longitude, latitude) = place(number * 7);
            words(&[
                "GEOSEARCH",
                "places",
                "FROMLONLAT",
                &longitude,
                &latitude,
                "BYRADIUS",
                "20",
                "km",
                "COUNT",
                "10",
                "ASC",
            ])
        }),
        prepare: |link, _| {
            link.fill(PLACES, |number| {
                let (longitude, latitude) = place(number);
                words(&["GEOADD", "places", &longitude, &latitude, &format!("place:{number:06}")])
            })
        },
        weight: 0.2,
    },
    Workload {
        name: "hexpire",
        command: "hexpire",
        shape: TrafficPattern::Calls(|number| {
            let field = format!("field:{:02}", number / KEYS % 50);
            words(&["HEXPIRE", &key("hash", number), "1000", "FIELDS", "1", &field])
        }),
        prepare: |link, _| {
            link.fill(KEYS * 50, |number| {
                let field = format!("field:{:02}", number / KEYS % 50);
                words(&["HSET", &key("hash", number), &field, "value"])
            })
        },
        weight: 1.0,
    },
    publish("publish_0", 0, 0, 1.0),
    publish("publish_1", 1, 0, 1.0),
    publish("publish_1_of_10001", 1, 10_000, 1.0),
    publish("publish_100", 100, 0, 0.2),
    publish("publish_1000", 1000, 0, 0.04),
];

const fn publish(name: &'static str, subscribers: usize, others: usize, weight: f64) -> Workload {
    Workload {
        name,
        command: "publish",
        shape: TrafficPattern::Publish(subscribers, others),
        prepare: |_, _| Ok(()),
        weight,
    }
}

pub(super) fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_string()).collect()
}

fn key(name: &str, number: u64) -> String {
    format!("{name}:{:06}", number % KEYS)
}

/// Places on a grid of 100 by 100 within two degrees.
fn place(number: u64) -> (String, String) {
    let (column, row) = (number % 100, number / 100 % 100);
    (format!("{:.4}", 13.0 + column as f64 * 0.02), format!("{:.4}", 37.0 + row as f64 * 0.02))
}

/// Requests per second and CPU microseconds per request of one server under a `Workload`, one entry per repeat.
#[derive(Default)]
struct PushSamples {
    rate: Vec<f64>,
    cpu_us: Vec<f64>,
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    compare(options, "Streams, geo, field expiry and push", WORKLOADS, &servers).map(MarkdownTable::print)
}

/// Benchmarks each chosen workload on each server at each pipeline depth, and returns a table of the medians.
pub(super) fn compare(
    options: &BenchOptions,
    title: &str,
    workloads: &[Workload],
    servers: &[BenchServer],
) -> Result<MarkdownTable> {
    let caption = format!("{title}, {CONNECTIONS} connections, median of {}:", options.repeats);
    let mut table =
        MarkdownTable::new(&["test", "-P"], &servers.iter().map(|server| server.name).collect::<Vec<_>>());
    for &pipeline in &options.pipelines {
        for workload in workloads.iter().filter(|workload| options.wants(workload.name)) {
            let known = servers.iter().map(|server| knows(server, workload.command));
            let known = known.collect::<Result<Vec<bool>>>()?;
            if !known[0] {
                eprintln!("{} is skipped: ours does not know {}", workload.name, workload.command);
                continue;
            }
            let mut samples: Vec<PushSamples> = servers.iter().map(|_| PushSamples::default()).collect();
            for _ in 0..options.repeats {
                for ((server, samples), _) in
                    servers.iter().zip(&mut samples).zip(&known).filter(|(_, known)| **known)
                {
                    eprintln!("{} -P {pipeline}: {}", workload.name, server.name);
                    measure(workload, server, pipeline, options.scale, samples)?;
                }
            }
            let leading = [workload.name.to_string(), pipeline.to_string()];
            table.compare(&leading, &samples, |samples| median(&samples.cpu_us), cell);
        }
    }
    Ok(table.with_caption(caption))
}

fn measure(
    workload: &Workload,
    server: &BenchServer,
    pipeline: u64,
    scale: f64,
    samples: &mut PushSamples,
) -> Result<()> {
    let base = if pipeline < 4 { 100_000.0 } else { 400_000.0 };
    let round =
        CONNECTIONS as u64 * pipeline * if matches!(workload.shape, TrafficPattern::Group) { 2 } else { 1 };
    let rounds = ((base * workload.weight * scale) as u64).div_ceil(round).max(3);
    let requests = rounds * round;
    let mut main = BenchClient::open(server.port)?;
    main.call(&["FLUSHALL"])?;
    (workload.prepare)(&mut main, requests)?;
    let mut load = PushLoad::open(server.port, workload, pipeline)?;
    let before = server.cpu_us()?;
    let started = Instant::now();
    for _ in 0..rounds {
        load.round()?;
    }
    samples.rate.push(requests as f64 / started.elapsed().as_secs_f64());
    samples.cpu_us.push((server.cpu_us()? - before) / requests as f64);
    Ok(())
}

/// The load generator that runs one `Workload` against a server: its sending and subscribed connections, and buffers.
struct PushLoad<'w> {
    workload: &'w Workload,
    pipeline: u64,
    senders: Vec<BenchClient>,
    subscribers: Vec<BenchClient>,
    /// Subscribers of other channels.
    _others: Vec<BenchClient>,
    /// Calls so far.
    number: u64,
    bytes: Vec<u8>,
    bulks: Vec<String>,
}

/// Channels a connection listens to where that is not the point.
const CHANNELS_EACH: usize = 100;
const CHANNEL: &str = "channel";
const MESSAGE: &str = "sixteen bytes of";

impl<'w> PushLoad<'w> {
    fn open(port: u16, workload: &'w Workload, pipeline: u64) -> Result<PushLoad<'w>> {
        let senders = (0..CONNECTIONS).map(|_| BenchClient::open(port)).collect::<Result<_>>()?;
        let (count, others) = match workload.shape {
            TrafficPattern::Publish(count, others) => (count, others),
            _ => (0, 0),
        };
        let mut subscribers: Vec<BenchClient> =
            (0..count).map(|_| BenchClient::open(port)).collect::<Result<_>>()?;
        let mut bulks = Vec::new();
        for subscriber in &mut subscribers {
            subscribe(subscriber, CHANNEL, &mut bulks)?;
        }
        let mut elsewhere: Vec<BenchClient> =
            (0..others.div_ceil(CHANNELS_EACH)).map(|_| BenchClient::open(port)).collect::<Result<_>>()?;
        for number in 0..others {
            subscribe(&mut elsewhere[number / CHANNELS_EACH], &format!("other:{number}"), &mut bulks)?;
        }
        Ok(PushLoad {
            workload,
            pipeline,
            senders,
            subscribers,
            _others: elsewhere,
            number: 0,
            bytes: Vec::new(),
            bulks,
        })
    }

    fn round(&mut self) -> Result<()> {
        match self.workload.shape {
            TrafficPattern::Calls(call) => self.exchange(|number, _| call(number)),
            TrafficPattern::Group => {
                self.exchange(|_, _| {
                    words(&["XREADGROUP", "GROUP", "group", "me", "COUNT", "1", "STREAMS", "stream", ">"])
                })?;
                // Stream, id, field, value of each reply.
                let ids: Vec<String> = self.bulks.iter().skip(1).step_by(4).cloned().collect();
                self.exchange(|_, place| words(&["XACK", "stream", "group", &ids[place]]))
            }
            TrafficPattern::Publish(..) => {
                self.exchange(|_, _| words(&["PUBLISH", CHANNEL, MESSAGE]))?;
                let frame = encoded(&["message", CHANNEL, MESSAGE]);
                let sent = CONNECTIONS as u64 * self.pipeline * frame.len() as u64;
                self.subscribers.iter_mut().try_for_each(|subscriber| subscriber.skip(sent))
            }
        }
    }

    /// All connections send, then all read. `call` is given the number of the call, and its place in the round.
    fn exchange(&mut self, call: impl Fn(u64, usize) -> Vec<String>) -> Result<()> {
        self.bulks.clear();
        let mut place = 0;
        for sender in &mut self.senders {
            self.bytes.clear();
            for _ in 0..self.pipeline {
                let words = call(self.number, place);
                encode(&mut self.bytes, &words.iter().map(String::as_str).collect::<Vec<_>>());
                self.number += 1;
                place += 1;
            }
            sender.send(&self.bytes)?;
        }
        for sender in &mut self.senders {
            for _ in 0..self.pipeline {
                sender.reply(&mut self.bulks)?;
            }
        }
        Ok(())
    }
}

fn subscribe(link: &mut BenchClient, channel: &str, bulks: &mut Vec<String>) -> Result<()> {
    link.send(&encoded(&["SUBSCRIBE", channel]))?;
    link.reply(bulks)
}

fn cell(samples: &PushSamples) -> String {
    if samples.rate.is_empty() {
        return "-".into();
    }
    format!("{:.0}k/s, {:.2} µs", median(&samples.rate) / 1000.0, median(&samples.cpu_us))
}
