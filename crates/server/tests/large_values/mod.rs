//! Snapshots of large values that commands change meanwhile: what they have, what they cost, and what happens when they have no room.

mod calls;
mod room;

use crate::common::{LOCAL, config_of, connect};
use calls::{CallDrawer, KEYS, KINDS};
use redoubt_durability::loader;
use redoubt_durability::snapshot::{Format, Purpose, SnapshotError, Target};
use redoubt_persistence::rdb::Options;
use redoubt_replicator::apply::{Applier, Origin};
use redoubt_server::{Handle, Server};
use redoubt_tests::TestClient;
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};

fn start() -> Handle {
    Server::builder().config(config_of(&[LOCAL])).start().expect("a free port")
}

/// The target of a `SteppedSnapshot`. Each write blocks until the test takes its bytes.
struct SteppedTarget {
    purpose: Purpose,
    chunks: SyncSender<Vec<u8>>,
    outcome: Sender<Result<(), SnapshotError>>,
}

impl Target for SteppedTarget {
    fn purpose(&self) -> Purpose {
        self.purpose
    }

    fn cut(&mut self, _offset: u64) {}

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.chunks.send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn end(self: Box<Self>, outcome: Result<(), SnapshotError>) {
        // The test may have failed.
        let _ = self.outcome.send(outcome);
    }
}

/// A snapshot that goes on only as far as the test lets it.
struct SteppedSnapshot {
    chunks: Receiver<Vec<u8>>,
    outcome: Receiver<Result<(), SnapshotError>>,
    bytes: Vec<u8>,
}

impl SteppedSnapshot {
    /// Begins a transfer, and returns when it has made its cut.
    fn begin(server: &Handle, format: Format) -> SteppedSnapshot {
        SteppedSnapshot::begin_for(server, format, Purpose::Copy)
    }

    fn begin_for(server: &Handle, format: Format, purpose: Purpose) -> SteppedSnapshot {
        let ((sent_chunks, chunks), (sent_outcome, outcome)) = (sync_channel(0), channel());
        let (shared, target) =
            (server.shared(), SteppedTarget { purpose, chunks: sent_chunks, outcome: sent_outcome });
        shared.snapshots.wait_for_running();
        let ticket = shared.snapshots.start(shared, format, |_| Vec::new(), vec![Box::new(target)]);
        shared.snapshots.wait_for_cut(ticket.expect("no other snapshot runs"));
        SteppedSnapshot { chunks, outcome, bytes: Vec::new() }
    }

    /// Takes the next bytes. Returns false at the end of the snapshot.
    fn step(&mut self) -> bool {
        self.chunks.recv().map(|chunk| self.bytes.extend(chunk)).is_ok()
    }

    /// Lets the snapshot run to its end, and returns a new server that has loaded it.
    fn load(mut self) -> Result<Handle, SnapshotError> {
        while self.step() {}
        self.outcome.recv().expect("a snapshot ends")?;
        let server = start();
        if self.bytes.starts_with(b"REDIS") {
            let options = loader::Options { verify: true, keep_expired: true, ..loader::Options::default() };
            loader::load(server.shared(), &self.bytes[..], "the snapshot", &options).expect("an RDB file");
        } else {
            let mut applier = Applier::new(server.shared(), Origin::Loading);
            applier.feed(&mut self.bytes).expect("commands");
            assert_eq!((self.bytes.len(), applier.faults()), (0, 0));
        }
        Ok(server)
    }
}

/// Returns all that clients can read of the keys of two databases, by database and key.
fn contents(server: &Handle) -> BTreeMap<(u8, String), Vec<String>> {
    let (mut client, mut all) = (connect(server), BTreeMap::new());
    for db in 0..2 {
        client.call(&["SELECT", &db.to_string()]);
        for key in client.call(&["KEYS", "*"]).list() {
            all.insert((db, key.text()), content(&mut client, &key.text()));
        }
    }
    all
}

fn content(client: &mut TestClient, key: &str) -> Vec<String> {
    let mut lines = |line: String| Vec::from_iter(client.line(&line).list().iter().map(ToString::to_string));
    let sorted_pairs = |lines: Vec<String>, width: usize| {
        let mut pairs = Vec::from_iter(lines.chunks(width).map(|pair| pair.join(" ")));
        pairs.sort();
        pairs
    };
    let (kind, _) = key.split_once(':').expect("the name of a key begins with its kind");
    let mut content = match kind {
        "list" => lines(format!("LRANGE {key} 0 -1")),
        "set" => sorted_pairs(lines(format!("SMEMBERS {key}")), 1),
        "zset" => lines(format!("ZRANGE {key} 0 -1 WITHSCORES")),
        "hash" => {
            let fields = (0..calls::ELEMENTS).map(calls::element).collect::<Vec<_>>().join(" ");
            let expiries = lines(format!("HPEXPIRETIME {key} FIELDS {} {fields}", calls::ELEMENTS));
            [sorted_pairs(lines(format!("HGETALL {key}")), 2), expiries].concat()
        }
        "stream" => {
            let mut all = lines(format!("XINFO STREAM {key} FULL COUNT 0"));
            // The sizes of its index depend on how the entries have arrived.
            all.drain(2..6);
            all
        }
        "json" => vec![client.call(&["JSON.GET", key]).to_string()],
        "array" => lines(format!("ARGETRANGE {key} 0 {}", calls::ELEMENTS)),
        _ => vec![client.call(&["GET", key]).to_string()],
    };
    content.push(client.call(&["PEXPIRETIME", key]).to_string());
    content
}

/// Fails unless the server has these contents, and names the first difference.
fn assert_contents(server: &Handle, expected: &BTreeMap<(u8, String), Vec<String>>, case: &str) {
    let found = contents(server);
    assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(expected.keys()), "{case}");
    for (key, (found, expected)) in found.keys().zip(found.values().zip(expected.values())) {
        let differs = found.iter().zip(expected).position(|(found, expected)| found != expected);
        assert_eq!((differs, found.len()), (None, expected.len()), "{case}: {key:?}");
    }
}

#[test]
fn a_snapshot_has_large_values_as_they_were_whatever_commands_do() {
    for seed in redoubt_effort::seeds(6) {
        let server = start();
        let (mut client, mut drawer) = (connect(&server), CallDrawer::new(seed));
        KINDS.iter().for_each(|kind| (0..KEYS).for_each(|key| calls::fill(&mut client, kind, key)));
        (0..300).for_each(|_| drawer.change_element(&mut client));
        let expected = contents(&server);
        let format = if seed % 3 == 2 { Format::Commands } else { Format::Rdb(Options::default()) };
        let mut snapshot = SteppedSnapshot::begin(&server, format);
        let mut steps = 0;
        while snapshot.step() {
            (0..30).for_each(|_| drawer.change_element(&mut client));
            // Half of the cases leave the keys where they are, so that all parts meet changes.
            (0..seed % 2 * 3).for_each(|_| drawer.change_key(&mut client));
            steps += 1;
        }
        assert!(steps > 15, "seed {seed}: only {steps} steps");
        assert_contents(&snapshot.load().expect("it has room"), &expected, &format!("seed {seed}"));
        // Nothing is left pending, and all memory is given back.
        let (expected, next) = (contents(&server), SteppedSnapshot::begin(&server, format));
        assert_contents(&next.load().expect("it has room"), &expected, &format!("after seed {seed}"));
        server.shared().snapshots.wait_for_running();
        assert_eq!(room::kept_bytes(&server), 0, "seed {seed}");
    }
}
