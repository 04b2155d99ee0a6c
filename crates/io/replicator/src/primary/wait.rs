//! WAIT and WAITAOF: clients that wait for replicas to confirm what they have written.

use super::client::{PendingWait, ReplicaState, WaitCondition};
use crate::{Feed, Replicated, Replication};
use redoubt_clock::steady_ms;
use redoubt_engine::client::Client;
use redoubt_engine::client::output::Output;
use redoubt_engine::session::Session;
use redoubt_replication::reached;
use redoubt_resp::Reply;
use std::sync::Arc;

/// Error of a WAITAOF that counts a file which is not written.
pub const NO_APPEND_ONLY_FILE: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

impl Replication {
    /// Returns the counts that have reached an offset: the local append-only file (0 or 1), and replicas.
    pub(crate) fn reached(&self, shared: &Replicated, wanted: WaitCondition, offset: u64) -> (usize, usize) {
        let feeds = self.primary.feeds.read();
        let standings = feeds.iter().filter(|feed| feed.is_online()).map(|feed| feed.standing());
        match wanted {
            WaitCondition::Replicas(_) => (0, reached(standings.map(|standing| standing.offset), offset)),
            WaitCondition::OnDisk(..) => {
                let local = usize::from(shared.fsynced_offset().is_some_and(|synced| synced >= offset));
                (local, reached(standings.map(|standing| standing.on_disk), offset))
            }
        }
    }

    /// Returns the replicas that have not acknowledged `offset`, and the total number of replicas. Clients that only fetch a
    /// snapshot are not counted.
    pub fn lagging(&self, offset: u64) -> (Vec<Arc<Feed>>, usize) {
        let mut feeds = self.feeds();
        feeds.retain(|feed| !feed.peer().rdb_only);
        let all = feeds.len();
        feeds.retain(|feed| !feed.is_online() || feed.standing().offset < offset);
        (feeds, all)
    }

    fn enter(&self, client: &Arc<Client>) {
        self.primary.waiting.lock().push(Arc::clone(client));
    }

    fn leave_waiting(&self, client: &Client) {
        self.primary.waiting.lock().retain(|other| other.id != client.id);
    }
}

impl WaitCondition {
    fn is_met(self, (local, replicas): (usize, usize)) -> bool {
        match self {
            WaitCondition::Replicas(wanted) => replicas >= wanted,
            WaitCondition::OnDisk(locally, wanted) => replicas >= wanted && (!locally || local > 0),
        }
    }

    fn answer(self, (local, replicas): (usize, usize), reply: &mut Reply<'_>) {
        if matches!(self, WaitCondition::OnDisk(..)) {
            reply.array(2);
            reply.int(local as i64);
        }
        reply.int(replicas as i64);
    }
}

/// Result of checking a client in WAIT or WAITAOF: no change, answered, or this server has become a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// Nobody waits, or it goes on.
    Nothing,
    /// The client got its reply.
    Answered,
    /// This server follows another by now, and can count nobody: it is for the caller to say so.
    Demoted,
}

impl ReplicaState {
    /// Answers at once if that is possible or if nothing may wait; else parks the client (`Nothing`) and asks the replicas where
    /// they are.
    pub fn begin_wait(
        &mut self,
        shared: &Replicated,
        session: &mut Session,
        waiting: PendingWait,
        may_block: bool,
        output: &mut Output,
    ) -> WaitOutcome {
        let reached = shared.replication.reached(shared, waiting.wanted, waiting.offset);
        if waiting.wanted.is_met(reached) || !may_block {
            waiting.wanted.answer(reached, &mut Reply::new(&mut output.buffer, session.resp3()));
            return WaitOutcome::Answered;
        }
        session.await_notification(waiting.deadline_ms);
        self.waiting = Some(Box::new(waiting));
        shared.replication.enter(session.client());
        shared.replication.ask_acks(shared);
        // An acknowledgement may have come between the look and the entry.
        self.look_at_wait(shared, session, output, false, None)
    }

    /// Answers a client in WAIT or WAITAOF if its condition is met, its time is over, or `give_up` is set. Returns
    /// `Demoted`, without a reply, if this server has become a replica.
    pub fn look_at_wait(
        &mut self,
        shared: &Replicated,
        session: &mut Session,
        output: &mut Output,
        give_up: bool,
        error: Option<&str>,
    ) -> WaitOutcome {
        let Some(waiting) = &self.waiting else { return WaitOutcome::Nothing };
        let reached = shared.replication.reached(shared, waiting.wanted, waiting.offset);
        let late = give_up || waiting.deadline_ms.is_some_and(|at| at <= steady_ms());
        // A server that became a replica meanwhile can count nobody.
        let follows = shared.follows();
        let has_no_file =
            matches!(waiting.wanted, WaitCondition::OnDisk(true, _)) && shared.fsynced_offset().is_none();
        if !waiting.wanted.is_met(reached) && !late && !follows && !has_no_file {
            return WaitOutcome::Nothing;
        }
        let error = error.or(has_no_file.then_some(NO_APPEND_ONLY_FILE));
        let mut reply = Reply::new(&mut output.buffer, session.resp3());
        match error {
            _ if follows => {}
            Some(text) => reply.error(text),
            None => waiting.wanted.answer(reached, &mut reply),
        }
        self.end_wait(shared, session);
        if follows { WaitOutcome::Demoted } else { WaitOutcome::Answered }
    }

    /// Forgets the waiting call.
    #[inline]
    pub fn end_wait(&mut self, shared: &Replicated, session: &mut Session) {
        if self.waiting.take().is_some() {
            session.end_word();
            shared.replication.leave_waiting(session.client());
        }
    }
}
