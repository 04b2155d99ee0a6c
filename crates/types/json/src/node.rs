//! Values of a document, read where they lie.

use crate::form::{self, ContainerHeader, NUMBERS_HEAD, tag};
use crate::number::Number;
use crate::number_format::{NumberFormat, first};

/// Position of a value in a document. Valid until the document changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub(crate) at: u32,
    /// Type of a number in a packed array, which has no first byte of its own.
    pub(crate) lane: Option<NumberFormat>,
}

impl Place {
    /// The outermost value.
    pub const ROOT: Place = Place { at: 0, lane: None };

    /// True for the root value.
    pub fn is_root(self) -> bool {
        self.at == 0
    }

    pub(crate) fn at(self) -> usize {
        self.at as usize
    }
}

/// Reference to one value inside a packed JSON document.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) place: Place,
}

/// Type of a value, as JSON.TYPE names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is a type of JSON")]
pub enum Kind {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    /// The name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Integer => "integer",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }
}

/// A JSON value decoded for matching on its type.
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number.
    Number(Number),
    /// A text in UTF-8.
    String(&'a [u8]),
    /// An array.
    Array(Array<'a>),
    /// An object.
    Object(Object<'a>),
}

impl<'a> Node<'a> {
    /// The outermost value of a packed document.
    #[inline]
    pub fn root(bytes: &'a [u8]) -> Node<'a> {
        Node { bytes, place: Place::ROOT }
    }

    /// Returns the value's position.
    pub fn place(self) -> Place {
        self.place
    }

    /// The value at another place of the same document.
    pub fn other(self, place: Place) -> Node<'a> {
        Node { place, ..self }
    }

    pub(crate) fn at(self, at: usize) -> Node<'a> {
        Node { bytes: self.bytes, place: Place { at: at as u32, lane: None } }
    }

    /// Returns the position behind the value.
    pub fn end(self) -> Place {
        Place { at: self.place.at + self.size() as u32, lane: None }
    }

    /// Bytes it takes in the document.
    pub fn size(self) -> usize {
        match self.place.lane {
            Some(lane) => lane.width(),
            None => form::size(self.bytes, self.place.at()),
        }
    }

    /// Returns the packed bytes of the value, which must not be an element of a packed array of numbers.
    pub(crate) fn raw(self) -> &'a [u8] {
        &self.bytes[self.place.at()..][..self.size()]
    }

    /// Returns the value as a `View`, an enum with one variant for each JSON type.
    #[inline]
    pub fn view(self) -> View<'a> {
        let at = self.place.at();
        if let Some(number) = self.number() {
            return View::Number(number);
        }
        match self.bytes[at] {
            tag::NULL => View::Null,
            tag::FALSE => View::Bool(false),
            tag::TRUE => View::Bool(true),
            _ => match (form::string(self.bytes, at), self.object()) {
                (Some((text, len)), _) => View::String(&self.bytes[text..text + len]),
                (_, Some(object)) => View::Object(object),
                _ => View::Array(self.array().expect("there are no other types")),
            },
        }
    }

    /// The number, if it is one.
    #[inline]
    pub fn number(self) -> Option<Number> {
        let rest = &self.bytes[self.place.at()..];
        if let Some(lane) = self.place.lane {
            return Some(lane.read(rest));
        }
        Some(match rest[0] {
            small @ ..tag::NULL => Number::Int(small.into()),
            tag::INT8 => Number::Int((rest[1] as i8).into()),
            tag::INT16 => Number::Int(i16::from_le_bytes(first(&rest[1..])).into()),
            tag::INT32 => Number::Int(i32::from_le_bytes(first(&rest[1..])).into()),
            tag::INT64 => Number::Int(i64::from_le_bytes(first(&rest[1..]))),
            tag::UINT64 => Number::Large(u64::from_le_bytes(first(&rest[1..]))),
            tag::FLOAT32 => Number::Float(f32::from_le_bytes(first(&rest[1..])).into()),
            tag::FLOAT64 => Number::Float(f64::from_le_bytes(first(&rest[1..]))),
            _ => return None,
        })
    }

    /// The text, if it is a string.
    pub fn string(self) -> Option<&'a [u8]> {
        let (text, len) = self.place.lane.is_none().then(|| form::string(self.bytes, self.place.at()))??;
        Some(&self.bytes[text..text + len])
    }

    /// The array, if it is one.
    #[inline]
    pub fn array(self) -> Option<Array<'a>> {
        if self.place.lane.is_some() {
            return None;
        }
        let at = self.place.at();
        if let Some((lane, len)) = form::numbers(self.bytes, at) {
            return Some(Array { bytes: self.bytes, at: at + NUMBERS_HEAD, len, lane: Some(lane) });
        }
        let head = ContainerHeader::read(self.bytes, at).filter(|head| !head.object)?;
        Some(Array { bytes: self.bytes, at: at + head.size(), len: head.count, lane: None })
    }

    /// The object, if it is one.
    #[inline]
    pub fn object(self) -> Option<Object<'a>> {
        if self.place.lane.is_some() {
            return None;
        }
        let head = ContainerHeader::read(self.bytes, self.place.at()).filter(|head| head.object)?;
        Some(Object { bytes: self.bytes, at: self.place.at() + head.size(), len: head.count })
    }

    /// Returns the value's type.
    pub fn kind(self) -> Kind {
        match self.view() {
            View::Null => Kind::Null,
            View::Bool(_) => Kind::Boolean,
            View::Number(number) if number.is_integer() => Kind::Integer,
            View::Number(_) => Kind::Number,
            View::String(_) => Kind::String,
            View::Array(_) => Kind::Array,
            View::Object(_) => Kind::Object,
        }
    }

    /// The packed form of the whole document.
    pub fn document_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Levels of arrays and objects in it, itself included: none of a text or number.
    pub fn nesting(self) -> usize {
        // One number, or many of them.
        let inner = match (self.array(), self.object()) {
            (Some(array), _) if array.lane.is_some() => 0,
            (Some(array), _) => array.iter().map(Node::nesting).max().unwrap_or(0),
            (_, Some(object)) => object.iter().map(|(_, value)| value.nesting()).max().unwrap_or(0),
            _ => return 0,
        };
        inner + 1
    }

    /// The elements of an array, or the values of an object; nothing in any other value.
    pub fn children(self) -> Children<'a> {
        match (self.array(), self.object()) {
            (Some(array), _) => Children { elements: Some(array.iter()), members: None },
            (_, Some(object)) => Children { elements: None, members: Some(object.iter()) },
            _ => Children { elements: None, members: None },
        }
    }
}

