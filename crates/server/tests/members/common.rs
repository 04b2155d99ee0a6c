//! Members of a deployment in this process, whose roles a test decides.

use crate::common::{LOCAL, config_of, connect, eventually};
use redoubt_engine::log::ReleaseGate;
use redoubt_ha::{Epoch, Incarnation, NodeId, Process, ShardId, ShardPosition};
use redoubt_persistence::disk::faults::Disk;
use redoubt_replicator::{Membership, Watcher};
use redoubt_server::{Handle, Server};
use redoubt_tests::{TestClient, TestReply};
use std::sync::{Arc, Mutex};

/// A reply as people read it.
pub(crate) fn text(reply: TestReply) -> String {
    match reply {
        TestReply::Status(_) | TestReply::Error(_) | TestReply::Bulk(_) | TestReply::Int(_) => reply.text(),
        other => other.to_string(),
    }
}

/// Remembers what a watcher is told.
#[derive(Default)]
pub(crate) struct RecordingWatcher {
    acks: Mutex<Vec<(Process, Epoch, u64)>>,
    resyncs: Mutex<Vec<Epoch>>,
    /// Is released by every acknowledgement.
    pub(crate) hold: Mutex<Option<ReleaseGate>>,
}

impl Watcher for RecordingWatcher {
    fn acked(&self, from: Process, epoch: Epoch, offset: u64) {
        if let Some(hold) = &*self.hold.lock().expect("no panic") {
            return hold.release(offset);
        }
        self.acks.lock().expect("no panic").push((from, epoch, offset));
    }

    fn moved(&self) {}

    fn resync_needed(&self, epoch: Epoch) {
        self.resyncs.lock().expect("no panic").push(epoch);
    }
}

/// A node, its disk, and what it was told.
pub(crate) struct MemberNode {
    pub(crate) server: Handle,
    pub(crate) watcher: Arc<RecordingWatcher>,
    pub(crate) me: Process,
    pub(crate) disk: Disk,
    pub(crate) cluster: u128,
}

impl MemberNode {
    pub(crate) fn new(number: u64, settings: &[(&str, &str)]) -> MemberNode {
        MemberNode::on(Disk::new(number), number, 1, settings)
    }

    /// The process that comes after another one, with the disk as that has left it.
    pub(crate) fn on(disk: Disk, number: u64, incarnation: u64, settings: &[(&str, &str)]) -> MemberNode {
        let config = config_of(&[LOCAL, &[("io-threads", "2"), ("enable-debug-command", "yes")], settings]);
        let builder = Server::builder().config(config);
        // A folder of its own means the real disk.
        let real = settings.iter().any(|(name, _)| *name == "dir");
        let builder = if real { builder } else { builder.disk(disk.root()) };
        let server = builder.open().expect("a free port");
        let watcher = Arc::new(RecordingWatcher::default());
        server.shared().keyspace.let_grow();
        server.shared().replication.watch(Arc::clone(&watcher) as _);
        assert_eq!(server.shared().replication.position(server.shared()), None, "nothing is loaded");
        server.load().expect("readable files");
        let me = Process { node: NodeId(number), incarnation: Incarnation(incarnation) };
        MemberNode { server, watcher, me, disk, cluster: 0xc0ffee }
    }

    pub(crate) fn port(&self) -> u16 {
        self.server.addresses()[0].port()
    }

    fn membership(&self, epoch: u64) -> Membership {
        Membership { cluster: self.cluster, shard: ShardId(0), epoch: Epoch(epoch), me: self.me }
    }

    pub(crate) fn lead(&self, epoch: u64) {
        self.server.shared().replication.lead_epoch(self.server.shared(), self.membership(epoch));
    }

    pub(crate) fn follow(&self, primary: &MemberNode, epoch: u64) {
        let shared = self.server.shared();
        let membership = self.membership(epoch);
        let begun = shared.replication.follow_epoch(shared, membership, "127.0.0.1", primary.port());
        begun.expect("a thread");
    }

    pub(crate) fn rest(&self) {
        self.server.shared().replication.rest(self.server.shared());
    }

    /// Becomes another process, and takes over everything from the primary it follows.
    pub(crate) fn start_over(&mut self) {
        self.new_life();
        self.server.shared().replication.allow_replacement();
    }

    pub(crate) fn new_life(&mut self) {
        self.me.incarnation = self.me.incarnation.next();
        self.server.shared().replication.new_life(self.me);
    }

    pub(crate) fn position(&self) -> Option<ShardPosition> {
        self.server.shared().replication.position(self.server.shared())
    }

    pub(crate) fn end(&self) -> u64 {
        self.server.shared().log.end()
    }

    pub(crate) fn client(&self) -> TestClient {
        connect(&self.server)
    }

    pub(crate) fn line(&self, line: &str) -> String {
        text(self.client().line(line))
    }

    /// Returns the digest of the node's data.
    pub(crate) fn digest(&self) -> String {
        self.line("DEBUG DIGEST")
    }

    /// The highest offset that this process has acknowledged in this epoch, as the node was told.
    pub(crate) fn acked(&self, from: Process, epoch: u64) -> Option<u64> {
        let acks = self.watcher.acks.lock().expect("no panic");
        let its = acks.iter().filter(|(process, of, _)| *process == from && *of == Epoch(epoch));
        its.map(|(.., offset)| *offset).max()
    }

    pub(crate) fn resyncs(&self) -> Vec<u64> {
        self.watcher.resyncs.lock().expect("no panic").iter().map(|epoch| epoch.0).collect()
    }

    /// Waits until a follower has acknowledged all there is.
    pub(crate) fn await_ack(&self, follower: &MemberNode, epoch: u64) {
        eventually("the follower acknowledges", || self.acked(follower.me, epoch) == Some(self.end()));
    }

    /// Ends the process, as one that is killed: what was written to the disk is there.
    pub(crate) fn kill(self) -> Disk {
        let disk = self.disk.after_kill();
        self.server.close().expect("it saves");
        disk
    }

    /// Ends the process in good order.
    pub(crate) fn stop(self) -> Disk {
        self.server.close().expect("it saves");
        self.disk
    }
}

/// A primary of epoch 1 with some data and a follower that has them.
pub(crate) fn pair(settings: &[(&str, &str)]) -> (MemberNode, MemberNode) {
    let (primary, mut follower) = (MemberNode::new(1, settings), MemberNode::new(2, settings));
    primary.lead(1);
    primary.line("MSET a 1 b 2 c 3");
    join(&mut follower, &primary, 1);
    (primary, follower)
}

/// A new node becomes a follower.
pub(crate) fn join(follower: &mut MemberNode, primary: &MemberNode, epoch: u64) {
    let asked = follower.resyncs().len();
    follower.follow(primary, epoch);
    eventually("a full sync is needed", || follower.resyncs().len() > asked);
    follower.start_over();
    primary.await_ack(follower, epoch);
    assert_eq!(follower.digest(), primary.digest());
}
