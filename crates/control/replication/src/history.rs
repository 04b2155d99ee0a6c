//! Replication ids: whose stream an offset belongs to, and whether a replica can go on from where it was.

use std::fmt;

/// A replication id, which names one history of the data: 40 characters, hexadecimal by custom.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ReplId([u8; 40]);

impl ReplId {
    /// The id as it stands on the wire; none if it has not 40 printable characters.
    pub fn parse(text: &[u8]) -> Option<ReplId> {
        let id: [u8; 40] = text.try_into().ok()?;
        id.iter().all(|byte| byte.is_ascii_graphic()).then_some(ReplId(id))
    }

    /// An id from 40 random digits, each below 16.
    pub fn from_digits(mut digit: impl FnMut() -> u8) -> ReplId {
        ReplId(std::array::from_fn(|_| b"0123456789abcdef"[usize::from(digit() & 15)]))
    }

    /// Returns the replication ID as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("ids are ASCII")
    }
}

impl fmt::Display for ReplId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for ReplId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The first `offset` bytes of the stream of a replication id. One primary writes them, so they are the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BranchPoint {
    /// The replication id.
    pub id: ReplId,
    /// The number of bytes.
    pub offset: u64,
}

impl BranchPoint {
    const PREFIX: &str = "redoubt-branch:";

    /// Parses the text that `Display` writes.
    pub fn parse(word: &[u8]) -> Option<BranchPoint> {
        let (id, offset) =
            std::str::from_utf8(word).ok()?.strip_prefix(BranchPoint::PREFIX)?.rsplit_once(':')?;
        Some(BranchPoint { id: ReplId::parse(id.as_bytes())?, offset: offset.parse().ok()? })
    }
}

impl fmt::Display for BranchPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}:{}", BranchPoint::PREFIX, self.id, self.offset)
    }
}

/// The second replication id as printed when there is none.
const NO_ID: &str = "0000000000000000000000000000000000000000";

/// Number of former ids that are known: a replica that was away for as many promotions can still go on.
pub(crate) const FORMER: usize = 4;

/// The current and former replication ids of a node's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplIdHistory {
    id: ReplId,
    /// The ids before promotions, the last one first, and how many bytes of their streams are ours too.
    former: [Option<(ReplId, u64)>; FORMER],
    /// The primary went on under another id somewhere after the place where we were: where, its stream will say.
    branches_later: bool,
}

/// The primary's decision on a PSYNC: partial or full resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PsyncDecision {
    /// The stream from this offset on.
    Partial(u64),
    /// A snapshot first; holds why.
    Full(&'static str),
}

impl ReplIdHistory {
    /// Creates a history with no former ids.
    pub fn new(id: ReplId) -> ReplIdHistory {
        ReplIdHistory { id, former: [None; FORMER], branches_later: false }
    }

    /// The current id.
    pub fn id(&self) -> &ReplId {
        &self.id
    }

    /// Returns the previous replication id, as INFO prints it.
    pub fn second_id(&self) -> &str {
        self.former[0].as_ref().map_or(NO_ID, |(id, _)| id.as_str())
    }

    /// `second_repl_offset`: the first byte, counted from 1, that the id before does not cover; -1 without one.
    pub fn second_offset(&self) -> i64 {
        self.former[0].map_or(-1, |(_, shared)| shared as i64 + 1)
    }

    /// Switches to a new id at offset `end`, on promotion. Replicas of the old primary can still resync partially.
    pub fn branch(&mut self, id: ReplId, end: u64) {
        self.former.rotate_right(1);
        self.former[0] = Some((self.id, end));
        (self.id, self.branches_later) = (id, false);
    }

    /// Switches to the primary's new replication id (`+CONTINUE <id>`) at offset `end`. This server's replicas that know the
    /// old id can still resync partially.
    pub fn rename(&mut self, id: ReplId, end: u64) {
        if self.id != id {
            self.branch(id, end);
            self.branches_later = true;
        }
    }

    /// Records that a new epoch begins at this offset of a deployment's stream. The former id is valid up to there.
    pub fn begin_epoch(&mut self, offset: u64) {
        if let Some((_, shared)) = self.former[0].as_mut().filter(|_| self.branches_later) {
            *shared = offset.max(*shared);
        }
        self.branches_later = false;
    }

    /// Returns each id with the number of bytes that this stream, which ends at `end`, has of it.
    fn prefixes(&self, end: u64) -> impl Iterator<Item = BranchPoint> {
        std::iter::once((self.id, end))
            .chain(self.former.into_iter().flatten())
            .map(|(id, offset)| BranchPoint { id, offset })
    }

    /// Returns the capabilities in which a replica at offset `end` names its history.
    pub fn capabilities(&self, end: u64) -> impl Iterator<Item = String> {
        self.prefixes(end).map(|prefix| prefix.to_string())
    }

    /// Returns the last point that this stream, which ends at `end`, is known to share with a replica's.
    pub fn last_shared(&self, end: u64, theirs: &[BranchPoint]) -> Option<BranchPoint> {
        let shared = |ours: BranchPoint| {
            let same = theirs.iter().find(|theirs| theirs.id == ours.id)?;
            Some(BranchPoint { offset: ours.offset.min(same.offset), ..ours })
        };
        self.prefixes(end).filter_map(shared).max_by_key(|point| point.offset)
    }

