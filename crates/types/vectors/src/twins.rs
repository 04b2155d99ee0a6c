//! Documents with equal vectors. Only one of them is a node of the graph, and the others are its twins. As nodes they would
//! take up each other's links and all places of a search, which would then find nothing else.

use crate::graph::Exploration;
use crate::near::Near;
use std::collections::{BTreeMap, BTreeSet};

/// Estimated bytes of a node, of a twin, and of a node's set of twins.
const NODE_BYTES: usize = 14;
const TWIN_BYTES: usize = 16;
const GROUP_BYTES: usize = 100;

/// The nodes of a graph by the checksums of their vectors, and the twins of each.
#[derive(Debug, Default)]
pub(crate) struct Twins {
    /// Checksum and number of each node.
    nodes: BTreeSet<(u32, u32)>,
    by_node: BTreeMap<u32, BTreeSet<u32>>,
    all: BTreeSet<u32>,
}

impl Twins {
    /// Returns the nodes whose vectors have this checksum.
    pub(crate) fn nodes(&self, checksum: u32) -> impl Iterator<Item = u32> {
        self.nodes.range((checksum, 0)..=(checksum, u32::MAX)).map(|(_, node)| *node)
    }

    pub(crate) fn is_twin(&self, document: u32) -> bool {
        self.all.contains(&document)
    }

    pub(crate) fn add_node(&mut self, checksum: u32, document: u32) {
        self.nodes.insert((checksum, document));
    }

    pub(crate) fn add_twin(&mut self, node: u32, document: u32) {
        self.by_node.entry(node).or_default().insert(document);
        self.all.insert(document);
    }

    /// Removes a twin. Returns false if the document is a node.
    pub(crate) fn remove_twin(&mut self, checksum: u32, document: u32) -> bool {
        if !self.all.remove(&document) {
            return false;
        }
        let has_it = |node: &u32| self.by_node.get(node).is_some_and(|twins| twins.contains(&document));
        let node = self.nodes(checksum).find(has_it).expect("each twin has a node");
        if self.by_node.get_mut(&node).is_some_and(|twins| twins.remove(&document) && twins.is_empty()) {
            self.by_node.remove(&node);
        }
        true
    }

    /// Removes a node. Returns the twin that becomes a node in its place, if it has any.
    pub(crate) fn remove_node(&mut self, checksum: u32, document: u32) -> Option<u32> {
        self.nodes.remove(&(checksum, document));
        let mut twins = self.by_node.remove(&document)?;
        let heir = twins.pop_first()?;
        self.all.remove(&heir);
        self.add_node(checksum, heir);
        if !twins.is_empty() {
            self.by_node.insert(heir, twins);
        }
        Some(heir)
    }

    /// True if a search has to keep a node. One with twins is kept untested, since any of them may pass the filter.
    #[inline]
    pub(crate) fn admits(&self, node: u32, met_twins: &mut bool, filter: impl FnOnce(u32) -> bool) -> bool {
        let has_twins = self.by_node.contains_key(&node);
        *met_twins |= has_twins;
        has_twins || filter(node)
    }

    /// Estimated bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        NODE_BYTES * self.nodes.len() + TWIN_BYTES * self.all.len() + GROUP_BYTES * self.by_node.len()
    }
}

/// State of a search for the nearest documents of a column: first for nodes of the graph, then for their twins.
#[derive(Debug)]
pub struct ColumnSearch {
    /// The search of the graph, until it is complete.
    pub(crate) walk: Option<Exploration>,
    pub(crate) met_twins: bool,
    count: usize,
    /// Nodes whose twins have yet to be tested, nearest last.
    nodes: Vec<Near>,
    /// The next twin of the last of these nodes; `None` before the node itself is tested.
    next_twin: Option<u32>,
    found: Vec<Near>,
}

impl ColumnSearch {
    pub(crate) fn new(walk: Exploration, met_twins: bool, count: usize) -> ColumnSearch {
        ColumnSearch {
            walk: Some(walk),
            met_twins,
            count,
            nodes: Vec::new(),
            next_twin: None,
            found: Vec::new(),
        }
    }

    /// Ends the search of the graph, and tests about `budget` nodes and twins. Returns true once the search is complete.
    pub(crate) fn add_twins(
        &mut self,
        twins: &Twins,
        budget: usize,
        mut filter: impl FnMut(u32) -> bool,
    ) -> bool {
        match self.walk.take().map(Exploration::finish) {
            Some(nodes) if self.met_twins => self.nodes.extend(nodes.into_iter().rev()),
            Some(nodes) => self.found = nodes,
            None => {}
        }
        for _ in 0..budget {
            let Some(node) = self.nodes.last().copied().filter(|_| self.found.len() < self.count) else {
                return true;
            };
            let next = match self.next_twin {
                None => Some(node.element()),
                Some(from) => {
                    twins.by_node.get(&node.element()).and_then(|own| own.range(from..).next().copied())
                }
            };
            self.next_twin = next.map(|document| self.next_twin.map_or(0, |_| document + 1));
            match next {
                Some(document) if filter(document) => self.found.push(Near::new(node.distance(), document)),
                Some(_) => {}
                None => _ = self.nodes.pop(),
            }
        }
        false
    }

    /// Returns the documents that were found, nearest first.
    pub fn finish(self) -> Vec<Near> {
        self.found
    }
}

#[cfg(test)]
mod tests {
    use crate::{FloatType, GraphOptions, Metric, Neighbours, QueryVector, VectorColumn, VectorFormat};

    #[test]
    fn equal_vectors_hide_neither_the_others_nor_each_other() {
        let rng = &mut fastrand::Rng::with_seed(1);
        let format = VectorFormat { float: FloatType::Single, dimensions: 32, metric: Metric::L2 };
        let centers: Vec<[f64; 32]> = (0..30).map(|_| [(); 32].map(|()| rng.f64() - 0.5)).collect();
        let vectors: Vec<_> = (0..1400)
            .map(|document| {
                let (mut bytes, size) = (Vec::new(), if document < 400 { 0.0 } else { 1.0 });
                for number in rng.choice(&centers).unwrap() {
                    format.push(&mut bytes, size * (number + 0.6 * (rng.f64() - 0.5)) + 0.0);
                }
                format.read(bytes.into()).unwrap()
            })
            .collect();
        let mut column = VectorColumn::new(format);
        column.restore_graph(GraphOptions { links: 16, effort: 200 }, Vec::new());
        for (document, vector) in (0u32..).zip(&vectors) {
            column.set(document, &document.to_le_bytes(), vector.clone(), Neighbours::new());
        }
        let nearest = |column: &VectorColumn, to: u32, filter: fn(u32) -> bool| -> Vec<u32> {
            let query = QueryVector::new(&format, vectors[to as usize].clone());
            let mut search = column.explore(&query, 10, filter).unwrap();
            while !column.step(&mut search, &query, 7, filter) {}
            search.finish().into_iter().map(|near| near.element()).collect()
        };
        let missed =
            (400..1400).step_by(5).filter(|own| !nearest(&column, *own, |_| true).contains(own)).count();
        assert!(missed <= 10, "{missed} of 200");
        assert_eq!(nearest(&column, 0, |document| document >= 390), Vec::from_iter(390..400));
        (0..200).chain(205..395).for_each(|document| column.remove(document));
        assert_eq!(nearest(&column, 0, |_| true), Vec::from_iter((200..205).chain(395..400)));
    }
}
