//! The deployment and the shard that a replication id belongs to. Every stored position has its replication id beside it,
//! also in the files of Redis and of earlier versions, so the id tells in which history the position counts.
//!
//! The 40 digits are 14 random ones, a mark of 8, the last 12 of the deployment's id, and 6 for the shard.

use redoubt_ha::ShardId;
use redoubt_replication::ReplId;

const MARK: &str = "7ed0b701";
pub use redoubt_consensus::HISTORY_BITS;

/// The history of one shard of one deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryTag {
    pub(crate) deployment: u128,
    pub(crate) shard: ShardId,
}

impl HistoryTag {
    pub(crate) fn new(deployment: u128, shard: ShardId) -> HistoryTag {
        HistoryTag { deployment: deployment & HISTORY_BITS, shard }
    }

    /// Returns the history that an id names; `None` for those of single servers and of earlier versions.
    pub(crate) fn of(id: &ReplId) -> Option<HistoryTag> {
        let (deployment, shard) = id.as_str()[14..].strip_prefix(MARK)?.split_at(12);
        Some(HistoryTag::new(
            u128::from_str_radix(deployment, 16).ok()?,
            ShardId(u64::from_str_radix(shard, 16).ok()?),
        ))
    }

    /// Returns a new replication id in this history.
    pub(crate) fn new_id(self) -> ReplId {
        let text =
            format!("{:014x}{MARK}{:012x}{:06x}", fastrand::u64(..1 << 56), self.deployment, self.shard.0);
        ReplId::parse(text.as_bytes()).unwrap_or_else(crate::new_id)
    }

    /// Returns a new id in the history of this one, which no primary knows.
    pub(crate) fn other_id(id: &ReplId) -> ReplId {
        HistoryTag::of(id).map_or_else(crate::new_id, HistoryTag::new_id)
    }

    pub(crate) fn belongs_to(self, deployment: u128) -> bool {
        self.deployment == deployment & HISTORY_BITS
    }
}
