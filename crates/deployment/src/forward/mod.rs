//! Any node answers: a client of a node that is not the serving primary is carried to the primary, and stays the client
//! of this node. What is carried and what is not: docs/forwarding.md.
//!
//! - `admit`: what is known of a client whose commands other nodes may have to run.
//! - `machine`: requests and replies on their way, and what a lost primary means for them; pure.
//! - `action`: where requests go now; pure.
//! - `split`: a call on keys of several hash slots, in a cluster; pure.
//! - `relay`: the connection to the primary, the client's own or one that many share (`shared_connection`, `sharing`). Its client's task (`net/connection/relayed.rs`) drives it.

mod action;
mod admit;
mod figures;
mod machine;
mod relay;
mod shared_connection;
mod sharing;
mod split;
mod state;
mod upstream_event;

pub use action::RelayAction;
pub use admit::{ForwardingState, bound_in, carries_freely, concerns_data, may_share, only_reads, traits_of};
pub(crate) use admit::{LATE, await_route};
pub use figures::Figures;
pub(crate) use machine::NOT_PRIMARY;
pub use machine::{ReceiveStatus, RequestTraits};
pub use relay::{Forwarder, exec_request, unblock_request};
pub use shared_connection::SharedConnections;
pub use split::{SplitCall, may_split};
pub use state::is_about_login;
pub use upstream_event::UpstreamEvent;

use crate::Shared;
use crate::ha::{Route, View};
use redoubt_ha::Process;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Before a node that no longer leads stops, waits briefly until no other node relays clients to it, so that they learn that
/// their last requests were not executed.
pub fn linger(shared: &Shared) {
    let Some(ha) = shared.ha.as_ref().filter(|ha| !ha.gate.is_serving()) else { return };
    let end = Instant::now() + Duration::from_micros(ha.view().timing.reachable.0);
    while shared.forward.serves.load(Relaxed) > 0 && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(2));
    }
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
