//! The chain of containers from the root to a value, which must be updated when that value changes size.

use crate::form::{self, ContainerHeader, NUMBERS_HEAD};
use crate::node::{Node, Place};
use crate::packer::replace;
use smallvec::SmallVec;

/// An enclosing array or object, and the child that leads to the target value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ancestor {
    /// Offset of the array or object.
    pub(crate) at: usize,
    /// Offset of the element or member that the path goes through.
    pub(crate) start: usize,
    /// Its number.
    index: usize,
}

impl Ancestor {
    /// Creates an ancestor for the container at offset `at` that points at none of its existing elements or members.
    pub(crate) fn into_value(at: usize) -> Ancestor {
        Ancestor { at, start: at, index: 0 }
    }
}

/// The arrays and objects that enclose a JSON value, from the root inwards. They must be updated when the value changes
/// size.
pub(crate) type AncestorChain = SmallVec<Ancestor, 8>;

/// Returns the containers that enclose the value at `place`.
pub(crate) fn ancestors_of(bytes: &[u8], place: Place) -> AncestorChain {
    let (mut ancestors, target) = (AncestorChain::new(), place.at());
    let mut at = 0;
    while at != target {
        if let Some((lane, _)) = form::numbers(bytes, at) {
            ancestors.push(Ancestor {
                at,
                start: target,
                index: (target - at - NUMBERS_HEAD) / lane.width(),
            });
            break;
        }
        let head = ContainerHeader::read(bytes, at).expect("only arrays and objects have values in them");
        let mut ancestor = Ancestor { at, start: at + head.size(), index: 0 };
        loop {
            let value = if head.object {
                let (name, len) = form::name(bytes, ancestor.start);
                name + len
            } else {
                ancestor.start
            };
            let end = value + form::size(bytes, value);
            if target < end {
                at = value;
                break;
            }
            (ancestor.start, ancestor.index) = (end, ancestor.index + 1);
        }
        ancestors.push(ancestor);
    }
    ancestors
}

/// Adds `len` bytes to the size of each ancestor, and `count` elements or members to the innermost one.
pub(crate) fn adjust(bytes: &mut Vec<u8>, ancestors: &[Ancestor], mut len: isize, mut count: isize) {
    for ancestor in ancestors.iter().rev() {
        if let Some((_, numbers)) = form::numbers(bytes, ancestor.at) {
            let numbers = (numbers as isize + count) as u32;
            bytes[ancestor.at + 1..][..4].copy_from_slice(&numbers.to_le_bytes());
        } else {
            let old = ContainerHeader::read(bytes, ancestor.at)
                .expect("only arrays and objects have values in them");
            let new = ContainerHeader {
                len: (old.len as isize + len) as usize,
                count: (old.count as isize + count) as usize,
                ..old
            };
            let new = new.widened();
            if new.width != old.width {
                let end = ancestor.at + old.size();
                replace(bytes, end..end, new.size() - old.size());
                len += (new.size() - old.size()) as isize;
            }
            new.write(&mut bytes[ancestor.at..]);
        }
        count = 0;
    }
}

impl Node<'_> {
    /// A path that leads to this value alone, by names and numbers. `None` where a name has letters that not everybody reads the
    /// same way in a path.
    pub fn route(self) -> Option<String> {
        let mut route = String::from("$");
        for ancestor in ancestors_of(self.bytes, self.place) {
            let object = ContainerHeader::read(self.bytes, ancestor.at).is_some_and(|head| head.object);
            if object {
                let (name, len) = form::name(self.bytes, ancestor.start);
                let name = std::str::from_utf8(&self.bytes[name..name + len]).ok()?;
                if name.contains(|letter: char| letter.is_control() || matches!(letter, '"' | '\'' | '\\')) {
                    return None;
                }
                route.extend(["[\"", name, "\"]"]);
            } else {
                route.extend(["[", itoa::Buffer::new().format(ancestor.index), "]"]);
            }
        }
        Some(route)
    }
}
