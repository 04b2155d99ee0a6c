//! Commands that a node which is not the serving primary must not answer by itself.

use super::figures::Figures;
use super::{NOT_PRIMARY, RequestTraits};
use crate::Shared;
use redoubt_commands::CommandError;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::{ConnectionOp, EngineOp, ReplicationOp, ServerOp};
use redoubt_commands::spec::{Categories, Flags, Run};
use redoubt_commands::table::Command;
use redoubt_config::Routing;
use redoubt_engine::client::flag;
use redoubt_engine::errors::DEMOTED;
use redoubt_engine::session::{Admission, Multi, QueuedCommand, Session};
use redoubt_engine::slots::SlotBounds;
use std::sync::atomic::Ordering::Relaxed;

/// Milliseconds after which a waiting command looks again whether there is a primary.
const LOOK_AGAIN_MS: i64 = 20;

/// The answer to a command that has waited too long for a primary.
pub(crate) const LATE: CommandError = CommandError::text(super::action::LATE);

/// True if a command needs the data of the deployment.
pub fn concerns_data(command: &Command) -> bool {
    command.needs.intersects(Needs::DATA)
}

/// True if a replica could answer a command.
pub fn only_reads(command: &Command) -> bool {
    concerns_data(command) && !command.needs.intersects(Needs::PRIMARY)
}

/// Returns the properties of a command that matter for forwarding.
pub fn traits_of(command: &Command) -> RequestTraits {
    RequestTraits {
        reads: only_reads(command),
        blocks: command.spec.flags.has(Flags::BLOCKING),
        ..RequestTraits::default()
    }
}

/// True if a command may use a connection that several clients share: it does not block, does not depend on the
/// connection, and is not administrative.
pub fn may_share(command: &Command) -> bool {
    !command.spec.flags.has(Flags::BLOCKING) && !command.categories.has(Categories::DANGEROUS)
}

/// The per-client state that forwarding needs: the client's READONLY mode and remotely watched slot, and flags that mark
/// a connection from another node. The forwarding connection is not kept here.
#[derive(Default)]
pub struct ForwardingState {
    /// The connection has logged in as a node, and does not act for a user.
    pub is_node: bool,
    /// Number of users removed by the ACL DELUSER in progress.
    pub removed_users: Option<usize>,
    /// The client has sent READONLY: this node answers its reads.
    pub reads_here: bool,
    /// Another node relays its own clients on this connection.
    pub relays: bool,
    /// Another node of the cluster tells of messages that were published there.
    pub tells_messages: bool,
    /// A slot whose keys are watched on another node.
    pub watched: Option<u16>,
    /// Another node of the cluster fills these slots, which are about to be this one's.
    pub filled: Option<SlotBounds>,
    /// `Keyspace::flushes` at the time when the filling began.
    pub flushes_before: usize,
}

impl ForwardingState {
    /// Handles RESET. A connection on which another node relays clients stays one.
    pub fn reset(&mut self) {
        *self = ForwardingState { relays: self.relays, ..ForwardingState::default() };
    }

    /// True if the client may send the commands that exist for nodes. Nodes of earlier versions may log in with
    /// `masterauth`, so while the deployment has any, a user who may do everything counts too.
    pub fn has_node_rights(&self, shared: &Shared, session: &Session) -> bool {
        let may_do_all = || session.user().is_none_or(|user| user.may_do_all());
        self.is_node || (shared.replication.nodes().has_shared_key() && may_do_all())
    }

    /// Marks this connection as one on which another node relays a client, and counts it in `figures`.
    pub fn relay(&mut self, figures: &Figures) {
        if !std::mem::replace(&mut self.relays, true) {
            figures.serves.fetch_add(1, Relaxed);
        }
    }

    /// Removes a closing connection from the count of relayed clients, if it was one.
    pub fn leave(&self, figures: &Figures) {
        if self.relays {
            figures.serves.fetch_sub(1, Relaxed);
        }
    }

    /// Returns the error for a client that waits for something only a primary can do, after this server has become a
    /// replica. A relayed client is also cut off, and the relaying node asks the next primary.
    #[inline]
    pub fn demoted(&self, session: &mut Session) -> CommandError {
        if self.relays {
            session.cut_off();
            CommandError::text(NOT_PRIMARY)
        } else {
            DEMOTED
        }
    }
}

/// Makes the command wait until it is clear where it belongs, up to a limit.
pub(crate) fn await_route(
    session: &mut Session,
    limit_ms: i64,
    late: CommandError,
) -> Result<Option<Admission>, CommandError> {
    if session.postpone(limit_ms, LOOK_AGAIN_MS) { Ok(Some(Admission::Wait)) } else { Err(late) }
}

/// True if requests can be forwarded to the primary without checking each one here.
pub fn carries_freely(shared: &Shared, state: &ForwardingState, session: &Session, routing: Routing) -> bool {
    let is_plain = session.is_authenticated()
        && session.multi().is_none()
        && !session.is_restricted()
        && !session.client().has(flag::TRACKING)
        && !session.mutes();
    // In a cluster, the keys say whether a request is for another node.
    let is_away = shared.slots.is_some() || shared.gate.as_ref().is_some_and(|gate| !gate.is_serving());
    let is_routed = routing == Routing::Forward && !state.reads_here && !state.relays;
    is_plain && is_away && is_routed && shared.pause.until_ms.load(Relaxed) == 0
}

/// The name of a queued command that only the client's own node can run, if there is one.
pub fn bound_in(multi: &Multi) -> Option<&'static str> {
    let mut bound = multi.queue().iter().map(QueuedCommand::command).filter(|command| !may_travel(command));
    bound.next().map(|command| command.full_name)
}

/// True if a command may run on another node as part of a forwarded transaction.
fn may_travel(command: &Command) -> bool {
    use ConnectionOp::{Echo, Ping};
    use EngineOp::{Help, Publish, Script, Select, Spublish, Unwatch};
    use ReplicationOp::{Wait, Waitaof};
    match command.spec.run {
        Run::Data(_) | Run::Engine(Help(_) | Publish | Script(_) | Select | Spublish | Unwatch) => true,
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
