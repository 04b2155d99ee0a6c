//! The values that expressions have.

use crate::Document;
use crate::node::Node;
use crate::number::Number;
use crate::packer::write_number;
use std::rc::Rc;

/// Result of evaluating a JSONPath expression: nothing, a boolean, one value or a list of values.
#[derive(Clone, Debug)]
pub(super) enum ExpressionValue<'e> {
    /// The expression has no value, for example because a member is missing.
    Nothing,
    /// An answer to a question.
    Truth(bool),
    One(Item<'e>),
    /// List of values, found by a path or returned by a function.
    Many(Rc<[Item<'e>]>),
}

/// Operand of a JSONPath expression: a value in the document, or a computed one.
#[derive(Clone, Debug)]
pub(super) enum Item<'e> {
    Found(Node<'e>),
    Made(Rc<Document>),
}

impl<'e> Item<'e> {
    /// Bytes that a computed item takes beside its value, at most.
    pub(super) const OVERHEAD: usize = size_of::<Item<'_>>() + 48;

    pub(super) fn node(&self) -> Node<'_> {
        match self {
            Item::Found(node) => *node,
            Item::Made(document) => document.root(),
        }
    }

    pub(super) fn number(number: Number) -> Item<'e> {
        let mut bytes = Vec::new();
        write_number(&mut bytes, number);
        Item::Made(Rc::new(Document { bytes }))
    }
}

impl<'e> ExpressionValue<'e> {
    pub(super) fn items(&self) -> &[Item<'e>] {
        match self {
            ExpressionValue::Nothing | ExpressionValue::Truth(_) => &[],
            ExpressionValue::One(item) => std::slice::from_ref(item),
            ExpressionValue::Many(items) => items,
        }
    }

    /// The value, where there is exactly one.
    pub(super) fn single(&self) -> Option<Node<'_>> {
        match self.items() {
            [item] => Some(item.node()),
            _ => None,
        }
    }

    pub(super) fn of(number: Option<Number>) -> ExpressionValue<'e> {
        number.map_or(ExpressionValue::Nothing, |number| ExpressionValue::One(Item::number(number)))
    }
}
