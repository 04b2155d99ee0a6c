//! A set of named vectors.

mod records;
mod searchable;

pub use records::{Element, Records};
pub use searchable::SearchableSet;

use crate::filter::Filter;
use crate::graph::Graph;
use crate::near::Near;
use crate::projection::Projection;
use crate::rows::Rows;
use crate::space::{Packed, Quantization, Space};
use std::collections::BTreeMap;
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// The fixed parameters of a vector set: dimensions, quantization, and graph links per element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Numbers of a vector, behind the projection if there is one.
    pub dimensions: usize,
    /// Precision of the numbers.
    pub quantization: Quantization,
    /// Links that a new element gets (`M`).
    pub links: usize,
}

/// Error: a vector's dimension differs from that of its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// Numbers of the vector.
    pub got: usize,
    /// Numbers that it should have.
    pub expected: usize,
}

/// A query vector, normalized and quantized like those of the set.
pub type Query = Packed;

/// Parameters of a nearest-neighbour search in a vector set: count, effort and filter.
#[derive(Debug)]
pub struct Search<'f> {
    /// Elements wanted.
    pub count: usize,
    /// Near elements among which they are chosen (`EF`).
    pub effort: usize,
    /// Filter, and how many elements it looks at.
    pub filter: Option<(&'f Filter, usize)>,
}

/// A vector set: named vectors with optional attributes, and an HNSW graph that finds near ones.
#[derive(Clone, Debug)]
pub struct VectorSet {
    elements: SearchableSet,
    numbers: BTreeMap<Arc<[u8]>, u32>,
    /// Number of elements with attributes.
    described: usize,
    /// Bytes of all names and attributes.
    text_bytes: usize,
    projection: Option<Projection>,
    /// Number of elements that were ever added.
    added: u64,
}

impl Deref for VectorSet {
    type Target = SearchableSet;

    fn deref(&self) -> &SearchableSet {
        &self.elements
    }
}

impl VectorSet {
    /// An empty set. Vectors that come in go through the projection, if there is one.
    pub fn new(shape: Shape, projection: Option<Projection>) -> VectorSet {
        VectorSet {
            elements: SearchableSet {
                space: Space::new(shape.dimensions, shape.quantization),
                graph: Graph::new(shape.links),
                names: Rows::new(1),
                attributes: Rows::new(1),
            },
            numbers: BTreeMap::new(),
            described: 0,
            text_bytes: 0,
            projection,
            added: 0,
        }
    }

    /// Properties of its vectors.
    pub fn shape(&self) -> Shape {
        Shape {
            dimensions: self.space.dimensions(),
            quantization: self.space.quantization(),
            links: self.graph.links_each(),
        }
    }

