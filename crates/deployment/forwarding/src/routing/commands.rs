//! The properties of commands that matter for forwarding them.

use crate::queue::RequestTraits;
use redoubt_commands::Args;
use redoubt_commands::fieldsets::Fieldsets;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::{
    ConnectionOp, EngineOp, FunctionOp, PubsubOp, ReplicationOp, ScriptOp, ServerOp,
};
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::Command;
use redoubt_engine::client::flag;
use redoubt_engine::session::{Multi, QueuedCommand, Session};

/// Returns whether a command only reads, and whether it may block.
pub fn traits_of(command: &Command) -> RequestTraits {
    RequestTraits {
        reads: (command.needs & Needs::DATA == Needs::READ && !command.spec.moves_cursor())
            || is_same_everywhere(command)
            || is_time(command),
        blocks: command.spec.flags.has(Flags::BLOCKING),
        ..RequestTraits::default()
    }
}

/// True if a command has effects that its shard's stream does not show, so that no record can tell whether it has run.
pub(crate) fn acts_outside(command: &Command, in_cluster: bool) -> bool {
    let flags = command.spec.flags;
    match command.spec.run {
        Run::Server(_) => command.needs.intersects(Needs::PRIMARY) && !flags.has(Flags::BLOCKING),
        Run::Engine(op) => in_cluster && matches!(op, EngineOp::Publish),
        _ => {
            command.spec.moves_cursor()
                || (in_cluster && flags.has(Flags::WRITE) && flags.has(internal::ALL_SHARDS))
        }
    }
}

/// True if every node gives the same reply to a command, whatever its state is.
pub(crate) fn is_same_everywhere(command: &Command) -> bool {
    matches!(command.spec.run, Run::Server(ServerOp::Connection(ConnectionOp::Ping | ConnectionOp::Echo)))
}

/// True for SUBSCRIBE, PSUBSCRIBE and SSUBSCRIBE.
pub(crate) fn subscribes(command: &Command) -> bool {
    use PubsubOp::{Psubscribe, Ssubscribe, Subscribe};
    matches!(command.spec.run, Run::Server(ServerOp::Pubsub(Psubscribe | Ssubscribe | Subscribe)))
}

fn is_time(command: &Command) -> bool {
    matches!(command.spec.run, Run::Server(ServerOp::Time))
}

/// True for TIME, and for an EXEC that has TIME and otherwise only commands that any node can run.
pub(crate) fn asks_for_time(session: &Session, command: &Command) -> bool {
    let Some(multi) = session.multi() else { return is_time(command) };
    let queued = || multi.queue().iter().map(QueuedCommand::command);
    matches!(command.spec.run, Run::Engine(EngineOp::Exec))
        && queued().any(is_time)
        && queued().all(|command| is_time(command) || is_same_everywhere(command))
}

/// True for SCRIPT KILL or FUNCTION KILL on a node that runs a script although it does not serve, as for a client with READONLY.
pub(crate) fn kills_own_script(session: &Session, command: &Command) -> bool {
    let core = session.core();
    matches!(
        command.spec.run,
        Run::Engine(EngineOp::Script(ScriptOp::Kill) | EngineOp::Function(FunctionOp::Kill))
    ) && !session.client().has(flag::FORWARDED)
        && core.gate.as_ref().is_some_and(|gate| !gate.is_serving())
        && core.scripts.longest_run(false) > core.scripts.longest_run(true)
}

/// The name of a queued command that only the client's own node can run, if there is one.
pub(crate) fn bound_in(multi: &Multi) -> Option<&'static str> {
    let mut bound = multi.queue().iter().map(QueuedCommand::command).filter(|command| !may_travel(command));
    bound.next().map(|command| command.full_name)
}

/// True if MULTI would queue this call for another node, and it leaves the state of the connection as it is.
pub(crate) fn is_plainly_queued(session: &Session, command: &Command, args: &Args<'_>) -> bool {
    may_travel(command)
        && !matches!(command.spec.run, Run::Engine(EngineOp::Select))
        && !Fieldsets::are_changed_by(command.full_name)
        && !command.spec.flags.has(Flags::NO_MULTI)
        && is_accepted(session, command, args)
}

/// True if a call has the right number of arguments, and the client's user may run it.
pub(crate) fn is_accepted(session: &Session, command: &Command, args: &Args<'_>) -> bool {
    command.check_arity(args.len()).is_ok()
        && session.user().is_none_or(|user| user.check(command, args, session.db()).is_ok())
}

/// True if a command may run on another node as part of a forwarded transaction.
fn may_travel(command: &Command) -> bool {
    use ConnectionOp::{Echo, Ping};
    use EngineOp::{Function, Help, Publish, Script, Select, Spublish, Unwatch};
    use PubsubOp::{Channels, Numpat, Numsub, Shardchannels, Shardnumsub};
    use ReplicationOp::{Wait, Waitaof};
    match command.spec.run {
        Run::Data(_)
        | Run::Engine(Function(_) | Help(_) | Publish | Script(_) | Select | Spublish | Unwatch) => true,
        Run::Server(ServerOp::Pubsub(op)) => {
            matches!(op, Channels | Numpat | Numsub | Shardchannels | Shardnumsub)
        }
        Run::Server(op) => matches!(
            op,
            ServerOp::Connection(Echo | Ping)
                | ServerOp::Info
                | ServerOp::Lolwut
                | ServerOp::Time
                | ServerOp::Replication(Wait | Waitaof)
        ),
        Run::Engine(_) | Run::Container => false,
    }
}
