//! A connection whose client is carried to the primary: what its task does beside its own work.
//!
//! Commands that need the primary go there, as many as come. Any other runs here when nothing is under way any more, so
//! that replies keep their order and the state of the connection has one owner: the session.

use super::ClientConnection;
use super::placed::TargetShard;
use super::reading::ParsedRequest;
use redoubt_clock::unix_ms;
use redoubt_commands::operation::{ConnectionOp, EngineOp, ServerOp};
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_config::Routing;
use redoubt_deployment::down;
use redoubt_deployment::forward::{
    Forwarder, ReceiveStatus, RelayAction, RequestTraits, UpstreamEvent, bound_in, carries_freely,
    concerns_data, exec_request, is_about_login, may_share, only_reads, traits_of, unblock_request,
};
use redoubt_deployment::ha::Route;
use redoubt_engine::client::flag;
use redoubt_engine::local::BATCH;
use redoubt_engine::session::{Flow, ReplyMode};
use redoubt_resp::Reply;
use smallvec::SmallVec;
use std::future::poll_fn;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use tokio::time::Instant;

/// Bytes of requests under way beyond which no more are taken over.
const UNDER_WAY_BYTES_MAX: usize = 1024 * 1024;

/// The answer to EXEC where the queue holds what only the client's own node can run.
const BOUND: &str = "EXECABORT Transaction discarded because of: cannot be carried to the primary: ";

impl ClientConnection {
    /// Starts forwarding this client's requests to other nodes. Returns false if forwarding is not available.
    pub(super) fn enter_relay(&mut self) -> bool {
        if self.relay.is_none() {
            // In a cluster, other keys may still be served here.
            if self.session.has_watches() && self.state.shared.slots.is_none() {
                self.session.lose_watches();
            }
            self.relay = Forwarder::new(&self.state.shared);
        }
        self.relay.is_some()
    }

    pub(super) fn serves(&self) -> bool {
        self.state.shared.ha.as_ref().is_some_and(|ha| ha.gate.is_serving())
    }

    /// True if a call for another node is forwarded instead of redirected.
    pub(super) fn is_carried(&self) -> bool {
        self.state.forwarding.relays || self.worker.local.borrow().values.ha.route == Routing::Forward
    }

    /// True if this node itself serves the pending requests.
    fn is_home(&self) -> bool {
        self.serves() && self.relay.as_ref().is_none_or(|relay| relay.is_home())
    }

    /// True if so many bytes are unanswered that forwarding pauses.
    pub(super) fn is_choked(&self) -> bool {
        self.relay.as_ref().is_some_and(|relay| relay.machine.unanswered() >= UNDER_WAY_BYTES_MAX)
    }

    /// True if requests that the client sent before closing its side have yet to be forwarded.
    pub(super) fn has_rest(&self) -> bool {
        let waits = |relay: &Forwarder| !relay.machine.is_idle() && !relay.machine.may_block();
        !self.requests.is_empty() && self.relay.as_deref().is_some_and(waits)
    }

    /// Notes that the client has closed its side. Returns true if requests are still to run, or replies to be sent. A
    /// blocking command is not waited for, since the element it got would be lost.
    pub(super) fn drains(&mut self) -> bool {
        self.draining = true;
        let relay = self.relay.as_ref().filter(|relay| !relay.machine.is_idle());
        let has_replies = self.replies.output.pending() > 0 && !self.session.is_restricted();
        let is_blocked = relay.map(|relay| relay.machine.may_block()).or_else(|| self.session.is_blocked());
        is_blocked.map_or(has_replies, |is_blocked| !is_blocked)
    }

    /// Connects, disconnects or fails requests as the state of the deployment requires. False if the connection must
    /// end.
    pub(super) fn steer(&mut self) -> bool {
        let is_held_up = self.is_held_up();
        loop {
            let (serving, is_home) = (self.serves(), self.is_home());
            let Some(relay) = &mut self.relay else { return true };
            relay.note_held_up(is_held_up);
            if relay.is_settled(is_home) {
                return true;
            }
            let now = Instant::now();
            match relay.next_action(serving, now) {
                RelayAction::Keep => {
                    relay.adjust(&self.session);
                    if !relay.is_moving() {
                        return true;
                    }
                }
                RelayAction::Disconnect => {
                    if !self.leave_upstream() {
                        return false;
                    }
                }
                RelayAction::Connect(endpoint) => {
                    relay.connect(
                        endpoint,
                        now,
                        &self.session,
                        &mut self.worker.shared_connections.borrow_mut(),
                    );
                }
                RelayAction::Fail(why) => self.fail(why),
                RelayAction::ExecuteLocally => self.go_home(),
            }
        }
    }

