//! The former task of a witness. Its subscribers now get their messages as those of other shards do.

use crate::ForwardingContext;
use std::sync::Arc;

/// Returns at once.
#[deprecated(note = "a witness begins to listen with its first subscriber")]
#[allow(clippy::unused_async, reason = "callers await it")]
pub async fn tap_primary(_context: Arc<ForwardingContext>) {}
