//! The events that happen while calls are held.
//!
//! An event may wait for the held calls, so it is begun without waiting for its end. The calls are released when it has
//! ended, or when it has had the time in which it would end if it did not wait. That time decides only how surely a fault is
//! found: a correct server passes wherever the release falls.

use super::call::{HeldCall, request};
use super::hook::within;
use super::site::{Site, Topology, first_slot, wait_loaded};
use redoubt_tests::client::REPLY_TIMEOUT;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::net::TcpListener;
use std::time::Duration;

/// The time that an event on one server, and one that involves others, needs if it waits for no call.
const LOCAL_TIME: Duration = Duration::from_millis(40);
const HANDOVER_TIME: Duration = Duration::from_millis(300);
/// The same for FAILOVER in a pair, which goes by the ticks of replication.
const PAIR_FAILOVER_TIME: Duration = Duration::from_millis(800);

/// Something that happens to the primary, or to the connection of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// CLIENT PAUSE WRITE.
    Pause,
    Failover,
    /// In a pair, the primary saves a last snapshot.
    Sigterm,
    /// The primary becomes the replica of a server that never answers.
    Replicaof,
    /// SIGSTOP until another node serves.
    Suspend,
    /// As `Suspend`, but the node wakes up and hears of the next primary while the calls are still held.
    Demotion,
    SlotHandover,
    Flushall,
    /// BGSAVE.
    Snapshot,
    /// The client sends another request, and closes its sending side.
    HalfClose,
    ScriptKill,
    FullMemory,
}

impl Event {
    /// True if the primary is suspended until its lease has ended.
    pub(super) fn ends_lease(self) -> bool {
        matches!(self, Event::Suspend | Event::Demotion)
    }
}

/// An event from its beginning to the verdict.
pub(super) struct RunningEvent {
    pub(super) event: Event,
    /// The node that was the primary when the event began.
    primary: usize,
    /// The node that is to take over, in a pair or a cluster.
    successor: usize,
    /// The connection on which the event's command was sent.
    client: TestClient,
    reply: Option<TestReply>,
    /// The connection of a write that shows if memory counts as full. It may wait for a held call.
    probe: Option<TestClient>,
    /// The primary's replication offset when the command had been answered.
    offset: String,
    /// The server that REPLICAOF names.
    silent: TcpListener,
    /// True if the event has ended while the calls were held.
    pub(super) came_first: bool,
    /// Faults of the event itself, which count for each call.
    pub(super) faults: Vec<String>,
    /// A server that has loaded the snapshot of BGSAVE.
    pub(super) snapshot: Option<TestServer>,
    /// The replica of a pair whose primary has stopped, with the data that it had then.
    pub(super) heir: Option<usize>,
}

impl RunningEvent {
    /// Begins the event, and returns when the calls are to be released.
    pub(super) fn begin(
        event: Event,
        site: &mut Site,
        primary: usize,
        calls: &mut [HeldCall],
    ) -> RunningEvent {
        let other = site.primaries(primary).into_iter().find(|other| *other != primary);
        let mut running = RunningEvent {
            event,
            primary,
            successor: other.unwrap_or(usize::from(primary == 0)),
            client: site.nodes()[primary].client(),
            reply: None,
            probe: None,
            offset: String::new(),
            silent: TcpListener::bind("127.0.0.1:0").unwrap(),
            came_first: false,
            faults: Vec::new(),
            snapshot: None,
            heir: None,
        };
        running.cause(site, calls);
        if (event, site.topology) == (Event::Failover, Topology::Pair) {
            // Once it has chosen its successor, it waits for the locks before it ends.
            let state = || site.nodes()[primary].field("replication", "master_failover_state");
            within(PAIR_FAILOVER_TIME, || state() == "failover-in-progress");
            return running;
        }
        let is_handover =
            matches!(event, Event::Failover | Event::Sigterm | Event::Demotion | Event::SlotHandover);
        let limit = if is_handover { HANDOVER_TIME } else { LOCAL_TIME };
        running.came_first = within(limit, || running.has_ended(site));
        running
    }

