//! Any node answers: it forwards the calls that `routing` gives to another node, and their client stays its own
//! (docs/forwarding.md). A connection knows only `Forwarder`.
//!
//! - `forwarder`, `sending`: what becomes of one client's requests and replies.
//! - `upstream`: its connections to other nodes, with the session's `state` on them.
//! - `queue`: requests and replies on their way, and what a lost primary means for them; pure.
//! - `action`: where requests go now; pure.
//! - `split`: a call on keys of several hash slots, in a cluster; pure.
//! - `shared_connection`, `sharing`: one connection for many clients whose calls do not block.
//! - `channels`: many connections in one socket, where open files are short.

mod action;
mod channels;
mod figures;
mod forwarder;
mod queue;
mod sending;
mod shared_connection;
mod sharing;
mod split;
mod state;
mod traits;
mod upstream;
mod upstream_event;

pub use crate::forwarding_state::ForwardingState;
pub use channels::serve_channels;
pub use figures::Figures;
pub use forwarder::{ClientSide, Forwarder, Steering};
pub use split::may_split;
pub use state::unblock_request;
pub use traits::traits_of;
pub use upstream::WorkerLinks;
pub use upstream_event::UpstreamEvent;

use crate::Shared;
use crate::ha::{Route, View};
use redoubt_ha::Process;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Before a node that no longer leads stops, waits briefly until no other node forwards clients to it, so that they learn that
/// their last requests were not executed.
pub fn linger(shared: &Shared) {
    let Some(ha) = shared.ha.as_ref().filter(|ha| !ha.gate.is_serving()) else { return };
    ha.wait_for(ha.view().timing.reachable.into(), || shared.forward.serves.load(Relaxed) == 0);
}

/// Wakes connections when commands on data go another way. Until the server stops.
pub async fn watch(shared: Arc<Shared>) {
    let Some(ha) = &shared.ha else { return };
    let mut views = ha.watch();
    let routes = |view: &View| {
        let primaries: Vec<_> = view.topology.shards.values().map(|shard| shard.primary).collect();
        (view.route(), primaries)
    };
    let mut last: Option<(Route, Vec<Process>)> = None;
    while views.changed().await.is_ok() {
        let now = routes(&views.borrow_and_update());
        if last.as_ref() != Some(&now) {
            tracing::debug!("commands on data go: {:?}", now.0);
            shared.clients.iter().for_each(|client| client.mailbox.wake());
            last = Some(now);
        }
    }
}
