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
use redoubt_links::NodeCredentials;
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

/// The per-client state that forwarding needs: the credentials to present to another node, the client's READONLY mode
/// and remotely watched slot, and flags that mark a connection from another node. The forwarding connection is not kept
/// here.
#[derive(Default)]
pub struct ForwardingState {
    /// User and password of the client, because the other node asks for them, too.
    pub(crate) credentials: Option<(Vec<u8>, Vec<u8>)>,
    /// The user that this node vouches for, because the client's certificate names it or its password has changed: the
    /// credentials are this node's own then.
    pub(crate) vouched: Option<Vec<u8>>,
    /// Another node speaks on this connection, and says for which user.
    pub speaks_for_others: bool,
    /// Number of users removed by the ACL DELUSER in progress.
    pub removed_users: Option<usize>,
    /// The client's last password was wrong.
    pub is_refused: bool,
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
}

impl ForwardingState {
    /// Handles RESET. A connection on which another node relays clients stays one.
    pub fn reset(&mut self) {
        self.end_speaking();
        let ForwardingState { relays, speaks_for_others, .. } = *self;
        *self = ForwardingState { relays, speaks_for_others, ..ForwardingState::default() };
    }

    /// Revokes the right to act for other users after a new login, except on a connection that relays clients.
    pub fn end_speaking(&mut self) {
        self.speaks_for_others &= self.relays;
    }

    /// Stores the client's credentials for logging in to other nodes.
    pub fn log_in(&mut self, name: &[u8], password: &[u8]) {
        (self.credentials, self.vouched) = (Some((name.to_vec(), password.to_vec())), None);
    }

    /// Vouches for the client's user: this node logs in to others as itself, with the next untried entry of `logins`.
    /// Returns false, and starts over, once all were tried.
    pub fn vouch(&mut self, name: &[u8], logins: Vec<NodeCredentials>) -> bool {
        let logins = logins
            .into_iter()
            .map(|NodeCredentials { user, password }| (user.into_bytes(), password.into_bytes()));
        let mut logins: Vec<_> = logins.map(Some).collect();
        if logins.is_empty() {
            logins.push(None);
        }
        let vouched = Some(name.to_vec());
        let tried = logins.iter().position(|login| self.vouched == vouched && *login == self.credentials);
        let next = tried.map_or(0, |tried| (tried + 1) % logins.len());
        (self.credentials, self.vouched) = (logins.swap_remove(next), vouched);
        next > 0 || tried.is_none()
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
