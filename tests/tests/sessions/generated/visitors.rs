//! The steps of a history in which a new client comes for one conversation that single calls would rarely add up to.

use super::History;
use super::calls::{self, Call, Rule, TAGS};
use super::events::{Event, Shape};
use super::twins::Twins;
use redoubt_tests::TestClient;
use redoubt_tests::client::encode;
use redoubt_tests::wait::{field_in, number, until};
use std::net::Shutdown;

impl History {
    /// Has a client end in one of the ways that there are, behind a last pipeline.
    pub(super) fn close_client(&mut self) {
        let mut client = self.connect(None);
        let key = calls::counter(&mut self.maker.rng, client.tag);
        let mut calls = vec![Call::of(&format!("INCR {key}")); self.maker.rng.usize(1..100)];
        let way = self.maker.rng.u8(..3);
        println!("node {}: {} times INCR {key}, and the end of kind {way}", client.node, calls.len());
        for _ in 0..if way < 2 { self.maker.rng.u8(..4) } else { 0 } {
            // None of these has to wait.
            let pop = [format!("RPUSH {key}:last job"), format!("BLPOP {key}:last 0")];
            let mut more = Vec::from(pop.map(|line| Call::of(&line)));
            more.extend(self.maker.rng.bool().then(|| calls::sized(&mut self.maker.rng, client.tag, false)));
            let at = self.maker.rng.usize(..calls.len());
            calls.splice(at..at, more);
        }
        // The node answers these itself, so that replies leave while later calls are not forwarded yet.
        for _ in 0..self.maker.rng.u8(..4) {
            calls.insert(self.maker.rng.usize(..calls.len()), Call::of("CLIENT GETNAME"));
        }
        calls.extend((way == 0).then(|| Call::of("QUIT")));
        client.ours.send(&Vec::from_iter(calls.iter().flat_map(|call| encode(&call.words))));
        if way < 2 {
            client.ours.stream.shutdown(Shutdown::Write).unwrap();
            assert!(client.compare(&calls) && client.ours.reply().is_none());
            return;
        }
        drop(client);
        let (mut single, mut ours) = (self.single.client(), self.nodes.all.nodes[0].service());
        let last = calls.iter().map(|call| single.call(&call.words)).last().map(|count| count.text());
        until("the pipeline has run", || {
            Some(ours.call(&["GET", &key])).filter(|value| !value.is_nil()).map(|value| value.text()) == last
        });
    }

    /// Has a new client cause a message, an event or an invalidation for itself.
    pub(super) fn cause_own_push(&mut self) {
        const CAUSES: [(&[&str], &str); 3] = [
            (&["SUBSCRIBE #"], "PUBLISH # text"),
            (&["SUBSCRIBE __keyspace@0__:#"], "SET # 1"),
            (&["CLIENT TRACKING ON", "GET #"], "INCR #"),
        ];
        let (mut client, name) = (self.connect(None), format!("{{a}}{}pushed", self.maker.next_serial()));
        let (lines, cause) =
            self.maker.pick(&CAUSES[..if self.nodes.is_witness(client.node) { 2 } else { 3 }]);
        println!("node {}: {lines:?}, and {cause}", client.node);
        client.run(&[Call::of("HELLO 3").by(Rule::Kind)]);
        lines.iter().for_each(|line| client.run_lines(&[&line.replace('#', &name)]));
        client.compare_order(&cause.replace('#', &name));
    }

