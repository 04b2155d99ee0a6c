//! The vectors of one field of a search index, by document number, with an optional HNSW graph.

use crate::coarse::{CoarseQuery, CoarseVectors};
use crate::graph::{Exploration, Filtered, Graph, Points, Probe};
use crate::kernel::prefetch;
use crate::metric::{RawVector, VectorFormat};
use crate::near::Near;
use crate::twins::{ColumnSearch, Twins};
use std::collections::BinaryHeap;

/// Parameters for building an HNSW graph.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GraphOptions {
    /// Links of a new node (`M`), at least 2.
    pub links: usize,
    /// Near nodes among which the links are chosen (`EF_CONSTRUCTION`).
    pub effort: usize,
}

/// The numbers of the HNSW nodes that a vector is linked to, or is to be linked to, for each level from the lowest.
pub type Neighbours = Vec<Vec<u32>>;

/// A node of a search index's HNSW graph as it is saved in a snapshot: its links, entry flag and vector checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedNode {
    /// Checksum of the node's vector.
    pub checksum: u32,
    /// True if searches begin at this node.
    pub is_entry: bool,
    /// Linked nodes.
    pub links: Neighbours,
}

/// The query vector of a similarity search, both in full precision and quantized to eight bits.
#[derive(Debug)]
pub struct QueryVector {
    exact: RawVector,
    coarse: CoarseQuery,
}

impl QueryVector {
    /// Prepares a vector of this format for searches.
    pub fn new(format: &VectorFormat, exact: RawVector) -> QueryVector {
        QueryVector { coarse: CoarseQuery::new(format, &exact), exact }
    }
}

/// The full-precision vectors of one field of a search index by document number, and their format.
#[derive(Debug)]
struct VectorTable {
    format: VectorFormat,
    rows: Vec<Option<RawVector>>,
}

impl VectorTable {
    #[inline]
    fn get(&self, document: u32) -> Option<&RawVector> {
        self.rows.get(document as usize)?.as_ref()
    }

    #[inline]
    fn of_node(&self, document: u32) -> &RawVector {
        self.get(document).expect("each node of the graph has a vector")
    }
}

impl Points for VectorTable {
    #[inline]
    fn between(&self, a: u32, b: u32) -> f32 {
        self.format.distance(self.of_node(a), self.of_node(b))
    }
}

impl Probe for (&VectorTable, &RawVector) {
    #[inline]
    fn distance(&self, document: u32) -> f32 {
        self.0.format.distance(self.1, self.0.of_node(document))
    }

    #[inline]
    fn prefetch(&self, document: u32, bytes: usize) {
        prefetch(&self.0.of_node(document).bytes, bytes);
    }
}

impl Probe for (&VectorColumn, &QueryVector) {
    #[inline]
    fn distance(&self, document: u32) -> f32 {
        (&self.0.table, &self.1.exact).distance(document)
    }

    #[inline]
    fn prefetch(&self, document: u32, bytes: usize) {
        (&self.0.table, &self.1.exact).prefetch(document, bytes);
    }

    #[inline]
    fn screen(&self, documents: &mut Vec<u32>, limit: f32) {
        let Some(coarse) = &self.0.coarse else { return };
        for document in documents.iter() {
            coarse.prefetch(*document);
            prefetch(&self.0.table.rows[*document as usize..], size_of::<RawVector>());
        }
        documents.retain(|document| !coarse.is_likely_beyond(&self.1.coarse, *document, limit));
    }
}

/// The vectors of one field of a search index. Once it has a graph, each vector is a node of it or the twin of a node.
#[derive(Debug)]
pub struct VectorColumn {
    table: VectorTable,
    len: usize,
    coarse: Option<CoarseVectors>,
    /// The graph, and the effort of insertions.
    graph: Option<(Graph, usize)>,
    twins: Twins,
}

impl VectorColumn {
    /// Creates an empty column without a graph.
    pub fn new(format: VectorFormat) -> VectorColumn {
        VectorColumn {
            table: VectorTable { format, rows: Vec::new() },
            len: 0,
            coarse: CoarseVectors::new(format),
            graph: None,
            twins: Twins::default(),
        }
    }

    /// Number of vectors.
    pub fn count(&self) -> usize {
        self.len
    }

    /// Returns the distance of a document from a query vector, if the document has a vector.
    #[inline]
    pub fn distance(&self, query: &QueryVector, document: u32) -> Option<f32> {
        Some(self.table.format.distance(&query.exact, self.table.get(document)?))
    }

