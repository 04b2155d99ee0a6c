//! Pure function that decides where a forwarded client's requests go.

use crate::routing::placement::LATE;
use redoubt_node::{Endpoint, Route};
use std::time::Duration;
use tokio::time::Instant;

/// Interval of polling for a primary when no change of the view signals one.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Inputs from which the next `ForwardAction` for a forwarded client is chosen: the current route, the state of its
/// connection to the primary, and how long its requests have waited.
#[derive(Debug)]
pub(super) struct ForwardInputs<'a> {
    /// Destination of data commands. `Local` only while this node serves as the primary.
    pub(super) route: &'a Route,
    /// The node that the forwarder is connected to, or is connecting to.
    pub(super) upstream: Option<&'a Endpoint>,
    /// True if the connection is ready for requests.
    pub(super) is_ready: bool,
    /// True if the disk of the upstream hangs.
    pub(super) has_hung_disk: bool,
    /// True if part of an unanswered request was sent on the connection.
    pub(super) in_flight: bool,
    /// True if any request is unanswered.
    pub(super) unanswered: bool,
    /// Time that requests have waited to be sent.
    pub(super) waited: Duration,
    /// Time for which the connected node has not been the primary, and its link has been silent.
    pub(super) strayed: Duration,
    /// A connection has just failed, and the next attempt comes later.
    pub(super) rests: bool,
    /// The limit for both of these times.
    pub(super) max_wait: Duration,
}

/// The start times and the backoff deadline from which a forwarded client's next timeout is computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForwardTimers {
    /// Time of the last decision. Timers that expired later are not handled yet.
    pub(super) decided_at: Instant,
    /// End of the backoff after a failed attempt to connect.
    pub(super) backoff_until: Option<Instant>,
    /// Requests wait, and it is unclear for which node.
    pub(super) looks_again: bool,
    /// Time since which requests have been waiting to be sent.
    pub(super) waits_since: Option<Instant>,
    /// Time since which the node with requests in flight is no longer the primary.
    pub(super) misrouted_since: Option<Instant>,
}

