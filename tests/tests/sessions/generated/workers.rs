//! The steps of a history that concern workers: clients that wait for a job on a key of their own.

use super::History;
use super::calls::{Call, TAGS};
use super::twins::Twins;
use redoubt_tests::client::encode;
use redoubt_tests::wait::{number, until};

/// Blocking calls on the key `K`, each with the call that feeds it and the one that shows what is left.
const KINDS: [[&str; 3]; 6] = [
    ["BLPOP K 0", "RPUSH K job", "LLEN K"],
    ["BLMOVE K K:taken LEFT RIGHT 3000", "RPUSH K job", "LLEN K"],
    ["BZPOPMIN K 0", "ZADD K 1 job", "ZCARD K"],
    ["XREAD BLOCK 0 STREAMS K $", "XADD K 1-1 a job", "XLEN K"],
    ["XREADGROUP GROUP g new BLOCK 0 STREAMS K >", "XADD K 1-1 a job", "XPENDING K g"],
    ["XREADGROUP GROUP g new BLOCK 3000000 STREAMS K >", "XADD K 1-1 a job", "XPENDING K g"],
];

/// A client in a blocking call.
pub(super) struct Worker {
    pub(super) twins: Twins,
    /// Its call, the one that feeds it, and the one that shows what is left.
    lines: [String; 3],
    is_muted: bool,
    /// Its CLIENT ID, and that of its twin.
    ids: [String; 2],
}

impl History {
    /// Returns a worker that has not sent its call yet.
    fn new_worker(&mut self, key: &str) -> Worker {
        let (mut twins, kind) = (self.connect(None), self.maker.pick(&KINDS));
        if kind[0].starts_with("XREADGROUP") {
            twins.run_lines(&[&format!("XGROUP CREATE {key} g $ MKSTREAM")]);
        }
        if self.maker.rng.bool() {
            twins.run(&[Call::of("HELLO 3").by(super::calls::Rule::Kind)]);
        }
        let line = |line: &str| {
            Vec::from_iter(
                line.split(' ')
                    .map(|word| if word.starts_with("K") { word.replacen('K', key, 1) } else { word.into() }),
            )
            .join(" ")
        };
        let ids = twins.ids();
        Worker { twins, ids, lines: kind.map(line), is_muted: self.maker.rng.u8(..6) == 0 }
    }

    /// Waits until the workers are blocked, and so many further calls in the deployment and on the single server.
    pub(super) fn await_workers(&self, (ours, single): (usize, usize)) {
        let count = self.workers.len();
        until("the workers wait", || {
            self.nodes.blocked() == count + ours
                && number(&self.single, "clients", "blocked_clients") as usize == count + single
        });
    }

    pub(super) fn add_worker(&mut self) {
        let key = format!("{}own-jobs{}", self.maker.pick(&TAGS), self.maker.next_serial());
        let mut worker = self.new_worker(&key);
        println!("a worker at node {}: {}; muted: {}", worker.twins.node, worker.lines[0], worker.is_muted);
        if self.may_block_as_limited && self.maker.rng.bool() {
            worker.twins.run_lines(&["AUTH limited x"]);
        }
        let skip = if worker.is_muted { encode(&["CLIENT", "REPLY", "SKIP"]) } else { Vec::new() };
        let bytes = [skip, encode(&Call::of(&worker.lines[0]).words), encode(&["ECHO", "done"])].concat();
        [&mut worker.twins.ours, &mut worker.twins.single].into_iter().for_each(|side| side.send(&bytes));
        self.workers.push(worker);
        self.await_workers((0, 0));
    }

