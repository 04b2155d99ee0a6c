//! The client's ACL user and permission checks. Checks are skipped for a user with all permissions, as the default user
//! initially is.

use super::Session;
use super::admit::controls_transaction;
use crate::client::flag;
use crate::pubsub::ChannelKind;
use redoubt_acl::{DEFAULT, Denial, DenialContext, User};
use redoubt_commands::operation::{EngineOp, ReplicationOp, ServerOp};
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError, Context};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A client's ACL user, cached since the last change of users.
#[derive(Clone, Default)]
pub struct Rights {
    /// None: the server itself, or the program that it is part of. It may do everything.
    user: Option<Arc<User>>,
    /// True if calls must be checked against the user's permissions.
    is_limited: bool,
    /// `Core::generation` at the time the user was looked up.
    generation: u64,
}

impl Rights {
    /// Returns the rights of a user.
    pub fn of(user: &Arc<User>) -> Rights {
        Rights { user: Some(Arc::clone(user)), is_limited: !user.may_do_all(), generation: 0 }
    }
}

impl Session {
    /// Returns the client's ACL user, or `None` if the client is exempt from ACL checks.
    pub fn user(&self) -> Option<&Arc<User>> {
        self.rights.user.as_ref()
    }

    /// Switches the client to this ACL user.
    pub fn become_user(&mut self, user: &Arc<User>) {
        self.rights = Rights::of(user);
        user.name().clone_into(&mut self.client.user.lock());
    }

    /// Exempts the client from ACL checks, whatever becomes of users, because it is another node of the deployment.
    pub fn become_node(&mut self) {
        self.rights = Rights::default();
        DEFAULT.clone_into(&mut self.client.user.lock());
    }

    /// Reloads the rights of the client's user if `generation` shows that users may have changed since the last time.
    #[inline]
    pub(super) fn follow_rights(&mut self, generation: u64) {
        if self.rights.generation != generation {
            self.look_up_rights(generation);
        }
    }

    /// True unless users may have changed since the session has last looked.
    #[inline]
    pub(super) fn has_current_rights(&self) -> bool {
        self.rights.generation == self.core.generation.load(Relaxed)
    }

    #[cold]
    fn look_up_rights(&mut self, generation: u64) {
        if let Some(user) = &self.rights.user {
            let users = self.core.acl.users();
            self.rights = match users.get(user.name()) {
                Some(user) => Rights::of(user),
                // The connection is about to be closed.
                None => Rights::of(&Arc::new(User::new(user.name(), false))),
            };
        }
        self.rights.generation = generation;
    }

    /// True if the user may still access all of the client's subscriptions.
    pub fn may_go_on_listening(&mut self) -> bool {
        self.look_up_rights(self.rights.generation);
        let Some(user) = &self.rights.user else { return true };
        [ChannelKind::Channel, ChannelKind::Pattern, ChannelKind::Shard].into_iter().all(|kind| {
            let names = self.subscriber.names(kind);
            names.iter().all(|name| user.may_listen(name, kind == ChannelKind::Pattern))
        })
    }

    /// Checks that the client's user may make this call.
    #[inline]
    pub(super) fn check_rights(
        &self,
        ctx: &mut Context<'_>,
        command: &Command,
        args: &Args<'_>,
    ) -> Result<(), Denial> {
        if self.rights.is_limited { self.check_limited(ctx, command, args) } else { Ok(()) }
    }

    fn check_limited(&self, ctx: &mut Context<'_>, command: &Command, args: &Args<'_>) -> Result<(), Denial> {
        let Some(user) = &self.rights.user else { return Ok(()) };
        if let Err(denial) = user.check(command, args, self.db_of_call(user)) {
            return if self.is_from_forwarder(command, args) { Ok(()) } else { Err(denial) };
        }
        if command.spec.flags.has(Flags::MOVABLEKEYS) {
            ctx.reads_all = user.may_read_all(command, args, self.db_of_call(user));
        }
        Ok(())
    }

    /// Returns the database to check a call's rights against: the selected one or, for a user limited to certain
    /// databases, that of the last SELECT queued in MULTI.
    #[inline]
    fn db_of_call(&self, user: &User) -> usize {
        match self.multi() {
            Some(multi) if user.binds_databases() => {
                multi.selects(self.core.keyspace.offered_databases()).unwrap_or(self.db())
            }
            _ => self.db(),
        }
    }

    /// True for a call on a forwarded session whose rights are not this node's to check. A command between nodes has those of its
    /// verb's row. A transaction was queued on the client's node, and EXEC checks each of its commands again.
    #[cold]
    fn is_from_forwarder(&self, command: &Command, args: &Args<'_>) -> bool {
        let is_queued = self.multi().is_some() && !controls_transaction(command);
        self.client.has(flag::FORWARDED)
            && match command.spec.run {
                Run::Server(ServerOp::Replication(ReplicationOp::Replconf)) => {
                    args.len() > 1 && args.is(1, "redoubt")
                }
                Run::Engine(EngineOp::Multi) => true,
                _ => is_queued,
            }
    }

    /// Records an ACL denial in the ACL log and returns the text of its error message.
    #[cold]
    pub(super) fn refused(
        &self,
        denial: Denial,
        context: DenialContext,
        command: &Command,
        args: &Args<'_>,
    ) -> String {
        let user = self.rights.user.as_ref().map_or(&b""[..], |user| user.name());
        let object = denial.object(command.full_name, args.words());
        self.core.acl.refused(&self.client, (denial.reason(), context), object, user);
        denial.text(user, command.full_name)
    }

    /// Records the ACL denial of a top-level or queued call, and returns its NOPERM error.
    #[cold]
    pub(super) fn refuse_call(&self, denial: Denial, command: &Command, args: &Args<'_>) -> CommandError {
        let context = if self.multi().is_some() { DenialContext::Multi } else { DenialContext::Toplevel };
        CommandError::owned(format!("NOPERM {}", self.refused(denial, context, command, args)))
    }

    /// True if the client's user may make a call that a script asks about.
    pub(super) fn may_call(&self, command: &Command, args: &Args<'_>) -> bool {
        self.rights.user.as_ref().is_none_or(|user| user.check(command, args, self.db()).is_ok())
    }
}
