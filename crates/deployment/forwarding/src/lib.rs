//! Any node answers: it forwards a client's calls to the node that runs them, and the client stays its own (docs/forwarding.md).
//!
//! A forwarded call takes these steps. From `queue` on it stays in the queue, and the rows say what it waits for.
//!
//! | The call | Folder |
//! |---|---|
//! | is in its client's input, and the session asks which node runs it. Calls after MULTI stay in the session until EXEC | `routing` |
//! | is taken from the input by the client's `Forwarder`, which is all that a connection knows of this crate | `forwarder` |
//! | is divided into one request for each shard, if it concerns several | `multi_shard` |
//! | is in the client's queue | `queue` |
//! | waits for a primary, and for a session on it | `upstream` |
//! | travels to that node. It runs there in an ordinary session, if that node's `routing` admits it | `link` |
//! | is in doubt, if the primary was lost meanwhile. It gets its recorded reply, or goes back to waiting | `recovery` |
//! | leaves the queue, and has its reply or an error in the client's output | `queue` |
//!
//! In a planned handover no call is in doubt. One that was sent waits at the former primary's barrier (decision 0067), gets
//! `NOT_PRIMARY`, and goes back to waiting.
//!
//! If the client's own node becomes the primary, the waiting calls leave the queue and go back to the input. If it stops being the
//! primary, its waiting calls are routed anew, and blocked ones enter the queue.
//!
//! `pubsub` has the subscribers and caching clients of other nodes, and `figures` the counters for INFO.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod figures;
mod forwarder;
mod link;
mod multi_shard;
mod pubsub;
mod queue;
mod recovery;
mod routing;
mod upstream;

pub use figures::Figures;
pub use forwarder::{ClientSide, Forwarder, Steering};
pub use link::session_state::unblock_request;
pub use link::sockets::WorkerLinks;
pub use multi_shard::by_slot::may_split;
pub use pubsub::subscribers;
pub use routing::client_modes::ForwardingState;
pub use routing::commands::traits_of;
pub use routing::router::{down, route_call};
pub use routing::slots::moved;
pub use upstream::event::UpstreamEvent;
pub use {
    link::frames::LinkSession, link::served::ServedLink, link::served::ServedSession,
    link::session_state::adopt_state, link::sockets::may_forward, link::sockets::serve_link,
    multi_shard::all_shards::shown_slots, multi_shard::may_spread, multi_shard::merge, pubsub::listening,
    pubsub::redirects, recovery::inquiry::answer_inquiry,
};

use link::served;
use recovery::fatal_calls;
use redoubt_config::{Routing, Values};
use redoubt_engine::core::Core;
use redoubt_node::Ha;
use redoubt_node::View;
use routing::outage;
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
