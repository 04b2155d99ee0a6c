//! Walking a sorted set from scores upwards, for callers that look at many scores and few members.

use super::{NumberedMembers, ScoreTree, Scored, SortedSet, SortedSetRepr, TreeIter};
use crate::packed::PackedValue;

/// A reference to a sorted set member whose bytes are looked up on demand.
#[derive(Clone, Copy)]
pub struct MemberRef<'s>(MemberRefRepr<'s>);

/// The contents of a `MemberRef`: the member itself from a listpack, or its id in the member table of a large sorted set.
#[derive(Clone, Copy)]
enum MemberRefRepr<'s> {
    Here(PackedValue<'s>),
    Number(&'s NumberedMembers<Scored>, u32),
}

impl<'s> MemberRef<'s> {
    /// Returns the name of the member that this refers to.
    pub fn get(&self) -> PackedValue<'s> {
        match self.0 {
            MemberRefRepr::Here(member) => member,
            MemberRefRepr::Number(members, id) => PackedValue::Bytes(&members.get(id).name),
        }
    }
}

/// A read-only view of a sorted set for several scans that each begin at a score. A listpack is decoded only once.
pub struct ByScore<'s>(ByScoreRepr<'s>);

/// The contents of a `ByScore`: the decoded pairs of a listpack, or the member table and tree of a large sorted set.
enum ByScoreRepr<'s> {
    Listed(Vec<(PackedValue<'s>, f64)>),
    Tree(&'s NumberedMembers<Scored>, &'s ScoreTree),
}

impl<'s> ByScore<'s> {
    /// Members with a score of at least `least`, ascending.
    pub fn from(&self, least: f64) -> FromScore<'s, '_> {
        FromScore(match &self.0 {
            ByScoreRepr::Listed(all) => {
                let first = all.partition_point(|(_, score)| *score < least);
                FromScoreRepr::Listed(all[first..].iter())
            }
            ByScoreRepr::Tree(members, tree) => {
                FromScoreRepr::Tree(members, tree.walk_from(|score, _| score < least))
            }
        })
    }
}

/// Iterator over a sorted set's members and scores, ascending from a given score.
pub struct FromScore<'s, 'b>(FromScoreRepr<'s, 'b>);

/// The position of a `FromScore` iterator, in the decoded pairs of a listpack or in the tree of a large sorted set.
enum FromScoreRepr<'s, 'b> {
    Listed(std::slice::Iter<'b, (PackedValue<'s>, f64)>),
    Tree(&'s NumberedMembers<Scored>, TreeIter<'s>),
}

impl<'s> Iterator for FromScore<'s, '_> {
    type Item = (MemberRef<'s>, f64);

    #[inline]
    fn next(&mut self) -> Option<(MemberRef<'s>, f64)> {
        match &mut self.0 {
            FromScoreRepr::Listed(all) => {
                let &(member, score) = all.next()?;
                Some((MemberRef(MemberRefRepr::Here(member)), score))
            }
            FromScoreRepr::Tree(members, walk) => {
                let (score, id) = walk.next()?;
                Some((MemberRef(MemberRefRepr::Number(members, id)), score))
            }
        }
    }
}

impl SortedSet {
    /// Returns a view from which the members can be iterated in ascending order, starting at any score.
    pub fn by_score(&self) -> ByScore<'_> {
        ByScore(match &self.repr {
            SortedSetRepr::Packed(_) => ByScoreRepr::Listed(self.iter().collect()),
            SortedSetRepr::Tree(big) => ByScoreRepr::Tree(&big.members, &big.tree),
        })
    }
}
