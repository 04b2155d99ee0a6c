//! The orders and messages that other threads send to a connection.

use super::ClientConnection;
use crate::host::ClientState;
use redoubt_engine::admission::errors::{DEMOTED, UNBLOCKED, UNCONFIRMED};
use redoubt_engine::client::output::Output;
use redoubt_engine::client::{Mail, flag};
use redoubt_engine::session::StatsSlot;
use redoubt_replicator::WaitOutcome;
use redoubt_resp::Reply;

impl ClientConnection {
    /// Handles the messages in the mailbox. False if the connection must end at once.
    pub(super) fn read_mail(&mut self) -> bool {
        for mail in self.client.mailbox.take() {
            match mail {
                Mail::Kill => return false,
                Mail::Unblock { with_error } => self.unblock(with_error),
                Mail::Drain(limits) => self.limit_drain(limits),
                Mail::Demoted if self.session.is_parked() => {
                    self.session.demoted(&mut self.worker.local.borrow_mut(), &mut self.replies.output);
                    self.closing = true;
                }
                Mail::Demoted if self.session.awaits_notification() => {
                    self.look_at_wait(true, Some(&DEMOTED.to_string()));
                    self.closing = true;
                }
                Mail::Demoted => {}
                Mail::Shrink => self.shrink(),
                Mail::Unconfirmed => self.give_up_replies(),
                Mail::Rights if !self.session.may_go_on_listening() => return false,
                Mail::Rights => {}
                Mail::SlotsMoved if !self.state.shared.serves() => self.follow_slot(),
                // The keys of a parked call may have left and come back changed.
                Mail::SlotsMoved | Mail::Recheck => {
                    self.follow_slot();
                    let mut local = self.worker.local.borrow_mut();
                    if !self.session.recheck(&mut local, &mut self.replies.output) {
                        return false;
                    }
                }
            }
        }
        self.look_at_wait(false, None);
        self.session.look_again();
        self.move_parked();
        if self.session.records_outcomes() && self.session.is_waiting() {
            self.report_offset();
        }
        self.read_inbox()
    }

    /// Slots have gone to others: a parked call goes where its keys are, and channels are left.
    fn follow_slot(&mut self) {
        if self.session.subscriber().is_subscribed() && !self.client.has(flag::ONE_SERVER) {
            // What was published before comes first.
            self.read_inbox();
            let foreign = self.state.shared.keyspace.hidden();
            self.session.leave_slots(|slot| foreign.has(slot), &mut self.replies.output);
        }
        let Some(slot) = self.session.lost_slot() else { return };
        if self.is_forwarding() {
            // `move_parked` follows.
            return;
        }
        if let Some(node) = &self.state.shared.node
            && let Some(error) = redoubt_forwarding::moved(&node.forwarding, slot)
        {
            let mut local = self.worker.local.borrow_mut();
            self.session.redirect(&mut local, &error, &mut self.replies.output);
        }
    }

    /// Ends this client's blocked command or WAIT after CLIENT UNBLOCK: with the UNBLOCKED error if `with_error` is set, and
    /// as on a timeout otherwise.
    pub(super) fn unblock(&mut self, with_error: bool) {
        if let Some(forwarder) = &mut self.forwarder {
            forwarder.unblock(with_error);
        }
        self.session.unblock(&mut self.worker.local.borrow_mut(), with_error, &mut self.replies.output);
        self.look_at_wait(true, with_error.then_some(UNBLOCKED));
    }

    /// Ends a blocking call that was cancelled before it began to wait.
    #[cold]
    pub(super) fn unblock_cancelled(&mut self) {
        let end = self.replies.output.end();
        let waits = self.session.is_parked()
            || self.session.awaits_notification()
            || self.forwarder.as_ref().is_some_and(|forwarder| forwarder.is_blocked());
        if waits && self.cancelled_at.replace(end) != Some(end) {
            self.client.interrupt(Mail::Unblock { with_error: false });
        }
    }

    /// Ends the call of `pending_unblock` once it waits here, and forgets it once it has its reply.
    #[cold]
    pub(super) fn unblock_returned(&mut self) {
        self.pending_unblock.take_if(|(end, _)| *end != self.replies.output.end());
        if let Some((_, with_error)) = self.pending_unblock.take_if(|_| self.client.has(flag::BLOCKED)) {
            self.client.interrupt(Mail::Unblock { with_error });
        }
    }

    /// Answers a pending WAIT or WAITAOF if its condition is met, its time is over, or `give_up` is set.
    pub(super) fn look_at_wait(&mut self, give_up: bool, error: Option<&str>) {
        let ClientState { shared, replica, forwarding, .. } = &mut self.state;
        let position = self.replies.output.buffer.len();
        let outcome =
            replica.look_at_wait(shared, &mut self.session, &mut self.replies.output, give_up, error);
        self.session.note_late_reply(&self.replies.output.buffer[position..]);
        if outcome == WaitOutcome::Demoted {
            let error = forwarding.demoted(&mut self.session).to_string();
            Reply::new(&mut self.replies.output.buffer, self.session.resp3()).error(&error);
            self.closing |= shared.ha.is_none();
        }
        if outcome != WaitOutcome::Nothing && self.session.reply_mode().step() {
            self.replies.output.buffer.truncate(position);
        }
    }

    /// Marks the connection for closing if its next reply is still held for the replicas' confirmation. If no earlier reply
    /// is left to send, replaces the held replies with an error.
    fn give_up_replies(&mut self) {
        let released = self.state.shared.log.released();
        if self.replies.output.waits_for().is_none_or(|held| released.frees(held)) {
            return;
        }
        if self.replies.output.sendable(released).is_empty() {
            self.replies.output.discard();
            let mut reply = Reply::new(&mut self.replies.output.buffer, self.session.resp3());
            reply.error(&UNCONFIRMED.to_string());
        }
        self.closing = true;
    }

    /// Gives back what empty buffers take: a connection that was busy once would keep it for ever.
    fn shrink(&mut self) {
        self.requests.shrink();
        if self.replies.output.give_back() {
            self.worker.activity.gave_buffer_back();
            self.replies.gave_back = true;
        }
    }

    /// Moves the inbox to the output. False if the output limit was exceeded.
    pub(super) fn read_inbox(&mut self) -> bool {
        let waits = self.forwarder.as_ref().is_some_and(|it| it.is_within_reply() || it.delays_pushes());
        if !self.client.inbox.is_filled() || waits {
            return true;
        }
        if self.closing {
            // The last reply has been written: what comes now would only put the end off.
            self.client.inbox.take(&mut Output::default());
            return true;
        }
        let taken = self.client.inbox.take(&mut self.replies.output);
        if taken.served {
            let local = self.worker.local.borrow();
            let stats_slot = StatsSlot { worker: local.index, values: &local.values, clock: &local.clock };
            self.session.served(stats_slot);
        }
        if taken.overflown {
            self.state.shared.stats.output_buffer_limit(&self.client);
        }
        !taken.overflown
    }
}
