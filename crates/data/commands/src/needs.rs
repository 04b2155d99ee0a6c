//! Preconditions of calls. The server compares them with its state before it runs a call.

use crate::operation::{ConnectionOp, EngineOp, PubsubOp, ReplicationOp, ServerOp};
use crate::spec::{Categories, CommandSpec, Flags, Run, internal};
use bitflags::bitflags;

bitflags! {
    /// Bit set of what a call needs from the server, such as write access, free memory or loaded data. Admission checks it.
    ///
    /// The set of a command follows from its row in the command table. EXEC has the union of the sets of the queued
    /// commands, and a script the set that its flags declare.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Needs: u16 {
        /// Calls that change keys. A read-only replica refuses them.
        const WRITE = 1;
        /// Calls that read keys.
        const READ = 1 << 1;
        /// Calls that can append to the replication log, with or without a change of a key (PUBLISH). CLIENT PAUSE WRITE delays them.
        const LOG = 1 << 2;
        /// Calls that can use more memory. They fail while `maxmemory` is exceeded.
        const MEMORY = 1 << 3;
        /// Calls that fail on a replica without a connection to its primary, if `replica-serve-stale-data` is `no`.
        const FRESH = 1 << 4;
        /// Calls that fail while the data are being loaded.
        const LOADED = 1 << 5;
        /// Calls that only the primary can answer.
        const PRIMARY = 1 << 6;
        /// Health checks (PING). They fail while the disk refuses writes.
        const HEALTH = 1 << 7;
        /// Calls with an ordinary reply. A RESP2 client with subscriptions could mistake it for a message.
        const REPLY = 1 << 8;
        /// All calls.
        const ANY = 1 << 9;
        /// Calls that remove keys without naming them (FLUSHALL). They wait while imported slots change their owner.
        const FLUSH = 1 << 10;
    }
}

impl Needs {
    /// Calls on data. In a deployment it matters which node runs them.
    pub const DATA: Needs = Needs::PRIMARY.union(Needs::READ);

    /// Returns the preconditions of a command, derived from its row.
    pub(crate) fn of(spec: &CommandSpec) -> Needs {
        let flags = spec.flags;
        let is_for_primary = matches!(
            spec.run,
            Run::Engine(EngineOp::Watch)
                | Run::Server(ServerOp::Replication(
                    ReplicationOp::Replicaof | ReplicationOp::Wait | ReplicationOp::Waitaof
                ))
        );
        let is_script = spec.categories.has(Categories::SCRIPTING);
        let may_log = flags.any(Flags::WRITE.with(internal::MAY_REPLICATE));
        let is_for_sentinels = flags.has(internal::ONLY_SENTINEL);
        let runs_while_loading = flags.any(Flags::LOADING.with(internal::WHILE_LOADING));
        let only_reads = flags.has(Flags::READONLY);
        [
            (Needs::ANY, true),
            (Needs::WRITE, flags.has(Flags::WRITE)),
            (Needs::READ, only_reads),
            (Needs::LOG, may_log),
            (
                Needs::FLUSH,
                flags.has(Flags::WRITE) && spec.keys.is_empty() && spec.categories.has(Categories::KEYSPACE),
            ),
            (Needs::MEMORY, flags.has(Flags::DENYOOM)),
            (Needs::FRESH, !flags.has(Flags::STALE) && !is_for_sentinels),
            (Needs::LOADED, !runs_while_loading && !is_for_sentinels),
            (
                Needs::PRIMARY,
                is_for_primary || flags.has(Flags::WRITE) || (!only_reads && (may_log || is_script)),
            ),
            (Needs::HEALTH, matches!(spec.run, Run::Server(ServerOp::Connection(ConnectionOp::Ping)))),
            (Needs::REPLY, !suits_subscribers(spec.run)),
        ]
        .into_iter()
        .filter_map(|(need, applies)| applies.then_some(need))
        .collect()
    }

    /// Returns these preconditions adjusted by the flags that a script declares, which are more exact than the row of
    /// the command that runs the script.
    #[must_use]
    pub fn of_script(self, may_write: bool, allows_oom: bool, allows_stale: bool) -> Needs {
        let mut needs = self;
        needs.set(Needs::WRITE | Needs::LOG, may_write);
        needs.set(Needs::MEMORY, may_write && !allows_oom);
        needs.set(Needs::FRESH, !allows_stale);
        needs
    }
}

/// True if a RESP2 client with subscriptions may make the call.
fn suits_subscribers(run: Run) -> bool {
    use ConnectionOp::{Ping, Quit, Reset};
    use PubsubOp::{Psubscribe, Punsubscribe, Ssubscribe, Subscribe, Sunsubscribe, Unsubscribe};
    match run {
        Run::Server(ServerOp::Connection(Ping | Quit | Reset)) => true,
        Run::Server(ServerOp::Pubsub(op)) => {
            matches!(op, Psubscribe | Punsubscribe | Ssubscribe | Subscribe | Sunsubscribe | Unsubscribe)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Audience, table};

    fn of(name: &str) -> Needs {
        let command =
            table().seen_by(Audience::Deployment).lookup(name.as_bytes()).expect("it is in the table");
        command.needs
    }

    #[test]
    fn a_command_needs_what_its_row_says() {
        let data = Needs::FRESH | Needs::LOADED | Needs::REPLY | Needs::ANY;
        assert_eq!(of("get"), Needs::READ | data);
        assert_eq!(of("set"), Needs::WRITE | Needs::LOG | Needs::MEMORY | Needs::PRIMARY | data);
        assert_eq!(of("lpop"), of("set") - Needs::MEMORY);
        assert_eq!(of("pfcount"), Needs::READ | Needs::LOG | data);
        assert!(of("publish").contains(Needs::PRIMARY) && !of("publish").contains(Needs::WRITE));
        assert!(of("eval").contains(Needs::PRIMARY) && of("watch").contains(Needs::PRIMARY));
        assert!(!of("eval_ro").contains(Needs::PRIMARY) && of("eval_ro").contains(Needs::READ));
        assert!(of("ping").contains(Needs::HEALTH) && !of("ping").contains(Needs::REPLY));
        assert!(of("echo").contains(Needs::REPLY));
    }

    #[test]
    fn a_script_needs_what_its_flags_say() {
        let eval = of("eval");
        let all = Needs::WRITE | Needs::LOG | Needs::MEMORY | Needs::FRESH;
        assert_eq!(eval.of_script(true, false, false), eval | all);
        assert!(!eval.of_script(false, false, false).intersects(Needs::WRITE | Needs::LOG | Needs::MEMORY));
        assert!(!eval.of_script(true, true, true).intersects(Needs::MEMORY | Needs::FRESH));
        assert!(
            eval.of_script(false, false, true).contains(Needs::PRIMARY),
            "where it runs is another question"
        );
    }
}
