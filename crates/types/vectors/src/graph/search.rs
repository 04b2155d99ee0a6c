//! Nearest-neighbour search in the HNSW graph.

use super::{Graph, Probe};
use crate::kernel::prefetch;
use crate::near::Near;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Decides which elements a nearest-neighbor search may return.
pub(crate) trait SearchFilter {
    /// True if the element may be among the results.
    fn accepts(&mut self, element: u32) -> bool;

    /// True if the search is to end with what it has found.
    fn is_spent(&self) -> bool {
        false
    }
}

/// A filter for graph searches that accepts every element, for searches without a filter.
pub(crate) struct AcceptAll;

impl SearchFilter for AcceptAll {
    #[inline]
    fn accepts(&mut self, _: u32) -> bool {
        true
    }
}

/// A filter for graph searches that accepts elements by a predicate, and ends the search after `left` tests.
pub(crate) struct Filtered<F> {
    pub(crate) filter: F,
    pub(crate) left: usize,
}

impl<F: FnMut(u32) -> bool> SearchFilter for Filtered<F> {
    fn accepts(&mut self, element: u32) -> bool {
        self.left = self.left.saturating_sub(1);
        (self.filter)(element)
    }

    fn is_spent(&self) -> bool {
        self.left == 0
    }
}

/// Bytes of each neighbour's vector that are prefetched at once, and of the vector that is compared next.
const FIRST_BYTES: usize = 128;
const NEXT_BYTES: usize = 4096;

/// State of a best-first search on one level of a graph. The graph may change between two steps, if elements keep their numbers.
#[derive(Debug)]
pub(crate) struct Exploration {
    /// A bit for each element whose distance was computed.
    seen: Vec<u64>,
    /// Elements whose links have yet to be followed.
    ahead: BinaryHeap<Reverse<Near>>,
    found: BinaryHeap<Near>,
    count: usize,
}

impl Exploration {
    /// Begins a search for the nearest `count` elements.
    pub(crate) fn new(
        graph: &Graph,
        from: &[Near],
        count: usize,
        judge: &mut impl SearchFilter,
    ) -> Exploration {
        let seen = vec![0; graph.lowest.len().div_ceil(64)];
        let mut search = Exploration { seen, ahead: BinaryHeap::new(), found: BinaryHeap::new(), count };
        for near in from {
            search.visit(near.element());
            search.offer(*near, judge);
        }
        search
    }

    /// Marks an element as seen. Returns false if it was seen before.
    #[inline]
    fn visit(&mut self, element: u32) -> bool {
        let (word, bit) = (&mut self.seen[element as usize / 64], 1 << (element % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    #[inline]
    fn is_too_far(&self, near: Near) -> bool {
        self.found.len() >= self.count && self.found.peek().is_some_and(|last| near > *last)
    }

    #[inline]
    fn offer(&mut self, near: Near, judge: &mut impl SearchFilter) {
        if self.is_too_far(near) {
            return;
        }
        self.ahead.push(Reverse(near));
        if judge.accepts(near.element()) {
            self.found.push(near);
            if self.found.len() > self.count {
                self.found.pop();
            }
        }
    }

    /// Follows links until about `budget` distances are computed. Returns true once the search is complete.
    pub(crate) fn step(
        &mut self,
        (graph, level): (&Graph, usize),
        probe: &impl Probe,
        judge: &mut impl SearchFilter,
        mut budget: usize,
    ) -> bool {
        self.seen.resize(graph.lowest.len().div_ceil(64), 0);
        let mut unseen = Vec::with_capacity(graph.links_most(level));
        while budget > 0 {
            let Some(Reverse(near)) = self.ahead.pop() else { return true };
            if self.is_too_far(near) || judge.is_spent() {
                return true;
            }
            // Without a branch: nobody can predict which are new.
            let (linked, mut count) = (graph.linked(near.element(), level), 0);
            unseen.resize(linked.len(), 0);
            for other in linked {
                unseen[count] = *other;
                count += usize::from(self.visit(*other));
            }
            unseen.truncate(count);
            if let Some(Reverse(next)) = self.ahead.peek() {
                prefetch(graph.slots(next.element(), level), FIRST_BYTES);
            }
            if let Some(last) = self.found.peek().filter(|_| self.found.len() >= self.count) {
                probe.screen(&mut unseen, last.distance());
            }
            for (at, other) in unseen.iter().enumerate() {
                probe.prefetch(*other, if at == 0 { NEXT_BYTES } else { FIRST_BYTES });
            }
            for (at, other) in unseen.iter().enumerate() {
                if let Some(next) = unseen.get(at + 1) {
                    probe.prefetch(*next, NEXT_BYTES);
                }
                self.offer(Near::new(probe.distance(*other), *other), judge);
            }
            budget = budget.saturating_sub(1 + count);
        }
        false
    }

    /// Returns the elements that were found, nearest first.
    pub(crate) fn finish(self) -> Vec<Near> {
        self.found.into_sorted_vec()
    }
}

impl Graph {
    /// Walks from the entry to ever nearer elements, down to the level `to`. Returns the last one, unless the graph is empty.
    pub(crate) fn descend(&self, probe: &impl Probe, to: usize) -> Option<Near> {
        let measure = |element: &u32| Near::new(probe.distance(*element), *element);
        let (mut near, mut linked) = (measure(&self.entry?), Vec::new());
        for level in (to..=self.top()).rev() {
            loop {
                self.linked(near.element(), level).clone_into(&mut linked);
                probe.screen(&mut linked, near.distance());
                linked.iter().for_each(|other| probe.prefetch(*other, FIRST_BYTES));
                match linked.iter().map(measure).min() {
                    Some(nearer) if nearer < near => near = nearer,
                    _ => break,
                }
            }
        }
        Some(near)
    }

    /// Returns about the nearest `count` elements on a level, nearest first. The more are asked for, the better the recall.
    pub(crate) fn explore(
        &self,
        probe: &impl Probe,
        from: &[Near],
        (level, count): (usize, usize),
        judge: &mut impl SearchFilter,
    ) -> Vec<Near> {
        let mut search = Exploration::new(self, from, count, judge);
        search.step((self, level), probe, judge, usize::MAX);
        search.finish()
    }

    /// Returns about the nearest `count` of all elements, nearest first.
    pub(crate) fn nearest(
        &self,
        probe: &impl Probe,
        count: usize,
        judge: &mut impl SearchFilter,
    ) -> Vec<Near> {
        self.explore(probe, self.descend(probe, 1).as_slice(), (0, count), judge)
    }

    /// Returns a graph that shares the lowest level with this one, and finds the same for this query vector.
    pub(crate) fn snapshot(&self, probe: &impl Probe) -> Graph {
        let entry = self.descend(probe, 1).map(Near::element);
        Graph { lowest: self.lowest.clone(), entry, ..Graph::new(self.links) }
    }
}