/// Iterator over the direct children of a JSON value.
pub struct Children<'a> {
    elements: Option<ArrayElements<'a>>,
    members: Option<ObjectMembers<'a>>,
}

impl<'a> Iterator for Children<'a> {
    type Item = Node<'a>;

    fn next(&mut self) -> Option<Node<'a>> {
        match &mut self.elements {
            Some(elements) => elements.next(),
            None => self.members.as_mut()?.next().map(|(_, value)| value),
        }
    }
}

/// A JSON array, read in place.
#[derive(Clone, Copy, Debug)]
pub struct Array<'a> {
    pub(crate) bytes: &'a [u8],
    /// Offset of the first element.
    pub(crate) at: usize,
    len: usize,
    pub(crate) lane: Option<NumberFormat>,
}

impl<'a> Array<'a> {
    /// Creates an array view of `len` ordinary packed values that lie one after the other from offset `at` on.
    pub(crate) fn plain(bytes: &'a [u8], at: usize, len: usize) -> Array<'a> {
        Array { bytes, at, len, lane: None }
    }

    /// Number of elements.
    pub fn len(self) -> usize {
        self.len
    }

    /// True if the array has no elements.
    pub fn is_empty(self) -> bool {
        self.len == 0
    }

    /// The element of this number.
    pub fn get(self, index: usize) -> Option<Node<'a>> {
        if index >= self.len {
            return None;
        }
        match self.lane {
            Some(lane) => self.from(self.at + index * lane.width(), 1).next(),
            None => self.iter().nth(index),
        }
    }

    /// The elements in order.
    pub fn iter(self) -> ArrayElements<'a> {
        self.from(self.at, self.len)
    }

    fn from(self, at: usize, left: usize) -> ArrayElements<'a> {
        ArrayElements {
            node: Node { bytes: self.bytes, place: Place { at: at as u32, lane: self.lane } },
            left,
        }
    }
}

/// Iterator over the elements of a JSON array, in order.
#[derive(Clone, Debug)]
pub struct ArrayElements<'a> {
    /// The next one, if there is one left.
    node: Node<'a>,
    left: usize,
}

impl<'a> Iterator for ArrayElements<'a> {
    type Item = Node<'a>;

    #[inline]
    fn next(&mut self) -> Option<Node<'a>> {
        self.left = self.left.checked_sub(1)?;
        let node = self.node;
        self.node.place.at += node.size() as u32;
        Some(node)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for ArrayElements<'_> {}

/// A JSON object, read in place.
#[derive(Clone, Copy, Debug)]
pub struct Object<'a> {
    bytes: &'a [u8],
    /// Offset of the first member.
    at: usize,
    len: usize,
}

impl<'a> Object<'a> {
    /// Number of members.
    pub fn len(self) -> usize {
        self.len
    }

    /// True if the object has no members.
    pub fn is_empty(self) -> bool {
        self.len == 0
    }

    /// The value of this member.
    #[inline]
    pub fn get(self, name: &[u8]) -> Option<Node<'a>> {
        let mut at = self.at;
        for _ in 0..self.len {
            let (start, len) = form::name(self.bytes, at);
            at = start + len;
            if len == name.len() && &self.bytes[start..at] == name {
                return Some(Node::root(self.bytes).at(at));
            }
            at += form::size(self.bytes, at);
        }
        None
    }

    /// Names and values in order.
    pub fn iter(self) -> ObjectMembers<'a> {
        ObjectMembers { bytes: self.bytes, at: self.at, left: self.len }
    }
}

/// Iterator over the members of a JSON object, in order.
#[derive(Clone, Debug)]
pub struct ObjectMembers<'a> {
    bytes: &'a [u8],
    /// Offset of the next element.
    pub(crate) at: usize,
    left: usize,
}

impl<'a> Iterator for ObjectMembers<'a> {
    type Item = (&'a [u8], Node<'a>);

    #[inline]
    fn next(&mut self) -> Option<(&'a [u8], Node<'a>)> {
        self.left = self.left.checked_sub(1)?;
        let (name, len) = form::name(self.bytes, self.at);
        let value = Node::root(self.bytes).at(name + len);
        self.at = name + len + value.size();
        Some((&self.bytes[name..name + len], value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for ObjectMembers<'_> {}
