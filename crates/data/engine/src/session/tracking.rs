//! A session's CLIENT TRACKING state. <https://redis.io/docs/latest/commands/client-tracking/>

use super::{RunStatus, Session};
use crate::client::flag;
use crate::client::output::Output;
use crate::core::Core;
use crate::pubsub::{Delivery, Tracker};
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::{ClientOp, EngineOp, ServerOp};
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_resp::Reply;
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
#[derive(Clone)]
pub struct ForwardedRead {
    client: u64,
    keys: Vec<Box<[u8]>>,
    /// Number of invalidation messages sent to the client before the read.
    told: usize,
}

impl ForwardedRead {
    /// Tracks the keys of a call that goes to another node without passing the session, if the client's mode asks for that.
    pub fn begin(session: &Session, command: &Command, args: &Args<'_>) -> Option<ForwardedRead> {
        let (active, mut read) = (session.tracking.0.as_deref()?, None);
        track_reads(&session.core, (active.client, &active.options), (command, args), Some(&mut read));
        read
    }

    /// Notes the reply. The replication stream may have overtaken it, so a client that got an invalidation meanwhile gets another.
    pub fn end(self, core: &Core) {
        if core.tracking.told(self.client) != self.told {
            let keys: Vec<&[u8]> = self.keys.iter().map(|key| &**key).collect();
            let mut delivery = Delivery::default();
            core.tracking.tell_again(&mut delivery, &core.clients, self.client, Some(&keys));
            delivery.wake_all();
        }
    }
}

/// Tracks the keys that a call reads, if the client's tracking mode asks for that. They are added to `forwarded` if another node
/// runs the call.
fn track_reads(
    core: &Core,
    (client, options): (u64, &TrackingState),
    (command, args): (&Command, &Args<'_>),
    forwarded: Option<&mut Option<ForwardedRead>>,
) {
    let is_wanted = match options.wanted {
        TrackingMode::Read => true,
        TrackingMode::OptIn => options.is_told,
        TrackingMode::OptOut => !options.is_told,
        TrackingMode::Broadcast => forwarded.is_some(),
    };
    // The calls of a script count. Those that it makes on another node are not known here, so its keys stand for them.
    let reads = match command.spec.run {
        Run::Engine(EngineOp::Script(_)) => forwarded.is_some(),
        _ => command.spec.flags.has(Flags::READONLY),
    };
    let mut keys = KeyList::new();
    if !is_wanted || !reads || keys_of(command.spec, args, &mut keys).is_err() || keys.is_empty() {
        return;
    }
    let keys = || keys.iter().map(|key| args.get(key.index));
    if let Some(forwarded) = forwarded {
        let read = forwarded.get_or_insert_with(|| ForwardedRead {
            client,
            keys: Vec::new(),
            told: core.tracking.told(client),
        });
        read.keys.extend(keys().map(Box::from));
    }
    if options.wanted != TrackingMode::Broadcast {
        keys().for_each(|key| core.tracking.remember(key, client));
    }
}

/// The state of a client with CLIENT TRACKING on.
struct ActiveTracking {
    client: u64,
    options: TrackingState,
    forwarded: Option<ForwardedRead>,
}

/// A client's part of client-side caching: its options, and the keys of a read that another node has yet to answer.
#[derive(Default)]
pub struct ClientTracking(Option<Box<ActiveTracking>>);

impl ClientTracking {
    /// Returns the tracking options, if tracking is on.
    #[inline]
    pub fn options(&self) -> Option<&TrackingState> {
        self.0.as_ref().map(|active| &active.options)
    }

    /// True if the next call depends on CLIENT CACHING, or has been seen once and is yet to be forwarded.
    #[inline]
    pub(super) fn concerns_next_call(&self) -> bool {
        self.0.as_ref().is_some_and(|active| active.options.is_told || active.forwarded.is_some())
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
        let state = &mut self.0.as_mut().ok_or(NOT_TRACKING)?.options;
        match (yes, state.wanted) {
            (true, TrackingMode::OptIn) | (false, TrackingMode::OptOut) => state.is_told = true,
            (true, _) => return Err(NOT_IN),
            (false, _) => return Err(NOT_OUT),
        }
        Ok(())
    }

    /// Tracks the keys that a call reads. `is_forwarded`: another node runs the call and has yet to answer.
    pub(super) fn note_reads(&mut self, core: &Core, command: &Command, args: &Args<'_>, is_forwarded: bool) {
        if let Some(ActiveTracking { client, options, forwarded }) = self.0.as_deref_mut() {
            track_reads(core, (*client, options), (command, args), is_forwarded.then_some(forwarded));
        }
    }

    /// Notes that a forwarded call has come back unanswered. Its CLIENT CACHING YES holds again.
    pub fn note_return(&mut self) {
        if let Some(active) = &mut self.0 {
            active.options.is_told |=
                active.forwarded.take().is_some() && active.options.wanted == TrackingMode::OptIn;
        }
    }

    /// Notes that the forwarded call which the session has last seen was answered.
    pub fn note_answer(&mut self, core: &Core) {
        self.0
            .as_mut()
            .and_then(|active| active.forwarded.take())
            .into_iter()
            .for_each(|read| read.end(core));
    }
}

impl Session {
    /// Turns tracking on with these options, or off.
    pub fn track(&mut self, wanted: Option<TrackingState>) {
        if wanted.is_none() && self.tracking.0.is_none() {
            return;
        }
        let client = self.client.id;
        self.core.tracking.leave(client);
        let broadcasts = wanted.as_ref().is_some_and(|state| state.wanted == TrackingMode::Broadcast);
        self.client.set(flag::BROADCAST, broadcasts);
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
        let redirect = wanted.as_ref().map_or(-1, |state| state.redirect as i64);
        self.client.redirect.store(redirect, Relaxed);
        self.tracking.0 = wanted.map(|options| Box::new(ActiveTracking { client, options, forwarded: None }));
        self.core.tracking.settle(&self.core.keyspace);
        self.subscriber.settle(&self.client, self.resp3);
    }

    /// Invalidates all keys of a client that is being closed for a gap. It must keep nothing of its last replies.
    pub fn invalidate_if_closing(&self, output: &mut Output) {
        let Some(options) = self.tracking.options().filter(|_| self.client.inbox.is_sealed()) else { return };
        if options.redirect != 0 {
            let mut delivery = Delivery::default();
            self.core.tracking.tell_again(&mut delivery, &self.core.clients, self.client.id, None);
            delivery.wake_all();
        } else if self.resp3 {
            let mut push = Reply::new(&mut output.buffer, true);
            push.push(2);
            push.bulk(b"invalidate");
            push.null();
        }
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
        let (is_forwarded, multi) = (status == RunStatus::Forward, self.transaction.multi());
        match multi {
            None => self.tracking.note_reads(&self.core, command, args, is_forwarded),
            Some(multi) if is_forwarded => multi.queue().iter().for_each(|queued| {
                self.tracking.note_reads(&self.core, queued.command(), &Args::new(&queued.words()), true);
            }),
            Some(_) => return,
        }
        let is_caching = matches!(command.spec.run, Run::Server(ServerOp::Client(ClientOp::Caching)));
        if let Some(active) = self.tracking.0.as_mut().filter(|_| !is_caching) {
            active.options.is_told = false;
        }
    }
}
