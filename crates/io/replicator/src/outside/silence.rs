//! Tells a source without writes from a node of it that is frozen or cut off. Behind a balancer all nodes have one address, so only
//! the stream shows which of the two it is.

use crate::Replicated;
use crate::link::PrimaryLinkState;
use crate::link::wire::{PrimarySocket, SessionError};
use redoubt_client::remote::Remote;
use redoubt_config::Source;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Silence after which the source is asked how far it is, and the time between two such questions.
const ASK_AFTER: Duration = Duration::from_secs(3);
/// Time for the bytes that the source has reported to arrive.
const ARRIVAL: Duration = Duration::from_secs(1);

/// The questions of one session to its source.
#[derive(Default)]
pub(crate) struct SilenceCheck {
    asked_at: Option<Instant>,
    /// The bytes that the session had read when the last answer showed that the source has more.
    behind_at: Option<u64>,
}

/// Returns the source of a link that has been silent for long, if it is a deployment and so has other nodes.
fn silent_deployment<'s>(
    shared: &Replicated,
    state: &'s PrimaryLinkState,
    wire: &PrimarySocket,
) -> Option<&'s Source> {
    let is_deployment = || {
        shared.replication.outside.source.lock().iter().flatten().any(|info| info.get("ha_enabled") == "1")
    };
    state.outside().filter(|_| wire.heard.elapsed() > ASK_AFTER && is_deployment())
}

impl SilenceCheck {
    /// Fails if a node of the source has taken the connection, and does not answer its first command.
    pub(crate) fn refuse_mute(
        shared: &Replicated,
        state: &PrimaryLinkState,
        wire: &PrimarySocket,
    ) -> Result<(), SessionError> {
        match wire.bytes_read == 0 && silent_deployment(shared, state, wire).is_some() {
            true => Err(SessionError::Other("the node of the source does not answer".into())),
            false => Ok(()),
        }
    }

    /// Fails if the link stays silent although a current node of the source has more of the stream. The socket must have no input.
    pub(crate) fn check(
        &mut self,
        shared: &Replicated,
        state: &PrimaryLinkState,
        wire: &PrimarySocket,
    ) -> Result<(), SessionError> {
        let Some(source) = silent_deployment(shared, state, wire) else { return Ok(()) };
        let since = self.asked_at.map_or(Duration::MAX, |at| at.elapsed());
        if self.behind_at == Some(wire.bytes_read) && since > ARRIVAL {
            return Err(SessionError::Other(
                "the node is silent, although the source has further writes".into(),
            ));
        }
        if since > ASK_AFTER && !state.ends.load(Relaxed) {
            let node = shared.peers.followed().find(&Remote::of_server(source, &shared.tls)?, source);
            let own = shared.replication.outside_stream().at(shared.log.end());
            let is_behind =
                node.ok().filter(|node| node.is_current()).zip(own).is_some_and(|(node, (id, offset))| {
                    node.info.get("master_replid") != id.as_str()
                        || node.info.get("master_repl_offset").parse().is_ok_and(|end: u64| end > offset)
                });
            (self.asked_at, self.behind_at) = (Some(Instant::now()), is_behind.then_some(wire.bytes_read));
        }
        Ok(())
    }
}
