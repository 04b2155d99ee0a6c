//! The sessions that one client has on primaries. Only one of them gets requests at a time.

use super::session::UpstreamSession;
use redoubt_node::{Endpoint, View};

/// A client's present session, and in a cluster its idle ones on the primaries of other shards.
#[derive(Default)]
pub(super) struct OpenSessions {
    current: Option<UpstreamSession>,
    idle: Vec<UpstreamSession>,
    /// True if the present session was on the primary at the last decision.
    is_on_primary: bool,
    /// Bytes that the present session has brought, and the queue has not taken.
    replies: Vec<u8>,
}

impl OpenSessions {
    #[inline]
    pub(super) fn current(&self) -> Option<&UpstreamSession> {
        self.current.as_ref()
    }

    #[inline]
    pub(super) fn current_mut(&mut self) -> Option<&mut UpstreamSession> {
        self.current.as_mut()
    }

    /// Returns the present session with the buffer for its replies.
    #[inline]
    pub(super) fn reader(&mut self) -> (Option<&mut UpstreamSession>, &mut Vec<u8>) {
        (self.current.as_mut(), &mut self.replies)
    }

    #[inline]
    pub(super) fn memory(&self) -> usize {
        self.replies.capacity()
    }

    #[inline]
    pub(super) fn is_on_primary(&self) -> bool {
        self.is_on_primary
    }

    /// Notes which node is the primary, if any.
    pub(super) fn note_primary(&mut self, primary: Option<&Endpoint>) {
        self.is_on_primary = self.current.as_ref().is_some_and(|session| Some(session.endpoint()) == primary);
    }

    pub(super) fn open(&mut self, session: UpstreamSession) {
        assert!(self.current.replace(session).is_none(), "the former session was closed");
    }

    /// Closes the present session, if there is one.
    pub(super) fn close(&mut self) {
        (self.current, self.is_on_primary) = (None, false);
        self.replies.clear();
    }

    /// Keeps the present session for later. It must have no request under way.
    pub(super) fn set_aside(&mut self) {
        self.idle.extend(self.current.take());
        self.close();
    }

    /// Makes the idle session on this node the present one. False if there is none that can be used.
    pub(super) fn resume(&mut self, endpoint: &Endpoint) -> bool {
        let found = self.idle.extract_if(.., |session| session.endpoint() == endpoint).next();
        found.filter(UpstreamSession::is_reusable).map(|session| self.open(session)).is_some()
    }

    /// Closes the idle sessions on nodes that no longer lead.
    pub(super) fn close_stale(&mut self, view: &View) {
        self.idle.retain(|session| view.leads(session.endpoint().node));
    }
}