    /// Causes the event, and waits for a sign that it has begun.
    fn cause(&mut self, site: &Site, calls: &mut [HeldCall]) {
        let node = &site.nodes()[self.primary];
        let line = match self.event {
            Event::Pause => "CLIENT PAUSE 600000 WRITE".into(),
            Event::Failover => "FAILOVER".into(),
            Event::Replicaof => format!("REPLICAOF 127.0.0.1 {}", self.silent.local_addr().unwrap().port()),
            Event::SlotHandover => {
                let id = site.nodes()[self.successor].client().run("CLUSTER MYID").text();
                format!("CLUSTER MIGRATESLOTS SLOTSRANGE {0} {0} NODE {id}", first_slot())
            }
            Event::Flushall => "FLUSHALL".into(),
            Event::Snapshot => "BGSAVE".into(),
            Event::ScriptKill => "SCRIPT KILL".into(),
            Event::FullMemory => "CONFIG SET maxmemory 1".into(),
            Event::HalfClose => return calls.iter_mut().for_each(HeldCall::half_close),
            Event::Sigterm => {
                let signals = || node.log().matches("Received SIGTERM").count();
                let before = signals();
                node.signal("TERM");
                return until("the signal has arrived", || signals() > before);
            }
            Event::Suspend => return self.suspend(site),
            Event::Demotion => {
                self.suspend(site);
                node.signal("CONT");
                return until("it has stepped down", || node.field("ha", "ha_role") != "primary");
            }
        };
        self.send(node, &line);
    }

    /// Suspends the primary, and waits until another node serves.
    fn suspend(&self, site: &Site) {
        let others = site.replicas(self.primary);
        site.nodes()[self.primary].signal("STOP");
        until("another node serves", || others.iter().any(|other| other.field("ha", "ha_serving") == "1"));
    }

    /// Sends the event's command, and waits until the server has read it.
    fn send(&mut self, node: &TestNode, line: &str) {
        let list = format!("CLIENT LIST ID {}", self.client.run("CLIENT ID").int());
        let mut observer = node.client();
        let mut activity = || {
            let listed = observer.try_call(&list.split(' ').collect::<Vec<_>>()).ok()?.text();
            let shows =
                |word: &&str| ["flags=", "cmd=", "tot-net-in="].iter().any(|name| word.starts_with(name));
            Some(listed.split(' ').filter(shows).collect::<String>())
        };
        let before = activity();
        self.client.send_raw(&request(line)).unwrap();
        until("the server has read the command", || self.is_answered(node) || activity() != before);
    }

    /// True once the event's command has its reply.
    fn is_answered(&mut self, node: &TestNode) -> bool {
        if self.reply.is_none() && self.client.has_data(Duration::ZERO).unwrap() {
            self.reply = Some(self.client.read().unwrap());
            self.offset = node.field("replication", "master_repl_offset");
        }
        self.reply.is_some()
    }

    /// Sends a write unless one is under way, and returns true if that has been refused.
    fn refuses_writes(&mut self, node: &TestNode) -> bool {
        let probe = self.probe.get_or_insert_with(|| {
            let mut probe = node.client();
            probe.send_raw(&request("SET probe 1")).unwrap();
            probe
        });
        probe.has_data(Duration::ZERO).unwrap() && self.probe.take().unwrap().read().unwrap().is_error()
    }

    fn has_ended(&mut self, site: &mut Site) -> bool {
        let (node, successor) = (&site.nodes()[self.primary], &site.nodes()[self.successor]);
        let event = self.event;
        match event {
            Event::Suspend => true,
            Event::Demotion => node.field("replication", "master_link_status") == "up",
            // A server does not show that it has seen the end of the input.
            Event::HalfClose => false,
            Event::Sigterm => site.servers.nodes[self.primary].has_ended(),
            _ if !self.is_answered(node) => false,
            _ if self.reply.as_ref().is_some_and(TestReply::is_error) => true,
            Event::Failover if site.topology == Topology::Pair => {
                successor.field("replication", "role") == "master"
                    && node.field("replication", "master_failover_state") == "no-failover"
            }
            Event::SlotHandover => {
                let moves = node.client().run("CLUSTER GETSLOTMIGRATIONS").list();
                let state = moves[0].get("state").unwrap().text();
                !["waiting", "moving"].contains(&state.as_str())
            }
            Event::Snapshot => node.field("persistence", "rdb_bgsave_in_progress") == "0",
            // The first write that is refused makes the memory count as full.
            Event::FullMemory => self.refuses_writes(node),
            _ => true,
        }
    }

