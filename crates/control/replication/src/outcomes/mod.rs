//! The outcomes of forwarded calls, which make each run exactly once across a failover (docs/decisions/0053-exactly-once.md).
//!
//! The primary's `CallRecorder` writes them into the stream, each node's `OutcomeTable` reads them from there, and a forwarder's
//! `OutcomeInquiry` asks for them.

mod inquiry;
mod record;
mod replies;
mod table;

pub use inquiry::OutcomeInquiry;
pub use record::{CallRecorder, ForwardedSessionId};
pub use replies::recorded_replies;
pub use table::OutcomeTable;

/// Takes `N` bytes off the front of `rest`.
#[inline]
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, behind) = rest.split_first_chunk()?;
    *rest = behind;
    Some(*bytes)
}
