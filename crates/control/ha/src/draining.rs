//! The nodes that leave a cluster for good (`cluster-drain`). The steps of a drain come from `layout`.

use crate::ids::NodeId;
use std::collections::BTreeSet;

/// Name of the setting that lists the nodes to drain, by their CLUSTER NODES ids.
pub const DRAIN: &str = "cluster-drain";

/// The nodes that a value of the setting names; nothing if a word of it is no id.
#[must_use]
pub fn named(value: &str) -> Option<BTreeSet<NodeId>> {
    // The first 16 digits are the node's number; the log shows only these.
    let id = |word: &str| {
        let is_id = matches!(word.len(), 16 | 40) && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(word.get(..16).filter(|_| is_id)?, 16).ok().map(NodeId)
    };
    value.split([' ', ',']).filter(|word| !word.is_empty()).map(id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_told_from_other_words() {
        assert_eq!(named(""), Some([].into()));
        assert_eq!(named("00000000000000ff, 0000000000000001"), Some([NodeId(1), NodeId(255)].into()));
        assert_eq!(named(&"A".repeat(40)), Some([NodeId(0xaaaa_aaaa_aaaa_aaaa)].into()));
        for bad in ["redis-1:6379", "ff", "é000000000000000", "+000000000000001"] {
            assert_eq!(named(bad), None, "{bad}");
        }
    }
}
