//! Trimming, and deleting with regard to what consumer groups still refer to.

use super::block::StreamBlock;
use super::{Stream, StreamId};

/// The KEEPREF, DELREF or ACKED option: how deleting a stream entry treats the consumer groups that still refer to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// They stay: the entry is pending, though it is gone.
    #[default]
    Keep,
    /// They go with it.
    Delete,
    /// Only entries that all groups have read and acknowledged are deleted.
    Acked,
}

/// The threshold of a trim: a maximum length or a minimum id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimTo {
    /// This many entries.
    MaxLen(u64),
    /// Entries with this id or a greater one.
    MinId(StreamId),
}

/// Parameters for trimming a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The threshold.
    pub to: TrimTo,
    /// Only whole blocks are removed, unless references decide.
    pub approximate: bool,
    /// Most entries to remove, blocks that would exceed it being left; 0 is no limit.
    pub limit: u64,
    /// The treatment of consumer groups' references.
    pub references: References,
}

/// The ids of the stream entries and pending entries that a trim with DELREF or ACKED removed, for replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gone {
    /// Entries that went out of the middle.
    pub entries: Vec<StreamId>,
    /// References that went: the group's place among `Stream::groups`, and the entry.
    pub references: Vec<(usize, StreamId)>,
}

impl Stream {
    /// Removes the oldest entries. Returns how many.
    pub fn trim(&mut self, trim: &Trim) -> u64 {
        self.trim_telling(trim, &mut Gone::default())
    }

    /// Removes the oldest entries and returns how many, like `trim`. Also reports in `gone` what was removed, such as
    /// pending entries of groups.
    pub fn trim_telling(&mut self, trim: &Trim, gone: &mut Gone) -> u64 {
        if trim.references == References::Acked && self.groups().len() > 0 {
            return self.trim_acked(trim, gone);
        }
        let forgets = trim.references == References::Delete && self.groups().len() > 0;
        let mut deleted = 0;
        while let Some(block) = self.first_block() {
            let live = block.live();
            let whole = match trim.to {
                TrimTo::MaxLen(max) if self.len() <= max => break,
                TrimTo::MaxLen(max) => self.len() - live >= max,
                TrimTo::MinId(id) => block.last() < id,
            };
            if trim.limit > 0 && deleted + live > trim.limit || !whole && trim.approximate {
                break;
            }
            if forgets {
                for id in self.ids_to_trim(trim, whole) {
                    gone.references.extend(self.forget(id).into_iter().map(|group| (group, id)));
                }
            }
            if !whole {
                deleted += self.trim_first_block(trim.to);
                break;
            }
            self.drop_first_block();
            deleted += live;
        }
        deleted
    }

    /// Ids of the entries of the first block that trimming removes.
    fn ids_to_trim(&self, trim: &Trim, whole: bool) -> Vec<StreamId> {
        let end = self.first_block().map_or(StreamId::MIN, StreamBlock::last);
        let ids = self.range(StreamId::MIN, end).map(|entry| entry.id);
        match trim.to {
            _ if whole => ids.collect(),
            TrimTo::MaxLen(max) => ids.take((self.len() - max) as usize).collect(),
            TrimTo::MinId(id) => ids.take_while(|other| *other < id).collect(),
        }
    }

    fn drop_first_block(&mut self) {
        let Some(block) = self.first_block() else { return };
        let (base, live) = (block.base(), block.live());
        self.drop_block(base);
        self.inner.len -= live;
    }

    /// Trims the oldest block partially, down to `to`. Returns the number of entries removed.
    fn trim_first_block(&mut self, to: TrimTo) -> u64 {
        let len = self.len();
        let inner = &mut *self.inner;
        let oldest = inner.older.first_entry().map(|entry| entry.into_mut());
        let Some(block) = oldest.or(inner.tail.as_mut()) else { return 0 };
        if let Some(cursor) = self.cursor.get() {
            cursor.before_change(block);
        }
        let deleted = match to {
            TrimTo::MaxLen(max) => block.delete_first(len - max, |_| true),
            TrimTo::MinId(id) => block.delete_first(u64::MAX, |other| other < id),
        };
        inner.len -= deleted;
        if block.live() == 0 {
            let base = block.base();
            self.drop_block(base);
        }
        deleted
    }

    /// Removes the oldest entries that no group needs. Blocks play no part, so that doing it again on a copy of the
    /// stream removes the same ones.
    fn trim_acked(&mut self, trim: &Trim, gone: &mut Gone) -> u64 {
        let delivered = self.groups().map(|group| group.last_id()).min().unwrap_or(StreamId::MAX);
        let (excess, below) = match trim.to {
            TrimTo::MaxLen(max) => (self.len().saturating_sub(max), None),
            TrimTo::MinId(id) => (u64::MAX, Some(id)),
        };
        let most = if trim.limit > 0 { excess.min(trim.limit) } else { excess };
        let ids = self.range(StreamId::MIN, delivered).map(|entry| entry.id);
        let ids =
            ids.take_while(|id| below.is_none_or(|below| *id < below)).filter(|id| !self.is_needed(*id));
        let ids: Vec<StreamId> = ids.take(usize::try_from(most).unwrap_or(usize::MAX)).collect();
        let gap = self.max_deleted_id();
        ids.iter().for_each(|id| {
            self.delete(*id);
        });
        // What went from the beginning leaves no gap.
        if ids.last().is_none_or(|last| self.is_empty() || *last < self.first_id()) {
            self.set_max_deleted_id(gap);
            return ids.len() as u64;
        }
        let count = ids.len() as u64;
        gone.entries.extend(ids);
        count
    }

    /// True if a group has yet to deliver the entry or to see it acknowledged.
    pub fn is_needed(&self, id: StreamId) -> bool {
        self.groups().any(|group| id > group.last_id() || group.pending_at(id).is_some())
    }

    /// Removes an id from the pending entries of all groups, whether its entry exists or not. Returns the positions in
    /// `groups` of those that had it.
    pub fn forget(&mut self, id: StreamId) -> Vec<usize> {
        (0..self.inner.groups.len()).filter(|at| self.group_at_mut(*at).acknowledge(id)).collect()
    }
}
