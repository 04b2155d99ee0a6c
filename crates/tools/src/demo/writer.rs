//! A client that writes all the time, as an application does, and counts what it was promised.

use redoubt_server::remote::{Client, Frame};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Timeout for a reply. Longer than a failover, since the node holds the write until there is a primary.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Between two writes: the demo is to leave the processor to others.
const PAUSE: Duration = Duration::from_millis(1);
/// From here on people would notice that a write took long.
const LONG: Duration = Duration::from_millis(250);

const KEY: &str = "demo:writes";

/// A gap in the demo's acknowledged writes, reported when they go on: its duration, and the number of writes lost.
pub(super) struct Interruption {
    /// From the last acknowledged write to the next one.
    pub(super) lasted: Duration,
    /// Acknowledged writes that are gone.
    pub(super) lost: u64,
}

impl Interruption {
    /// Returns a line that tells the user how long writes were interrupted, and how many were acknowledged and lost.
    pub(super) fn tell(&self, acknowledged: u64) -> String {
        let lost = match self.lost {
            0 => "none is lost".to_owned(),
            lost => format!("{lost} ARE LOST"),
        };
        format!(
            "writes go on, {} ms after the last one: {acknowledged} acknowledged, {lost}",
            self.lasted.as_millis()
        )
    }
}

/// Handle of the thread that writes continuously. Dropping it ends the thread.
pub(super) struct DemoWriter {
    acknowledged: Arc<AtomicU64>,
    stops: Arc<AtomicBool>,
    interruptions: mpsc::Receiver<Interruption>,
    thread: Option<JoinHandle<()>>,
}

impl DemoWriter {
    /// Starts a thread that keeps writing through whichever of the nodes at these ports answers.
    pub(super) fn start(ports: Vec<u16>) -> Result<DemoWriter, String> {
        let (acknowledged, stops) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (tell, interruptions) = mpsc::channel();
        let (count, ends) = (Arc::clone(&acknowledged), Arc::clone(&stops));
        let write = move || IncrementLoop { ports, count, tell, last: 0, at: None }.run(&ends);
        let thread = redoubt_threads::spawn("writer", write);
        let thread = thread.map_err(|error| format!("could not start a thread: {error}"))?;
        Ok(DemoWriter { acknowledged, stops, interruptions, thread: Some(thread) })
    }

    /// Returns the number of acknowledged writes.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Relaxed)
    }

    /// Returns the interruptions since the last call.
    pub(super) fn interruptions(&self) -> impl Iterator<Item = Interruption> + '_ {
        self.interruptions.try_iter()
    }
}

impl Drop for DemoWriter {
    fn drop(&mut self) {
        self.stops.store(true, Relaxed);
        // It panics nowhere; if it did, that has been printed.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// The state of the demo's writer thread, which sends INCR in a loop and detects gaps and lost writes from the replies.
struct IncrementLoop {
    ports: Vec<u16>,
    count: Arc<AtomicU64>,
    tell: mpsc::Sender<Interruption>,
    /// The last reply, and when it came.
    last: u64,
    at: Option<Instant>,
}

impl IncrementLoop {
    fn run(mut self, stops: &AtomicBool) {
        for port in self.ports.clone().into_iter().cycle() {
            let client = Client::connect("127.0.0.1", port, TIMEOUT);
            let mut client = client.ok();
            while let Some(open) = &mut client {
                if stops.load(Relaxed) {
                    return;
                }
                match open.call(&["INCR", KEY]) {
                    Ok(Frame::Integer(value)) => self.note(u64::try_from(value).unwrap_or_default()),
                    // No primary yet, or no answer: whether it was written is unknown. Another node is asked next.
                    _ => client = None,
                }
                std::thread::sleep(PAUSE);
            }
            if stops.load(Relaxed) {
                return;
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn note(&mut self, value: u64) {
        let lasted = self.at.map_or(Duration::ZERO, |at| at.elapsed());
        let lost = (self.last + 1).saturating_sub(value);
        (self.last, self.at) = (value, Some(Instant::now()));
        self.count.fetch_add(1, Relaxed);
        if lasted > LONG || lost > 0 {
            // Nobody listens any more when the demo ends.
            let _ = self.tell.send(Interruption { lasted, lost });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_writes_are_told() {
        let (tell, interruptions) = mpsc::channel();
        let mut count = IncrementLoop { ports: Vec::new(), count: Arc::default(), tell, last: 0, at: None };
        // The third reply was lost with its connection, and its write was not.
        for value in [1, 2, 4] {
            count.note(value);
        }
        assert!(interruptions.try_recv().is_err());
        count.note(3);
        let told = interruptions.try_recv().unwrap();
        assert_eq!(told.lost, 2);
        assert!(told.tell(count.count.load(Relaxed)).contains("4 acknowledged, 2 ARE LOST"));
    }
}
