//! Has deployments compare their copies at full pace while they are tortured. No fault changes a copy, so any difference is a violation.

use anyhow::{Result, bail};
use redoubt_tests::TestClient;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

/// True if all deployments of this process are compared.
pub(crate) static IS_ON: AtomicBool = AtomicBool::new(false);
static PASSES: AtomicUsize = AtomicUsize::new(0);
static ALARM: OnceLock<String> = OnceLock::new();

pub(crate) fn is_on() -> bool {
    IS_ON.load(Relaxed)
}

/// A thread that asks for one pass after the other, until it is dropped.
#[derive(Debug)]
pub(crate) struct Comparer(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Comparer {
    pub(crate) fn start(nodes: Vec<SocketAddr>) -> Comparer {
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_over);
        let work = move || {
            for node in nodes.iter().cycle().take_while(|_| !ends.load(Relaxed)) {
                let reply =
                    TestClient::connect_within(*node, Duration::from_millis(200)).and_then(|mut client| {
                        client.call_within(&["REPLCONF", "redoubt", "1", "verify"], Duration::from_secs(3))
                    });
                PASSES.fetch_add(reply.map_or(0, |reply| reply.text().matches(": ok: ").count()), Relaxed);
                // The checkers wait for a moment at which all offsets are equal.
                std::thread::sleep(Duration::from_millis(100));
            }
        };
        Comparer(is_over, is_on().then(|| std::thread::spawn(work)))
    }
}

impl Drop for Comparer {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
        self.1.take().into_iter().for_each(|thread| drop(thread.join()));
    }
}

/// Returns true if this log of a node names a difference, and notes it.
pub(crate) fn find_alarm(log: &str) -> bool {
    log.lines()
        .find(|line| line.contains("The digests of slot"))
        .inspect(|line| drop(ALARM.set((*line).into())))
        .is_some()
}

/// Returns the number of complete passes so far, or the first difference.
pub(crate) fn passes() -> Result<usize> {
    match ALARM.get() {
        Some(line) => bail!("{line}"),
        None => Ok(PASSES.load(Relaxed)),
    }
}
