//! Writes values in packed form, one after the other.

use crate::Document;
use crate::float::Float;
use crate::form::{self, ContainerHeader, tag};
use crate::node::{Array, Node};
use crate::number::Number;
use crate::number_format::{NumberFormat, single};
use redoubt_datatype::alloc_size::alloc_size;
use std::collections::HashMap;

/// Arrays of at least so many numbers, all alike, are packed as numbers.
pub(crate) const NUMBERS_FROM: usize = 8;
/// Packed numbers are found at once, which is worth some bytes more than their elements would take: a third, and these.
const WORTH: usize = 8;
/// Objects up to this size are searched for equal names by comparing each with each.
const FEW_NAMES: usize = 16;

/// Bytes of the head that an array or object is begun with.
const HEAD: usize = 3;

/// Builds a packed document, value by value.
#[derive(Default)]
pub(crate) struct Packer {
    pub(crate) out: Vec<u8>,
    /// Hashes of the names in the objects that are open.
    names: Vec<u32>,
    /// Precision that numbers in arrays are rounded to (FPHA); `None`: none is rounded.
    float: Option<Float>,
}

/// An array or object that the packer has opened and not yet closed.
pub(crate) struct OpenContainer {
    at: usize,
    /// Elements or members so far: whoever adds one counts it.
    pub(crate) count: usize,
    names: usize,
    /// A bit for each name. Where it was set before, the object may have the name twice.
    seen: u64,
    doubtful: bool,
}

impl Packer {
    pub(crate) fn new(capacity: usize, float: Option<Float>) -> Packer {
        Packer { out: Vec::with_capacity(capacity), names: Vec::new(), float }
    }

    pub(crate) fn null(&mut self) {
        self.out.push(tag::NULL);
    }

    pub(crate) fn bool(&mut self, value: bool) {
        self.out.push(if value { tag::TRUE } else { tag::FALSE });
    }

    pub(crate) fn string(&mut self, text: &[u8]) {
        form::write_string(&mut self.out, text);
    }

    pub(crate) fn number(&mut self, number: Number) {
        write_number(&mut self.out, number);
    }

    /// Appends a copy of a value of another document.
    pub(crate) fn node(&mut self, node: Node<'_>) {
        match node.number() {
            Some(number) if node.place.lane.is_some() => self.number(number),
            _ => self.out.extend_from_slice(node.raw()),
        }
    }

    /// Begins an array or object.
    pub(crate) fn open(&mut self) -> OpenContainer {
        let at = self.out.len();
        self.out.extend_from_slice(&[0; HEAD]);
        OpenContainer { at, count: 0, names: self.names.len(), seen: 0, doubtful: false }
    }

    /// Appends the name of the next member. It may be a duplicate, which `close_object` resolves.
    pub(crate) fn name(&mut self, open: &mut OpenContainer, name: &[u8]) {
        let hash = hash(name);
        let bit = 1 << (hash >> 26);
        open.doubtful |= open.seen & bit != 0;
        open.seen |= bit;
        self.names.push(hash);
        self.new_name(name);
    }

    /// Appends the name of the next member, which the caller knows to be no duplicate.
    pub(crate) fn new_name(&mut self, name: &[u8]) {
        form::write_name(&mut self.out, name);
    }

    /// Ends an array. `None`: a number does not fit the type that was asked for.
    pub(crate) fn close_array(&mut self, open: OpenContainer) -> Option<()> {
        let from = open.at + HEAD;
        if let Some(float) = self.float.filter(|_| open.count > 0) {
            self.round(from, open.count, float)?;
        }
        if open.count >= NUMBERS_FROM {
            let array = Array::plain(&self.out, from, open.count);
            if let Some(lane) = NumberFormat::common(array.iter().map(Node::number))
                && lane.width() * open.count <= (self.out.len() - from) * 4 / 3 + WORTH
            {
                let mut numbers = Vec::with_capacity(lane.width() * open.count);
                array.iter().filter_map(Node::number).for_each(|number| lane.write(number, &mut numbers));
                self.out.truncate(open.at);
                write_numbers_head(&mut self.out, lane, open.count);
                self.out.extend_from_slice(&numbers);
                return Some(());
            }
        }
        self.finish(open.at, open.count, false);
        Some(())
    }

