//! Data that a node has brought into a new deployment from a single server, and whether they may give way to the first primary's.
//! No I/O.

use redoubt_replication::ReplId;
use std::fmt;

/// The beginning of the last word of a primary's refusal to resume.
const WORD: &str = "began-with:";

/// The size and the origin of such data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BroughtData {
    pub(crate) keys: u64,
    /// The streams that lead to these data, each with the offset.
    pub(crate) positions: Vec<(ReplId, u64)>,
    /// True for an append-only file, which does not say whether its server had a primary or replicas.
    pub(crate) is_unplaced: bool,
}

impl BroughtData {
    /// True if the data with which the deployment has begun supersede these. `is_founder`: this node was there at that time.
    pub(crate) fn yields_to(&self, first: &BroughtData, is_founder: bool) -> bool {
        let is_behind = self.positions.iter().find_map(|(id, offset)| {
            first.positions.iter().find(|(other, _)| other == id).map(|(_, other)| offset <= other)
        });
        is_behind.unwrap_or(is_founder && (self.is_unplaced || first.is_unplaced) && self.keys < first.keys)
    }

    /// Reads the word at the end of a refusal.
    pub(crate) fn parse(reply: &str) -> Option<BroughtData> {
        let mut parts = reply.rsplit_once("; ")?.1.strip_prefix(WORD)?.split(':');
        let (keys, is_unplaced) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let position = |part: &str| {
            let (id, offset) = part.split_once('/')?;
            Some((ReplId::parse(id.as_bytes())?, offset.parse().ok()?))
        };
        Some(BroughtData { keys, is_unplaced, positions: parts.map(position).collect::<Option<_>>()? })
    }
}

impl fmt::Display for BroughtData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{WORD}{}:{}", self.keys, self.is_unplaced)?;
        self.positions.iter().try_for_each(|(id, offset)| write!(f, ":{id}/{offset}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_replication::ResyncRemedy;

    fn data(keys: u64, stream: u8, offset: u64, is_unplaced: bool) -> BroughtData {
        let id = ReplId::parse(&[b'0' + stream; 40]).unwrap();
        BroughtData { keys, positions: vec![(id, offset)], is_unplaced }
    }

    #[test]
    fn a_position_counts_more_than_the_keys() {
        assert!(data(9, 1, 50, false).yields_to(&data(3, 1, 60, false), false));
        assert!(!data(3, 1, 60, false).yields_to(&data(9, 1, 50, false), true));
        assert!(!data(3, 2, 3, false).yields_to(&data(9, 1, 50, false), true), "these are unrelated");
    }

    #[test]
    fn without_a_position_only_a_founder_with_fewer_keys_yields() {
        let first = data(9, 1, 9, true);
        assert!(data(8, 2, 8, true).yields_to(&first, true));
        assert!(
            !data(8, 2, 8, true).yields_to(&first, false) && !data(9, 2, 9, true).yields_to(&first, true)
        );
    }

    #[test]
    fn the_word_leaves_the_remedy_as_it_is() {
        let reply = format!("{}; {}", ResyncRemedy::FullSync.reply("why"), data(9, 1, 50, true));
        assert_eq!(BroughtData::parse(&reply), Some(data(9, 1, 50, true)));
        assert_eq!(ResyncRemedy::parse(&reply), (ResyncRemedy::FullSync, "why"));
    }
}
