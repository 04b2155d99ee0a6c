//! Adding elements.

use super::{AcceptAll, Graph, LEVEL_MAX, Points, Probe};
use crate::near::Near;

/// Hashes the name of an element, with the same result on every machine.
fn hash(name: &[u8]) -> u64 {
    let mixed = name.iter().fold(0xCBF2_9CE4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3)
    });
    (mixed ^ mixed >> 32).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 8
}

impl Graph {
    /// Highest level of an element with this name: one in `links` of those on a level is also on the next.
    pub(crate) fn level_of(&self, name: &[u8]) -> usize {
        let mut hash = hash(name);
        let mut level = 0;
        while level < LEVEL_MAX && hash.is_multiple_of(self.links as u64) {
            hash /= self.links as u64;
            level += 1;
        }
        level
    }

    /// Chooses the elements that a new one is to be linked to, for each existing level up to `level`, lowest first. They are chosen
    /// among the nearest `effort`.
    pub(crate) fn neighbours(
        &self,
        space: &impl Points,
        probe: &impl Probe,
        level: usize,
        effort: usize,
    ) -> Vec<Vec<u32>> {
        let Some(first) = self.descend(probe, level + 1) else { return Vec::new() };
        let (mut near, mut levels) = (vec![first], Vec::new());
        for level in (0..=level.min(self.top())).rev() {
            near = self.explore(probe, &near, (level, effort), &mut AcceptAll);
            levels.push(Graph::choose(space, &near, self.links));
        }
        levels.reverse();
        levels
    }

    /// Adds an element on all levels up to `level`, and links it to its `neighbours`.
    pub(crate) fn insert(
        &mut self,
        space: &impl Points,
        element: u32,
        level: usize,
        neighbours: &[Vec<u32>],
    ) {
        if self.entry.is_none() || level > self.top() {
            self.entry = Some(element);
        }
        self.add(element, level);
        for (level, others) in neighbours.iter().enumerate() {
            for other in others {
                self.make_room(space, *other, level);
                self.link(element, *other, level);
            }
        }
    }

    /// Drops the least useful links of an element that has no room for another, several at once so that this is rare.
    /// Neighbours with few links keep them if possible.
    fn make_room(&mut self, space: &impl Points, element: u32, level: usize) {
        if self.has_room(element, level) {
            return;
        }
        let most = self.links_most(level);
        let linked = self.linked(element, level).iter();
        let mut near: Vec<Near> =
            linked.map(|other| Near::new(space.between(element, *other), *other)).collect();
        near.sort_unstable();
        let kept = Graph::choose(space, &near, most - most.div_ceil(4));
        for other in near.iter().rev().map(|near| near.element()) {
            if !kept.contains(&other) && self.linked(other, level).len() > self.links / 2 {
                self.unlink(element, other, level);
            }
        }
        if !self.has_room(element, level)
            && let Some(farthest) = near.last()
        {
            self.unlink(element, farthest.element(), level);
        }
    }
}