    /// Ends an object. Of members with the same name the last one wins, where the first one was.
    pub(crate) fn close_object(&mut self, mut open: OpenContainer) {
        let hashes = &mut self.names[open.names..];
        let twice = open.doubtful
            && if hashes.len() <= FEW_NAMES {
                (1..hashes.len()).any(|at| hashes[..at].contains(&hashes[at]))
            } else {
                hashes.sort_unstable();
                hashes.windows(2).any(|pair| pair[0] == pair[1])
            };
        self.names.truncate(open.names);
        self.finish(open.at, open.count, true);
        if twice {
            let object = self.out.split_off(open.at);
            let members = Node::root(&object).object().expect("it was just written").iter();
            let mut places = HashMap::with_capacity(members.len());
            let mut once: Vec<(&[u8], Node<'_>)> = Vec::with_capacity(members.len());
            for (name, value) in members {
                match places.get(name) {
                    Some(at) => once[*at] = (name, value),
                    None => {
                        places.insert(name, once.len());
                        once.push((name, value));
                    }
                }
            }
            open = self.open();
            open.count = once.len();
            for (name, value) in once {
                self.new_name(name);
                self.node(value);
            }
            self.finish(open.at, open.count, true);
        }
    }

    fn finish(&mut self, at: usize, count: usize, object: bool) {
        let from = at + HEAD;
        let head = ContainerHeader { object, width: 1, len: self.out.len() - from, count }.widened();
        if head.size() > HEAD {
            replace(&mut self.out, from..from, head.size() - HEAD);
        }
        head.write(&mut self.out[at..]);
    }

    /// Rounds the `count` elements at offset `from` to this float type, if all are numbers. `None` if one is too large
    /// for it.
    fn round(&mut self, from: usize, count: usize, float: Float) -> Option<()> {
        let elements = Array::plain(&self.out, from, count).iter();
        let Some(numbers) = elements.map(Node::number).collect::<Option<Vec<_>>>() else { return Some(()) };
        self.out.truncate(from);
        for number in numbers {
            write_number(&mut self.out, Number::Float(float.shortest(number.as_f64())?));
        }
        Some(())
    }
}

impl Node<'_> {
    /// Copies the value into a new document.
    pub fn to_document(self) -> Document {
        let mut packer = Packer::new(self.size() + 9, None);
        packer.node(self);
        Document { bytes: packer.out }
    }
}

impl Array<'_> {
    /// An array of the elements in a range, packed.
    pub fn slice(self, range: std::ops::Range<usize>) -> Vec<u8> {
        let mut packer = Packer::default();
        let mut open = packer.open();
        for element in self.iter().take(range.end).skip(range.start) {
            packer.node(element);
            open.count += 1;
        }
        packer.close_array(open).expect("nothing is rounded");
        packer.out
    }
}

pub(crate) fn write_numbers_head(out: &mut Vec<u8>, lane: NumberFormat, count: usize) {
    out.push(tag::NUMBERS + lane as u8);
    out.extend_from_slice(&(count as u32).to_le_bytes());
}

/// Appends a number that is a value of its own.
pub(crate) fn write_number(out: &mut Vec<u8>, number: Number) {
    match number {
        Number::Int(small @ 0..=0x3F) => out.push(small as u8),
        Number::Int(value) => {
            let bytes = value.to_le_bytes();
            let (first_byte, width) = match value {
                -0x80..=0x7F => (tag::INT8, 1),
                -0x8000..=0x7FFF => (tag::INT16, 2),
                -0x8000_0000..=0x7FFF_FFFF => (tag::INT32, 4),
                _ => (tag::INT64, 8),
            };
            out.push(first_byte);
            out.extend_from_slice(&bytes[..width]);
        }
        Number::Large(value) => {
            out.push(tag::UINT64);
            out.extend_from_slice(&value.to_le_bytes());
        }
        Number::Float(value) => match single(value) {
            Some(value) => {
                out.push(tag::FLOAT32);
                out.extend_from_slice(&value.to_le_bytes());
            }
            None => {
                out.push(tag::FLOAT64);
                out.extend_from_slice(&value.to_le_bytes());
            }
        },
    }
}

/// Replaces `range` with room for `added` bytes, which the caller fills.
pub(crate) fn replace(bytes: &mut Vec<u8>, range: std::ops::Range<usize>, added: usize) {
    let len = bytes.len();
    let end = range.start + added;
    let new_len = len - range.len() + added;
    if new_len > len {
        if new_len > bytes.capacity() {
            // The rest of the present size class comes first, which costs a small document nothing. Beyond that, the document gets an eighth
            // more than is needed, for what comes next.
            let block = alloc_size(bytes.capacity());
            bytes.reserve_exact(if new_len <= block { block } else { new_len + new_len / 8 } - len);
        }
        bytes.resize(new_len, 0);
    }
    bytes.copy_within(range.end..len, end);
    bytes.truncate(new_len);
}

/// Returns a cheap hash of a member name. Names are compared in full where it matters.
fn hash(name: &[u8]) -> u32 {
    const FACTOR: u64 = 0x9E37_79B9_7F4A_7C15;
    let mut words = [0; 2];
    for (word, part) in
        words.iter_mut().zip([&name[..name.len().min(8)], &name[name.len().saturating_sub(8)..]])
    {
        let mut bytes = [0; 8];
        bytes[..part.len()].copy_from_slice(part);
        *word = u64::from_le_bytes(bytes);
    }
    let mixed = (words[0] ^ name.len() as u64).wrapping_mul(FACTOR).rotate_left(31) ^ words[1];
    (mixed.wrapping_mul(FACTOR) >> 32) as u32
}
