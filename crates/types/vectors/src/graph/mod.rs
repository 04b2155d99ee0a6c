//! HNSW graph: each element is linked to near ones, and some of them to near ones among themselves on further levels, which lead quickly
//! from anywhere to anywhere. <https://arxiv.org/abs/1603.09320>
//!
//! Links always go both ways, so an element knows who refers to it, and can leave at once.

mod insert;
mod remove;
mod search;

pub(crate) use search::{AcceptAll, Exploration, Filtered};

use crate::near::Near;
use crate::rows::Rows;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Fewest links that a set may be told to give each element (`M`).
pub const LINKS_MIN: usize = 4;
/// Most links that a set may be told to give each element (`M`).
pub const LINKS_MAX: usize = 4096;
/// Highest level.
pub(crate) const LEVEL_MAX: usize = 15;

/// Access to the vectors behind the elements of an HNSW graph, for the distance between two elements.
pub(crate) trait Points {
    /// Returns the distance between two elements.
    fn between(&self, a: u32, b: u32) -> f32;
}

/// A query vector together with the stored vectors, which gives a graph search the distance of each element from the query.
pub(crate) trait Probe {
    /// Returns the distance of an element from the query vector.
    fn distance(&self, element: u32) -> f32;

    /// Prefetches the first bytes of an element's vector.
    fn prefetch(&self, element: u32, bytes: usize);

    /// Drops elements that a quick look shows to be further from the query vector than `limit`.
    fn screen(&self, _elements: &mut Vec<u32>, _limit: f32) {}
}

/// The HNSW graph of a vector set or of a vector field: the links of each element on each level, and the entry point.
#[derive(Clone, Debug)]
pub(crate) struct Graph {
    /// Links that a new element gets on each level. It may have twice as many on the lowest one.
    links: usize,
    /// Links on the lowest level: their number, then the elements.
    lowest: Rows<u32>,
    /// Links of the elements that are on further levels: for each of these the number, then the elements.
    upper: HashMap<u32, Box<[u32]>, FixedState>,
    /// Element on the highest level, from which searches begin.
    entry: Option<u32>,
}

impl Graph {
    pub(crate) fn new(links: usize) -> Graph {
        Graph { links, lowest: Rows::new(1 + 2 * links), upper: HashMap::default(), entry: None }
    }

    /// Links that a new element gets on each level.
    pub(crate) fn links_each(&self) -> usize {
        self.links
    }

    /// Most links of an element on a level.
    pub(crate) fn links_most(&self, level: usize) -> usize {
        if level == 0 { 2 * self.links } else { self.links }
    }

    /// Highest level of an element.
    pub(crate) fn level(&self, element: u32) -> usize {
        self.upper.get(&element).map_or(0, |links| links.len() / (1 + self.links))
    }

    /// Element at which searches begin.
    pub(crate) fn entry(&self) -> Option<u32> {
        self.entry
    }

    /// Makes searches begin at this element, if it is on the highest level.
    pub(crate) fn prefer_entry(&mut self, element: u32) {
        if self.level(element) == self.top() {
            self.entry = Some(element);
        }
    }

    /// Returns the highest level of the graph; 0 if it is empty.
    pub(crate) fn top(&self) -> usize {
        self.entry.map_or(0, |entry| self.level(entry))
    }

    /// Returns an element's row on a level that it is on: the number of its links, followed by the slots for them.
    #[inline]
    fn slots(&self, element: u32, level: usize) -> &[u32] {
        match level {
            0 => self.lowest.get(element),
            _ => &self.upper[&element][(level - 1) * (1 + self.links)..][..1 + self.links],
        }
    }

    fn slots_mut(&mut self, element: u32, level: usize) -> &mut [u32] {
        let width = 1 + self.links;
        match level {
            0 => self.lowest.get_mut(element),
            _ => {
                let links = self.upper.get_mut(&element).expect("the element is on this level");
                &mut links[(level - 1) * width..][..width]
            }
        }
    }

    /// Elements that this one is linked to on a level that it is on.
    #[inline]
    pub(crate) fn linked(&self, element: u32, level: usize) -> &[u32] {
        let slots = self.slots(element, level);
        &slots[1..][..slots[0] as usize]
    }

    fn has_room(&self, element: u32, level: usize) -> bool {
        self.linked(element, level).len() < self.links_most(level)
    }

