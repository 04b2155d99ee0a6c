//! The client in a pod: writers that count their writes, a load that fills a cache, and single calls.

use crate::release::eventually;
use anyhow::{Context, Result, bail};
use redoubt_client::remote::{Client, Encryption, Frame, slot_of, text};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::io::Read;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

pub(crate) const PASSWORD: &str = "scenario";
/// Writers, each with connections of its own, so that all pods behind the Service have some.
const WRITERS: usize = 6;
/// Lists of each writer, in as many slots.
const LISTS: u64 = 8;
const BETWEEN_WRITES: Duration = Duration::from_millis(20);
/// Time to connect, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The counts of all writers. Times are Unix milliseconds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct WriterReport {
    pub(crate) acknowledged: usize,
    pub(crate) lost: usize,
    pub(crate) doubled: usize,
    /// Error replies, closed connections and failed attempts to connect, by their texts.
    pub(crate) errors: BTreeMap<String, usize>,
    /// The longest time that one writer went without an acknowledgement, and its end.
    pub(crate) pause: (i64, i64),
}

/// Connections to a Service, and to the nodes that it redirects to.
struct ServiceClient {
    service: String,
    tls: Option<Encryption>,
    open: HashMap<String, Client>,
    owners: HashMap<u16, String>,
}

impl ServiceClient {
    fn new(service: &str, has_tls: bool) -> ServiceClient {
        let tls = has_tls.then(|| Encryption { insecure: true, ..Encryption::default() });
        ServiceClient { service: service.to_owned(), tls, open: HashMap::new(), owners: HashMap::new() }
    }

    fn connection(&mut self, host: &str) -> Result<&mut Client> {
        if !self.open.contains_key(host) {
            let mut client = match &self.tls {
                Some(tls) => Client::connect_encrypted(tls, host, 6379, TIMEOUT)?,
                None => Client::connect(host, 6379, TIMEOUT)?,
            };
            client.log_in(None, PASSWORD)?;
            self.open.insert(host.to_owned(), client);
        }
        Ok(self.open.get_mut(host).expect("it was just inserted"))
    }

