//! The history of client requests and their outcomes.

use anyhow::Result;
use std::io::Write;
use std::path::Path;

/// The kind of request. Values are unique within a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientAction {
    /// SET of a register.
    Set,
    /// GET of a register.
    Get,
    /// SADD of a member.
    Add,
    /// INCR; the value is the reply.
    Count,
    /// RPUSH to the writer's own list.
    Append,
}

/// The outcome of a request: acknowledged, refused or unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The request was acknowledged.
    Acked,
    /// An error that says that it was not done.
    Refused,
    /// No answer, or one that says that nobody knows.
    Unknown,
}

/// One client request with its timing and outcome.
#[derive(Clone, Debug)]
pub struct RequestRecord {
    /// The client that sent the request.
    pub worker: u16,
    /// The node it was sent to.
    pub node: u8,
    /// The kind of request.
    pub kind: ClientAction,
    /// Of which key.
    pub key: u32,
    /// Written, or read; 0: nothing was there.
    pub value: u32,
    /// Before it was sent; see [`crate::clock`].
    pub invoked: u64,
    /// After the answer came, or was given up.
    pub returned: u64,
    /// The outcome.
    pub outcome: RequestOutcome,
    /// The error text, unless the request was acknowledged.
    pub note: Option<Box<str>>,
}

impl RequestRecord {
    /// True for an acknowledged write.
    pub fn is_acked_write(&self) -> bool {
        self.kind != ClientAction::Get && self.outcome == RequestOutcome::Acked
    }
}

/// A write that one node is known to have acknowledged as the primary of an epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ack {
    /// Its id.
    pub node: String,
    /// The epoch.
    pub epoch: u64,
    /// Before it was sent.
    pub invoked: u64,
    /// After the reply came.
    pub returned: u64,
}

/// A node's reported status, sampled between two timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSample {
    /// Its id.
    pub node: String,
    /// The node's incarnation.
    pub incarnation: u64,
    /// The newest epoch it knew; 0: none.
    pub epoch: u64,
    /// The primary of that epoch.
    pub primary: String,
    /// True if the node reported that it serves under a valid lease.
    pub serves: bool,
    /// Before it was asked.
    pub asked: u64,
    /// After it answered.
    pub answered: u64,
}

/// All requests, acknowledgements and node samples recorded in a test.
#[derive(Clone, Debug, Default)]
pub struct ClientHistory {
    /// Begins the names of its keys.
    pub tag: String,
    /// Of all clients, by writer.
    pub records: Vec<RequestRecord>,
    /// Of the probes.
    pub acks: Vec<Ack>,
    /// Of the watch.
    pub samples: Vec<NodeSample>,
}

impl ClientHistory {
    /// Acknowledged writes.
    pub fn acked(&self) -> usize {
        self.records.iter().filter(|record| record.is_acked_write()).count()
    }

    /// The longest time without an acknowledged write between two moments, nanoseconds. A gap that began before the first or
    /// goes on after the second counts as a whole.
    pub fn longest_gap(&self, from: u64, to: u64) -> u64 {
        let mut acks: Vec<u64> = self
            .records
            .iter()
            .filter(|record| record.is_acked_write())
            .map(|record| record.returned)
            .collect();
        acks.sort_unstable();
        let touching = acks.windows(2).filter(|pair| pair[1] >= from && pair[0] <= to);
        touching.map(|pair| pair[1] - pair[0]).max().unwrap_or(u64::MAX)
    }

    /// Writes everything, a line each, in order of time.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, path: &Path) -> Result<()> {
        let mut lines: Vec<(u64, String)> = Vec::new();
        for record in &self.records {
            let RequestRecord { worker, node, kind, key, value, invoked, returned, outcome, note } = record;
            let note = note.as_deref().unwrap_or("");
            let line =
                format!("{invoked} {returned} w{worker} n{node} {kind:?} {key} {value} {outcome:?} {note}");
            lines.push((*invoked, line));
        }
        let acks =
            self.acks.iter().map(|ack| (ack.invoked, format!("{} {} {ack:?}", ack.invoked, ack.returned)));
        lines.extend(acks);
        let samples = self.samples.iter();
        lines.extend(samples.map(|said| (said.asked, format!("{} {} {said:?}", said.asked, said.answered))));
        lines.sort();
        let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
        for (_, line) in lines {
            writeln!(file, "{line}")?;
        }
        file.flush()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps() {
        let record = |returned| RequestRecord {
            worker: 0,
            node: 0,
            kind: ClientAction::Set,
            key: 0,
            value: 1,
            invoked: returned - 1,
            returned,
            outcome: RequestOutcome::Acked,
            note: None,
        };
        let records = [10, 20, 100, 110, 300].map(record).into();
        let history = ClientHistory { records, ..ClientHistory::default() };
        assert_eq!(history.longest_gap(15, 16), 10);
        assert_eq!(history.longest_gap(15, 50), 80);
        assert_eq!(history.longest_gap(50, 60), 80);
        assert_eq!(history.longest_gap(0, 1000), 190);
        assert_eq!(history.longest_gap(400, 1000), u64::MAX, "no writes at all");
    }
}
