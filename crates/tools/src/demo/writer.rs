//! Clients that write all the time, one at each node, and check each reply. None of them retries.

use crate::connection::RemoteServer;
use redoubt_client::remote::Frame;
use redoubt_config::Source;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Timeout for a reply. Longer than a failover, since the node holds the write until there is a primary.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Between two writes: the demo is to leave the processor to others.
const PAUSE: Duration = Duration::from_millis(1);
/// From here on people would notice that a write took long.
const LONG: Duration = Duration::from_millis(250);

/// Handle of the threads that write continuously. Dropping it ends them.
pub(super) struct DemoWriters {
    acknowledged: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    reports: mpsc::Receiver<String>,
    threads: Vec<JoinHandle<()>>,
}

impl DemoWriters {
    /// Starts a client for each node, given by its name and port.
    pub(super) fn start(nodes: impl Iterator<Item = (String, u16)>) -> Result<DemoWriters, String> {
        let (tell, reports) = mpsc::channel();
        let mut writers =
            DemoWriters { acknowledged: Arc::default(), stops: Arc::default(), reports, threads: Vec::new() };
        for (node, port) in nodes {
            let (count, stops, tell) =
                (Arc::clone(&writers.acknowledged), Arc::clone(&writers.stops), tell.clone());
            let write = move || write(port, DemoCounter::new(node), (&count, &stops), &tell);
            let thread = redoubt_threads::spawn("writer", write);
            writers.threads.push(thread.map_err(|error| format!("could not start a thread: {error}"))?);
        }
        Ok(writers)
    }

    /// Returns the number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Relaxed)
    }

    /// Returns a line for each interruption since the last call.
    pub(super) fn reports(&self) -> impl Iterator<Item = String> + '_ {
        self.reports.try_iter()
    }

    /// Lets the clients end with their next reply, or with their node.
    pub(super) fn stop(&self) {
        self.stops.store(true, Relaxed);
    }
}

impl Drop for DemoWriters {
    fn drop(&mut self) {
        self.stop();
        // A panic has been printed.
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Increments a counter through the node at this port, and connects again when the connection ends.
fn write(
    port: u16,
    mut counter: DemoCounter,
    (count, stops): (&AtomicU64, &AtomicBool),
    tell: &mpsc::Sender<String>,
) {
    let (key, mut client) = (format!("demo:writes:{port}"), None);
    let address = Source { hosts: vec![("127.0.0.1".into(), port)], ..Source::default() };
    while !stops.load(Relaxed) {
        client = client.or_else(|| RemoteServer::new(&address).open_within(TIMEOUT).ok());
        match client.as_mut().map(|client| client.call(&["INCR", &key])) {
            Some(Ok(Frame::Integer(value))) => {
                count.fetch_add(1, Relaxed);
                // The receiver is gone when the demo ends.
                counter.note_value(value).into_iter().for_each(|line| drop(tell.send(line)));
            }
            Some(Ok(_)) => counter.note_failure("got an error"),
            Some(Err(_)) => {
                counter.note_failure("lost its connection");
                client = None;
            }
            None => {}
        }
        std::thread::sleep(PAUSE);
    }
}

/// One client's view of its counter, from which it tells pauses, and lost or doubled writes.
struct DemoCounter {
    node: String,
    /// The last reply, and when it came.
    last: Option<(i64, Instant)>,
    /// The first failure since then, and the number of all.
    failed: Option<(&'static str, i64)>,
}

impl DemoCounter {
    fn new(node: String) -> DemoCounter {
        DemoCounter { node, last: None, failed: None }
    }

    fn note_failure(&mut self, failure: &'static str) {
        self.failed.get_or_insert((failure, 0)).1 += 1;
    }

    /// Notes a reply. Returns a line if the client has noticed anything since the one before.
    fn note_value(&mut self, value: i64) -> Option<String> {
        let failed = self.failed.take();
        let (last, at) = self.last.replace((value, Instant::now()))?;
        // A write that has failed may have run.
        let (surplus, open) = (value - last - 1, failed.map_or(0, |(_, count)| count));
        let verdict = match surplus {
            ..0 => format!("{} WRITES ARE LOST", -surplus),
            _ if surplus > open => format!("{} WRITES ARE DOUBLED", surplus - open),
            _ if at.elapsed() < LONG && failed.is_none() => return None,
            _ if failed.is_some() => "no acknowledged write is lost".to_owned(),
            _ => "no error, and no write is lost or doubled".to_owned(),
        };
        let failure = failed.map(|(failure, _)| format!("{failure}, and ")).unwrap_or_default();
        Some(format!(
            "the client of {} {failure}goes on after {} ms: {verdict}",
            self.node,
            at.elapsed().as_millis()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_doubled_writes_are_told() {
        let mut counter = DemoCounter::new("node 1".into());
        assert_eq!(counter.note_value(1), None);
        counter.note_failure("lost its connection");
        let told = counter.note_value(3).unwrap();
        assert!(
            told.contains("node 1 lost its connection, and goes on")
                && told.ends_with("no acknowledged write is lost")
        );
        assert!(counter.note_value(5).unwrap().ends_with(": 1 WRITES ARE DOUBLED"));
        assert!(counter.note_value(4).unwrap().ends_with(": 2 WRITES ARE LOST"));
        counter.last = Some((4, Instant::now() - LONG));
        assert!(counter.note_value(5).unwrap().ends_with("no error, and no write is lost or doubled"));
    }
}
