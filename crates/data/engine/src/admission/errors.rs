//! Errors that commands are answered with before they run, or because of the state that the server is in. Clients look at their
//! first words, and some at the whole.

use redoubt_commands::CommandError;

/// The client has not authenticated.
pub const NOAUTH: CommandError = CommandError::text("NOAUTH Authentication required.");
/// `maxclients` is reached.
pub const TOO_MANY: CommandError = CommandError::text("ERR max number of clients reached");
/// `maxmemory` is exceeded.
pub const OOM: CommandError = CommandError::text("OOM command not allowed when used memory > 'maxmemory'.");
/// The data are not there yet.
pub const LOADING: CommandError = CommandError::text("LOADING Redis is loading the dataset in memory");
/// A write on a replica.
pub const READ_ONLY: CommandError =
    CommandError::text("READONLY You can't write against a read only replica.");
/// A write while there are too few copies.
pub const NO_REPLICAS: CommandError = CommandError::text("NOREPLICAS Not enough good replicas to write.");
/// Reply to a write that was executed, but that no replica has confirmed.
pub const UNCONFIRMED: CommandError = CommandError::text(
    "NOREPLICAS The replicas do not confirm what this server has executed: whether it stays is unknown",
);
/// A replica without its primary that must not answer with what it has.
pub const MASTERDOWN: CommandError =
    CommandError::text("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.");
/// A command that is not allowed inside MULTI.
pub const NO_MULTI: CommandError = CommandError::text("ERR Command not allowed inside a transaction");
/// Nobody leads the deployment.
pub const UNSERVED: CommandError =
    CommandError::text("CLUSTERDOWN This node does not serve: the deployment has no primary yet");
/// Keys of one call that are in several hash slots.
pub const CROSS_SLOT: CommandError =
    CommandError::text("CROSSSLOT Keys in request don't hash to the same slot");
/// A script's call on a key that another server of the cluster has.
pub const FOREIGN_KEY: CommandError =
    CommandError::text("ERR Script attempted to access a non local key in a cluster node");
/// A running script holds locks that the command needs.
pub const BUSY: CommandError = CommandError::text(
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
);
/// EXEC after a command was refused.
pub const EXECABORT: CommandError =
    CommandError::text("EXECABORT Transaction discarded because of previous errors.");
/// A blocked client whose server has become a replica.
pub const DEMOTED: CommandError = CommandError::text(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);
/// A client that CLIENT UNBLOCK was about.
pub const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
/// A data command from a replica or a MONITOR client.
pub const OBSERVES: CommandError = CommandError::text("ERR Replica can't interact with the keyspace");
/// Returns the error for a command that is not allowed while subscribed.
pub fn subscribers_only(command: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR Can't execute '{command}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    ))
}
/// The answer of a pause or a handover that has waited in vain for a call.
pub const STILL_RUNS: CommandError = CommandError::text("ERR a command or script is still running");
/// The answer of a long read whose client has closed its side of the connection, or which has held up replication.
pub const CANCELLED: CommandError = CommandError::text(
    "ERR cancelled, because the client has closed its connection or the read has held up replication",
);
/// The answer to the requests of a client that has closed its side of the connection while one of them waited for a primary.
pub const NOT_RUN: &str =
    "ERR this command has not run, because its client closed the connection during the wait for a primary";
/// The answer to an embedded client that is bound to a term which has ended.
pub const TERM_ENDED: &str = "TERMENDED The term of this client has ended, so the command has not run";
/// The answer to such a client for a command that another shard would have to run.
pub(crate) const OUTSIDE_OF_TERM: CommandError =
    CommandError::text("ERR the client of a term can use only the keys of its own shard");
/// The answer to a flush or a reload while the owner of moving slots is not known.
pub const IMPORT_OPEN: CommandError = CommandError::text(
    "TRYAGAIN Slots are moving to this node or from it, and this command would remove their keys",
);
/// The answer to a forwarded call on a node that is not its primary. That node runs no later call of the connection either.
pub const NOT_PRIMARY: &str = "NOTPRIMARY not executed: this node is not the primary";

/// Returns the number of blanks at the end of an error frame that otherwise reads like the refusal of a forwarded call or EXEC.
/// A real refusal has none. A node adds one to such an error of a script, and the forwarder takes it off.
#[cold]
pub fn refusal_padding(frame: &[u8]) -> Option<usize> {
    let text = frame.strip_prefix(b"-")?.strip_suffix(b"\r\n")?;
    let text = text.strip_prefix(b"EXECABORT Transaction discarded because of: ").unwrap_or(text);
    let padding = text.strip_prefix(NOT_PRIMARY.as_bytes())?;
    padding.iter().all(|byte| *byte == b' ').then_some(padding.len())
}

/// The answer to a command on all shards inside a transaction or a script, for a client that sees one server.
pub(crate) const ACROSS_SHARDS: CommandError = CommandError::text(
    "CROSSSLOT This command concerns all shards, so it cannot be part of a transaction or a script",
);
