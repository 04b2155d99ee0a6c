//! Comparing values. The order of members does not count.

use crate::node::{Node, Object, View};
use crate::number::Number;
use std::collections::HashMap;

/// Objects from this size on are compared through a table of their names.
const MANY: usize = 16;

/// Compares two values. An integer never equals a double.
pub fn same(a: Node<'_>, b: Node<'_>) -> bool {
    equal(a, b, |a, b| a.is_integer() == b.is_integer() && equal_numbers(a, b))
}

/// Compares two values. An integer equals a double of the same value.
pub fn alike(a: Node<'_>, b: Node<'_>) -> bool {
    equal(a, b, equal_numbers)
}

fn equal_numbers(a: Number, b: Number) -> bool {
    match (a, b) {
        (Number::Int(a), Number::Int(b)) => a == b,
        (Number::Large(a), Number::Large(b)) => a == b,
        (Number::Int(_), Number::Large(_)) | (Number::Large(_), Number::Int(_)) => false,
        _ => a.as_f64() == b.as_f64(),
    }
}

fn equal(a: Node<'_>, b: Node<'_>, numbers: fn(Number, Number) -> bool) -> bool {
    match (a.view(), b.view()) {
        (View::Null, View::Null) => true,
        (View::Bool(a), View::Bool(b)) => a == b,
        (View::Number(a), View::Number(b)) => numbers(a, b),
        (View::String(a), View::String(b)) => a == b,
        (View::Array(a), View::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| equal(a, b, numbers))
        }
        (View::Object(a), View::Object(b)) => a.len() == b.len() && equal_members(a, b, numbers),
        _ => false,
    }
}

fn equal_members(a: Object<'_>, b: Object<'_>, numbers: fn(Number, Number) -> bool) -> bool {
    if b.len() < MANY {
        return a.iter().all(|(name, a)| b.get(name).is_some_and(|b| equal(a, b, numbers)));
    }
    let table: HashMap<&[u8], Node<'_>> = b.iter().collect();
    a.iter().all(|(name, a)| table.get(name).is_some_and(|b| equal(a, *b, numbers)))
}
