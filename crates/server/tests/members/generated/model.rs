//! The states that the data may be in. A single server computes them, and they form a tree, because writes can be undone or lost.

use super::calls::{AtomicWrite, DATABASES, model_reads};
use super::node::REPLY_LIMIT;
use crate::common::{LOCAL, config_of, connect};
use redoubt_server::{Handle, Server};
use redoubt_tests::client::encode_lines;
use redoubt_tests::{TestClient, TestReply};

/// The number of the state without data.
pub(super) const EMPTY: usize = 0;

/// The data after a write, as the replies to `model_reads`.
struct ModelState {
    parent: usize,
    write: AtomicWrite,
    replies: Vec<TestReply>,
}

/// All states of a history by number, and the ones that count now.
pub(super) struct DataModel {
    pub(super) client: TestClient,
    _server: Handle,
    states: Vec<ModelState>,
    /// The state after the last write that was sent.
    head: usize,
    /// The data must be in this state or a later one.
    required: usize,
    /// For each node, a state that its files are sure to have.
    stored: [usize; 3],
}

impl DataModel {
    pub(super) fn new() -> DataModel {
        let config = config_of(&[LOCAL, &[("io-threads", "1"), ("enable-debug-command", "yes")]]);
        let server = Server::builder().config(config).start().expect("a free port");
        let (client, states) = (connect(&server), Vec::new());
        let mut model =
            DataModel { client, _server: server, states, head: EMPTY, required: EMPTY, stored: [EMPTY; 3] };
        model.propose(AtomicWrite::default());
        model
    }

    fn run(&mut self, bytes: &[u8], replies: usize) -> Vec<TestReply> {
        self.client.send_raw(bytes).expect("a connection");
        (0..replies).map(|_| self.client.read_unless(REPLY_LIMIT, || false).expect("a reply")).collect()
    }

    /// Notes a write that may run from now on.
    pub(super) fn propose(&mut self, write: AtomicWrite) {
        self.run(&write.bytes, write.replies);
        let reads = model_reads();
        let replies = self.run(&encode_lines(&reads), reads.len());
        self.states.push(ModelState { parent: self.head, write, replies });
        self.head = self.states.len() - 1;
    }

    /// Notes that the last write is acknowledged.
    pub(super) fn confirm(&mut self) {
        self.required = self.head;
    }

    /// True if the data can be in only one state.
    pub(super) fn is_certain(&self) -> bool {
        self.required == self.head
    }

    /// Notes that a node's files have all acknowledged writes.
    pub(super) fn note_stored(&mut self, node: usize) {
        self.stored[node] = self.required;
    }

    /// Notes that a node's files may have lost anything.
    pub(super) fn note_harmed(&mut self, node: usize) {
        self.stored[node] = EMPTY;
    }

    /// Notes that only the files are left.
    pub(super) fn lose_memory(&mut self) {
        // Even if nothing may be lost, only a probe makes the state certain again.
        self.propose(AtomicWrite::default());
        self.required = self.stored.into_iter().max().unwrap_or(EMPTY);
    }

    /// Returns a state and those before it.
    fn path(&self, state: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(state), |state| (*state != EMPTY).then(|| self.states[*state].parent))
    }

    /// Goes on from the state that an acknowledged transaction has read.
    ///
    /// # Panics
    /// When that is no state, or lacks writes that must be there.
    pub(super) fn adopt(&mut self, replies: &[TestReply]) {
        let equal =
            Vec::from_iter((0..self.states.len()).filter(|state| self.states[*state].replies == replies));
        let is_allowed = |state: &&usize| self.path(**state).any(|earlier| earlier == self.required);
        let Some(&found) = equal.iter().rfind(is_allowed) else {
            let differences = differences(replies, &self.states[self.required].replies);
            let verdict = if equal.is_empty() {
                "no writes lead to these data"
            } else {
                "acknowledged writes are lost"
            };
            panic!(
                "{verdict}: they are in states {equal:?}, and must have state {}\n{differences}",
                self.required
            );
        };
        if found != self.head {
            println!("  the data go on from state {found} of {}", self.head);
            let path = Vec::from_iter(self.path(found));
            self.stored =
                self.stored.map(|state| self.path(state).find(|it| path.contains(it)).unwrap_or(EMPTY));
            self.client.run("FLUSHALL");
            for state in path.into_iter().rev() {
                let write = self.states[state].write.clone();
                self.run(&write.bytes, write.replies);
            }
        }
        // A state of its own, so that a write which was found missing cannot appear later.
        self.states.push(ModelState {
            parent: found,
            write: AtomicWrite::default(),
            replies: replies.into(),
        });
        self.head = self.states.len() - 1;
        self.confirm();
    }
}

/// Returns the `model_reads` whose replies differ, and the replies that differ after those.
pub(super) fn differences(found: &[TestReply], expected: &[TestReply]) -> String {
    let reads = model_reads();
    let pairs = found.iter().zip(expected).enumerate().filter(|(_, (found, expected))| found != expected);
    let lines = pairs.map(|(at, (found, expected))| {
        let read = match reads.get(at) {
            Some(read) => format!("database {}, {read}", at * DATABASES / reads.len()),
            // Each follows its SELECT.
            None => format!("database {}, other keys", (at - reads.len()) / 2),
        };
        format!("{read}: {found}\ninstead of {expected}")
    });
    Vec::from_iter(lines).join("\n")
}
