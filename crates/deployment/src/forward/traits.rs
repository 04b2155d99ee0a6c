//! The properties of commands that matter for forwarding them.

use super::queue::RequestTraits;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::{ConnectionOp, EngineOp, PubsubOp, ReplicationOp, ServerOp};
use redoubt_commands::spec::{Categories, Flags, Run};
use redoubt_commands::table::Command;
use redoubt_engine::session::{Multi, QueuedCommand};

/// Returns whether a command only reads, and whether it may block.
pub fn traits_of(command: &Command) -> RequestTraits {
    RequestTraits {
        reads: command.needs & Needs::DATA == Needs::READ && !command.spec.moves_cursor(),
        blocks: command.spec.flags.has(Flags::BLOCKING),
        ..RequestTraits::default()
    }
}

/// True if a command may use a connection that several clients share: it does not block, does not depend on the
/// connection, and is not administrative.
pub(super) fn may_share(command: &Command) -> bool {
    !command.spec.flags.has(Flags::BLOCKING) && !command.categories.has(Categories::DANGEROUS)
}

/// True if every node gives the same reply to a command, whatever its state is.
pub(super) fn is_same_everywhere(command: &Command) -> bool {
    matches!(command.spec.run, Run::Server(ServerOp::Connection(ConnectionOp::Ping | ConnectionOp::Echo)))
}

/// The name of a queued command that only the client's own node can run, if there is one.
pub(super) fn bound_in(multi: &Multi) -> Option<&'static str> {
    let mut bound = multi.queue().iter().map(QueuedCommand::command).filter(|command| !may_travel(command));
    bound.next().map(|command| command.full_name)
}

/// True if a command may run on another node as part of a forwarded transaction.
fn may_travel(command: &Command) -> bool {
    use ConnectionOp::{Echo, Ping};
    use EngineOp::{Help, Publish, Script, Select, Spublish, Unwatch};
    use PubsubOp::{Channels, Numpat, Numsub, Shardchannels, Shardnumsub};
    use ReplicationOp::{Wait, Waitaof};
    match command.spec.run {
        Run::Data(_) | Run::Engine(Help(_) | Publish | Script(_) | Select | Spublish | Unwatch) => true,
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