    /// Answers all that waits with an error.
    fn fail(&mut self, why: &str) {
        let Some(relay) = &mut self.relay else { return };
        let text = relay.explain(down(why)).to_string();
        relay.figures().failed.fetch_add(1, Relaxed);
        let (machine, output) = relay.answering(&mut self.replies.output);
        machine.fail(&text, output);
        self.end_special(false);
    }

    /// Closes the forwarding connection to the primary, and answers requests whose outcome is unknown with an error. Returns
    /// false if the client's connection must end too.
    fn leave_upstream(&mut self) -> bool {
        let Some(relay) = &mut self.relay else { return true };
        let (machine, output) = relay.answering(&mut self.replies.output);
        let Some(unknown) = machine.lost(output) else { return false };
        relay.figures().unknown.fetch_add(unknown as u64, Relaxed);
        relay.hang_up();
        self.forget_watches();
        true
    }

    /// Drops the watches on the node that was left, and aborts a pending transaction that relied on them.
    fn forget_watches(&mut self) {
        let watched = self.session.watches_elsewhere();
        self.session.lose_watches();
        let Some(relay) = &mut self.relay else { return };
        let runs = relay.special.as_ref().is_some_and(|special| special.transaction.is_some());
        if watched && runs && !relay.machine.is_idle() {
            let muted = relay.special.as_ref().is_some_and(|special| special.muted);
            relay.machine.take_back(&mut self.replies.output);
            if !muted {
                Reply::new(&mut self.replies.output.buffer, self.session.resp3()).null_array();
            }
        }
        if relay.machine.is_idle() {
            self.end_special(false);
        }
    }

    /// Stops forwarding because this node is the primary, and puts the unanswered requests back into the input to run here.
    fn go_home(&mut self) {
        let Some(mut relay) = self.relay.take() else { return };
        self.client.set(flag::BLOCKED, false);
        let mut requests = relay.machine.take_back(&mut self.replies.output);
        if let Some(special) = relay.special.take().filter(|_| !requests.is_empty()) {
            if let Some(multi) = special.transaction {
                self.session.put_multi(multi);
                requests = exec_request(self.state.shared.renamed.as_ref());
            }
            if special.muted {
                let mode = self.session.reply_mode();
                if !mode.mutes() {
                    *mode = ReplyMode::SkipNext;
                }
            }
        }
        self.session.lose_watches();
        self.requests.put_first(requests);
    }

    /// Completes the exclusive request after its reply. `succeeded`: it was a transaction that ran.
    fn end_special(&mut self, succeeded: bool) {
        let Some(relay) = &mut self.relay else { return };
        let Some(special) = relay.special.take() else { return };
        if let Some(split) = special.split {
            return self.go_on_with(split, special.muted);
        }
        self.session.answered_elsewhere();
        if special.watches {
            relay.note_watch();
        }
        if let Some(multi) = special.transaction {
            let db = multi.selects().filter(|_| succeeded);
            relay.note_transaction(db);
            self.session.unwatch_all();
            if let Some(db) = db {
                self.session.select(db);
            }
        }
    }

    /// Handles an event of the connection to the primary. False if the client must be disconnected.
    pub(super) fn on_upstream(&mut self, happened: UpstreamEvent) -> bool {
        let Some(relay) = &mut self.relay else { return true };
        match happened {
            UpstreamEvent::Wrote => true,
            UpstreamEvent::Connected => {
                relay.greet(&self.session);
                true
            }
            UpstreamEvent::Lost => {
                relay.rest(Instant::now());
                self.leave_upstream()
            }
            UpstreamEvent::Refused => {
                relay.rest(Instant::now());
                relay.note_refused_login();
                self.leave_upstream()
            }
            UpstreamEvent::Read => {
                let goes_on = self.take_replies();
                // Before the reply is written: who has it may be unblocked no more.
                self.show_blocked();
                goes_on
            }
        }
    }

