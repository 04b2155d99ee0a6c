//! A slot move stands still at one of its stages while something happens to the copy at its target.

use super::cell::Stage;
use super::hook::{Hold, can_hold_calls};
use crate::new_shards::load;
use redoubt_effort::{EventDeck, EventKinds};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, TestReply};
use std::time::Duration;

/// The slot of the tag `b`, and one of the other shard.
const SLOT: i64 = 3300;
const OTHER_SLOT: i64 = 12000;
const KEYS: i64 = 500;

/// Two shards, of which the first has keys in `SLOT`.
struct MoveSite {
    cluster: TestDeployment,
    source: usize,
    target: usize,
}

impl MoveSite {
    /// Returns `None` if the servers cannot hold calls.
    fn start(replicas: u8, options: &[(&str, &str)]) -> Option<MoveSite> {
        let own =
            [("enable-debug-command", "yes"), ("cluster-auto-rebalance", "no"), ("ha-node-timeout", "3000")];
        let cluster = TestDeployment::start_cluster(2, replicas, &[&own, options].concat());
        let (source, target) = (cluster.primary_of(SLOT), cluster.primary_of(OTHER_SLOT));
        let fill = "for i = 1, ARGV[1] do redis.call('SET', KEYS[1] .. i, i) end";
        assert!(cluster.nodes[source].client().call(&["EVAL", fill, "1", "{b}", &KEYS.to_string()]).is_nil());
        cluster.nodes.iter().all(can_hold_calls).then_some(MoveSite { cluster, source, target })
    }

    fn source(&self) -> &TestNode {
        &self.cluster.nodes[self.source]
    }

    fn target(&self) -> &TestNode {
        &self.cluster.nodes[self.target]
    }

    /// Starts a move, and returns when a call of this name has reached the stage on the node.
    fn hold(&self, node: &TestNode, stage: Stage, name: &str) -> Hold {
        let id = self.target().client().run("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {id}");
        Hold::next(node, stage, name, || drop(self.source().client().run(&line)))
    }

    /// Asks the target for an import of `SLOT`, as the source's primary of this epoch would. The reply is left unread.
    fn request_import(&self, epoch: u64) -> TestClient {
        let (id, mut filler) = (self.target().field("ha", "ha_cluster_id"), self.target().client());
        filler.run("DEBUG MARK-INTERNAL-CLIENT");
        let name = format!("{:040x}", filler.run("CLIENT ID").int());
        let line =
            format!("REPLCONF redoubt 1 slot-stream {id} 1 1 {SLOT} {SLOT} 0 {epoch} {name} {SLOT}-{SLOT}");
        filler.send(&Vec::from_iter(line.split(' '))).unwrap();
        filler
    }

    /// Like `request_import`. Returns the connection if the target agrees.
    fn begin_import(&self, epoch: u64) -> Option<TestClient> {
        let mut filler = self.request_import(epoch);
        (filler.read().unwrap() == ok()).then_some(filler)
    }

    /// Waits for the end of the newest move, and returns its state and message.
    fn outcome(&self) -> String {
        let field = |name| {
            let newest = self.source().client().run("CLUSTER GETSLOTMIGRATIONS").list()[0].list();
            newest.iter().skip_while(|word| word.text() != name).nth(1).unwrap().text()
        };
        until("the move has ended", || field("state") != "moving");
        format!("{} {}", field("state"), field("message"))
    }
}

fn keys_at(node: &TestNode) -> i64 {
    node.client().run(&format!("CLUSTER COUNTKEYSINSLOT {SLOT}")).int()
}

redoubt_effort::event_kinds! {
    /// Something that happens at the target of a move.
    #[derive(Clone, Copy, Debug)]
    enum TargetEvent {
        /// A request for an import arrives from an earlier primary of the source.
        OutdatedRequest,
        /// Such a request arrives from its present primary.
        LateRequest,
        /// The connections of those requests deliver an outdated value.
        LateWrite,
        /// Those connections close.
        LateClose,
        KillClients,
        PauseWrites,
        Reload,
        Save,
    }
}

