//! Chooses the moment at which a draining connection closes: a pure function (docs/decisions/0044-draining.md).
//!
//! A client that waits for a reply sends nothing. So the connection holds its replies back until the client is silent, and
//! sends the end of the connection with them. The client then reconnects before its next request.

use std::time::Duration;

/// Silence after which a client counts as waiting for its replies, and not as being in the middle of a pipeline.
pub(super) const SILENCE: Duration = Duration::from_millis(100);

/// Silence after which a connection closes without waiting for a request, and the time that a new one has for its handshake.
pub(super) const IDLE: Duration = Duration::from_millis(500);

/// Longest time for which replies are held back from a client that keeps sending.
const HOLD_MAX: Duration = Duration::from_millis(250);

/// Time after the deadline for which a client may take none of its replies.
pub(super) const STALL: Duration = Duration::from_secs(1);

/// The state of the requests on a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RequestProgress {
    /// All have their replies.
    #[default]
    Answered,
    /// One is incomplete, or waits without having begun.
    Waiting,
    /// One runs on another node or thread.
    Running,
    /// One waits for a key or for replicas.
    Blocked,
}

/// The facts about a draining connection.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DrainInputs {
    pub(super) requests: RequestProgress,
    /// True between MULTI or WATCH and the end of the transaction.
    pub(super) in_transaction: bool,
    pub(super) is_subscriber: bool,
    /// Time for which output has been pending; `None` if there is none.
    pub(super) held: Option<Duration>,
    /// True if so much output is pending that no further request runs.
    pub(super) is_output_full: bool,
    /// Time since a byte was read or written.
    pub(super) quiet: Duration,
    /// Time since the client connected.
    pub(super) age: Duration,
    /// True after the deadline, when no further request runs.
    pub(super) is_late: bool,
}

/// The next step of a draining connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DrainStep {
    /// Go on, and send the pending output.
    Send,
    /// Go on, and keep the pending output.
    Hold,
    /// End the blocked call.
    Unblock,
    /// Send the pending output and close.
    Close,
}

pub(super) fn next_step(inputs: &DrainInputs) -> DrainStep {
    let must_go_on = inputs.in_transaction || inputs.age < IDLE;
    let silence = if inputs.held.is_some() || inputs.is_subscriber { SILENCE } else { IDLE };
    match inputs.requests {
        RequestProgress::Answered | RequestProgress::Waiting if inputs.is_late => DrainStep::Close,
        RequestProgress::Answered if !must_go_on && inputs.quiet >= silence => DrainStep::Close,
        // The client reads nothing, so the replies of its other requests cannot be delivered.
        _ if inputs.is_output_full && inputs.is_late && inputs.quiet >= STALL => DrainStep::Close,
        _ if inputs.is_output_full => DrainStep::Send,
        RequestProgress::Blocked if inputs.is_late || inputs.quiet >= IDLE => DrainStep::Unblock,
        _ if must_go_on || inputs.held.is_some_and(|held| held >= HOLD_MAX) => DrainStep::Send,
        _ => DrainStep::Hold,
    }
}

#[cfg(test)]
mod tests {
    use super::DrainStep::{Close, Hold, Send, Unblock};
    use super::RequestProgress::{Blocked, Running, Waiting};
    use super::*;

    #[test]
    fn a_connection_closes_only_when_its_client_waits_or_is_idle() {
        let idle = DrainInputs { age: IDLE, quiet: IDLE, ..DrainInputs::default() };
        let answered = DrainInputs { held: Some(SILENCE), quiet: SILENCE, ..idle };
        let sending = DrainInputs { quiet: Duration::ZERO, ..answered };
        for (inputs, expected) in [
            (idle, Close),
            (answered, Close),
            (sending, Hold),
            (DrainInputs { quiet: SILENCE, ..idle }, Hold),
            (DrainInputs { quiet: SILENCE, is_subscriber: true, ..idle }, Close),
            (DrainInputs { held: Some(HOLD_MAX), ..sending }, Send),
            (DrainInputs { is_output_full: true, ..sending }, Send),
            (DrainInputs { in_transaction: true, ..answered }, Send),
            (DrainInputs { age: SILENCE, ..answered }, Send),
            (DrainInputs { requests: Waiting, ..answered }, Hold),
            (DrainInputs { requests: Running, ..idle }, Hold),
            (DrainInputs { requests: Blocked, ..sending }, Hold),
            (DrainInputs { requests: Blocked, ..idle }, Unblock),
        ] {
            assert_eq!(next_step(&inputs), expected, "{inputs:?}");
        }
    }

    #[test]
    fn after_the_deadline_only_requests_that_have_begun_are_waited_for() {
        let late = DrainInputs { is_late: true, in_transaction: true, ..DrainInputs::default() };
        assert_eq!(next_step(&late), Close);
        assert_eq!(next_step(&DrainInputs { requests: Waiting, ..late }), Close);
        assert_eq!(next_step(&DrainInputs { requests: Blocked, ..late }), Unblock);
        assert_eq!(next_step(&DrainInputs { requests: Running, ..late }), Send);
    }
}