    /// Sends a call, again only after MOVED. After an error the next call begins at the Service.
    fn call(&mut self, words: &[&str]) -> Result<Frame> {
        let slot = slot_of(words.get(1).unwrap_or(&"").as_bytes());
        for _ in 0..16 {
            let host = self.owners.get(&slot).unwrap_or(&self.service).clone();
            let why = match self.connection(&host).and_then(|client| Ok(client.call(words)?)) {
                Ok(Frame::Error(error)) if error.starts_with("MOVED ") => {
                    let owner = error.rsplit([' ', ':']).nth(1).context("MOVED without an address")?;
                    self.owners.insert(slot, owner.to_owned());
                    continue;
                }
                Ok(Frame::Error(error)) => error,
                Ok(reply) => return Ok(reply),
                Err(error) => error.to_string(),
            };
            self.open.remove(&host);
            self.owners.retain(|_, owner| *owner != host);
            bail!(why);
        }
        bail!("too many redirections")
    }
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Appends rising numbers to lists until `stops`, and then looks for each acknowledged one.
fn write(mut client: ServiceClient, name: &str, stops: &AtomicBool) -> Result<WriterReport> {
    let (mut report, mut acknowledged, mut last) = (WriterReport::default(), Vec::new(), now_ms());
    let (mut stopped, mut is_served) = (None, false);
    for number in 0.. {
        if stops.load(Relaxed)
            && (is_served || stopped.get_or_insert_with(Instant::now).elapsed().as_secs() > 60)
        {
            break;
        }
        let outcome = client.call(&["RPUSH", &format!("{name}:{}", number % LISTS), &number.to_string()]);
        (is_served, report.pause) = (outcome.is_ok(), report.pause.max((now_ms() - last, now_ms())));
        match outcome {
            Ok(_) => {
                last = now_ms();
                acknowledged.push(number);
            }
            Err(error) => *report.errors.entry(error.to_string()).or_default() += 1,
        }
        std::thread::sleep(BETWEEN_WRITES);
    }
    let mut found: HashMap<u64, usize> = HashMap::new();
    for list in 0..LISTS {
        // A pod that has stopped may have closed a connection meanwhile.
        let mut read = || client.call(&["LRANGE", &format!("{name}:{list}"), "0", "-1"]);
        let Frame::Array(numbers) = read().or_else(|_| read())? else { bail!("LRANGE answers no list") };
        for number in numbers {
            *found.entry(text(&number).parse()?).or_default() += 1;
        }
    }
    report.acknowledged = acknowledged.len();
    report.lost = acknowledged.iter().filter(|number| !found.contains_key(number)).count();
    report.doubled = found.values().filter(|count| **count > 1).count();
    Ok(report)
}

/// Runs all writers until standard input ends.
fn write_all(host: &str, has_tls: bool) -> Result<WriterReport> {
    let (stops, began) = (&AtomicBool::new(false), now_ms());
    std::thread::scope(|scope| {
        let start = |number| {
            scope.spawn(move || {
                write(ServiceClient::new(host, has_tls), &format!("w:{began}:{number}"), stops)
            })
        };
        let writers: Vec<_> = (0..WRITERS).map(start).collect();
        println!("writing");
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        stops.store(true, Relaxed);
        let mut all = WriterReport::default();
        for writer in writers {
            let one = writer.join().expect("a writer does not panic")?;
            all.acknowledged += one.acknowledged;
            (all.lost, all.doubled, all.pause) =
                (all.lost + one.lost, all.doubled + one.doubled, all.pause.max(one.pause));
            one.errors.into_iter().for_each(|(why, count)| *all.errors.entry(why).or_default() += count);
        }
        Ok(all)
    })
}

/// Writes values of 1,000 bytes that may be evicted.
fn fill(host: &str, keys: usize) -> Result<()> {
    let (mut client, value, began) = (ServiceClient::new(host, false), "v".repeat(1000), now_ms());
    for batch in 0..keys / 100 {
        let mut send = |client: &mut Client| -> Result<()> {
            for key in 0..100 {
                client.send(&["SET", &format!("cache:{began}:{batch}:{key}"), &value, "EX", "3600"])?;
            }
            (0..100).try_for_each(|_| Ok(client.receive().map(drop)?))
        };
        if client.connection(host).and_then(&mut send).is_err() {
            client.open.clear();
        }
    }
    Ok(())
}

/// Returns text that hardly compresses.
fn noise(bytes: u64) -> String {
    (0..bytes)
        .map(|at| char::from(b'0' + ((at * at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58) as u8))
        .collect()
}

/// Adds so many entries of 8 kB to a stream that keeps the last `kept` ones, at up to 12 MB a second. Each must be acknowledged.
fn add_to_stream(host: &str, kept: &str, entries: usize) -> Result<()> {
    const BATCH: usize = 50;
    let (mut client, body) = (ServiceClient::new(host, false), noise(8000));
    eventually(|| client.connection(host).map(drop))?;
    let client = client.connection(host)?;
    for _ in 0..entries / BATCH {
        (0..BATCH)
            .try_for_each(|_| client.send(&["XADD", "events", "MAXLEN", "~", kept, "*", "body", &body]))?;
        for _ in 0..BATCH {
            if let Frame::Error(error) = client.receive()? {
                bail!(error);
            }
        }
        std::thread::sleep(Duration::from_millis(30));
    }
    Ok(())
}

/// Runs `idle`, or `write`, `fill KEYS`, `store MEGABYTES`, `stream KEPT ENTRIES` or `call WORD...` after `plain` or `tls` and a host.
pub(crate) fn run(words: &[String]) -> Result<()> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["idle"] => loop {
            std::thread::park();
        },
        [kind, host, "write"] => println!("{}", serde_json::to_string(&write_all(host, kind == "tls")?)?),
        [kind, host, "store", megabytes] => {
            let (mut client, value) = (ServiceClient::new(host, kind == "tls"), noise(50_000));
            // DNS remembers for a while that the names of new pods did not exist.
            (0..20 * megabytes.parse::<usize>()?).try_for_each(|key| {
                eventually(|| client.call(&["SET", &format!("large:{key}"), &value]).map(drop))
            })?;
        }
        [_, host, "stream", kept, entries] => add_to_stream(host, kept, entries.parse()?)?,
        [_, host, "fill", keys] => fill(host, keys.parse()?)?,
        [kind, host, "call", ref call @ ..] => {
            let mut client = ServiceClient::new(host, kind == "tls");
            // kube-proxy routes a Service some time after its pods are ready. The call itself is sent once.
            if host.parse::<IpAddr>().is_err() {
                eventually(|| client.connection(host).map(drop))?;
            }
            match client.call(call)? {
                Frame::Array(elements) => elements.iter().for_each(|element| println!("{}", text(element))),
                reply => println!("{}", text(&reply)),
            }
        }
        _ => bail!("not understood: {words:?}"),
    }
    Ok(())
}