    fn take_replies(&mut self) -> bool {
        let Some(relay) = &mut self.relay else { return true };
        let mut replies = std::mem::take(&mut relay.replies);
        let (machine, output) = relay.answering(&mut self.replies.output);
        let before = output.pending();
        let received = machine.received(&mut replies, output);
        let is_more = output.pending() != before;
        relay.replies = replies;
        if is_more {
            relay.note_progress();
        }
        match received {
            ReceiveStatus::Fine => {}
            ReceiveStatus::NotPrimary => {
                relay.note_refusal(Instant::now());
                relay.rest(Instant::now());
                relay.machine.refused();
                relay.hang_up();
                self.forget_watches();
                return true;
            }
            ReceiveStatus::Refused(why) => {
                tracing::debug!("the primary does not serve a relay: {why}");
                let is_login = is_about_login(&why);
                return self.on_upstream(if is_login { UpstreamEvent::Refused } else { UpstreamEvent::Lost });
            }
            ReceiveStatus::Broken => return self.leave_upstream(),
        }
        if relay.special.is_some() && relay.machine.is_idle() {
            let succeeded = relay.machine.has_succeeded();
            self.end_special(succeeded);
        }
        !self.session.listens() || self.read_inbox()
    }

    /// One attempt to write to the primary; what does not fit stays for `poll_event`.
    pub(super) async fn push_upstream(&mut self) -> bool {
        let happened = poll_fn(|cx| match &mut self.relay {
            Some(relay) => Poll::Ready(relay.poll_write(cx)),
            None => Poll::Ready(Poll::Pending),
        });
        match happened.await {
            Poll::Ready(UpstreamEvent::Lost) => self.on_upstream(UpstreamEvent::Lost) && self.steer(),
            _ => !self.relay.as_ref().is_some_and(|relay| relay.is_moving()) || self.steer(),
        }
    }

    /// Parses what has been read and sends it on its way, or runs it here. False when nothing more can be done now.
    pub(super) fn relay_batch(&mut self) -> bool {
        let Some(relay) = &self.relay else { return true };
        let idle = relay.machine.is_idle();
        let full = relay.special.is_some() || relay.machine.unanswered() >= UNDER_WAY_BYTES_MAX;
        if full || (!idle && (self.is_home() || self.requests.is_quoted_line())) {
            return false;
        }
        let as_it_came = self.requests.copy_of_quoted();
        let failed = self.requests.parse(&self.limits()).err();
        let (run, shares, aim) = self.plain_run();
        if !run.is_empty() {
            if let Some(relay) = self.relay.as_mut().filter(|_| idle) {
                relay.aim(aim.slot);
            }
            self.carry_run(&run, shares);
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
        self.run_special(as_it_came)
    }

    /// The requests at the front of the batch that go to the primary as they are, and whether they may go there on a
    /// connection that others share. In a cluster they are all for one shard.
    fn plain_run(&self) -> (SmallVec<[(usize, RequestTraits); BATCH]>, bool, TargetShard) {
        let mut run = SmallVec::new();
        let mut shares = true;
        let mut aim = self.aim();
        let routing = self.worker.local.borrow().values.ha.route;
        // A call whose job has run on another thread comes for its reply, also if its slot has moved since.
        if self.session.awaits_job()
            || !carries_freely(&self.state.shared, &self.state.forwarding, &self.session, routing)
        {
            return (run, shares, aim);
        }
        let is_under_way = self.relay.as_ref().is_some_and(|relay| !relay.machine.is_idle());
        let mut at = 0;
        for request in &self.requests.batch {
            // Inline requests go as the words they are made of.
            if self.requests.input[at] != b'*' {
                break;
            }
            let Some(command) = self.command_of(*request) else { break };
            let goes_between = is_same_everywhere(command) && (is_under_way || !run.is_empty());
            let traits = match plain_nature(command) {
                Some(traits) if self.state.shared.slots.is_none() => traits,
                Some(traits) => match self.slot_along(&mut aim, command, *request) {
                    None => break,
                    slot => RequestTraits { slot, ..traits },
                },
                // Otherwise it would wait until everything before it is answered.
                None if goes_between => RequestTraits { reads: true, ..RequestTraits::default() },
                _ => break,
            };
            shares &= may_share(command);
            run.push((request.end - at, traits));
            at = request.end;
        }
        (run, shares, aim)
    }

    fn command_of(&self, request: ParsedRequest) -> Option<&'static Command> {
        let mut words = self.requests.words_of(request);
        let command = self.session.lookup(words.next()?)?;
        if command.subcommands.is_empty() { Some(command) } else { command.subcommand(words.next()?) }
    }

