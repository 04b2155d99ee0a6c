//! A connection whose client has calls that other nodes run.
//!
//! Such calls go to its `Forwarder`, as many as come. Any other runs here when nothing is under way any more, so that replies keep
//! their order and the state of the connection has one owner: the session.

use super::{ClientConnection, ClientInput};
use crate::net::worker_state::ParsedRequest;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_engine::admission::errors::TERM_ENDED;
use redoubt_engine::client::flag;
use redoubt_engine::session::Flow;
use redoubt_engine::session::local::BATCH;
use redoubt_forwarding::listening::await_news;
use redoubt_forwarding::subscribers::await_reported;
use redoubt_forwarding::{ClientSide, Forwarder, Steering, UpstreamEvent, traits_of, unblock_request};
use redoubt_node::Route;
use redoubt_resp::{ProtocolError, Reply};
use smallvec::SmallVec;
use std::future::poll_fn;
use std::task::Poll;

/// Calls of the longest transaction that is forwarded without waiting for the replies before it.
const TRANSACTION_CALLS_MAX: usize = 1024;

impl ClientConnection {
    /// Gives the client a forwarder, unless it has one. Returns false if forwarding is not available.
    pub(super) fn begin_forwarding(&mut self) -> bool {
        if self.forwarder.is_none() {
            self.forwarder = self
                .state
                .shared
                .node
                .as_ref()
                .map(|node| Forwarder::new(&node.forwarding, &self.worker.links, &mut self.session));
        }
        self.forwarder.is_some()
    }

    pub(super) fn forwarding(&mut self) -> Option<(&mut Forwarder, ClientSide<'_>)> {
        let (state, output) = (&mut self.state.forwarding, &mut self.replies.output);
        Some((self.forwarder.as_deref_mut()?, ClientSide { session: &mut self.session, state, output }))
    }

    /// True if a call for another node is forwarded, by this node or by the one that it came from, instead of redirected.
    pub(super) fn is_forwarding(&self) -> bool {
        let state = &self.state.forwarding;
        state.is_forwarded || state.forwards(&self.client, &self.worker.local.borrow().values)
    }

    /// Closes the connection after the replies that it has, and leaves the forwarded requests unanswered.
    pub(super) fn abandon_forwarded(&mut self) {
        (self.forwarder, self.closing) = (None, true);
    }

    /// Before the connection ends, waits until its call no longer blocks on another node. CLIENT KILL answers only then.
    pub(super) async fn withdraw_forwarded(&mut self) {
        let Some(limit) = self.state.shared.ha.as_ref().map(|ha| ha.view().answer_time()) else { return };
        let Some((forwarder, mut client)) = self.forwarding() else { return };
        let ended = async {
            while forwarder.is_blocked() && forwarder.note_half_closed() {
                let event = poll_fn(|cx| forwarder.poll(cx, true)).await;
                if !forwarder.handle(event, &mut client) {
                    break;
                }
            }
        };
        let _ = tokio::time::timeout(limit, ended).await;
        self.client.set(flag::BLOCKED, false);
    }

    /// Waits until a client that gets its confirmation is counted by every node, and misses nothing of them. False if that fails.
    pub(super) async fn await_other_nodes(&mut self) -> bool {
        let state = &mut self.state.forwarding;
        let (has_unreported, kinds) =
            (std::mem::take(&mut state.has_unreported), std::mem::take(&mut state.awaited_news));
        let Some(node) = &self.state.shared.node else { return true };
        if has_unreported {
            await_reported(&node.forwarding).await;
        }
        for kind in kinds {
            if !await_news(&node.forwarding, kind).await {
                return false;
            }
        }
        true
    }

    /// Has the forwarder follow the deployment.
    pub(super) fn steer(&mut self) {
        let (is_held_up, has_closed) = (self.is_held_up(), self.input != ClientInput::Open);
        let Some((forwarder, mut client)) = self.forwarding() else { return };
        if has_closed {
            forwarder.note_input_end();
        }
        let (delayed_pushes, steering) =
            (forwarder.delays_pushes(), forwarder.steer(&mut client, is_held_up));
        if delayed_pushes && !forwarder.delays_pushes() {
            self.client.mailbox.wake();
        }
        match steering {
            Steering::Stay => {}
            Steering::Close => self.abandon_forwarded(),
            Steering::Home(requests) => {
                let unblocks = self.forwarder.take().and_then(|forwarder| forwarder.pending_unblock());
                self.pending_unblock = unblocks.map(|with_error| (self.replies.output.end(), with_error));
                self.client.set(flag::BLOCKED, false);
                // WAIT also counts the writes that the former primary has run for this client.
                self.session.set_written(self.state.shared.log.end());
                self.requests.put_first(requests);
            }
        }
    }