    /// Has a client change a key whose invalidation another client has redirected to it. Returns false if the client is on the
    /// witness, which tracks no keys.
    pub(super) fn cause_redirected_push(&mut self) -> bool {
        let (mut target, key) =
            (self.connect_to_service(), format!("{{a}}{}pushed", self.maker.next_serial()));
        if self.nodes.is_witness(target.node) {
            return false;
        }
        let mut reader = self.connect(Some(target.node));
        println!("node {}: the invalidation of {key} goes to its writer", target.node);
        target.run(&[Call::of("HELLO 3").by(Rule::Kind)]);
        for (side, id) in [&mut reader.ours, &mut reader.single].into_iter().zip(target.ids()) {
            side.send(&encode(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id]));
            assert_eq!(side.reply().unwrap(), b"+OK\r\n");
        }
        reader.run_lines(&[&format!("GET {key}")]);
        target.compare_order(&format!("INCR {key}"));
        true
    }

    /// Has a client check and set a key, with other calls in between. Nobody else writes, so its transaction must run.
    pub(super) fn check_and_set(&mut self) {
        let (mut client, key) = (self.connect(None), format!("{}own1", self.maker.pick(&TAGS)));
        let between = self.maker.pick(&["MGET {a}none {b}none {c}none", "GET {a}none", "PING"]);
        let reads_replica = self.maker.rng.bool();
        println!("node {}: WATCH {key}, {between}; READONLY: {reads_replica}", client.node);
        if reads_replica {
            client.ours.send(&encode(&["READONLY"]));
            assert_eq!(client.ours.reply().unwrap(), b"+OK\r\n");
        }
        let lags =
            reads_replica && self.nodes.shape == Shape::Three && client.node != self.nodes.primary_of(0);
        let script = lags.then(|| self.hold_up_replica(client.node));
        self.connect(None).run_lines(&[&format!("INCR {key}")]);
        client.run_lines(&[&format!("WATCH {key}"), between, &format!("GET {key}")]);
        if let Some(mut script) = script {
            // The node may have ended it by itself.
            self.nodes.all.nodes[client.node].ask("SCRIPT KILL");
            assert!(script.read().unwrap().is_error());
        }
        client.run_lines(&["MULTI", &format!("INCR {key}"), "EXEC"]);
    }

    /// Keeps a replica from applying writes, by a script of the client that it returns.
    fn hold_up_replica(&mut self, node: usize) -> TestClient {
        let (own, mut script) = (&self.nodes.all.nodes[node], self.nodes.all.nodes[node].client());
        script.run("READONLY");
        let long_calls = || number(own, "stats", "redoubt_long_calls");
        let before = long_calls();
        script.send(&["EVAL_RO", "while true do end", "1", "held"]).unwrap();
        until("the script runs", || long_calls() > before);
        self.connect(None).run_lines(&["INCR held"]);
        script
    }

    /// Has a client send a transaction that is larger than a link takes at once.
    pub(super) fn send_large_transaction(&mut self) {
        let (mut client, mut set) =
            (self.connect(None), Call::of(&format!("SET {}big", self.maker.pick(&TAGS))));
        set.words.push(vec![b'v'; self.maker.rng.usize(400_000..700_000)]);
        println!("node {}: a transaction with 4 times {}", client.node, set.shown());
        assert!(client.run(&[vec![Call::of("MULTI")], vec![set; 4], vec![Call::of("EXEC")]].concat()));
    }

    /// Has a client change its fieldsets in a transaction, and use them after another change of its state.
    pub(super) fn prepare_fieldset_in_transaction(&mut self) {
        let (mut client, key) = (self.connect(None), format!("{}imported", self.maker.pick(&TAGS)));
        println!("node {}: HIMPORT PREPARE in a transaction on {key}", client.node);
        let import = |name: &str| format!("HIMPORT SET {key} {name} value");
        client.run_lines(&["HIMPORT PREPARE old field"]);
        client.run_lines(&[
            "MULTI",
            "HIMPORT PREPARE new field",
            "HIMPORT DISCARD old",
            &import("new"),
            "EXEC",
        ]);
        client.run_lines(&["CLIENT SETNAME importer", &import("new"), &import("old"), "HIMPORT DISCARDALL"]);
    }

    /// Has a client of each node watch a key and write one of another shard. A failed EXEC would be tried for ever, so it must be an
    /// error. Returns false if all keys are in one shard now.
    pub(super) fn watch_other_shard(&mut self) -> bool {
        let primary = |tag: &str| self.nodes.primary_of(redoubt_store::slot_of(tag.as_bytes()).into());
        let Some(other) = TAGS.into_iter().find(|tag| primary(tag) != primary(TAGS[0])) else { return false };
        for node in &self.nodes.all.nodes {
            let mut client = node.service();
            client.run_all(&[&format!("WATCH {}none", TAGS[0]), "MULTI", &format!("DEL {other}none")]);
            let reply = client.line("EXEC");
            assert!(reply.to_string().contains("CROSSSLOT"), "{}: {reply}", node.address());
        }
        true
    }

    /// Causes a planned event while a client repeats one call without a pause, to meet its short phases.
    pub(super) fn begin_under_repeats(&mut self, event: Event) {
        let mut client = self.connect_to_service();
        let call = match event {
            Event::Move { .. } => Call::of("KEYS *watched").by(Rule::Unordered),
            _ => Call::of(&format!(
                "PUBLISH news again@{}",
                if self.nodes.shape == Shape::Cluster { client.node } else { 0 }
            ))
            .by(Rule::Kind),
        };
        println!("node {}: {} again and again", client.node, call.shown());
        self.nodes.begin(event);
        (0..100).for_each(|_| assert!(client.run(std::slice::from_ref(&call))));
    }

    /// Causes a crash, and has a client of each other node begin a read of the key that it asks to cache. Returns those that stay.
    pub(super) fn begin_under_reads(&mut self, key: &str, event: Event) -> Vec<Twins> {
        let caches = |node: &usize| Some(*node) != event.victim() && !self.nodes.is_witness(*node);
        let nodes = Vec::from_iter((0..self.nodes.all.nodes.len()).filter(caches));
        let mut readers = Vec::from_iter(nodes.into_iter().map(|node| self.connect(Some(node))));
        for reader in &mut readers {
            reader.run(&[
                Call::of("HELLO 3").by(Rule::Kind),
                Call::of("CLIENT TRACKING ON OPTIN"),
                Call::of("CLIENT CACHING YES"),
            ]);
            reader.may_be_closed = true;
        }
        self.nodes.begin(event);
        let read = [Call::of(&format!("GET {key}"))];
        readers.iter_mut().for_each(|reader| reader.ours.send(&encode(&read[0].words)));
        self.unblock_in_event();
        readers.retain_mut(|reader| reader.compare(&read));
        readers
    }

    /// Has a transaction meet `maxmemory`. The manual leaves open which reply names that cause.
    pub(super) fn meet_memory_limit(&mut self) {
        let (mut client, key) = (self.connect(None), format!("{}own1", self.maker.pick(&TAGS)));
        println!("node {}: a transaction on {key} at maxmemory", client.node);
        client.run_lines(&["CONFIG SET maxmemory 1"]);
        let replies = [&["MULTI"][..], &["INCR", &key], &["EXEC"]].map(|words| {
            client.ours.send(&encode(words));
            client.ours.reply().unwrap().escape_ascii().to_string()
        });
        assert!(replies.concat().contains("OOM") && replies[2].starts_with("-EXECABORT"), "{replies:?}");
        client.run_lines(&["CONFIG SET maxmemory 0"]);
    }

    /// Checks that any node counts the workers, and nobody else, as blocked.
    pub(super) fn count_workers(&mut self) {
        let mut client = self.nodes.all.nodes[self.maker.rng.usize(..self.nodes.all.nodes.len())].service();
        until("INFO counts the workers", || {
            field_in(&client.run("INFO clients").text(), "blocked_clients")
                == Some(&self.workers.len().to_string())
        });
    }

    /// Returns a client on each node that stays. Each watches the key, and caches it where the manual allows that.
    pub(super) fn watch_everywhere(&mut self, key: &str, event: Event) -> Vec<Twins> {
        let primary = self.nodes.primary_of(redoubt_store::slot_of(key.as_bytes()).into());
        self.connect(None).run_lines(&[&format!("INCR {key}")]);
        let watch = |node: usize| {
            let own = &self.nodes.all.nodes[node];
            let is_ordinary =
                (node == primary || self.nodes.shape != Shape::Cluster) && self.maker.rng.bool();
            let address = if is_ordinary { own.address() } else { own.service_address() };
            let mut client = Twins::new((node, address), self.single.address());
            client.run(&[Call::of("HELLO 3").by(Rule::Kind)]);
            if !event.is_crash() && !self.nodes.is_witness(node) {
                client.run_lines(&["CLIENT TRACKING ON"]);
            }
            client.run_lines(&[&format!("WATCH {key}"), &format!("GET {key}")]);
            client
        };
        (0..self.nodes.all.nodes.len()).filter(|node| Some(*node) != event.victim()).map(watch).collect()
    }

    /// Changes the key of these clients. Each must drop it from its cache, and its transaction must fail.
    pub(super) fn change_watched(&mut self, key: &str, watchers: Vec<Twins>) {
        self.connect(None).run_lines(&[&format!("INCR {key}")]);
        for mut client in watchers {
            println!("node {}: {key} has changed under its WATCH", client.node);
            assert!(client.await_pushes());
            client.run_lines(&["MULTI", "ECHO changed", "EXEC"]);
        }
    }
}