    /// Returns the distance of a document from a query vector, if it is at most `limit`.
    #[inline]
    pub fn within(&self, query: &QueryVector, document: u32, limit: f32) -> Option<f32> {
        if self.coarse.as_ref().is_some_and(|coarse| coarse.is_beyond(&query.coarse, document, limit)) {
            return None;
        }
        self.distance(query, document).filter(|distance| *distance <= limit)
    }

    /// Compares documents with a query vector, and keeps the nearest `count` that pass a filter in `found`.
    pub fn scan(
        &self,
        query: &QueryVector,
        documents: &[u32],
        (found, count): (&mut BinaryHeap<Near>, usize),
        filter: impl Fn(u32) -> bool,
    ) {
        for (at, document) in documents.iter().enumerate() {
            if self.coarse.is_none()
                && let Some(later) = documents.get(at + 2).and_then(|later| self.table.get(*later))
            {
                prefetch(&later.bytes, 4096);
            }
            let limit =
                found.peek().filter(|_| found.len() >= count).map_or(f32::INFINITY, |last| last.distance());
            let Some(near) =
                self.within(query, *document, limit).map(|distance| Near::new(distance, *document))
            else {
                continue;
            };
            if (found.len() < count || found.peek().is_some_and(|last| near < *last)) && filter(*document) {
                found.push(near);
                if found.len() > count {
                    found.pop();
                }
            }
        }
    }

    /// Searches the graph for the neighbours of a document's new vector. This is most of the work of `set`, and needs no exclusive access.
    pub fn neighbours(&self, document: Option<u32>, key: &[u8], vector: &RawVector) -> Neighbours {
        let is_same = document.and_then(|document| self.table.get(document)) == Some(vector);
        let Some((graph, effort)) =
            self.graph.as_ref().filter(|_| !is_same && self.equal_node(vector).is_none())
        else {
            return Neighbours::new();
        };
        graph.neighbours(&self.table, &(&self.table, vector), graph.level_of(key), *effort)
    }

    /// Gives a document a vector. The `neighbours` may be out of date, or empty.
    pub fn set(&mut self, document: u32, key: &[u8], vector: RawVector, neighbours: Neighbours) {
        let is_new = self.table.get(document) != Some(&vector);
        if is_new {
            self.remove(document);
            self.coarse.iter_mut().for_each(|coarse| coarse.set(document, &vector));
        }
        let (rows, at) = (&mut self.table.rows, document as usize);
        if rows.len() <= at {
            rows.reserve_exact(at + 1 + at / 16 - rows.len());
            rows.resize(rows.capacity(), None);
        }
        // An equal vector is replaced too: only the new bytes are shared with the hash.
        rows[at] = Some(vector);
        if is_new {
            self.len += 1;
            self.link(document, key, neighbours);
        }
    }

    /// Returns the node of the graph that has this vector.
    fn equal_node(&self, vector: &RawVector) -> Option<u32> {
        self.twins.nodes(vector.checksum()).find(|node| self.table.of_node(*node) == vector)
    }

    fn link(&mut self, document: u32, key: &[u8], mut neighbours: Neighbours) {
        if let Some(node) = self.graph.as_ref().and_then(|_| self.equal_node(self.table.of_node(document))) {
            return self.twins.add_twin(node, document);
        }
        let (Some((graph, effort)), table) = (&mut self.graph, &self.table) else { return };
        self.twins.add_node(table.of_node(document).checksum(), document);
        for (level, others) in neighbours.iter_mut().enumerate() {
            others.retain(|other| {
                *other != document
                    && table.get(*other).is_some()
                    && !self.twins.is_twin(*other)
                    && graph.level(*other) >= level
            });
        }
        let level = graph.level_of(key);
        if neighbours.len() != 1 + level.min(graph.top()) || neighbours.iter().any(Vec::is_empty) {
            neighbours = graph.neighbours(table, &(table, table.of_node(document)), level, *effort);
        }
        graph.insert(table, document, level, &neighbours);
    }

    /// Removes the vector of a document, if it has one.
    pub fn remove(&mut self, document: u32) {
        if self.table.get(document).is_none() {
            return;
        }
        if let Some((graph, _)) = &mut self.graph {
            let checksum = self.table.of_node(document).checksum();
            if !self.twins.remove_twin(checksum, document) {
                match self.twins.remove_node(checksum, document) {
                    Some(heir) => graph.hand_over(document, heir),
                    None => graph.detach(&self.table, document, |other| {
                        self.table.get(other).is_some() && !self.twins.is_twin(other)
                    }),
                }
            }
        }
        self.table.rows[document as usize] = None;
        self.len -= 1;
    }

