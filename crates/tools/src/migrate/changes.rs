//! The changes at one source of a copy. They are known from its replication stream, or else from its keyspace events. Either only says
//! which keys to copy again, so a change that is reported twice does no harm.

use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout of waiting for a change, after which a listener looks for a request.
pub(super) const LISTEN: Duration = Duration::from_millis(20);
/// Timeout for a source that sends its listener nothing although it owes something.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Database number and name of a key on the server that is migrated from.
pub(super) type SourceKey = (u32, Vec<u8>);

/// The keys that may have changed although nothing has named them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UnnamedKeys {
    #[default]
    None,
    /// Those that are no string, list, set, sorted set or hash.
    OtherTypes,
    All,
}

/// The changes of a span of time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SourceChanges {
    pub(super) keys: BTreeSet<SourceKey>,
    pub(super) unnamed: UnnamedKeys,
}