    fn carry_run(&mut self, run: &[(usize, RequestTraits)], shares: bool) {
        let last = self.requests.batch[run.len() - 1];
        let all = run.len() == self.requests.batch.len();
        if let Some(command) = self.command_of(last) {
            self.client.last_command.store(command.id + 1, Relaxed);
        }
        let Some(relay) = &mut self.relay else { return };
        if !shares {
            relay.keep_apart();
        }
        relay.machine.carry_run(&mut self.requests.input, run);
        self.requests.taken(last.end, all);
        self.note_carried(run.len());
    }

    pub(super) fn note_carried(&self, count: usize) {
        self.state.shared.forward.commands.fetch_add(count as u64, Relaxed);
        self.client.active_ms.store(unix_ms(), Relaxed);
        self.client.commands.store(self.client.commands.load(Relaxed) + count as u64, Relaxed);
    }

    /// Passes the first request alone to the session, and forwards it if it belongs to another node. No request may be in
    /// flight. Returns false if the request has to wait or the connection is closing.
    fn run_special(&mut self, as_it_came: Option<Vec<u8>>) -> bool {
        self.requests.batch.truncate(1);
        let request = self.requests.batch[0];
        let (ran, flow) = self.execute();
        if flow == Flow::Elsewhere {
            self.carry_special(request);
        } else if ran == 0 {
            if let Some(input) = as_it_came {
                self.requests.input = input;
            }
            self.requests.rewind();
            return false;
        }
        if let Some(relay) = &mut self.relay {
            relay.changed = true;
        }
        self.discard(request.end, false);
        !self.closing && flow != Flow::Wait
    }

    /// Revokes the replies of the batch's first `ran` requests, which begin at `end`, if these only read, so that they can
    /// run again on another node. Returns true if it did. Used when this node was fenced or lost its lease while they ran.
    pub(super) fn takes_back(&mut self, ran: usize, end: u64) -> bool {
        let reads = |request: &ParsedRequest| {
            self.command_of(*request)
                .is_some_and(|command| only_reads(command) && !command.spec.flags.has(Flags::BLOCKING))
        };
        let session = &self.session;
        let is_plain = session.multi().is_none() && !session.listens() && !session.mutes();
        // A call on its way to the pool is taken back too, or the first request would get its reply.
        let long = usize::from(session.long_call().is_some());
        let is_revoked = is_plain
            && !session.awaits_job()
            && self.requests.batch[..ran + long].iter().all(reads)
            && self.replies.output.revoke(end);
        if is_revoked {
            self.session.abandon_long_call();
        }
        is_revoked
    }

    /// Sends the first request of the batch on its way; no other goes before it is answered.
    fn carry_special(&mut self, request: ParsedRequest) {
        let Some(command) = self.command_of(request) else { return };
        let muted = self.session.reply_mode().step();
        let Ok((slot, script)) = self.place_of(command, request) else {
            return self.carry_apart(command, request, muted);
        };
        let Some(relay) = &mut self.relay else { return };
        let mut words: SmallVec<[&[u8]; 8]> = self.requests.words_of(request).collect();
        if let Some((name, script)) = &script {
            let renamed = self.state.shared.renamed.as_ref().and_then(|renamed| renamed.name_of(name));
            words[0] = renamed.unwrap_or(name);
            words[1] = &script.body;
        }
        let traits = RequestTraits { muted, ..traits_of(command) };
        let is_transaction = matches!(command.spec.run, Run::Engine(EngineOp::Exec));
        relay.aim(slot.or(self.state.forwarding.watched.filter(|_| is_transaction)));
        self.client.last_command.store(command.id + 1, Relaxed);
        match command.spec.run {
            Run::Engine(EngineOp::Exec) => {
                let Some(multi) = self.session.take_multi() else { return };
                let is_placed = self.state.shared.slots.is_some();
                let is_watched = !is_placed || !self.session.watches_elsewhere() || relay.watches();
                if self.session.has_watches() || !is_watched {
                    // What was watched here, or on a connection that is gone, cannot be compared there.
                    self.session.unwatch_all();
                    if !muted {
                        Reply::new(&mut self.replies.output.buffer, self.session.resp3()).null_array();
                    }
                    return;
                }
                if let Some(name) = bound_in(&multi) {
                    self.session.unwatch_all();
                    if !muted {
                        Reply::new(&mut self.replies.output.buffer, false).error(&format!("{BOUND}{name}"));
                    }
                    return;
                }
                relay.carry_transaction(multi, RequestTraits { reads: false, blocks: false, ..traits });
            }
            run => {
                if matches!(run, Run::Engine(EngineOp::Watch)) {
                    self.session.watch_elsewhere();
                    self.state.forwarding.watched = slot;
                }
                relay.carry_special(&words, traits);
                if let Some(special) = relay.special.as_mut() {
                    special.watches = matches!(run, Run::Engine(EngineOp::Watch));
                }
            }
        }
        self.note_carried(1);
    }

