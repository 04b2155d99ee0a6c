//! Clients: each has one request under way, to the node it believes to be the primary, and writes values that nobody else
//! writes.

use crate::data::{KEYS, SimReply, SimRequest};
use crate::linear::RegisterOp;
use fastrand::Rng;

/// A simulated client's request that has no reply yet.
#[derive(Debug, Clone, Copy)]
struct OpenRequest {
    op: u64,
    ask: SimRequest,
    invoked: u64,
}

/// A simulated client: the nodes that it takes for primaries, its one open request, and counts of its acknowledged writes.
#[derive(Debug)]
pub(crate) struct SimClient {
    /// The node it believes to be the primary, for each group of keys.
    targets: Vec<usize>,
    /// Keys in a group: those of a shard, as long as they stay together.
    grouped: usize,
    open: Option<OpenRequest>,
    next_op: u64,
    /// Writes acknowledged since the count was last taken, for each group.
    pub(crate) writes: Vec<u64>,
}

/// A client's timeout, in microseconds.
pub(crate) const PATIENCE: u64 = 400_000;

impl SimClient {
    pub(crate) fn new(target: usize, shards: u64, stay: bool) -> SimClient {
        let grouped = if stay { KEYS } else { 1 };
        let groups = shards as usize * KEYS / grouped;
        SimClient { targets: vec![target; groups], grouped, open: None, next_op: 0, writes: vec![0; groups] }
    }

    /// Starts a random read or write. Returns the target machine, the request's number, and the request.
    pub(crate) fn invoke(&mut self, now: u64, values: &mut u32, rng: &mut Rng) -> (usize, u64, SimRequest) {
        let group = if self.targets.len() > 1 { rng.usize(0..self.targets.len()) } else { 0 };
        let key = rng.u8(0..self.grouped as u8) + (group * self.grouped) as u8;
        let ask = if rng.bool() {
            *values += 1;
            SimRequest::Write(key, *values)
        } else {
            SimRequest::Read(key)
        };
        self.next_op += 1;
        self.open = Some(OpenRequest { op: self.next_op, ask, invoked: now });
        (self.targets[group], self.next_op, ask)
    }

    /// Returns the open write as a history entry without an end, since it may have happened; `None` if no write is open.
    pub(crate) fn unfinished(&self) -> Option<RegisterOp> {
        let OpenRequest { ask: SimRequest::Write(key, value), invoked, .. } = self.open? else { return None };
        Some(RegisterOp { key: u32::from(key), write: true, value, invoked, returned: None })
    }

    /// Handles a reply. Returns the entry for the history, if any, and true if the reply ends the open request.
    pub(crate) fn answered(
        &mut self,
        now: u64,
        op: u64,
        reply: SimReply,
        machines: usize,
        rng: &mut Rng,
    ) -> (Option<RegisterOp>, bool) {
        let Some(open) = self.open.filter(|open| open.op == op) else { return (None, false) };
        self.open = None;
        let (key, write, value) = match open.ask {
            SimRequest::Read(key) => (key, false, 0),
            SimRequest::Write(key, value) => (key, true, value),
        };
        let group = key as usize / self.grouped;
        let known =
            RegisterOp { key: u32::from(key), write, value, invoked: open.invoked, returned: Some(now) };
        if matches!(reply, SimReply::Refused | SimReply::Closed) {
            self.targets[group] = rng.usize(0..machines);
        }
        if let SimReply::Moved(machine) = reply {
            self.targets[group] = machine;
        }
        let entry = match reply {
            SimReply::Done(value) => {
                self.writes[group] += u64::from(write);
                Some(RegisterOp { value, ..known })
            }
            SimReply::Refused | SimReply::Moved(_) => None,
            // It may be lost, and what was read with it.
            SimReply::AtOnce(_) => {
                self.writes[group] += u64::from(write);
                write.then_some(RegisterOp { returned: None, ..known })
            }
            // A write may still happen; a read without an answer says nothing.
            SimReply::Closed => write.then_some(RegisterOp { returned: None, ..known }),
        };
        (entry, true)
    }
}
