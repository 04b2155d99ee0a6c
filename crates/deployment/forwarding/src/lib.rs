//! Any node answers: it forwards the calls that `routing` gives to another node, and their client stays its own
//! (docs/forwarding.md). A connection knows only `Forwarder`.
//!
//! - `routing` (pure), `route_call`, `slot_route`: which node runs a call.
//! - `subscribers`, `witness`: messages and their counts on all nodes.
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
mod forwarding_state;
mod queue;
mod route_call;
mod routing;
mod sending;
mod shared_connection;
mod sharing;
mod slot_route;
mod split;
mod state;
pub mod subscribers;
mod traits;
mod upstream;
mod upstream_event;
pub mod witness;

pub use crate::forwarding_state::ForwardingState;
pub use channels::serve_channels;
pub use figures::Figures;
pub use forwarder::{ClientSide, Forwarder, Steering};
pub use route_call::{down, route_call};
pub use slot_route::moved;
pub use split::may_split;
pub use state::unblock_request;
pub use traits::traits_of;
pub use upstream::WorkerLinks;
pub use upstream_event::UpstreamEvent;

use redoubt_config::{Routing, Values};
use redoubt_engine::core::Core;
use redoubt_ha::Process;
use redoubt_node::Ha;
use redoubt_node::{Route, View};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The parts of a node that forwarding works with.
pub struct ForwardingContext {
    core: Arc<Core>,
    ha: Ha,
    figures: Arc<Figures>,
    reports: subscribers::SubscriberReports,
}

impl ForwardingContext {
    /// Creates the context of a node that has not started.
    pub fn new(core: Arc<Core>, ha: Ha, figures: Arc<Figures>) -> Arc<ForwardingContext> {
        let own = Arc::downgrade(&core);
        let follow = move |values: &Values| {
            own.upgrade().into_iter().for_each(|core| core.hub.others().switch(is_one_server(values)));
        };
        follow(&core.values());
        core.on_settings(follow);
        Arc::new(ForwardingContext { core, ha, figures, reports: subscribers::SubscriberReports::default() })
    }
}

/// True if clients see the nodes as one server: any node runs their calls, and answers for the clients of all.
pub fn is_one_server(values: &Values) -> bool {
    values.ha.enabled && values.ha.route == Routing::Forward
}

/// Before a node that no longer leads stops, waits briefly until no other node forwards clients to it, so that they learn that
/// their last requests were not executed.
pub fn linger(context: &ForwardingContext) {
    let ha = &context.ha;
    ha.wait_for(ha.view().timing.reachable.into(), || {
        ha.gate.is_serving() || context.figures.serves.load(Relaxed) == 0
    });
}

/// Wakes connections when commands on data go another way. Until the server stops.
pub async fn watch(context: Arc<ForwardingContext>) {
    let ha = &context.ha;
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
            context.core.clients.iter().for_each(|client| client.mailbox.wake());
            last = Some(now);
        }
    }
}