    /// Updates the client's `BLOCKED` flag: set while its command is blocked on the primary or on this node.
    pub(super) fn show_blocked(&self) {
        let Some(relay) = &self.relay else { return };
        let here = self.session.is_parked() || self.session.waits_for_word();
        let blocked = here || relay.machine.is_blocked();
        if self.client.has(flag::BLOCKED) != blocked {
            self.client.set(flag::BLOCKED, blocked);
        }
    }

    /// True if a client relayed by another node is blocked here and that node has sent more input.
    pub(super) fn is_blocked_relay(&self) -> bool {
        self.state.forwarding.relays && self.client.has(flag::BLOCKED) && !self.requests.is_empty()
    }

    /// Takes the relaying node's unblock request out of the input behind a parked call and acts on it. True if there
    /// was one.
    pub(super) fn take_unblock(&mut self) -> bool {
        let renames = self.state.shared.renamed.as_ref();
        let forms = [(false, 0), (true, 0), (false, 1), (true, 1)];
        let words = forms.map(|(with_error, protocol)| unblock_request(with_error, renames, protocol));
        let found = self.requests.take_out(&words, &self.limits());
        if let Some(form) = found {
            self.unblock(forms[form].0);
        }
        found.is_some()
    }

    /// Forwards a blocked command to the primary once this node no longer serves its keys. A client whose commands are not
    /// forwarded gets an error instead.
    pub(super) fn move_parked(&mut self) {
        if !self.session.is_parked() {
            return;
        }
        // Clients of a cluster that are not carried are told where their keys have gone (`follow_slot`).
        if self.serves() && !(self.is_carried() && self.session.lost_slot().is_some()) {
            return;
        }
        let slot = self.session.parked_slot().filter(|_| self.state.shared.slots.is_some());
        let Some(ha) = &self.state.shared.ha else { return };
        if !matches!(ha.view().route_of(slot), Route::To(_)) {
            return;
        }
        let Some(words) = self.session.take_parked() else { return };
        let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        if self.state.forwarding.relays || !self.is_carried() {
            let error = self.state.forwarding.demoted(&mut self.session).to_string();
            Reply::new(&mut self.replies.output.buffer, false).error(&error);
        } else if self.enter_relay()
            && let Some(relay) = &mut self.relay
        {
            relay.aim(slot);
            relay.carry_special(&words, RequestTraits { blocks: true, ..RequestTraits::default() });
            self.note_carried(1);
        }
    }
}

/// True if every node gives the same reply to a command, whatever its state is.
fn is_same_everywhere(command: &Command) -> bool {
    matches!(command.spec.run, Run::Server(ServerOp::Connection(ConnectionOp::Ping | ConnectionOp::Echo)))
}

/// Returns the traits of a data command that can be forwarded without further checks. `None` for other commands, and for
/// WATCH, which changes the connection's state.
fn plain_nature(command: &'static Command) -> Option<RequestTraits> {
    let is_watch = matches!(command.spec.run, Run::Engine(EngineOp::Watch));
    (!is_watch && concerns_data(command)).then(|| traits_of(command))
}
