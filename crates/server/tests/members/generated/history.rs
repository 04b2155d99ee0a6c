//! Three members with their client, and the checks of what they answer.
//!
//! A busy machine may cause a failover at any moment. So no call has to succeed, and only what was acknowledged counts.

use super::calls::{CHANGING_READS, DATABASES, READS, WriteSource, model_reads};
use super::model::{DataModel, differences};
use super::node::{GeneratedNode, MemberInfo, NodeEnding, REPLY_LIMIT};
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_persistence::disk::faults::Disk;
use redoubt_tests::client::ReadResult;
use redoubt_tests::wait::field_in;
use redoubt_tests::{TestClient, TestReply};
use std::time::{Duration, Instant};

/// The longest wait for a condition. On a busy machine one wait may span several elections.
const CHANGE_LIMIT: Duration = Duration::from_secs(180);
/// The time without a primary after which the operator repairs damaged files.
const OPERATOR_DELAY: Duration = Duration::from_secs(3);
/// Reads the keys that the model leaves out and that do not expire.
const OTHER_KEYS: &str = "DEBUG DIGEST-VALUE anchor probe visitors";

/// The settings of persistence.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum PersistenceChoice {
    Always,
    Everysec,
    NoSync,
    Snapshots,
    Off,
}

impl PersistenceChoice {
    pub(super) fn appends(self) -> bool {
        !matches!(self, PersistenceChoice::Snapshots | PersistenceChoice::Off)
    }

    pub(super) fn settings(self) -> [(&'static str, &'static str); 3] {
        let sync = match self {
            PersistenceChoice::Always => "always",
            PersistenceChoice::NoSync => "no",
            _ => "everysec",
        };
        let save = if self == PersistenceChoice::Snapshots { "3600 1" } else { "" };
        [("appendonly", if self.appends() { "yes" } else { "no" }), ("appendfsync", sync), ("save", save)]
    }
}

/// A write that was sent: its node, its connection and the number of its replies.
pub(super) struct SentWrite(usize, TestClient, usize);

/// The members, and all that is known about their data.
pub(super) struct GeneratedHistory {
    pub(super) rng: fastrand::Rng,
    /// The kinds of steps and faults that this history has yet to contain.
    pub(super) deck: EventDeck,
    pub(super) persistence: PersistenceChoice,
    pub(super) nodes: [GeneratedNode; 3],
    pub(super) model: DataModel,
    pub(super) writes: WriteSource,
    /// The node that has acknowledged the last probe.
    pub(super) writer: usize,
    /// True while all copies have the key `anchor`.
    pub(super) has_anchors: bool,
    /// True once files were damaged.
    pub(super) has_damage: bool,
    /// A node for whose damaged files the shard may wait, its intact disk, and the time of its start.
    pub(super) intact: Option<(usize, Disk, Instant)>,
    probes: u64,
}

impl GeneratedHistory {
    /// `configured` is the persistence in the nodes' own settings. `begin` changes it to `persistence` with CONFIG SET.
    pub(super) fn new(
        persistence: PersistenceChoice,
        configured: PersistenceChoice,
        mut rng: fastrand::Rng,
    ) -> GeneratedHistory {
        let ports = [(); 3].map(|()| redoubt_tests::ports::free_port());
        let peers = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
        let preamble = if rng.u8(..4) == 0 { "no" } else { "yes" };
        let settings =
            [&configured.settings()[..], &[("ha-peers", &peers), ("aof-use-rdb-preamble", preamble)]]
                .concat();
        let nodes = ports.map(|port| GeneratedNode::new(port, Disk::new(rng.u64(..)), &settings));
        println!("  the log names the nodes {:?}", nodes.each_ref().map(|node| node.proxy.address));
        GeneratedHistory {
            deck: super::steps::deck_for(persistence),
            persistence,
            nodes,
            model: DataModel::new(),
            writes: WriteSource::new(rng.fork()),
            rng,
            writer: 0,
            has_anchors: false,
            has_damage: false,
            intact: None,
            probes: 0,
        }
    }