    /// Handles an event of the forwarder. False if the connection must end.
    pub(super) fn on_upstream(&mut self, event: UpstreamEvent) -> bool {
        if self.forwarding().is_some_and(|(forwarder, mut client)| !forwarder.handle(event, &mut client)) {
            self.abandon_forwarded();
        }
        // Before the reply is written: who has it may be unblocked no more.
        self.show_blocked();
        self.read_inbox()
    }

    /// Routes the new requests and writes them; what does not fit stays for `poll_event`.
    pub(super) async fn push_upstream(&mut self) {
        self.steer();
        let Some(forwarder) = &mut self.forwarder else {
            // The requests may have come back.
            return self.client.mailbox.wake();
        };
        poll_fn(|cx| {
            forwarder.write(cx);
            Poll::Ready(())
        })
        .await;
    }

    /// Parses what has been read and forwards it, or runs it here. False when nothing more can be done now.
    pub(super) fn forward_batch(&mut self) -> bool {
        let Some(forwarder) = &self.forwarder else { return true };
        let idle = forwarder.is_idle();
        self.requests.encode_inline(&self.limits());
        if self.is_backlogged() || !forwarder.takes_more() || (!idle && self.requests.is_quoted_line()) {
            return false;
        }
        let as_it_came = self.requests.copy_of_quoted();
        let failed = self.parse_for_forwarding().err();
        if self.forward_run() {
            return true;
        }
        if self.requests.batch.is_empty() && failed.is_none() {
            // Blank lines, or part of a request.
            let blank = self.requests.parsed();
            self.discard(blank, true);
            return blank > 0;
        }
        if !idle {
            // Nothing was changed by looking at it.
            self.requests.rewind();
            return false;
        }
        if let Some(error) = failed.filter(|_| self.requests.batch.is_empty()) {
            self.state.shared.stats.protocol_error(&self.client, &error);
            Reply::new(&mut self.replies.output.buffer, false).error(&format!("ERR {error}"));
            self.closing = true;
            return false;
        }
        self.run_first(as_it_came)
    }

    /// Parses a batch. If it begins with MULTI, it grows until it has the EXEC.
    fn parse_for_forwarding(&mut self) -> Result<(), ProtocolError> {
        let (limits, mut most) = (self.limits(), BATCH);
        self.requests.parse(&limits)?;
        while self.requests.batch.len() == most && most < TRANSACTION_CALLS_MAX && self.lacks_exec() {
            most *= 2;
            self.requests.parse_up_to(most, &limits)?;
        }
        Ok(())
    }

    /// True if the batch begins with MULTI and has no EXEC.
    fn lacks_exec(&self) -> bool {
        let mut runs =
            self.requests.batch.iter().filter_map(|request| Some(&self.command_of(*request)?.spec.run));
        matches!(runs.next(), Some(Run::Engine(EngineOp::Multi)))
            && !runs.any(|run| matches!(run, Run::Engine(EngineOp::Exec)))
    }

    /// Forwards the requests at the front of the batch that go as they are. False if there is none.
    fn forward_run(&mut self) -> bool {
        let (Some(forwarder), mut at) = (&self.forwarder, 0) else { return false };
        let calls = self.requests.batch.iter().map_while(|request| {
            // An inline request is encoded when it is at the front.
            let start = Some(std::mem::replace(&mut at, request.end))
                .filter(|at| self.requests.input[*at] == b'*')?;
            Some((request.end - start, self.command_of(*request)?, self.requests.words_of(*request)))
        });
        let run = forwarder
            .plan_run((&self.session, &self.state.forwarding, &self.worker.local.borrow().values), calls);
        let Some(forwarder) = &mut self.forwarder else { return false };
        let count = forwarder.send_run(&run, &mut self.requests.input, &self.session);
        if count > 0 {
            // Empty requests behind the run stay in the input, so they are parsed again too.
            let end = self.requests.batch[count - 1].end;
            self.requests.taken(end, end == self.requests.parsed());
        }
        count > 0
    }