    /// Links two elements that have room and are not linked.
    fn link(&mut self, a: u32, b: u32, level: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let slots = self.slots_mut(from, level);
            slots[0] += 1;
            slots[slots[0] as usize] = to;
        }
    }

    /// Ends the link of two elements.
    fn unlink(&mut self, a: u32, b: u32, level: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let slots = self.slots_mut(from, level);
            let last = slots[0] as usize;
            let at = slots[1..=last].iter().position(|linked| *linked == to).expect("links go both ways");
            slots.copy_within(last..=last, 1 + at);
            slots[0] -= 1;
        }
    }

    /// Adds an element without links, which is on all levels up to this one.
    fn add(&mut self, element: u32, level: usize) {
        while self.lowest.len() <= element as usize {
            self.lowest.push(&vec![0; self.lowest.width()]);
        }
        if level > 0 {
            self.upper.insert(element, vec![0; level * (1 + self.links)].into());
        }
    }

    /// Chooses the elements to link to from the sorted `near`, nearest first. A candidate nearer to a chosen element
    /// than to the element itself comes last, since a search reaches it through the chosen one.
    fn choose(space: &impl Points, near: &[Near], most: usize) -> Vec<u32> {
        let (mut chosen, mut others): (Vec<u32>, Vec<u32>) = (Vec::with_capacity(most), Vec::new());
        for candidate in near {
            if chosen.len() == most {
                return chosen;
            }
            let element = candidate.element();
            let is_reached = |other: &u32| space.between(*other, element) < candidate.distance();
            if chosen.iter().any(is_reached) {
                others.push(element);
            } else {
                chosen.push(element);
            }
        }
        chosen.extend(others.into_iter().take(most - chosen.len()));
        chosen
    }

    /// True if an element with these links, given per level, is within the limits on levels and on links per level.
    pub(crate) fn fits(&self, levels: &[Vec<u32>]) -> bool {
        let fits = |(level, links): (usize, &Vec<u32>)| links.len() <= self.links_most(level);
        (1..=LEVEL_MAX + 1).contains(&levels.len()) && levels.iter().enumerate().all(fits)
    }

    /// Adds an element as a file has it: with its links on each level, from the lowest up. Links must go both ways once all are there
    /// (`is_sound`). False if there are more than an element may have.
    pub(crate) fn load(&mut self, element: u32, levels: &[Vec<u32>]) -> bool {
        if !self.fits(levels) {
            return false;
        }
        let level = levels.len() - 1;
        self.add(element, level);
        for (level, links) in levels.iter().enumerate() {
            let slots = self.slots_mut(element, level);
            slots[0] = links.len() as u32;
            slots[1..][..links.len()].copy_from_slice(links);
        }
        if self.entry.is_none_or(|entry| self.level(entry) < level) {
            self.entry = Some(element);
        }
        true
    }

    /// Gives all links their final numbers after `load`. False if one leads nowhere, or one way only.
    pub(crate) fn renumber_links(&mut self, numbers: &[u32]) -> bool {
        // The sum of what is added for one direction and taken away for the other.
        let mut balance = 0u128;
        for element in 0..self.lowest.len() as u32 {
            for level in 0..=self.level(element) {
                let links =
                    self.linked(element, level).iter().map(|link| numbers.get(*link as usize).copied());
                let Some(mut links) = links.collect::<Option<Vec<u32>>>() else { return false };
                let count = links.len();
                self.slots_mut(element, level)[1..=count].copy_from_slice(&links);
                let leads = |other: &u32| {
                    *other != element && *other < self.lowest.len() as u32 && self.level(*other) >= level
                };
                if !links.iter().all(leads) {
                    return false;
                }
                for other in &links {
                    let weight = weight(element.min(*other), element.max(*other), level);
                    balance = if element < *other {
                        balance.wrapping_add(weight)
                    } else {
                        balance.wrapping_sub(weight)
                    };
                }
                links.sort_unstable();
                links.dedup();
                if links.len() != count {
                    return false;
                }
            }
        }
        balance == 0
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        // One in `links` elements of a level is on the next one too.
        let upper = self.upper.len() * size_of::<u32>() * (1 + self.links) * self.links / (self.links - 1);
        self.lowest.mem_usage() + upper + self.upper.allocation_size()
    }
}

/// Returns a 128-bit hash of a link, so that the sums over different sets of links are not equal by chance.
fn weight(a: u32, b: u32, level: usize) -> u128 {
    let mixed = (u128::from(a) << 36 | u128::from(b) << 4 | level as u128).wrapping_add(1);
    let mixed = mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835);
    (mixed ^ mixed >> 61).wrapping_mul(0xDA94_2042_E4DD_58B5_2360_ED05_1FC6_5DA5) ^ mixed >> 64
}

#[cfg(test)]
impl Graph {
    /// True if each link leads to another element on the same level, once, and comes back.
    pub(crate) fn is_sound(&self) -> bool {
        let elements = self.lowest.len() as u32;
        let is_sound = |element: u32, level| {
            let links = self.linked(element, level);
            links.iter().enumerate().all(|(at, other)| {
                *other != element
                    && !links[..at].contains(other)
                    && self.linked(*other, level).contains(&element)
            })
        };
        (0..elements).all(|element| (0..=self.level(element)).all(|level| is_sound(element, level)))
    }
}