impl MoveSite {
    /// Causes an event. `late` has the connections of the requests that the target has accepted. Returns false if the event has found
    /// no such connection, or the target has refused its command.
    fn disturb(&self, event: TargetEvent, late: &mut Vec<TestClient>) -> bool {
        let runs = |line| !self.target().client().line(line).is_error();
        match event {
            TargetEvent::OutdatedRequest => late.extend(self.begin_import(0)),
            TargetEvent::LateRequest => late.extend(self.begin_import(1)),
            TargetEvent::LateWrite | TargetEvent::LateClose if late.is_empty() => return false,
            TargetEvent::LateWrite => {
                late.retain_mut(|filler| filler.try_call(&["SET", "{b}1", "outdated"]).is_ok());
            }
            TargetEvent::LateClose => late.clear(),
            TargetEvent::KillClients => return runs("CLIENT KILL TYPE normal"),
            TargetEvent::PauseWrites => return runs("CLIENT PAUSE 200 WRITE"),
            TargetEvent::Reload => return runs("DEBUG RELOAD"),
            TargetEvent::Save => return runs("BGSAVE"),
        }
        true
    }
}

#[test]
fn random_events_at_the_target_before_during_and_after_a_move_change_no_key() {
    EventDeck::new(TargetEvent::NAMES).run_sample(Stage::ALL.len() as u32, 20, |seed, deck| {
        let Some(site) = MoveSite::start(0, &[]) else { return deck.skip() };
        let (mut rng, mut late) = (fastrand::Rng::with_seed(seed), Vec::new());
        let mut disturb = |when: &str| {
            // Some events need an earlier one, so the draw is free.
            for event in (0..5).filter_map(|_| rng.choice(TargetEvent::ALL)) {
                println!("seed {seed}, {when}: {event:?}");
                if site.disturb(event, &mut late) {
                    deck.record(event.name());
                }
            }
        };
        let stage = Stage::ALL[seed as usize % Stage::ALL.len()];
        disturb("before");
        let hold = site.hold(site.source(), stage, "handover");
        disturb(&format!("{stage:?}"));
        drop(hold);
        let outcome = site.outcome();
        disturb(&outcome);
        if outcome != "success " {
            // The events may fail a move, but must leave nothing behind that fails the next.
            drop(site.hold(site.source(), stage, "handover"));
            assert_eq!(site.outcome(), "success ", "seed {seed}");
        }
        let keys = String::from_iter((1..=KEYS).map(|number| format!(" {{b}}{number}")));
        let values = until_some("the new owner answers", || {
            site.target().ask(&format!("MGET{keys}")).filter(|reply| !reply.is_error())
        });
        for (number, value) in (1..=KEYS).zip(values.list()) {
            assert_eq!(value, TestReply::Bulk(number.to_string().into()), "seed {seed}");
        }
    });
}

#[test]
fn a_flush_or_reload_of_the_target_cancels_the_move() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    site.target().client().run("SAVE");
    let removals: [&[&str]; 5] = [
        &["FLUSHALL"],
        &["FLUSHDB ASYNC"],
        &["MULTI", "FLUSHALL", "EXEC"],
        &["EVAL redis.call('FLUSHALL') 0"],
        &["DEBUG RELOAD NOSAVE"],
    ];
    for lines in removals {
        let hold = site.hold(site.source(), Stage::Locked, "handover");
        let mut client = site.target().client();
        for line in lines {
            assert!(!client.call(&line.split(' ').collect::<Vec<_>>()).is_error(), "{line}");
        }
        drop(hold);
        assert_eq!(
            site.outcome(),
            "failed ERR the target was flushed or reloaded during the move",
            "{lines:?}"
        );
        assert_eq!(keys_at(site.source()), KEYS);
    }
}