    fn command_of(&self, request: ParsedRequest) -> Option<&'static Command> {
        let mut words = self.requests.words_of(request);
        let command = self.session.lookup(words.next()?)?;
        if command.subcommands.is_empty() { Some(command) } else { command.subcommand(words.next()?) }
    }

    /// Passes the first request alone to the session, and forwards it if it belongs to another node. No request may be in
    /// flight. Returns false if the request has to wait or the connection is closing.
    fn run_first(&mut self, as_it_came: Option<Vec<u8>>) -> bool {
        self.requests.batch.truncate(1);
        let request = self.requests.batch[0];
        let (ran, flow) = self.execute();
        if ran == 0 && flow != Flow::Forward {
            if let Some(input) = as_it_came {
                self.requests.input = input;
            }
            self.requests.rewind();
            return false;
        }
        let forwarded = if flow == Flow::Forward { self.command_of(request) } else { None };
        if let Some(forwarder) = &mut self.forwarder {
            if let Some(command) = forwarded {
                let words: SmallVec<&[u8], 8> = self.requests.words_of(request).collect();
                let (state, output) = (&mut self.state.forwarding, &mut self.replies.output);
                forwarder.send_call(
                    command,
                    &words,
                    &mut ClientSide { session: &mut self.session, state, output },
                );
            }
            forwarder.note_local_call();
        }
        self.discard(self.requests.end_of(1).unwrap_or(0), false);
        !self.closing && flow != Flow::Wait
    }

    /// Revokes the replies of the batch's first `ran` requests, which begin at `end`, if these only read, so that they can
    /// run again on another node. Returns true if it did. Used when this node was fenced or lost its lease while they ran.
    pub(super) fn takes_back(&mut self, ran: usize, end: u64) -> bool {
        let reads = |request: &ParsedRequest| {
            self.command_of(*request).map(traits_of).is_some_and(|traits| traits.reads && !traits.blocks)
        };
        let session = &self.session;
        let is_plain = session.multi().is_none() && !session.subscriber().listens() && !session.mutes();
        // A call on its way to the pool is taken back too, or the first request would get its reply.
        let long = usize::from(session.long_call().is_some());
        // Noted replies cannot be taken back. The forwarding node repeats the reads.
        let is_revoked = is_plain
            && !session.records_outcomes()
            && !session.awaits_job()
            && self.requests.batch[..ran + long].iter().all(reads)
            && self.replies.output.revoke(end);
        if is_revoked {
            self.session.abandon_long_call();
        }
        is_revoked
    }

    /// Updates the client's `BLOCKED` flag: set while its command is blocked on the primary or on this node.
    pub(super) fn show_blocked(&self) {
        let Some(forwarder) = &self.forwarder else { return };
        let blocked =
            self.session.is_parked() || self.session.awaits_notification() || forwarder.is_blocked();
        if self.client.has(flag::BLOCKED) != blocked {
            self.client.set(flag::BLOCKED, blocked);
        }
    }

    /// True if a client of another node is blocked here and that node has sent more input.
    pub(super) fn may_be_unblocked(&self) -> bool {
        self.state.forwarding.is_forwarded && self.client.has(flag::BLOCKED) && !self.requests.is_empty()
    }

    /// Takes the forwarding node's unblock request out of the input behind a parked call and acts on it. True if there
    /// was one.
    pub(super) fn take_unblock(&mut self) -> bool {
        let renames = self.state.shared.renamed.as_ref();
        let words = [false, true].map(|with_error| unblock_request(with_error, renames));
        let found = self.requests.take_out(&words, &self.limits());
        if let Some(form) = found {
            self.unblock(form == 1);
        }
        found.is_some()
    }

    /// Forwards a blocked command to the primary once this node no longer serves its keys. A client whose commands are not
    /// forwarded gets an error instead.
    pub(super) fn move_parked(&mut self) {
        if !self.session.is_parked() {
            return;
        }
        // Clients of a cluster that are not forwarded are told where their keys have gone (`follow_slot`).
        if self.state.shared.serves() && !(self.is_forwarding() && self.session.lost_slot().is_some()) {
            return;
        }
        let slot = self.session.parked_slot().filter(|_| self.state.shared.slots.is_some());
        let Some(ha) = &self.state.shared.ha else { return };
        if !matches!(ha.view().route_of(slot), Route::To(_)) {
            return;
        }
        let deadline = self.session.parked_deadline();
        let Some(words) = self.session.take_parked() else { return };
        let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        // Another node could not check the term.
        let is_bound = self.client.is_bound_to_term();
        if is_bound || !self.state.forwarding.forwards(&self.client, &self.worker.local.borrow().values) {
            let error = if is_bound && !self.state.shared.serves() {
                TERM_ENDED.to_owned()
            } else {
                self.state.forwarding.demoted(&mut self.session).to_string()
            };
            if !self.session.reply_mode().step() {
                Reply::new(&mut self.replies.output.buffer, false).error(&error);
            }
        } else if self.begin_forwarding()
            && let Some(forwarder) = &mut self.forwarder
        {
            forwarder.send_parked(&words, slot, &self.session);
            deadline.into_iter().for_each(|at| forwarder.keep_deadline(at, &self.session));
        }
    }
}