    /// Begins a search of the graph for the nearest `count` documents that pass a filter. Returns `None` without a graph.
    pub fn explore(
        &self,
        query: &QueryVector,
        count: usize,
        mut filter: impl FnMut(u32) -> bool,
    ) -> Option<ColumnSearch> {
        let (graph, _) = self.graph.as_ref()?;
        let (from, mut met_twins) = (graph.descend(&(self, query), 1), false);
        let filter = |node| self.twins.admits(node, &mut met_twins, &mut filter);
        let walk =
            Exploration::new(graph, from.as_slice(), count, &mut Filtered { filter, left: usize::MAX });
        Some(ColumnSearch::new(walk, met_twins, count))
    }

    /// Continues such a search for about `budget` distances. Returns true once it is complete.
    pub fn step(
        &self,
        search: &mut ColumnSearch,
        query: &QueryVector,
        budget: usize,
        mut filter: impl FnMut(u32) -> bool,
    ) -> bool {
        if let (Some(walk), Some((graph, _))) = (&mut search.walk, &self.graph) {
            let filter = |node| self.twins.admits(node, &mut search.met_twins, &mut filter);
            if !walk.step((graph, 0), &(self, query), &mut Filtered { filter, left: usize::MAX }, budget) {
                return false;
            }
        }
        search.add_twins(&self.twins, budget, filter)
    }

    /// Returns the node of a document, if it has one.
    pub fn save(&self, document: u32) -> Option<SavedNode> {
        let ((graph, _), vector) =
            self.graph.as_ref().zip(self.table.get(document)).filter(|_| !self.twins.is_twin(document))?;
        let links = (0..=graph.level(document)).map(|level| graph.linked(document, level).to_vec()).collect();
        Some(SavedNode { checksum: vector.checksum(), is_entry: graph.entry() == Some(document), links })
    }

    /// Gives the column a graph, from saved nodes by document number. The nodes need not be of one moment: only links that both ends
    /// confirm are kept.
    ///
    /// Vectors without a usable node are taken out and returned, to be added again with `set`.
    pub fn restore_graph(
        &mut self,
        options: GraphOptions,
        mut nodes: Vec<Option<SavedNode>>,
    ) -> Vec<(u32, RawVector)> {
        let mut graph = Graph::new(options.links);
        self.twins = Twins::default();
        for (document, node) in (0..).zip(&mut nodes) {
            let checksum = self.table.get(document).map(RawVector::checksum);
            node.take_if(|node| checksum != Some(node.checksum) || !graph.fits(&node.links));
        }
        let node_of = |document: u32| nodes.get(document as usize)?.as_ref();
        let mut weak = Vec::new();
        for (document, node) in
            (0..nodes.len() as u32).filter_map(|document| Some((document, node_of(document)?)))
        {
            let mut links = vec![Vec::new(); node.links.len()];
            for (level, kept) in links.iter_mut().enumerate() {
                for other in &node.links[level] {
                    let back = node_of(*other).and_then(|other| other.links.get(level));
                    if *other != document
                        && !kept.contains(other)
                        && back.is_some_and(|back| back.contains(&document))
                    {
                        kept.push(*other);
                    }
                }
            }
            graph.load(document, &links);
            self.twins.add_node(node.checksum, document);
            if node.is_entry {
                graph.prefer_entry(document);
            }
            if 2 * links[0].len() < node.links[0].len() {
                weak.push(document);
            }
        }
        let unsaved = (0..).zip(&mut self.table.rows).filter(|(document, _)| node_of(*document).is_none());
        let mut left: Vec<_> = unsaved.filter_map(|(document, row)| Some((document, row.take()?))).collect();
        self.len -= left.len();
        self.graph = Some((graph, options.effort.max(options.links)));
        for document in weak {
            left.push((document, self.table.of_node(document).clone()));
            self.remove(document);
        }
        left
    }

    /// Bytes on the heap, without those of the vectors themselves.
    pub fn mem_usage(&self) -> usize {
        size_of_val(&*self.table.rows)
            + self.twins.mem_usage()
            + self.coarse.as_ref().map_or(0, CoarseVectors::mem_usage)
            + self.graph.as_ref().map_or(0, |(graph, _)| graph.mem_usage())
    }
}