#[test]
fn nothing_removes_imported_keys_while_the_nodes_agree_on_their_owner() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    let mut client = site.target().client();
    client.run("SAVE");
    let hold = site.hold(site.source(), Stage::Written, "handover");
    let script = "redis.call('SET', KEYS[1], 1) redis.call('FLUSHALL')";
    for call in [&["FLUSHALL"][..], &["EVAL", script, "1", "a"], &["DEBUG", "RELOAD", "NOSAVE"]] {
        let reply = client.call(call);
        assert!(reply.text().starts_with("TRYAGAIN"), "{call:?}: {reply}");
    }
    drop(hold);
    assert_eq!(site.outcome(), "success ");
    assert_eq!(keys_at(site.target()), KEYS);
    assert_eq!(client.line("FLUSHALL"), ok());
}

/// Epoch 0 stands for a former primary of the source, and epoch 1 for a connection of the present one that the network has delayed.
#[test]
fn a_late_request_for_an_import_loses_no_key_at_any_stage() {
    let mut accepted = Vec::new();
    for stage in [Stage::Admitted, Stage::Locked, Stage::Written, Stage::Committed] {
        let Some(site) = MoveSite::start(0, &[]) else { return };
        let hold = site.hold(site.source(), stage, "handover");
        let [former, _delayed] = [0, 1].map(|epoch| site.begin_import(epoch));
        drop(hold);
        let owner = if site.outcome() == "success " { site.target() } else { site.source() };
        assert_eq!(keys_at(owner), KEYS, "{stage:?}");
        accepted.extend(former.map(|_| stage));
    }
    assert!(accepted.is_empty(), "a former primary has disturbed the move at {accepted:?}");
}

#[test]
fn an_import_that_was_replaced_removes_no_more_keys() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    let (mut first, mut operator) = (site.begin_import(1).unwrap(), site.target().client());
    first.run("SET b leftover");
    // Both later imports wait for the end of the pause, to remove that key.
    operator.run("CLIENT PAUSE 600000 WRITE");
    let mut fillers = [(); 2].map(|()| site.request_import(1));
    until("the earlier one gives up", || {
        fillers.iter_mut().any(|filler| filler.has_data(Duration::from_millis(5)).unwrap())
    });
    operator.run("CLIENT UNPAUSE");
    let replies = fillers.map(|mut filler| filler.read().unwrap());
    assert!(replies.contains(&ok()) && replies.iter().any(TestReply::is_error), "{replies:?}");
}

#[test]
fn a_move_leaves_a_newer_library_at_its_target() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    load(site.source(), "f", "1");
    let hold = site.hold(site.source(), Stage::Admitted, "handover");
    load(site.source(), "f", "2");
    load(site.target(), "f", "3");
    drop(hold);
    assert_eq!(site.outcome(), "success ");
    assert_eq!(site.target().client().run("FCALL f 0").text(), "3");
}

#[test]
fn no_key_outlasts_a_flush_of_the_source_at_any_stage() {
    for stage in [Stage::Admitted, Stage::Locked, Stage::Written] {
        let Some(site) = MoveSite::start(0, &[]) else { return };
        let hold = site.hold(site.source(), stage, "handover");
        // A call that waits behind another of its pipeline has a time limit too.
        let mut client = site.source().client();
        client.send_raw(b"PING\r\nFLUSHALL\r\n").unwrap();
        let [_, reply] = [(); 2].map(|()| client.read().unwrap());
        drop(hold);
        assert_eq!(site.outcome(), "success ");
        assert!(reply == ok() || reply.text().starts_with("TRYAGAIN"), "{reply}");
        assert_eq!(keys_at(site.target()), if reply == ok() { 0 } else { KEYS }, "{stage:?}");
    }
}

