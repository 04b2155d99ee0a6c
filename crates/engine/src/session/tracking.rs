//! A session's CLIENT TRACKING state. <https://redis.io/docs/latest/commands/client-tracking/>

use super::{RunStatus, Session};
use crate::client::flag;
use crate::pubsub::{Delivery, Tracker};
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::{ClientOp, EngineOp, ServerOp};
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Mode of CLIENT TRACKING: selects the keys for which the client gets invalidations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrackingMode {
    /// All that it reads.
    Read,
    /// Those that it reads after CLIENT CACHING YES.
    OptIn,
    /// Those that it reads, but after CLIENT CACHING NO.
    OptOut,
    /// All that begin with a prefix.
    Broadcast,
}

/// A client's CLIENT TRACKING options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrackingState {
    /// Selects the keys that are tracked.
    pub wanted: TrackingMode,
    /// Not of its own changes.
    pub no_loop: bool,
    /// Id of the client that gets the invalidation messages instead; 0: none.
    pub redirect: u64,
    /// In broadcast mode.
    pub prefixes: Vec<Vec<u8>>,
    /// CLIENT CACHING was said, and holds for the next command or transaction.
    pub is_told: bool,
}

/// Keys of a forwarded read, kept for client-side cache tracking until the reply arrives.
pub(super) struct ForwardedRead {
    keys: Vec<Box<[u8]>>,
    /// Number of invalidation messages sent to the client before the read.
    told: usize,
}

impl Session {
    /// Returns the tracking options, if tracking is on.
    pub fn tracking(&self) -> Option<&TrackingState> {
        self.tracking.as_deref()
    }

    /// Turns tracking on with these options, or off.
    pub fn track(&mut self, wanted: Option<TrackingState>) {
        let id = self.client.id;
        self.core.tracking.leave(id);
        if let Some(state) = &wanted {
            let tracker = Tracker {
                client: Arc::clone(&self.client),
                redirect: state.redirect,
                no_loop: state.no_loop,
                told: Arc::default(),
            };
            self.core.tracking.enter(tracker, &state.prefixes);
        }
        self.client.set(flag::BROKEN_REDIRECT, false);
        self.client.set(flag::TRACKING, wanted.is_some());
        let broadcasts = wanted.as_ref().is_some_and(|state| state.wanted == TrackingMode::Broadcast);
        self.client.set(flag::BROADCAST, broadcasts);
        let redirect = wanted.as_ref().map_or(-1, |state| state.redirect as i64);
        self.client.redirect.store(redirect, Relaxed);
        self.tracking = wanted.map(Box::new);
        self.core.tracking.settle(&self.core.keyspace);
        self.settle_subscriptions();
    }

    /// Records CLIENT CACHING YES or NO, which decides if the keys that the next command reads are tracked.
    ///
    /// # Errors
    /// When that is not for the client to say.
    pub fn tell_caching(&mut self, yes: bool) -> Result<(), CommandError> {
        const NOT_TRACKING: CommandError = CommandError::text(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
        const NOT_IN: CommandError = CommandError::text(
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        );
        const NOT_OUT: CommandError = CommandError::text(
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        );
        let state = self.tracking.as_mut().ok_or(NOT_TRACKING)?;
        match (yes, state.wanted) {
            (true, TrackingMode::OptIn) | (false, TrackingMode::OptOut) => state.is_told = true,
            (true, _) => return Err(NOT_IN),
            (false, _) => return Err(NOT_OUT),
        }
        Ok(())
    }

    /// Updates CLIENT TRACKING after a request has finished or goes to another node, by recording the keys that it reads.
    #[cold]
    pub(super) fn note_request(
        &mut self,
        command: Option<&'static Command>,
        args: &Args<'_>,
        status: RunStatus,
    ) {
        let Some(command) = command else { return };
        let command = match args.words().get(1) {
            Some(name) if !command.subcommands.is_empty() => command.subcommand(name),
            _ => Some(command),
        };
        let Some(command) = command.filter(|_| status != RunStatus::NotYet) else { return };
        let elsewhere = status == RunStatus::Elsewhere;
        if elsewhere {
            let told = self.core.tracking.told(self.client.id);
            self.read_elsewhere = Some(Box::new(ForwardedRead { keys: Vec::new(), told }));
        }
        if self.multi().is_none() {
            self.note_reads(command, args, elsewhere);
        } else if elsewhere && let Some(multi) = self.take_multi() {
            for queued in multi.queue() {
                self.note_reads(queued.command(), &Args::new(&queued.words()), true);
            }
            self.put_multi(multi);
        }
        let is_caching = matches!(command.spec.run, Run::Server(ServerOp::Client(ClientOp::Caching)));
        if self.multi().is_none()
            && !is_caching
            && let Some(state) = &mut self.tracking
        {
            state.is_told = false;
        }
    }

    /// Tracks the keys that a call reads, if the client's tracking mode asks for that. `elsewhere`: another node runs
    /// the call and has yet to answer.
    pub(super) fn note_reads(&mut self, command: &Command, args: &Args<'_>, elsewhere: bool) {
        let Some(state) = &self.tracking else { return };
        let is_wanted = match state.wanted {
            TrackingMode::Read => true,
            TrackingMode::OptIn => state.is_told,
            TrackingMode::OptOut => !state.is_told,
            TrackingMode::Broadcast => elsewhere,
        };
        // What a script reads there is not told here.
        let may_read = elsewhere && matches!(command.spec.run, Run::Engine(EngineOp::Script(_)));
        if !is_wanted || !(command.spec.flags.has(Flags::READONLY) || may_read) {
            return;
        }
        let mut keys = KeyList::new();
        if keys_of(command.spec, args, &mut keys).is_err() {
            return;
        }
        let (id, is_broadcast) = (self.client.id, state.wanted == TrackingMode::Broadcast);
        for key in keys.iter().map(|key| args.get(key.index)) {
            if !is_broadcast {
                self.core.tracking.remember(key, id, elsewhere);
            }
            if let Some(read) = self.read_elsewhere.as_mut().filter(|_| elsewhere) {
                read.keys.push(key.into());
            }
        }
    }

    /// Called when a forwarded read was answered. The replication stream may have overtaken the reply, so a client that
    /// got an invalidation meanwhile gets another.
    pub fn answered_elsewhere(&mut self) {
        let Some(read) = self.read_elsewhere.take() else { return };
        let (core, id) = (&self.core, self.client.id);
        if read.keys.is_empty() || core.tracking.told(id) == read.told {
            return;
        }
        let keys: Vec<&[u8]> = read.keys.iter().map(|key| &**key).collect();
        let mut delivery = Delivery::default();
        core.tracking.tell_again(&mut delivery, &core.clients, id, &keys);
        delivery.wake_all();
    }
}