impl ForwardTimers {
    /// Returns the earliest deadline, which is in the past if it is overdue.
    pub(super) fn first(&self, now: Instant, max_wait: Duration) -> Option<Instant> {
        let ends = |at: Option<Instant>| at.map(|at| at + max_wait);
        let is_undecided = |at: &Instant| *at > self.decided_at;
        [
            self.backoff_until.filter(is_undecided),
            self.looks_again.then(|| now + LOOK_AGAIN),
            ends(self.misrouted_since).filter(is_undecided),
            ends(self.waits_since),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

/// The next step in forwarding a client's requests: do nothing, connect, disconnect, run them on this node, or fail them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ForwardAction {
    /// Nothing.
    Keep,
    /// Close the connection.
    Disconnect,
    /// Connect to this node.
    Connect(Endpoint),
    /// Run the requests on this node: it is the primary.
    ExecuteLocally,
    /// Answer all waiting requests with this error.
    Fail(&'static str),
}

/// Chooses what the forwarder does next.
pub(super) fn next_action(inputs: &ForwardInputs<'_>) -> ForwardAction {
    match inputs.upstream {
        Some(upstream) => with_upstream(inputs, upstream),
        None => without(inputs),
    }
}

fn with_upstream(inputs: &ForwardInputs<'_>, upstream: &Endpoint) -> ForwardAction {
    let stays = match inputs.route {
        Route::To(primary) if primary == upstream => inputs.is_ready || inputs.waited < inputs.max_wait,
        // A former primary whose disk hangs cannot store the Raft entry that names its successor. It would hold the requests until its
        // handover times out, so the forwarder leaves it and asks the successor which of them have run.
        Route::To(_) | Route::Local if inputs.has_hung_disk => false,
        // A former primary still answers or refuses the requests in flight, unless its link ends first.
        _ if inputs.in_flight => inputs.strayed < inputs.max_wait,
        // It may well lead again.
        Route::Wait => inputs.waited < inputs.max_wait,
        _ => false,
    };
    if stays { ForwardAction::Keep } else { ForwardAction::Disconnect }
}

fn without(inputs: &ForwardInputs<'_>) -> ForwardAction {
    match inputs.route {
        Route::Local => ForwardAction::ExecuteLocally,
        _ if !inputs.unanswered => ForwardAction::Keep,
        Route::Down(why) => ForwardAction::Fail(why),
        _ if inputs.waited >= inputs.max_wait => ForwardAction::Fail(LATE),
        Route::To(primary) if !inputs.rests => ForwardAction::Connect(primary.clone()),
        Route::To(_) | Route::Wait => ForwardAction::Keep,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_ha::NodeId;

    const MAX_WAIT: Duration = Duration::from_millis(4000);

    fn node(number: u64) -> Endpoint {
        Endpoint { node: NodeId(number), host: "127.0.0.1".into(), port: 7000 + number as u16 }
    }

    fn inputs<'a>(route: &'a Route, upstream: Option<&'a Endpoint>) -> ForwardInputs<'a> {
        ForwardInputs {
            route,
            upstream,
            is_ready: true,
            has_hung_disk: false,
            in_flight: false,
            unanswered: true,
            waited: Duration::ZERO,
            strayed: Duration::ZERO,
            rests: false,
            max_wait: MAX_WAIT,
        }
    }

    #[test]
    fn without_a_connection() {
        let to = Route::To(node(1));
        assert_eq!(next_action(&inputs(&to, None)), ForwardAction::Connect(node(1)));
        assert_eq!(next_action(&ForwardInputs { rests: true, ..inputs(&to, None) }), ForwardAction::Keep);
        assert_eq!(
            next_action(&ForwardInputs { unanswered: false, ..inputs(&to, None) }),
            ForwardAction::Keep
        );
        assert_eq!(next_action(&inputs(&Route::Local, None)), ForwardAction::ExecuteLocally);
        assert_eq!(next_action(&inputs(&Route::Down("why"), None)), ForwardAction::Fail("why"));
        assert_eq!(next_action(&inputs(&Route::Wait, None)), ForwardAction::Keep);
        for route in [&Route::Wait, &to] {
            let late = ForwardInputs { waited: MAX_WAIT, ..inputs(route, None) };
            assert_eq!(next_action(&late), ForwardAction::Fail(LATE));
        }
    }

    #[test]
    fn a_connection_to_the_primary_stays_unless_it_is_not_made() {
        let (to, one) = (Route::To(node(1)), node(1));
        assert_eq!(next_action(&inputs(&to, Some(&one))), ForwardAction::Keep);
        let slow = ForwardInputs { is_ready: false, waited: MAX_WAIT, ..inputs(&to, Some(&one)) };
        assert_eq!(next_action(&slow), ForwardAction::Disconnect);
    }

    #[test]
    fn a_former_primary_whose_disk_hangs_is_left_once_it_has_a_successor() {
        let (former, kept) = (node(1), ForwardAction::Keep);
        let left = [Route::To(node(2)), Route::Local].map(|route| (route, ForwardAction::Disconnect));
        for (route, action) in left.into_iter().chain([(Route::Wait, kept)]) {
            let hung =
                ForwardInputs { in_flight: true, has_hung_disk: true, ..inputs(&route, Some(&former)) };
            assert_eq!(next_action(&hung), action);
        }
    }

    #[test]
    fn a_node_that_leads_no_more_may_answer_for_a_moment() {
        let (to, one) = (Route::To(node(2)), node(1));
        for route in [&to, &Route::Local, &Route::Down("why")] {
            assert_eq!(next_action(&inputs(route, Some(&one))), ForwardAction::Disconnect);
            let flying = |strayed| ForwardInputs { in_flight: true, strayed, ..inputs(route, Some(&one)) };
            assert_eq!(next_action(&flying(Duration::ZERO)), ForwardAction::Keep);
            assert_eq!(next_action(&flying(MAX_WAIT)), ForwardAction::Disconnect);
        }
        let wait = |strayed| ForwardInputs { in_flight: true, strayed, ..inputs(&Route::Wait, Some(&one)) };
        assert_eq!(next_action(&wait(MAX_WAIT / 2)), ForwardAction::Keep);
        assert_eq!(next_action(&wait(MAX_WAIT)), ForwardAction::Disconnect);
        let unsent = ForwardInputs { waited: MAX_WAIT, ..inputs(&Route::Wait, Some(&one)) };
        assert_eq!(next_action(&unsent), ForwardAction::Disconnect);
        let idle = ForwardInputs { unanswered: false, ..inputs(&Route::Wait, Some(&one)) };
        assert_eq!(next_action(&idle), ForwardAction::Keep);
    }

    #[test]
    fn what_ends_between_the_decision_and_the_timer_is_not_missed() {
        let decided_at = Instant::now();
        let [soon, now] = [5, 9].map(|ms| decided_at + Duration::from_millis(ms));
        let none = ForwardTimers {
            decided_at,
            backoff_until: None,
            looks_again: false,
            waits_since: Some(decided_at),
            misrouted_since: None,
        };
        assert_eq!(none.first(now, MAX_WAIT), Some(decided_at + MAX_WAIT));
        assert_eq!(ForwardTimers { backoff_until: Some(soon), ..none }.first(now, MAX_WAIT), Some(soon));
        let misrouted = ForwardTimers { misrouted_since: Some(soon - MAX_WAIT), ..none };
        assert_eq!(misrouted.first(now, MAX_WAIT), Some(soon));
        // Once it was decided on, it wakes nobody again and again.
        let decided = ForwardTimers { decided_at: now, backoff_until: Some(soon), ..misrouted };
        assert_eq!(decided.first(now, MAX_WAIT), Some(decided_at + MAX_WAIT));
    }
}
