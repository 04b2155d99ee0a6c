//! Searches in a vector set, and snapshots for long ones.

use super::{Query, Search};
use crate::filter::Filter;
use crate::graph::{AcceptAll, Filtered, Graph};
use crate::near::Near;
use crate::rows::Rows;
use crate::space::Space;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// The part of a vector set that searches read: vectors, graph, names and attributes by element number.
#[derive(Clone, Debug)]
pub struct SearchableSet {
    pub(super) space: Space,
    pub(super) graph: Graph,
    pub(super) names: Rows<Arc<[u8]>>,
    /// Empty until an element has attributes.
    pub(super) attributes: Rows<Option<Box<[u8]>>>,
}

impl SearchableSet {
    /// Returns a copy-on-write snapshot for searches with this query vector. It costs a few reference counts per 256 elements, and lets a
    /// search run without the lock of the set's key.
    pub fn snapshot(&self, query: &Query) -> SearchableSet {
        let graph = self.graph.snapshot(&(&self.space, query));
        SearchableSet {
            space: self.space.clone(),
            graph,
            names: self.names.clone(),
            attributes: self.attributes.clone(),
        }
    }

    /// Name of an element.
    pub fn name(&self, element: u32) -> &[u8] {
        &self.names.get(element)[0]
    }

    /// Attributes of an element.
    pub fn attributes(&self, element: u32) -> Option<&[u8]> {
        if self.attributes.len() == 0 { None } else { self.attributes.get(element)[0].as_deref() }
    }

    fn accepts(&self, filter: &Filter, element: u32) -> bool {
        self.attributes(element).is_some_and(|attributes| filter.accepts(attributes))
    }

    /// Returns the nearest elements that the graph leads to, nearest first.
    pub fn nearest(&self, query: &Query, search: &Search<'_>) -> Vec<Near> {
        let (probe, effort) = ((&self.space, query), search.effort.max(search.count));
        let mut near = match search.filter {
            None => self.graph.nearest(&probe, effort, &mut AcceptAll),
            Some((filter, left)) => {
                let mut judge = Filtered { filter: |element| self.accepts(filter, element), left };
                self.graph.nearest(&probe, effort, &mut judge)
            }
        };
        near.truncate(search.count);
        near
    }

    /// Compares all elements with the query vector, and returns the nearest ones, nearest first.
    pub fn nearest_of_all(&self, query: &Query, count: usize, filter: Option<&Filter>) -> Vec<Near> {
        let mut found = BinaryHeap::new();
        for element in 0..self.names.len() as u32 {
            let near = Near::new(self.space.distance(query, element), element);
            let is_near = found.len() < count || found.peek().is_some_and(|last| near < *last);
            if is_near && filter.is_none_or(|filter| self.accepts(filter, element)) {
                found.push(near);
                if found.len() > count {
                    found.pop();
                }
            }
        }
        found.into_sorted_vec()
    }
}
