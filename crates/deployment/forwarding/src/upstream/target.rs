//! The node that a client's requests are for, by this node's view of the deployment.

use redoubt_node::{Endpoint, Route, View};
use std::sync::Arc;
use tokio::sync::watch;

/// The shard that the requests are for, and the route to its primary as of the last decision.
pub(super) struct RequestTarget {
    views: watch::Receiver<Arc<View>>,
    /// In a cluster: the slot of the keys that requests are about. Otherwise they are for the primary of this node's shard.
    slot: Option<u16>,
    /// True if that shard is this node's.
    is_home: bool,
    route: Route,
}

impl RequestTarget {
    pub(super) fn new(views: watch::Receiver<Arc<View>>) -> RequestTarget {
        RequestTarget { views, slot: None, is_home: true, route: Route::Wait }
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.views.borrow())
    }

    /// True if the view has changed since `take_view`.
    #[inline]
    pub(super) fn has_new_view(&self) -> bool {
        self.views.has_changed().unwrap_or(false)
    }

    /// Returns the present view for a decision. The slot may have moved in it.
    pub(super) fn take_view(&mut self) -> Arc<View> {
        let view = Arc::clone(&self.views.borrow_and_update());
        self.aim(self.slot, &view);
        view
    }

    #[inline]
    pub(super) fn slot(&self) -> Option<u16> {
        self.slot
    }

    #[inline]
    pub(super) fn is_home(&self) -> bool {
        self.is_home
    }

    pub(super) fn aim(&mut self, slot: Option<u16>, view: &View) {
        (self.slot, self.is_home) = (slot, slot.is_none_or(|slot| view.has_slot(slot)));
    }

    pub(super) fn route(&self) -> &Route {
        &self.route
    }

    /// Returns the primary that the route leads to, if that is reached over a link.
    pub(super) fn primary(&self) -> Option<&Endpoint> {
        if let Route::To(primary) = &self.route { Some(primary) } else { None }
    }

    /// Finds the route in a view.
    pub(super) fn find_route(&mut self, view: &View, options: RouteOptions) {
        let is_home = self.is_home && !options.is_lane;
        self.route = match view.route_of(self.slot) {
            _ if options.is_serving && is_home => Route::Local,
            // The gate opens in a moment, or this is a lane.
            Route::Local => view.endpoint(view.me.node).filter(|_| !is_home).map_or(Route::Wait, Route::To),
            Route::Down(_) if options.is_patient && view.is_cut_off => Route::Wait,
            route => route,
        };
    }
}

/// The facts about this node and the client that a route depends on, besides the view.
#[derive(Clone, Copy)]
pub(crate) struct RouteOptions {
    /// True if this node is the serving primary of its shard.
    pub(crate) is_serving: bool,
    /// True if the requests go over a link even to this node.
    pub(crate) is_lane: bool,
    /// True if the requests wait also while this node has no majority.
    pub(crate) is_patient: bool,
}