    /// Starts an unrelated history, so that every replica needs a full resync.
    pub fn restart(&mut self, id: ReplId) {
        *self = ReplIdHistory::new(id);
    }

    /// Returns whether `PSYNC id wanted` gets a partial or a full resync. `wanted` is the next byte, counted from 1. `kept`
    /// is the range of offsets in the backlog; `None` if there is no backlog.
    pub fn start(&self, id: &[u8], wanted: i64, kept: Option<(u64, u64)>) -> PsyncDecision {
        let known = ReplId::parse(id);
        let ours = known == Some(self.id);
        let shared =
            self.former.iter().flatten().find(|(id, _)| known == Some(*id)).map(|(_, shared)| *shared);
        if !ours && shared.is_none() {
            return PsyncDecision::Full(if id == b"?" {
                "it has no offset to resume from"
            } else {
                "another replication id"
            });
        }
        if shared.is_some_and(|shared| !ours && wanted > shared as i64 + 1) {
            return PsyncDecision::Full(
                "the replica went on under the old replication id beyond the point of branching",
            );
        }
        let offset = u64::try_from(wanted - 1).ok();
        match offset.zip(kept) {
            Some((offset, (first, end))) if (first..=end).contains(&offset) => PsyncDecision::Partial(offset),
            Some((offset, (first, _))) if offset < first => PsyncDecision::Full("the backlog begins later"),
            Some(_) => PsyncDecision::Full("the replica is ahead"),
            None => PsyncDecision::Full("there is no backlog"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: u8) -> ReplId {
        ReplId::from_digits(|| digit)
    }

    #[test]
    fn ids_are_forty_printable_characters() {
        assert_eq!(ReplId::parse(&[b'a'; 40]).map(|id| id.as_str().len()), Some(40));
        assert_eq!(ReplId::parse(&[b'a'; 39]), None);
        assert_eq!(ReplId::parse(&[b' '; 40]), None);
        assert_eq!(id(15).as_str(), "f".repeat(40));
    }

    #[test]
    fn a_replica_goes_on_where_the_backlog_has_its_bytes() {
        let history = ReplIdHistory::new(id(1));
        let ask = |offset| history.start(id(1).as_str().as_bytes(), offset, Some((100, 200)));
        assert_eq!(ask(101), PsyncDecision::Partial(100));
        assert_eq!(ask(201), PsyncDecision::Partial(200));
        assert!(matches!(ask(100), PsyncDecision::Full(_)));
        assert!(matches!(ask(202), PsyncDecision::Full(_)));
        assert!(matches!(ask(0), PsyncDecision::Full(_)));
        assert!(matches!(ask(i64::MIN + 1), PsyncDecision::Full(_)));
        assert!(matches!(history.start(b"?", -1, Some((0, 200))), PsyncDecision::Full(_)));
        assert!(matches!(history.start(id(1).as_str().as_bytes(), 1, None), PsyncDecision::Full(_)));
    }

    #[test]
    fn the_second_id_covers_what_was_shared() {
        let mut history = ReplIdHistory::new(id(1));
        assert_eq!((history.second_id(), history.second_offset()), (NO_ID, -1));
        history.branch(id(2), 150);
        assert_eq!((history.second_id(), history.second_offset()), (id(1).as_str(), 151));
        let ask = |id: ReplId, offset| history.start(id.as_str().as_bytes(), offset, Some((100, 200)));
        assert_eq!(ask(id(1), 151), PsyncDecision::Partial(150));
        assert!(matches!(ask(id(1), 152), PsyncDecision::Full(_)));
        assert_eq!(ask(id(2), 201), PsyncDecision::Partial(200));
        let mut renamed = history;
        renamed.rename(id(2), 190);
        assert_eq!(renamed, history);
        renamed.rename(id(3), 190);
        assert_eq!((renamed.id(), renamed.second_offset()), (&id(3), 191));
        renamed.restart(id(4));
        assert_eq!(renamed, ReplIdHistory::new(id(4)));
    }

    #[test]
    fn who_missed_several_promotions_goes_on_from_the_last_byte_it_shares() {
        let mut follower = ReplIdHistory::new(id(1));
        let ask = |history: &ReplIdHistory, digit, offset| {
            history.start(id(digit).as_str().as_bytes(), offset, Some((100, 200)))
        };
        // It was at 150 when the next primary, which had 160 bytes, had begun.
        follower.rename(id(2), 150);
        assert!(matches!(ask(&follower, 1, 156), PsyncDecision::Full(_)));
        follower.begin_epoch(160);
        assert_eq!(ask(&follower, 1, 156), PsyncDecision::Partial(155));
        follower.begin_epoch(190);
        assert!(matches!(ask(&follower, 1, 162), PsyncDecision::Full(_)), "only the first record ends it");
        follower.branch(id(3), 180);
        assert_eq!(ask(&follower, 1, 161), PsyncDecision::Partial(160));
        assert!(matches!(ask(&follower, 1, 162), PsyncDecision::Full(_)));
        assert_eq!(ask(&follower, 2, 181), PsyncDecision::Partial(180));
    }
}
