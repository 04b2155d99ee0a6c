//! The part of a session whose commands come from a stream: an append-only file, or a primary.

use crate::monitoring::slowlog::without_secrets;
use redoubt_commands::{Args, Context, table};
use std::collections::BTreeSet;

/// Part of the answer to a command about a database that is not there.
const OUT_OF_RANGE: &str = "DB index is out of range";
/// Most bytes of a command that are shown.
const SHOWN_BYTES: usize = 256;

/// Most names of commands that are remembered as passed over.
const PASSED_NAMED: usize = 100;

/// The source of a command stream: a file that is being loaded, or the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// From a file, before the server serves its data. What they do is not counted as this server's doing, and a command
    /// that cannot be run at all ends it.
    Loading,
    /// From the primary of this replica. What a command answers with an error is reported, and the stream goes on.
    Primary,
}

/// A command from the replication stream or the AOF that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The call, cut where it is long.
    pub command: String,
    /// The error.
    pub text: String,
    /// The command did not run, or what follows depends on it.
    pub refused: bool,
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "'{}' was answered with '{}'", self.command, self.text)
    }
}

/// A hook that a session calls as it applies each request of a command stream, while the request's partitions are
/// locked, so that the applied bytes can be passed on.
pub trait StreamProgress {
    /// Reports that the stream has been applied up to the end of the running request. Returns the end of the log, if
    /// that has moved.
    fn applied(&mut self, db: usize) -> Option<u64>;
    /// Reports that the running request has finished.
    fn done(&mut self);
}

/// The origin, error policy and recorded errors of a session that applies an append-only file or a primary's stream.
pub(crate) struct CommandStream {
    pub(crate) origin: Origin,
    /// The stream ends if a command cannot be run.
    pub(crate) is_strict: bool,
    /// The stream also ends at any other error.
    pub(crate) is_exact: bool,
    /// Names of commands that are not known and were passed over; none if such a command is an error.
    pub(crate) passed: Option<BTreeSet<String>>,
    /// The first error since the last look.
    pub(crate) fault: Option<Fault>,
    /// Errors that its commands were answered with.
    pub(crate) faults: u64,
    /// Called again and again while a command waits for partitions. None is held then.
    pub(crate) on_wait: Option<Box<dyn Fn() + Send + Sync>>,
}

impl CommandStream {
    pub(super) fn new(origin: Origin) -> CommandStream {
        CommandStream {
            origin,
            is_strict: false,
            is_exact: false,
            passed: None,
            fault: None,
            faults: 0,
            on_wait: None,
        }
    }

    /// Returns true if an unknown command of the stream is skipped (`load-skip-unknown`).
    #[cold]
    pub(super) fn passes(&mut self, args: &Args<'_>) -> bool {
        let Some(passed) = &mut self.passed else { return false };
        let name = args.get(0).escape_ascii().to_string().to_uppercase();
        if passed.len() < PASSED_NAMED && passed.insert(name.clone()) {
            tracing::warn!(
                "{name} is passed over: this server does not know such commands (load-skip-unknown)"
            );
        }
        true
    }

    /// Logs the error that a command of the stream was answered with, since nobody reads the answer. Returns whether the
    /// stream ends.
    #[cold]
    pub(super) fn note_fault(&mut self, args: &Args<'_>, text: &str, refused: bool) -> bool {
        let mut fault = Fault { command: shown(args), text: text.to_owned(), refused };
        let loading = self.origin == Origin::Loading;
        if loading {
            tracing::error!("an error in the file that is loaded: {fault}");
        } else {
            tracing::error!(
                "an error in the primary's stream, the data may differ from the primary's: {fault}"
            );
        }
        self.faults += 1;
        // What other databases hold is not put into those that are there.
        let lacks_database = text.contains(OUT_OF_RANGE);
        let ends = (loading && refused) || (self.is_strict && (refused || lacks_database || self.is_exact));
        fault.refused |= ends;
        if ends || self.fault.is_none() {
            self.fault = Some(fault);
        }
        ends
    }
}

/// Formats a call for the server log: escaped, shortened and without passwords.
fn shown(args: &Args<'_>) -> String {
    let name = table::lookup(args.get(0)).map_or("", |command| command.full_name);
    let mut line = String::new();
    for word in without_secrets(name, args.words()) {
        if line.len() + word.len() > SHOWN_BYTES {
            line += " ...";
            break;
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line += &word.escape_ascii().to_string();
    }
    line
}

/// Reports an applied request to `source`, and records the new end of the log in its partitions, which are still held.
#[cold]
pub(super) fn hand_on(source: &mut dyn StreamProgress, db: usize, ctx: &mut Context<'_>) {
    if let Some(end) = source.applied(db) {
        ctx.txn.set_log_offset(end);
    }
}
