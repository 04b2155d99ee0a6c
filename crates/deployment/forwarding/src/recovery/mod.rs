//! Finds out what has become of the calls that were under way when their primary was lost.
//!
//! - `sent_calls` keeps the numbers that the question needs, while the session lasts.
//! - `inquiry` asks the next primary for the recorded replies, and answers that question there.
//! - `fatal_calls` names the calls that have crashed or hung a primary, so that the next one does not get them.

pub(crate) mod fatal_calls;
pub(crate) mod inquiry;
pub(crate) mod sent_calls;