/// DEBUG POPULATE writes past the log, so the target does not get its keys.
#[test]
fn a_copy_that_differs_is_not_handed_over() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    let cases: [(&TestNode, &[&str], &str); 3] = [
        (site.target(), &["DEBUG POPULATE 1 {b}stray"], "it has 501 keys instead of 500"),
        (site.source(), &["DEBUG POPULATE 1 {b}missing"], "it has 500 keys instead of 501"),
        (site.source(), &["DEBUG POPULATE 1 {b}other", "APPEND {b}other:0 x"], "another digest"),
    ];
    for (node, lines, why) in cases {
        let hold = site.hold(site.source(), Stage::Admitted, "handover");
        node.client().run_all(lines);
        drop(hold);
        let outcome = site.outcome();
        assert!(outcome.starts_with("failed") && outcome.contains(why), "{outcome}");
        assert!([site.source(), site.target()].iter().all(|node| node.log().contains(why)));
    }
    assert_eq!(keys_at(site.source()), KEYS + 2);
}

#[test]
fn a_target_that_has_lost_its_connection_after_the_seal_asks_the_source_for_the_outcome() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    let mut filler = site.begin_import(1).unwrap();
    filler.run_all(&["SET b copied", "REPLCONF redoubt 1 slots-seal 1"]);
    drop(filler);
    let flushes = || !site.target().client().call(&["EVAL", "redis.call('FLUSHALL')", "0"]).is_error();
    assert!(!flushes());
    until("the target has given the import up", flushes);
    assert_eq!(keys_at(site.source()), KEYS);
}

#[test]
fn a_sealed_import_whose_source_stays_silent_gives_way_to_the_next() {
    let Some(site) = MoveSite::start(0, &[]) else { return };
    let mut silent = site.begin_import(1).unwrap();
    silent.run_all(&["SET b copied", "REPLCONF redoubt 1 slots-seal 1"]);
    assert!(site.begin_import(1).is_none());
    until("the source has confirmed that it keeps the slot", || site.begin_import(1).is_some());
}

#[test]
fn a_replica_that_syncs_during_the_import_has_the_keys_after_a_failover() {
    let Some(mut site) = MoveSite::start(1, &[("ha-acks", "local")]) else { return };
    let replica = site.cluster.replica_of(OTHER_SLOT);
    let hold = site.hold(site.source(), Stage::Admitted, "handover");
    site.cluster.nodes[replica].kill();
    site.cluster.nodes[replica].start();
    // The primary may still count the killed process as in sync.
    let restarted = &site.cluster.nodes[replica];
    until("the replica has synced", || restarted.field("ha", "ha_ready") == "1");
    site.cluster.wait_cluster();
    drop(hold);
    assert_eq!(site.outcome(), "success ");
    site.cluster.nodes[site.target].kill();
    let replica = &site.cluster.nodes[replica];
    until("the replica serves the slot", || replica.ask("DEL {b}none") == Some(TestReply::Int(0)));
    assert_eq!(keys_at(replica), KEYS);
}

#[test]
fn a_failover_of_the_target_after_the_seal_leaves_the_slot_with_the_source() {
    let Some(mut site) = MoveSite::start(1, &[]) else { return };
    let replica = site.cluster.replica_of(OTHER_SLOT);
    let hold = site.hold(site.source(), Stage::Written, "handover");
    site.cluster.nodes[site.target].kill();
    until("the replica has taken over", || site.cluster.try_primary_of(OTHER_SLOT) == Some(replica));
    assert_eq!(site.cluster.nodes[replica].client().line("FLUSHALL"), ok());
    drop(hold);
    assert_eq!(site.outcome(), "failed one of the two shards has another primary");
    assert_eq!(keys_at(site.source()), KEYS);
}

#[test]
fn the_source_holds_no_slot_for_a_target_that_was_replaced() {
    let Some(site) = MoveSite::start(1, &[]) else { return };
    let replica = site.cluster.replica_of(OTHER_SLOT);
    let hold = site.hold(site.source(), Stage::Locked, "handover");
    site.target().signal("STOP");
    until("the replica has taken over", || site.cluster.try_primary_of(OTHER_SLOT) == Some(replica));
    drop(hold);
    assert_eq!(site.outcome(), "failed the other node is down, or no primary any more");
    assert_eq!(site.source().client().run("GET {b}1").text(), "1");
}
