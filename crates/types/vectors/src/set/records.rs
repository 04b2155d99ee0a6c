//! Elements as files have them, with their links.

use super::{Shape, VectorSet};
use crate::near::Near;
use crate::projection::Projection;
use crate::space::Packed;
use std::collections::HashMap;

/// An element of a vector set as an RDB file stores it, with its graph links.
#[derive(Clone, Debug, PartialEq)]
pub struct Element {
    /// Name.
    pub name: Vec<u8>,
    /// Attributes; empty if there are none.
    pub attributes: Vec<u8>,
    /// Vector.
    pub vector: Packed,
    /// Number that links name it by.
    pub id: u64,
    /// Ids of those that it is linked to, for each level from the lowest.
    pub levels: Vec<Vec<u64>>,
}

impl VectorSet {
    /// Returns an element with its name, attributes, vector and links, for saving it in the form that `Records::add` takes.
    pub fn element(&self, element: u32) -> Element {
        let id = |element: u32| u64::from(element) + 1;
        let links = |level| self.graph.linked(element, level).iter().map(|other| id(*other)).collect();
        Element {
            name: self.name(element).to_vec(),
            attributes: self.attributes(element).unwrap_or_default().to_vec(),
            vector: self.vector(element),
            id: id(element),
            levels: (0..=self.graph.level(element)).map(links).collect(),
        }
    }

    /// The farthest element that this one is linked to on a level, with its place among the links.
    pub fn farthest_link(&self, element: u32, level: usize) -> Option<Near> {
        let links = self.graph.linked(element, level).iter().enumerate();
        links.map(|(at, other)| Near::new(self.space.between(element, *other), at as u32)).max()
    }

    /// Most links that an element may have on a level.
    pub fn links_most(&self, level: usize) -> usize {
        self.graph.links_most(level)
    }
}

/// Rebuilds a vector set from the elements in an RDB file.
#[derive(Debug)]
pub struct Records {
    set: VectorSet,
    /// Numbers under which ids stand in the links until all elements are there.
    places: HashMap<u64, u32>,
    /// Such a number for each element.
    elements: Vec<u32>,
}

impl Records {
    /// Begins a set.
    pub fn new(shape: Shape, projection: Option<Projection>) -> Records {
        Records { set: VectorSet::new(shape, projection), places: HashMap::new(), elements: Vec::new() }
    }

    fn place(&mut self, id: u64) -> u32 {
        let next = self.places.len() as u32;
        *self.places.entry(id).or_insert(next)
    }

    /// Adds an element. False if it cannot be: its name is taken, or it has more links than it may.
    pub fn add(&mut self, element: &Element) -> bool {
        if self.set.find(&element.name).is_some() {
            return false;
        }
        let place = self.place(element.id);
        self.elements.push(place);
        let levels: Vec<Vec<u32>> =
            element.levels.iter().map(|links| links.iter().map(|id| self.place(*id)).collect()).collect();
        let number = self.set.push(&element.name, &element.vector);
        self.set.set_attributes(number, &element.attributes);
        self.set.added = self.set.added.max(element.id);
        self.set.elements.graph.load(number, &levels)
    }

    /// The set. `None` if links lead to nowhere, or one way only.
    pub fn finish(mut self) -> Option<VectorSet> {
        let mut numbers = vec![u32::MAX; self.places.len()];
        for (number, place) in self.elements.iter().enumerate() {
            let old = std::mem::replace(&mut numbers[*place as usize], number as u32);
            (old == u32::MAX).then_some(())?;
        }
        self.set.elements.graph.renumber_links(&numbers).then_some(self.set)
    }
}
