//! Any node answers: it forwards the calls that `routing` gives to another node, and their client stays its own
//! (docs/forwarding.md). A connection knows only `Forwarder`.
//!
//! - `routing` (pure), `route_call`, `slot_route`: which node runs a call.
//! - `subscribers`: the counts of subscribers on all nodes.
//! - `forwarder`, `sending`: what becomes of one client's requests and replies.
//! - `upstream`: its sessions on other nodes, with the session's `state` on them.
//! - `queue`: requests and replies on their way, and what a lost primary means for them; pure.
//! - `action`: where requests go now; pure.
//! - `lanes`: requests for several shards at once, in a cluster.
//! - `spread`, `split`, `all_shards`, `scan`, `merge`: a call that several shards run, and its one reply; pure.
//! - `listening`: the calls, messages and changed keys of other nodes, for clients that see one server and those of a witness.
//! - `link`, `links`: the sessions of a worker's clients in one socket. `legacy` has what nodes of bfea3006 need.
//! - `sent_calls`, `inquiry`, `served`: the outcomes of the calls of a lost session.
//! - `fatal_calls`: calls that crash or hang a primary.
//! - `blocked`: the deadline of a call that moves. `outage`: the clients of a node without a primary.
//! - `tracked_reads`, `redirects`: the keys of a caching client's pipeline, and invalidations for a client of another node.

mod action;
mod all_shards;
mod blocked;
mod compat;
mod fatal_calls;
mod figures;
mod forwarder;
mod forwarding_state;
mod inquiry;
mod legacy;
mod link;
mod links;
#[doc(hidden)]
pub mod listening;
#[doc(hidden)]
pub mod merge;
mod outage;
mod queue;
#[doc(hidden)]
pub mod redirects;
mod route_call;
mod routing;
mod scan;
mod sending;
mod sent_calls;
mod served;
mod slot_route;
mod split;
mod spread;
mod state;
pub mod subscribers;
mod tracked_reads;
mod traits;
mod upstream;
mod upstream_event;

pub use crate::forwarding_state::ForwardingState;
#[allow(deprecated)]
pub use compat::{serve_channels, witness};
pub use figures::Figures;
pub use forwarder::{ClientSide, Forwarder, Steering};
pub use links::WorkerLinks;
pub use route_call::{down, route_call};
pub use slot_route::moved;
pub use split::may_split;
pub use state::unblock_request;
pub use traits::traits_of;
pub use upstream_event::UpstreamEvent;
#[doc(hidden)]
pub use {
    all_shards::shown_slots, inquiry::answer_inquiry, link::LinkSession, links::may_forward,
    links::serve_link, served::ServedLink, served::ServedSession, spread::may_spread, state::adopt_state,
};

use redoubt_config::{Routing, Values};
use redoubt_engine::core::Core;
use redoubt_node::Ha;
use redoubt_node::View;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The parts of a node that forwarding works with.
pub struct ForwardingContext {
    core: Arc<Core>,
    ha: Ha,
    figures: Arc<Figures>,
    reports: subscribers::SubscriberReports,
    outage: outage::PrimaryOutage,
    redirects: redirects::RedirectRelays,
    served: served::ServedLinks,
    listeners: listening::NodeListeners,
    fatal: fatal_calls::FatalSessions,
}

impl ForwardingContext {
    /// Creates the context of a node that has not started.
    pub fn new(core: Arc<Core>, ha: Ha, figures: Arc<Figures>) -> Arc<ForwardingContext> {
        let own = Arc::downgrade(&core);
        let follow = move |values: &Values| {
            own.upgrade().into_iter().for_each(|core| {
                core.hub.others().switch(is_one_server(values) || (values.ha.enabled && values.ha.one_server))
            });
        };
        follow(&core.values());
        core.on_settings(follow);
        ha.set_lacks_subscribers(core.hub.others().is_on());
        let (reports, outage, redirects, served, listeners, fatal) = Default::default();
        Arc::new(ForwardingContext {
            core,
            ha,
            figures,
            reports,
            outage,
            redirects,
            served,
            listeners,
            fatal,
        })
    }
}

/// True if clients see the nodes as one server: any node runs their calls, and answers for the clients of all.
pub fn is_one_server(values: &Values) -> bool {
    values.ha.enabled && values.ha.route == Routing::Forward
}

/// Before a node that no longer leads stops, waits for as long as the sessions of other nodes become fewer, so that they learn that
/// their last requests were not executed.
pub fn linger(context: &ForwardingContext) {
    let ha = &context.ha;
    let sessions = || if ha.gate.is_serving() { 0 } else { context.figures.serves.load(Relaxed) };
    let mut before = usize::MAX;
    while (1..before).contains(&sessions()) {
        before = sessions();
        ha.wait_for(ha.view().timing.reachable.into(), || sessions() == 0);
    }
}

/// Follows the routes of calls, and reports the calls that hang, until the server stops.
pub async fn watch(context: Arc<ForwardingContext>) {
    if context.core.hub.others().is_on() {
        let own = Arc::clone(&context);
        context.ha.tasks.spawn(|| subscribers::await_first_reports(own));
    } else {
        context.ha.set_lacks_subscribers(false);
    }
    tokio::select! {
        () = follow_routes(&context) => {}
        () = fatal_calls::watch(&context) => {}
    }
}

/// Wakes connections when commands on data go another way, and closes those that find none.
async fn follow_routes(context: &ForwardingContext) {
    let ha = &context.ha;
    let mut views = ha.watch();
    let routes = |view: &View| {
        let primaries: Vec<_> = view
            .topology
            .shards
            .values()
            .map(|shard| (shard.primary, view.reaches(shard.primary.node)))
            .collect();
        (view.route(), primaries)
    };
    let (mut last, mut outage_timer) = (None, outage::OutageTimer::default());
    while views.changed().await.is_ok() {
        let view = Arc::clone(&views.borrow_and_update());
        context.outage.follow(&context.core, &view, &mut outage_timer);
        let now = routes(&view);
        if last.as_ref() != Some(&now) {
            tracing::debug!("commands on data go: {:?}", now.0);
            context.core.clients.iter().for_each(|client| client.mailbox.wake());
            last = Some(now);
        }
    }
}
