//! The times for which a client's requests have waited, and the pause between two attempts at a session.

use super::action::ForwardTimers;
use redoubt_ha::NodeId;
use redoubt_node::Route;
use std::time::Duration;
use tokio::time::Instant;

/// Between two attempts at a session, at first and at most.
const PAUSE: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(100));

/// The pause after a node could not be reached, or has refused. It doubles until a reply arrives.
struct Backoff {
    until: Option<Instant>,
    next: Duration,
}

impl Backoff {
    fn begin(&mut self, now: Instant) {
        self.until = Some(now + self.next);
        self.next = (self.next * 2).min(PAUSE.1);
    }
}

/// A series of refusals by one node, without a reply in between. The requests have been waiting since the first.
#[derive(Default)]
struct Refusals {
    /// The times of the first and the last one.
    span: Option<(Instant, Instant)>,
    /// The last node that the route has named.
    primary: Option<NodeId>,
}

impl Refusals {
    /// Returns the start of the series, or `now`. A node refuses within half of `max_wait`, so after a longer silence it has accepted a
    /// blocking call.
    fn since(&self, now: Instant, max_wait: Duration) -> Instant {
        self.span.filter(|(_, last)| now - *last < max_wait * 3 / 4).map_or(now, |(first, _)| first)
    }
}

/// The two waits that end with a timeout: that of unsent requests for a session, and that of sent ones for a node that no longer leads.
pub(super) struct PrimaryWait {
    /// The limit of both.
    max_wait: Duration,
    /// Time of the last decision. Timers that expire later wake the client's task.
    decided_at: Instant,
    unsent_since: Option<Instant>,
    misrouted_since: Option<Instant>,
    backoff: Backoff,
    refusals: Refusals,
    /// True if the requests have met a failure or a change of their primary since the last reply. Opening a session is neither.
    has_missed_primary: bool,
    /// True while the client reads no replies.
    is_held_up: bool,
}

impl PrimaryWait {
    pub(super) fn new(max_wait: Duration) -> PrimaryWait {
        PrimaryWait {
            max_wait,
            decided_at: Instant::now(),
            unsent_since: None,
            misrouted_since: None,
            backoff: Backoff { until: None, next: PAUSE.0 },
            refusals: Refusals::default(),
            has_missed_primary: false,
            is_held_up: false,
        }
    }

    /// True if either wait runs.
    #[inline]
    pub(super) fn is_running(&self) -> bool {
        self.unsent_since.is_some() || self.misrouted_since.is_some()
    }

    pub(super) fn has_missed_primary(&self) -> bool {
        self.has_missed_primary
    }

    pub(super) fn is_backing_off(&self) -> bool {
        self.backoff.until.is_some_and(|until| until > self.decided_at)
    }

    pub(super) fn max_wait(&self) -> Duration {
        self.max_wait
    }

    pub(super) fn decided_at(&self) -> Instant {
        self.decided_at
    }

    /// Sets the time that the following notes are about. A new view ends the pause between two attempts.
    pub(super) fn begin_decision(&mut self, now: Instant, max_wait: Duration, has_new_view: bool) {
        debug_assert!(now >= self.decided_at, "decisions are made in the order of their times");
        (self.decided_at, self.max_wait) = (now, max_wait);
        self.backoff.until.take_if(|_| has_new_view);
    }

    /// Notes the route of the requests. The timeout for refused ones starts again for each new request and each new primary.
    pub(super) fn note_route(&mut self, route: &Route, has_requests: bool) {
        let is_new =
            matches!(route, Route::To(to) if self.refusals.primary.replace(to.node) != Some(to.node));
        self.refusals.span.take_if(|_| is_new || !has_requests);
        self.has_missed_primary |= matches!(route, Route::Wait | Route::Down(_));
        self.has_missed_primary &= has_requests;
    }

    /// Notes whether requests wait to be sent. Returns true if that wait begins.
    pub(super) fn note_unsent(&mut self, waits: bool) -> bool {
        let begins = waits && self.unsent_since.is_none();
        let since =
            || self.unsent_since.unwrap_or_else(|| self.refusals.since(self.decided_at, self.max_wait));
        self.unsent_since = waits.then(since);
        begins
    }

    /// Notes whether the session is on a node that does not lead, and if so when its link was last heard. The wait counts from then.
    pub(super) fn note_misrouted(&mut self, heard_at: Option<Option<Instant>>) {
        self.misrouted_since = heard_at.and_then(|at| at.max(self.misrouted_since.or(Some(self.decided_at))));
    }

    /// Notes that a session could not be opened, or was lost.
    pub(super) fn note_failure(&mut self, now: Instant) {
        self.has_missed_primary = true;
        self.backoff.begin(now);
    }

    /// Notes that a node has refused the requests.
    pub(super) fn note_refusal(&mut self, now: Instant) {
        self.refusals.span = Some((self.refusals.since(now, self.max_wait), now));
        self.note_failure(now);
    }

    /// Notes that a reply or a part of one has arrived.
    #[inline]
    pub(super) fn note_reply(&mut self) {
        (self.refusals.span, self.backoff.next, self.has_missed_primary) = (None, PAUSE.0, false);
    }

    /// Records whether the client has stopped reading replies. Meanwhile nothing is read from the other node, so it does not
    /// count as silent.
    #[inline]
    pub(super) fn note_held_up(&mut self, is_held_up: bool) {
        if std::mem::replace(&mut self.is_held_up, is_held_up) || is_held_up {
            self.misrouted_since = self.misrouted_since.map(|_| Instant::now());
        }
    }

    /// Returns the lengths of the waits of unsent and of misrouted requests, at the last decision.
    pub(super) fn lengths(&self) -> [Duration; 2] {
        let length = |since: Instant| self.decided_at.saturating_duration_since(since);
        [self.unsent_since, self.misrouted_since].map(|since| since.map_or(Duration::ZERO, length))
    }

    /// Returns the timers of these waits. `has_route`: a primary is known. `is_in_flight`: the session has requests.
    pub(super) fn timers(&self, has_route: bool, is_in_flight: bool) -> ForwardTimers {
        ForwardTimers {
            decided_at: self.decided_at,
            backoff_until: self.backoff.until,
            looks_again: self.unsent_since.is_some() && !has_route,
            waits_since: self.unsent_since,
            misrouted_since: self.misrouted_since.filter(|_| is_in_flight),
        }
    }
}
