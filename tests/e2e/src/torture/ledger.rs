//! A list of numbered writes, and the ways to find out which of them a node has in memory or on its disk.

use crate::deployment::ASK;
use anyhow::{Context, Result};
use redoubt_tests::data::TestDir;
use redoubt_tests::node::TestNode;
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

const KEY: &str = "{a}ledger";
/// The hash slot of the list.
pub(super) const SLOT: i64 = 15495;

/// The number of the next write, so that none is used twice.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// A client that appends numbers to the list through any node, until it is dropped.
pub(super) struct LedgerWriter {
    acknowledged: Arc<Mutex<BTreeSet<u64>>>,
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl LedgerWriter {
    pub(super) fn start(nodes: Vec<SocketAddr>) -> LedgerWriter {
        let mut writer = LedgerWriter { acknowledged: Arc::default(), ends: Arc::default(), thread: None };
        let (acknowledged, ends) = (Arc::clone(&writer.acknowledged), Arc::clone(&writer.ends));
        writer.thread = Some(std::thread::spawn(move || {
            let mut link: Option<TestClient> = None;
            while !ends.load(Relaxed) {
                let number = NEXT.fetch_add(1, Relaxed);
                match link
                    .as_mut()
                    .map(|link| link.call_within(&["RPUSH", KEY, &number.to_string()], 2 * ASK))
                {
                    Some(Ok(reply)) if !reply.is_error() => {
                        _ = acknowledged.lock().expect("no holder panics").insert(number)
                    }
                    _ => link = TestClient::connect_within(nodes[fastrand::usize(..nodes.len())], ASK).ok(),
                }
                std::thread::sleep(Duration::from_millis(2));
            }
        }));
        writer
    }

    pub(super) fn acknowledged(&self) -> BTreeSet<u64> {
        self.acknowledged.lock().expect("no holder panics").clone()
    }

    /// Stops writing, and returns the acknowledged writes.
    pub(super) fn finish(mut self) -> BTreeSet<u64> {
        self.ends.store(true, Relaxed);
        self.thread.take().into_iter().for_each(|thread| thread.join().expect("the writer does not panic"));
        self.acknowledged()
    }
}

impl Drop for LedgerWriter {
    fn drop(&mut self) {
        self.ends.store(true, Relaxed);
    }
}

/// Returns the list in a node's memory, if it tells.
pub(super) fn in_memory(node: &TestNode) -> Option<Vec<u64>> {
    let mut link = TestClient::connect_within(node.is_up().then(|| node.address())?, ASK).ok()?;
    link.call_within(&["READONLY"], ASK).ok()?;
    numbers(&link.call_within(&["LRANGE", KEY, "0", "-1"], ASK).ok()?)
}

/// Returns the list in the folder of a stopped node, as a single server loads it from a copy.
pub(super) fn on_disk(node: &TestNode) -> Result<Vec<u64>> {
    let copy = TestDir::empty();
    anyhow::ensure!(
        Command::new("cp").arg("-a").arg(node.dir.join(".")).arg(&copy.0).status()?.success(),
        "the folder was not copied"
    );
    let server =
        TestServer::of_program(node.program.last().context("a program")?.as_ref(), &[("dir", copy.path())]);
    numbers(&server.client().call(&["LRANGE", KEY, "0", "-1"])).context("the list in a folder")
}

fn numbers(reply: &TestReply) -> Option<Vec<u64>> {
    reply.elements()?.iter().map(|number| number.text().parse().ok()).collect()
}
