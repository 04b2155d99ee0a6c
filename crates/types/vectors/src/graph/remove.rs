//! Removing elements.

use super::{Graph, Points};
use crate::near::Near;

impl Graph {
    /// Removes an element. Those that were linked by way of it are linked to each other. The last element takes its number; `space` still has
    /// all vectors.
    pub(crate) fn remove(&mut self, space: &impl Points, element: u32) {
        self.detach(space, element, |_| true);
        self.renumber(element);
    }

    /// Removes an element and leaves its number unused. `exists` tells which other numbers are in use.
    pub(crate) fn detach(&mut self, space: &impl Points, element: u32, exists: impl Fn(u32) -> bool) {
        let top = self.top();
        let mut heir = None;
        for level in (0..=self.level(element)).rev() {
            let orphans = self.linked(element, level).to_vec();
            orphans.iter().for_each(|other| self.unlink(element, *other, level));
            self.join(space, &orphans, level);
            heir = heir.or(orphans.first().copied().filter(|_| level == top));
        }
        self.upper.remove(&element);
        if self.entry == Some(element) {
            self.entry = heir.or_else(|| self.highest(|other| other != element && exists(other)));
        }
    }

    /// Gives the place and the links of an element to a new one with the same vector.
    pub(crate) fn hand_over(&mut self, element: u32, heir: u32) {
        self.add(heir, self.level(element));
        for level in 0..=self.level(element) {
            for other in self.linked(element, level).to_vec() {
                self.unlink(element, other, level);
                self.link(heir, other, level);
            }
        }
        self.upper.remove(&element);
        if self.entry == Some(element) {
            self.entry = Some(heir);
        }
    }

    /// Links each of these elements to the nearest other one that it is not linked to yet, if both have room.
    fn join(&mut self, space: &impl Points, elements: &[u32], level: usize) {
        for element in elements {
            let is_open = |other: &&u32| {
                *other != element
                    && self.has_room(**other, level)
                    && !self.linked(*element, level).contains(other)
            };
            let near = |other: &u32| Near::new(space.between(*element, *other), *other);
            let nearest = elements.iter().filter(is_open).map(near).min();
            if let Some(nearest) = nearest.filter(|_| self.has_room(*element, level)) {
                self.link(*element, nearest.element(), level);
            }
        }
    }

    /// Returns a remaining element of the highest level, to be the new entry point; `None` if there is none.
    fn highest(&self, exists: impl Fn(u32) -> bool) -> Option<u32> {
        // Of several always the same, whatever the order in the table.
        let highest = self.upper.iter().map(|(other, links)| (links.len(), *other)).max();
        let any = || (0..self.lowest.len() as u32).find(|other| exists(*other));
        highest.map(|(_, other)| other).or_else(any)
    }

    /// Removes an element that has no links, and gives its number to the last element.
    fn renumber(&mut self, element: u32) {
        let last = self.lowest.len() as u32 - 1;
        if element != last {
            for level in 0..=self.level(last) {
                for other in self.linked(last, level).to_vec() {
                    let slots = self.slots_mut(other, level);
                    let at =
                        slots[1..].iter().position(|linked| *linked == last).expect("links go both ways");
                    slots[1 + at] = element;
                }
            }
            if let Some(links) = self.upper.remove(&last) {
                self.upper.insert(element, links);
            }
            if self.entry == Some(last) {
                self.entry = Some(element);
            }
        }
        self.lowest.swap_remove(element);
    }
}