    /// Projection that its vectors go through.
    pub fn projection(&self) -> Option<&Projection> {
        self.projection.as_ref()
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// True if there are no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of elements that were ever added.
    pub fn added(&self) -> u64 {
        self.added
    }

    /// Highest level of its graph.
    pub fn top_level(&self) -> usize {
        self.graph.top()
    }

    /// Number of elements with attributes.
    pub fn attribute_count(&self) -> usize {
        self.described
    }

    /// Converts a vector to the form in which this set compares it.
    ///
    /// # Errors
    /// If its length is not that of the others.
    pub fn query(&self, vector: &[f32]) -> Result<Query, Mismatch> {
        let expected = self.projection.as_ref().map_or(self.space.dimensions(), Projection::input);
        if vector.len() != expected {
            return Err(Mismatch { got: vector.len(), expected });
        }
        let shorter = self.projection.as_ref().map(|projection| projection.apply(vector));
        Ok(Packed::new(shorter.as_deref().unwrap_or(vector), self.space.quantization()))
    }

    /// Number of the element of this name. Numbers change when elements go.
    pub fn find(&self, name: &[u8]) -> Option<u32> {
        self.numbers.get(name).copied()
    }

    /// Names from one bound to the other, in the order of their bytes.
    pub fn names<'a>(&'a self, from: Bound<&'a [u8]>, to: Bound<&'a [u8]>) -> impl Iterator<Item = &'a [u8]> {
        let is_within = move |name: &&[u8]| match to {
            Bound::Included(last) => *name <= last,
            Bound::Excluded(end) => *name < end,
            Bound::Unbounded => true,
        };
        let behind = self.numbers.range::<[u8], _>((from, Bound::Unbounded));
        behind.map(|(name, _)| &**name).take_while(is_within)
    }

    /// The vector of an element.
    pub fn vector(&self, element: u32) -> Packed {
        self.space.get(element)
    }

    /// Adds an element, or gives it another vector. `effort`: near elements among which its links are chosen. True if it is new.
    pub fn add(&mut self, name: &[u8], vector: &Query, effort: usize) -> bool {
        let attributes = self.find(name).map(|element| {
            let attributes = self.attributes(element).map(<[u8]>::to_vec);
            self.remove(name);
            attributes
        });
        let element = self.push(name, vector);
        let SearchableSet { space, graph, .. } = &mut self.elements;
        let level = graph.level_of(name);
        graph.insert(space, element, level, &graph.neighbours(space, &(&*space, vector), level, effort));
        let is_new = attributes.is_none();
        if let Some(Some(attributes)) = attributes {
            self.set_attributes(element, &attributes);
        }
        is_new
    }

    /// Adds an element that has no links.
    fn push(&mut self, name: &[u8], vector: &Packed) -> u32 {
        let element = self.names.len() as u32;
        let name: Arc<[u8]> = name.into();
        self.text_bytes += name.len();
        self.numbers.insert(Arc::clone(&name), element);
        self.elements.names.push(&[name]);
        self.elements.space.push(vector);
        if self.attributes.len() > 0 {
            self.elements.attributes.push(&[None]);
        }
        self.added += 1;
        element
    }

    /// Removes an element. True if it was there.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        let Some(element) = self.numbers.remove(name) else { return false };
        self.set_attributes(element, b"");
        self.text_bytes -= name.len();
        let SearchableSet { space, graph, names, attributes } = &mut self.elements;
        graph.remove(space, element);
        space.swap_remove(element);
        names.swap_remove(element);
        if (element as usize) < names.len() {
            *self.numbers.get_mut(&names.get(element)[0]).expect("each element has a name") = element;
        }
        if attributes.len() > 0 {
            attributes.swap_remove(element);
        }
        true
    }

    /// Gives an element attributes; an empty text takes them away.
    pub fn set_attributes(&mut self, element: u32, attributes: &[u8]) {
        if self.attributes.len() == 0 {
            if attributes.is_empty() {
                return;
            }
            (0..self.len()).for_each(|_| self.elements.attributes.push(&[None]));
        }
        let new = (!attributes.is_empty()).then(|| attributes.into());
        let old = std::mem::replace(&mut self.elements.attributes.get_mut(element)[0], new);
        self.text_bytes += attributes.len();
        self.described += usize::from(!attributes.is_empty());
        if let Some(attributes) = old {
            self.text_bytes -= attributes.len();
            self.described -= 1;
        }
    }

    /// Elements that an element is linked to, with their distances, for each level from the highest.
    pub fn links(&self, element: u32) -> Vec<Vec<Near>> {
        let near = |other: &u32| Near::new(self.space.between(element, *other), *other);
        let level = |level| {
            let mut linked: Vec<Near> = self.graph.linked(element, level).iter().map(near).collect();
            linked.sort_unstable();
            linked
        };
        (0..=self.graph.level(element)).rev().map(level).collect()
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        /// Counts before the bytes of a name, and what an entry of the sorted names takes.
        const NAME_BYTES: usize = 16 + 36;
        let names = self.names.mem_usage() + self.names.len() * NAME_BYTES;
        let attributes = self.attributes.mem_usage();
        let projection = self.projection.as_ref().map_or(0, Projection::mem_usage);
        self.space.mem_usage() + self.graph.mem_usage() + names + attributes + self.text_bytes + projection
    }
}

#[cfg(test)]
mod tests;
