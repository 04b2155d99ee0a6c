//! Several changes to one document, which is then packed anew in one pass.

use crate::change::{Change, TooLarge, has_room};
use crate::node::{Node, Place};
use crate::number::Number;
use crate::packer::Packer;
use crate::{BYTES_MAX, Document, NESTING_MAX};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A batch of changes to one document, by position in the unchanged document. They are applied by repacking it in one pass.
pub(crate) struct Rewrite<'a, 'v> {
    root: Node<'a>,
    changes: BTreeMap<u32, (Place, Change<'v>)>,
    /// Removed ranges of the document, by their start. They do not overlap.
    gone: BTreeMap<u32, u32>,
}

impl<'a, 'v> Rewrite<'a, 'v> {
    pub(crate) fn new(root: Node<'a>) -> Rewrite<'a, 'v> {
        Rewrite { root, changes: BTreeMap::new(), gone: BTreeMap::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The value at a place as the changes so far have left it.
    pub(crate) fn now(&mut self, place: Place) -> Result<Option<Node<'_>>, TooLarge> {
        if self.gone.range(..=place.at).next_back().is_some_and(|(_, end)| *end > place.at) {
            return Ok(None);
        }
        let old = self.root.other(place);
        let end = place.at + old.size() as u32;
        if self.changes.range(place.at..end).next().is_none() {
            return Ok(Some(old));
        }
        if !matches!(self.changes.get(&place.at), Some((_, Change::Put(_)))) {
            let mut packer = Packer::default();
            self.write(&mut packer, old, 0)?;
            self.changes.insert(place.at, (place, Change::Put(Cow::Owned(packer.out))));
            self.forget(place.at + 1, end);
        }
        match self.changes.get(&place.at) {
            Some((_, Change::Put(value))) => Ok(Some(Node::root(value))),
            _ => unreachable!("it was just put there"),
        }
    }

    /// Records a pending change of the value at `place`, which no earlier change may have removed.
    pub(crate) fn note(&mut self, place: Place, change: Change<'v>) -> Result<(), TooLarge> {
        let old = self.root.other(place);
        let end = place.at + old.size() as u32;
        match &change {
            Change::Keep => return Ok(()),
            Change::Remove => self.forget(place.at, end),
            Change::Put(_) => self.forget(place.at + 1, end),
            Change::Splice { from, removed, .. } if !self.changes.contains_key(&place.at) => {
                let array = old.array().expect("only arrays have elements to splice");
                if *removed > 0
                    && let (Some(first), Some(last)) = (array.get(*from), array.get(from + removed - 1))
                {
                    self.forget(first.place.at, last.place.at + last.size() as u32);
                }
            }
            Change::Number(_) | Change::Splice { .. } | Change::Member(..) => {}
        }
        match self.changes.entry(place.at) {
            Entry::Vacant(entry) => {
                entry.insert((place, change));
            }
            Entry::Occupied(mut entry) => match (&mut entry.get_mut().1, change) {
                (Change::Put(value), change @ (Change::Splice { .. } | Change::Member(..))) => {
                    let mut document = Document { bytes: std::mem::take(value).into_owned() };
                    document.change_one(Place::ROOT, change)?;
                    *value = Cow::Owned(document.bytes);
                }
                (old, change) => *old = change,
            },
        }
        Ok(())
    }

    /// Marks a range as removed.
    fn forget(&mut self, from: u32, to: u32) {
        if from < to {
            self.gone.retain_outside(from, to);
            self.gone.insert(from, to);
        }
    }

    /// Returns the pending changes as pairs of place and new number, if each of them is a number that fits in place of
    /// the old value. Returns `None` if any change is of another kind or does not fit.
    pub(crate) fn numbers(&self) -> Option<Vec<(Place, Number)>> {
        let number = |(place, change): &(Place, Change<'_>)| match change {
            Change::Number(number) if has_room(self.root.other(*place), *number) => Some((*place, *number)),
            _ => None,
        };
        self.changes.values().map(number).collect()
    }

    /// Returns the packed bytes of the value at `place`, with all pending changes applied.
    pub(crate) fn pack(&self, place: Place) -> Result<Vec<u8>, TooLarge> {
        let node = self.root.other(place);
        let mut packer = Packer::new(node.size(), None);
        self.write(&mut packer, node, 0)?;
        Ok(packer.out)
    }

    /// Packs a value with its pending changes applied. `level` is its depth below the outermost value being packed.
    fn write(&self, packer: &mut Packer, node: Node<'_>, level: usize) -> Result<(), TooLarge> {
        if packer.out.len() > BYTES_MAX {
            return Err(TooLarge::Bytes);
        }
        match self.changes.get(&node.place.at).map(|(_, change)| change) {
            Some(Change::Number(number)) => packer.number(*number),
            Some(Change::Put(value)) => self.value(packer, Node::root(value), level)?,
            Some(Change::Splice { from, removed, added }) => {
                let array = node.array().expect("only arrays have elements to splice");
                let mut open = packer.open();
                open.count = array.len() - removed + added.len();
                for (index, element) in array.iter().enumerate() {
                    if index == *from {
                        added.iter().try_for_each(|value| self.value(packer, value.root(), level + 1))?;
                    }
                    if !(*from..from + removed).contains(&index) {
                        self.write(packer, element, level + 1)?;
                    }
                }
                if *from == array.len() {
                    added.iter().try_for_each(|value| self.value(packer, value.root(), level + 1))?;
                }
                packer.close_array(open).expect("nothing is rounded");
            }
            Some(Change::Member(name, value)) => {
                let object = node.object().expect("only objects have members");
                let mut open = packer.open();
                open.count = object.len() + 1;
                for (name, value) in object.iter() {
                    packer.new_name(name);
                    self.write(packer, value, level + 1)?;
                }
                packer.new_name(name);
                self.value(packer, Node::root(value), level + 1)?;
                packer.close_object(open);
            }
            Some(Change::Keep | Change::Remove) | None => self.inner(packer, node, level)?,
        }
        Ok(())
    }

    /// Packs a new value at depth `level`. Fails if the result is nested too deeply or too large.
    fn value(&self, packer: &mut Packer, value: Node<'_>, level: usize) -> Result<(), TooLarge> {
        if level + value.nesting() > NESTING_MAX {
            return Err(TooLarge::Nesting);
        }
        packer.node(value);
        if packer.out.len() > BYTES_MAX { Err(TooLarge::Bytes) } else { Ok(()) }
    }

    /// Packs a value that has no change of its own, with the changes of the values inside it applied.
    fn inner(&self, packer: &mut Packer, node: Node<'_>, level: usize) -> Result<(), TooLarge> {
        let end = node.place.at + node.size() as u32;
        if self.changes.range(node.place.at + 1..end.max(node.place.at + 1)).next().is_none() {
            packer.node(node);
            return Ok(());
        }
        let stays = |node: &Node<'_>| !matches!(self.changes.get(&node.place.at), Some((_, Change::Remove)));
        let mut open = packer.open();
        if let Some(object) = node.object() {
            for (name, value) in object.iter().filter(|(_, value)| stays(value)) {
                packer.new_name(name);
                self.write(packer, value, level + 1)?;
                open.count += 1;
            }
            packer.close_object(open);
        } else {
            for element in node.children().filter(stays) {
                self.write(packer, element, level + 1)?;
                open.count += 1;
            }
            packer.close_array(open).expect("nothing is rounded");
        }
        Ok(())
    }
}

/// Extension trait for a map of byte ranges in which none may lie in another: it drops the ranges inside a given one.
trait OuterRanges {
    /// Removes the ranges that begin within `from..to`.
    fn retain_outside(&mut self, from: u32, to: u32);
}

impl OuterRanges for BTreeMap<u32, u32> {
    fn retain_outside(&mut self, from: u32, to: u32) {
        while let Some((inner, _)) = self.range(from..to).next() {
            let inner = *inner;
            self.remove(&inner);
        }
    }
}