    /// Gives a worker its job. With `has_left` it has hung up before, and must take nothing.
    pub(super) fn feed_worker(&mut self, at: usize, has_left: bool) {
        let Worker { twins, lines: [call, feed, rest], is_muted, .. } = self.workers.remove(at);
        println!("a job for {call} at node {}; it has left: {has_left}", twins.node);
        let twins = (!has_left).then_some(twins);
        self.await_workers((usize::from(!has_left), usize::from(!has_left)));
        let mut producer = self.connect(None);
        producer.run_lines(&[&feed, &rest]);
        if let Some(mut twins) = twins {
            (usize::from(is_muted)..2)
                .for_each(|_| assert_eq!(twins.ours.reply(), twins.single.reply(), "{call}"));
        }
    }

    /// Kills or unblocks a worker. A job that is pushed right behind that call stays where it is.
    pub(super) fn stop_worker(&mut self, at: usize) {
        let Worker { mut twins, lines: [call, feed, rest], is_muted, ids } = self.workers.remove(at);
        let (mut admin, way) =
            (self.connect_to_service(), self.maker.pick(&["CLIENT KILL ID", "CLIENT UNBLOCK"]));
        println!("{way} at node {} for {call} at node {}", admin.node, twins.node);
        let calls = [Call::of(&feed), Call::of(&rest)];
        let [ours, single] = ids.map(|id| encode(&Call::of(&format!("{way} {id}")).words));
        admin.ours.send(&[ours, encode(&calls[0].words), encode(&calls[1].words)].concat());
        admin.single.send(&single);
        assert_eq!(admin.ours.reply(), admin.single.reply());
        assert!(admin.compare(&calls));
        (usize::from(is_muted)..2)
            .for_each(|_| assert_eq!(twins.ours.reply(), twins.single.reply(), "{call}"));
        self.await_workers((0, 0));
    }

    /// Unblocks a worker whose primary may just have been lost. One whose call is between two primaries does not count as blocked.
    pub(super) fn unblock_in_event(&mut self) {
        let Some(mut worker) = self.workers.pop() else { return };
        let [ours, single] = worker.ids.each_ref().map(|id| format!("CLIENT UNBLOCK {id}"));
        println!("{ours} for {} at node {}", worker.lines[0], worker.twins.node);
        if self.nodes.all.nodes[worker.twins.node].client().run(&ours).int() == 0 {
            return self.workers.push(worker);
        }
        self.single.client().run(&single);
        (usize::from(worker.is_muted)..2)
            .for_each(|_| assert_eq!(worker.twins.ours.reply(), worker.twins.single.reply()));
    }

    /// Holds a key with a script that does not end. Meanwhile a job and a worker arrive and the worker leaves, and all other calls
    /// are answered, INFO too.
    pub(super) fn hold_key(&mut self) {
        let key = format!("{}own-held{}", self.maker.pick(&TAGS), self.maker.next_serial());
        let (mut worker, mut script, mut producer) =
            (self.new_worker(&key), self.connect(None), self.connect(None));
        println!(
            "a script at node {} holds the key of {} at node {}",
            script.node, worker.lines[0], worker.twins.node
        );
        let primary = self.nodes.primary_of(redoubt_store::slot_of(key.as_bytes()).into());
        let mut observer = self.nodes.all.nodes[(primary + 1) % self.nodes.all.nodes.len()].service();
        let mut killer = self.nodes.all.nodes[primary].client();
        script.ours.send(&encode(&["EVAL", "while true do end", "1", &key]));
        self.await_workers((1, 0));
        let feed = Call::of(&worker.lines[1]);
        producer.ours.send(&encode(&feed.words));
        self.await_workers((2, 0));
        worker.twins.ours.send(&encode(&Call::of(&worker.lines[0]).words));
        self.await_workers((3, 0));
        drop(worker.twins);
        // It waits for the primary's part for a while, in which the primary learns that the worker has left.
        observer.run("INFO");
        killer.run_all(&["PING", "SCRIPT KILL"]);
        assert!(script.ours.reply().unwrap().starts_with(b"-ERR Script killed"));
        assert!(producer.compare(&[feed]));
        self.await_workers((0, 0));
        producer.run_lines(&[&worker.lines[2]]);
    }
}