    /// Waits for a condition, and does the work of an operator meanwhile.
    #[track_caller]
    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let began = Instant::now();
        while !holds(self) {
            assert!(began.elapsed() < CHANGE_LIMIT, "never: {what}");
            self.operate();
            std::thread::sleep(
                (began.elapsed() / 8).clamp(Duration::from_millis(2), Duration::from_millis(200)),
            );
        }
    }

    fn operate(&mut self) {
        for at in 0..self.nodes.len() {
            let node = &self.nodes[at];
            if let Some(why) = node.failure() {
                assert!(node.has_failed, "node {at} has ended: {why}");
                self.end(at, NodeEnding::Kill);
                self.start(at);
            } else if node.has_failed
                && let Some(info) = node.info().filter(MemberInfo::is_idle)
            {
                let retries =
                    [("rdb_last_bgsave_status", "BGSAVE"), ("aof_last_bgrewrite_status", "BGREWRITEAOF")];
                retries
                    .iter()
                    // With a `save` rule the node has to repeat a failed save by itself.
                    .skip(usize::from(self.persistence == PersistenceChoice::Snapshots))
                    .filter(|(name, _)| info.has(name, "err"))
                    .for_each(|(_, line)| drop(node.ask(&[line])));
            }
        }
        if let Some((at, disk, since)) = self.intact.clone()
            && since.elapsed() > OPERATOR_DELAY
            && self.nodes[at].info().is_some_and(|info| info.has("ha_copy_lost", "1"))
            && self.primary().is_none()
        {
            println!("  the operator repairs the files of node {at}");
            self.end(at, NodeEnding::Kill);
            (self.nodes[at].disk, self.nodes[at].had) = (disk, None);
            self.intact = None;
            self.start(at);
        }
    }

    pub(super) fn primary(&self) -> Option<(usize, MemberInfo)> {
        let mut order = (0..self.nodes.len()).map(|at| (self.writer + at) % self.nodes.len());
        order.find_map(|at| Some((at, self.nodes[at].info().filter(|info| info.has("ha_serving", "1"))?)))
    }

    /// True if all nodes are in sync, and none loads or saves.
    pub(super) fn is_calm(&self) -> bool {
        let is_calm =
            |info: MemberInfo| info.has("ha_in_sync", "3") && info.has("ha_ready", "1") && info.is_idle();
        self.nodes.iter().all(|node| node.info().is_some_and(is_calm))
    }

    /// Sets whether nodes can connect to each other's client ports.
    pub(super) fn connect(&self, on: bool) {
        self.nodes.iter().for_each(|node| node.proxy.pause(!on));
    }

    pub(super) fn start(&mut self, at: usize) {
        self.start_apart(at);
        self.connect(true);
    }

    /// Starts a node that reaches no primary until `connect`, and checks the position that it has loaded.
    pub(super) fn start_apart(&mut self, at: usize) {
        self.connect(false);
        let node = &mut self.nodes[at];
        node.may_be_empty |= self.persistence == PersistenceChoice::Off;
        node.start().unwrap_or_else(|error| panic!("node {at} does not start: {error}"));
        // INFO reads the id before the offset, and the node may begin an epoch in between.
        if let (Some((id, most)), Some(first), Some(second)) = (&node.had, node.info(), node.info())
            && second.position().0 == *id
        {
            let offset = first.position().1;
            assert!(offset <= *most, "node {at} claims offset {offset}, and had at most {most}");
        }
    }

    pub(super) fn end(&mut self, at: usize, ending: NodeEnding) {
        println!("  node {at} ends: {ending:?}");
        self.deck.record(ending.name());
        self.nodes[at].info().inspect(|info| self.check_counters(at, info));
        let node = &mut self.nodes[at];
        let last = if ending == NodeEnding::Stop {
            node.stop();
            None
        } else {
            node.crash(ending)
        };
        // During a sync the files can be ahead of the memory, but never of the primary.
        let is_whole = |info: &MemberInfo| info.has("ha_catch_up", "none") && info.has("ha_ready", "1");
        let bound = last.filter(is_whole).or_else(|| Some(self.primary()?.1));
        self.nodes[at].had = bound.map(|info| info.position());
    }

    /// Checks the counters of a process that only damage may raise.
    fn check_counters(&self, at: usize, info: &MemberInfo) {
        for name in ["ha_verify_mismatches", "ha_position_mismatches"] {
            let count = field_in(&info.0, name).expect("INFO has the counter");
            assert!(self.has_damage || count == "0", "{name} of node {at} is {count}");
        }
    }

    /// Sends a write to a node. The outcome of the last one must be known.
    pub(super) fn send(&mut self, at: usize, calls: &str) -> Option<SentWrite> {
        let write = self.writes.write(calls);
        println!("  node {at} gets a {:.200}", write.text);
        let (mut client, replies) = (TestClient::connect(self.nodes[at].address).ok()?, write.replies);
        // A connection that breaks shows when the replies are read.
        let _ = client.send_raw(&write.bytes);
        self.model.propose(write);
        Some(SentWrite(at, client, replies))
    }

    /// Waits until a write is answered, or its connection has ended.
    pub(super) fn collect(&mut self, sent: Option<SentWrite>) {
        let Some(SentWrite(at, mut client, replies)) = sent else { return };
        let mut is_acknowledged = true;
        for _ in 0..replies {
            match client.receive(REPLY_LIMIT) {
                Ok(ReadResult::Reply(reply)) => is_acknowledged = !reply.is_error(),
                Ok(ReadResult::Nothing) => panic!("node {at} does not answer a write"),
                Ok(ReadResult::Closed) | Err(_) => return,
            }
        }
        if is_acknowledged {
            self.model.confirm();
        }
    }

    /// Waits until the state of the data is known, and `writer` was seen to lead.
    pub(super) fn await_primary(&mut self) {
        let is_known = self.model.is_certain() && self.primary().is_some_and(|(at, _)| at == self.writer);
        if !is_known {
            self.until("a primary takes writes", |history| history.probe("PING").is_some());
        }
    }

    pub(super) fn write(&mut self, calls: &str) {
        self.await_primary();
        let sent = self.send(self.writer, calls);
        self.collect(sent);
    }

    /// Reads all data in a transaction that writes, so that they are committed, and checks them against the model. Returns the
    /// replies of `snapshot`, and that of the call `then`, which follows.
    pub(super) fn probe(&mut self, then: &str) -> Option<(Vec<TestReply>, TestReply)> {
        let (at, _) = self.primary()?;
        self.probes += 1;
        let (select, set) = (format!("SELECT {}", self.writes.db), format!("SET probe {}", self.probes));
        let anchors = ["SELECT 0", "SET anchor v", "SELECT 1", "SET anchor v", "SELECT 2", "SET anchor v"];
        let writes = [if self.has_anchors { &[][..] } else { &anchors }, &[&select, &set]].concat();
        let (replies, last) = snapshot(&self.nodes[at], &writes, then)?;
        self.model.adopt(&replies[..model_reads().len()]);
        self.writer = at;
        if self.persistence == PersistenceChoice::Always {
            self.model.note_stored(at);
        }
        Some((replies, last))
    }

    /// Sends READONLY reads to a node.
    pub(super) fn read(&mut self, at: usize) {
        self.read_anchor(at);
        let (select, reads) =
            (format!("SELECT {}", self.writes.db), self.rng.choice(CHANGING_READS).expect("some"));
        self.nodes[at].ask(&[&["READONLY", &select], *reads, &READS[1..]].concat());
    }

    pub(super) fn read_anchor(&mut self, at: usize) {
        let select = format!("SELECT {}", self.rng.usize(..DATABASES - 1));
        let replies = self.nodes[at].ask(&["READONLY", &select, "GET anchor"]);
        self.check_read(at, replies.is_some_and(|replies| replies[2].is_nil()));
    }

    pub(super) fn check_read(&self, at: usize, has_missed: bool) {
        let must_have = self.has_anchors && !self.nodes[at].may_be_empty;
        assert!(
            !(has_missed && must_have),
            "a READONLY read on node {at} has missed a key that always exists"
        );
    }

    /// Waits until all nodes are in sync, and checks that they have the right data.
    pub(super) fn settle(&mut self) {
        self.until("all nodes are in sync", |history| history.is_calm() && history.compare().is_some());
        // Also keys that no write has named. One that expires makes a difference for a moment.
        self.until("all copies are equal", |history| {
            let digests = history.nodes.each_ref().map(|node| node.ask(&["DEBUG DIGEST"]));
            digests.iter().all(|digest| digest.is_some() && *digest == digests[0])
        });
        (self.has_anchors, self.intact) = (true, None);
        self.nodes.iter_mut().for_each(|node| (node.is_harmed, node.may_be_empty) = (false, false));
    }

    /// Compares the copies after a write that all have applied; `None` if there was none.
    fn compare(&mut self) -> Option<()> {
        let epoch = self.primary()?.1.get("ha_epoch").to_owned();
        let (expected, _) = self.probe("WAIT 2 2000").filter(|(_, count)| *count == TestReply::Int(2))?;
        let mut ids = Vec::new();
        for (at, node) in self.nodes.iter().enumerate() {
            let (found, _) = snapshot(node, &[], "PING")?;
            assert!(found == expected, "the copy of node {at} differs\n{}", differences(&found, &expected));
            let info = node.info()?;
            self.check_counters(at, &info);
            ids.push(info.position().0);
        }
        let is_same_epoch =
            |node: &GeneratedNode| node.info().is_some_and(|info| info.has("ha_epoch", &epoch));
        self.nodes.iter().all(is_same_epoch).then(|| {
            assert!(ids.iter().all(|id| *id == ids[0]), "the replication ids differ: {ids:?}");
        })
    }
}

impl Drop for GeneratedHistory {
    fn drop(&mut self) {
        for (at, node) in self.nodes.iter().enumerate().filter(|_| std::thread::panicking()) {
            println!("node {at}: {}", node.info().map_or_else(|| "no answer".into(), |info| info.0));
        }
    }
}

/// Runs `writes` and reads all keys, in one transaction. Returns the replies to `model_reads` and to `OTHER_KEYS` in each database,
/// and the reply to `then`.
fn snapshot(node: &GeneratedNode, writes: &[&str], then: &str) -> Option<(Vec<TestReply>, TestReply)> {
    let selects = Vec::from_iter((0..DATABASES).map(|db| format!("SELECT {db}")));
    let others = Vec::from_iter(selects.iter().flat_map(|select| [select.as_str(), OTHER_KEYS]));
    let lines = [&["MULTI"], writes, &model_reads(), &others, &["EXEC", then]].concat();
    let mut replies = node.ask(&lines)?;
    let (last, results) = (replies.pop()?, replies.pop()?.elements()?);
    let (written, read) = results.split_at(writes.len());
    (!written.iter().any(TestReply::is_error)).then(|| (read.to_vec(), last))
}