    /// Waits for the end of the event after the calls were released, and undoes what would keep them from ending.
    pub(super) fn finish(&mut self, site: &mut Site, calls: &mut [HeldCall]) {
        if self.event != Event::HalfClose {
            until("the event has ended", || self.has_ended(site));
        }
        // SCRIPT KILL may find no script, or one that has written.
        if let Some(error) =
            self.reply.as_ref().filter(|reply| reply.is_error() && self.event != Event::ScriptKill)
        {
            self.faults.push(format!("the event was answered with {error}"));
        }
        let node = &site.nodes()[self.primary];
        match self.event {
            Event::Pause => self.stand_still(node, calls, "CLIENT UNPAUSE"),
            Event::Replicaof => self.stand_still(node, calls, "REPLICAOF NO ONE"),
            Event::FullMemory => {
                wait_for_calls(calls);
                node.client().run("CONFIG SET maxmemory 0");
            }
            Event::Suspend => node.signal("CONT"),
            Event::Sigterm => self.restart(site),
            Event::Snapshot => self.snapshot = Some(load_snapshot(node)),
            Event::SlotHandover => {
                let moves = node.client().run("CLUSTER GETSLOTMIGRATIONS").list();
                assert_eq!(moves[0].get("state").unwrap().text(), "success", "{}", moves[0]);
                let has_moved =
                    |node: &TestNode| node.ask("CLUSTER SLOTS") == site.nodes()[0].ask("CLUSTER SLOTS");
                until("all nodes know where the slot is", || {
                    site.servers.try_primary_of(first_slot()) == Some(self.successor)
                        && site.nodes().iter().all(has_moved)
                });
            }
            _ => {}
        }
    }

    /// Checks that nothing was written since the event's command was answered, and then sends `undo`.
    fn stand_still(&mut self, node: &TestNode, calls: &mut [HeldCall], undo: &str) {
        wait_for_calls(calls);
        let offset = node.field("replication", "master_repl_offset");
        if offset != self.offset {
            self.faults
                .push(format!("the offset went from {} to {offset} after the event's reply", self.offset));
        }
        node.client().run(undo);
    }

    /// Starts the primary again after its end. In a pair it loads its last snapshot.
    fn restart(&mut self, site: &mut Site) {
        if site.topology == Topology::Pair {
            let replica = &site.nodes()[self.successor];
            until("the link has ended", || replica.field("replication", "master_link_status") == "down");
            // The replica must not sync with the restarted server before the verdict.
            replica.client().run("REPLICAOF NO ONE");
            self.heir = Some(self.successor);
        }
        let node = &mut site.servers.nodes[self.primary];
        node.start();
        wait_loaded(node);
    }

    /// Returns the node whose data the verdict is about, once it serves.
    pub(super) fn next_primary(&self, site: &Site) -> usize {
        match (self.event, site.topology) {
            (Event::Sigterm, Topology::Pair) => self.primary,
            // The node that was suspended may not have noticed yet.
            (Event::Suspend, _) => until_some("the old primary has stepped down", || {
                Some(site.primary()).filter(|next| *next != self.primary)
            }),
            _ => site.primary(),
        }
    }
}

/// Gives released calls the time to end. One may have to wait instead, and expiry and eviction have nobody to tell.
fn wait_for_calls(calls: &mut [HeldCall]) {
    let limit = if calls.iter().all(|call| call.cell.kind.has_client()) { HANDOVER_TIME } else { LOCAL_TIME };
    within(limit, || calls.iter_mut().all(HeldCall::is_answered));
}

/// Returns a server that has loaded the snapshot of this node.
fn load_snapshot(node: &TestNode) -> TestServer {
    let reader = TestServer::ours(&[("enable-debug-command", "yes"), ("io-threads", "1")]);
    let file = node.dir.join("dump.rdb");
    assert!(within(REPLY_TIMEOUT, || file.exists()), "there is no snapshot");
    std::fs::rename(file, reader.dir.join("dump.rdb")).unwrap();
    reader.client().run("DEBUG RELOAD NOSAVE");
    reader
}
