//! Changes a document: one value where it is, many in one pass.

use crate::ancestors::{Ancestor, AncestorChain, adjust, ancestors_of};
use crate::change::{Change, TooLarge, has_room};
use crate::form;
use crate::node::{Node, Place};
use crate::number::Number;
use crate::number_format::NumberFormat;
use crate::packer::{replace, write_number};
use crate::rewrite::Rewrite;
use crate::{BYTES_MAX, Document, NESTING_MAX};
use std::borrow::Cow;

impl Document {
    /// Asks `decide` what to do with the value at each of these places, in order, and does it. `decide` gets `None` for a value that an
    /// earlier change has taken away. If it fails, or the document would become too large, nothing has changed. Returns whether
    /// anything has.
    pub fn change<'v, E: From<TooLarge>>(
        &mut self,
        places: &[Place],
        mut decide: impl FnMut(Option<Node<'_>>) -> Result<Change<'v>, E>,
    ) -> Result<bool, E> {
        if let [place] = places {
            let change = decide(Some(self.root().other(*place)))?;
            let changes = !matches!(change, Change::Keep);
            self.change_one(*place, change)?;
            return Ok(changes);
        }
        let mut rewrite = Rewrite::new(self.root());
        for place in places {
            let change = decide(rewrite.now(*place)?)?;
            rewrite.note(*place, change)?;
        }
        if rewrite.is_empty() {
            return Ok(false);
        }
        if let Some(numbers) = rewrite.numbers() {
            for (place, number) in numbers {
                self.overwrite(place, number);
            }
            return Ok(true);
        }
        let bytes = rewrite.pack(Place::ROOT)?;
        self.bytes = bytes;
        Ok(true)
    }

    /// Changes the value at a place.
    pub(crate) fn change_one(&mut self, place: Place, change: Change<'_>) -> Result<(), TooLarge> {
        match change {
            Change::Keep => Ok(()),
            Change::Number(number) if has_room(self.root().other(place), number) => {
                self.overwrite(place, number);
                Ok(())
            }
            Change::Number(number) => {
                let mut packed = Vec::new();
                write_number(&mut packed, number);
                self.put(place, Cow::Owned(packed))
            }
            Change::Put(value) => self.put(place, value),
            Change::Remove => {
                let ancestors = ancestors_of(&self.bytes, place);
                let start = ancestors.last().expect("it is not the outermost value").start;
                let end = place.at() + self.root().other(place).size();
                self.splice(&ancestors, start..end, &[], -1)
            }
            Change::Splice { from, removed, added } => self.splice_array(place, from, removed, added),
            Change::Member(name, value) => {
                let mut member = Vec::with_capacity(name.len() + value.len() + 5);
                form::write_name(&mut member, name);
                member.extend_from_slice(&value);
                let ancestors = self.ancestors_within(place, Node::root(&value).nesting())?;
                let end = place.at() + form::size(&self.bytes, place.at());
                self.splice(&ancestors, end..end, &member, 1)
            }
        }
    }

    /// Returns the chain of containers that leads into the array or object at `place`. Fails if values of depth
    /// `nesting` would be nested too deeply there.
    fn ancestors_within(&self, place: Place, nesting: usize) -> Result<AncestorChain, TooLarge> {
        let mut ancestors = ancestors_of(&self.bytes, place);
        ancestors.push(Ancestor::into_value(place.at()));
        if ancestors.len() + nesting > NESTING_MAX { Err(TooLarge::Nesting) } else { Ok(ancestors) }
    }

    fn put(&mut self, place: Place, value: Cow<'_, [u8]>) -> Result<(), TooLarge> {
        if place.is_root() {
            self.bytes = value.into_owned();
            return Ok(());
        }
        let ancestors = ancestors_of(&self.bytes, place);
        if place.lane.is_some() {
            return self.rebuild(
                Place { at: ancestors[ancestors.len() - 1].at as u32, lane: None },
                place,
                Change::Put(value),
            );
        }
        if ancestors.len() + Node::root(&value).nesting() > NESTING_MAX {
            return Err(TooLarge::Nesting);
        }
        let end = place.at() + form::size(&self.bytes, place.at());
        self.splice(&ancestors, place.at()..end, &value, 0)
    }

    /// Writes a number over another that takes as many bytes.
    fn overwrite(&mut self, place: Place, number: Number) {
        let mut packed = Vec::with_capacity(9);
        match place.lane {
            Some(lane) => lane.write(number, &mut packed),
            None => write_number(&mut packed, number),
        }
        self.bytes[place.at()..][..packed.len()].copy_from_slice(&packed);
    }

    fn splice_array(
        &mut self,
        place: Place,
        from: usize,
        removed: usize,
        added: &[Document],
    ) -> Result<(), TooLarge> {
        let array = self.root().other(place).array().expect("only arrays have elements to splice");
        let count = array.len() - removed + added.len();
        let values = || added.iter().map(|value| value.root());
        let fits =
            |lane: NumberFormat| values().all(|value| value.number().is_some_and(|number| lane.has(number)));
        // Elements that come one by one may turn out to be numbers all alike: at every doubling of their number it is looked into.
        let settles =
            array.lane.is_none() && count.is_power_of_two() && values().all(|value| value.number().is_some());
        if array.lane.is_some_and(|lane| !added.is_empty() && !fits(lane))
            || (settles && !added.is_empty() && count >= crate::packer::NUMBERS_FROM)
        {
            return self.rebuild(place, place, Change::Splice { from, removed, added });
        }
        let position = |index: usize| match array.lane {
            Some(lane) => array.at + index * lane.width(),
            None => array.iter().take(index).map(Node::size).sum::<usize>() + array.at,
        };
        let range = position(from)..position(from + removed);
        let mut packed = Vec::new();
        for value in added {
            match (array.lane, value.root().number()) {
                (Some(lane), Some(number)) => lane.write(number, &mut packed),
                _ => packed.extend_from_slice(&value.bytes),
            }
        }
        let nesting = values().map(Node::nesting).max().unwrap_or(0);
        let ancestors = self.ancestors_within(place, nesting)?;
        self.splice(&ancestors, range, &packed, added.len() as isize - removed as isize)
    }

    /// Applies a change at or below an array by packing the whole array anew.
    fn rebuild(&mut self, array: Place, place: Place, change: Change<'_>) -> Result<(), TooLarge> {
        let packed = {
            let mut rewrite = Rewrite::new(self.root());
            rewrite.note(place, change)?;
            rewrite.pack(array)?
        };
        self.put(array, Cow::Owned(packed))
    }

    /// Replaces a range of the document's bytes with `added`, and adjusts the sizes of all `ancestors`. `count` is the
    /// change in the number of children of the innermost one.
    fn splice(
        &mut self,
        ancestors: &[Ancestor],
        range: std::ops::Range<usize>,
        added: &[u8],
        count: isize,
    ) -> Result<(), TooLarge> {
        let len = added.len() as isize - range.len() as isize;
        if len > 0 && self.bytes.len() + added.len() > BYTES_MAX {
            return Err(TooLarge::Bytes);
        }
        let start = range.start;
        replace(&mut self.bytes, range, added.len());
        self.bytes[start..start + added.len()].copy_from_slice(added);
        if len != 0 || count != 0 {
            adjust(&mut self.bytes, ancestors, len, count);
        }
        Ok(())
    }
}
