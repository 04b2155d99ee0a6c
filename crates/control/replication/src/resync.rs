//! The error with which a primary refuses to resume a member's stream: `RESYNC <reason>`, and after `; ` one word for the remedy.

use crate::history::BranchPoint;
use crate::member::RESYNC;

const MISMATCH: &str = "redoubt-mismatch";

/// The way in which a member gets its primary's data when its stream cannot be resumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResyncRemedy {
    /// A full sync.
    FullSync,
    /// A rewind to this point, or else a full sync.
    Rewind(BranchPoint),
    /// A full sync that keeps the old files: the two nodes have different positions at the same offset, and either may be wrong.
    Mismatch,
}

impl ResyncRemedy {
    /// Returns the error reply. The reason is for people only.
    pub fn reply(self, reason: &str) -> String {
        match self {
            ResyncRemedy::FullSync => format!("{RESYNC} {reason}"),
            ResyncRemedy::Rewind(point) => format!("{RESYNC} {reason}; {point}"),
            ResyncRemedy::Mismatch => format!("{RESYNC} {reason}; {MISMATCH}"),
        }
    }

    /// Returns the remedy and the reason of such a reply. A remedy of a later version is a full sync.
    pub fn parse(reply: &str) -> (ResyncRemedy, &str) {
        let text = reply.strip_prefix(RESYNC).unwrap_or(reply).trim_start();
        match text.rsplit_once("; ").unwrap_or((text, "")) {
            (reason, MISMATCH) => (ResyncRemedy::Mismatch, reason),
            (reason, word) => (
                BranchPoint::parse(word.as_bytes()).map_or(ResyncRemedy::FullSync, ResyncRemedy::Rewind),
                reason,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplId;

    #[test]
    fn the_remedy_does_not_depend_on_the_reason() {
        let point = BranchPoint { id: ReplId::from_digits(|| 7), offset: 12 };
        for remedy in [ResyncRemedy::FullSync, ResyncRemedy::Rewind(point), ResyncRemedy::Mismatch] {
            for reason in ["it is ahead", MISMATCH] {
                assert_eq!(ResyncRemedy::parse(&remedy.reply(reason)), (remedy, reason));
            }
        }
    }
}
