//! Classifies replies to writes as acknowledged, refused or unknown.

use crate::history::RequestOutcome;
use redoubt_tests::TestReply;

/// Errors that promise that nothing was done. Every other error leaves it open.
const REFUSALS: &[&str] = &[
    "READONLY",
    "NOREPLICAS",
    "CLUSTERDOWN",
    "MASTERDOWN",
    "LOADING",
    "TRYAGAIN",
    "REDIRECT",
    "MOVED",
    "MISCONF",
    "NOAUTH",
    "OOM",
];

/// True if an error promises that nothing was done.
pub fn is_refusal(text: &str) -> bool {
    // NOREPLICAS also answers a write that has run and that no replica has confirmed in time.
    !text.ends_with("is unknown")
        && text.split([' ', ':']).next().is_some_and(|word| REFUSALS.contains(&word))
}

/// Returns the outcome and error text for a reply, or for its absence.
pub fn of(reply: &anyhow::Result<TestReply>) -> (RequestOutcome, Option<Box<str>>) {
    match reply {
        Ok(TestReply::Error(text)) => {
            let outcome = if is_refusal(text) { RequestOutcome::Refused } else { RequestOutcome::Unknown };
            (outcome, Some(text.as_str().into()))
        }
        Ok(_) => (RequestOutcome::Acked, None),
        Err(error) => (RequestOutcome::Unknown, Some(format!("{error:#}").into())),
    }
}
