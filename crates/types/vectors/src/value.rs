//! Values in filters.

use std::borrow::Cow;
use std::sync::Arc;

/// A value in a VSIM FILTER expression: null, a number, a text or a list. Booleans are 1 and 0.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum FilterValue<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    List(Arc<[FilterValue<'static>]>),
}

impl<'a> FilterValue<'a> {
    pub(crate) fn truth(is_true: bool) -> FilterValue<'a> {
        FilterValue::Number(f64::from(u8::from(is_true)))
    }

    /// Returns a value equal to this one that borrows its text instead of copying it.
    pub(crate) fn borrowed(&self) -> FilterValue<'_> {
        match self {
            FilterValue::Null => FilterValue::Null,
            FilterValue::Number(number) => FilterValue::Number(*number),
            FilterValue::Text(text) => FilterValue::Text(Cow::Borrowed(text)),
            FilterValue::List(elements) => FilterValue::List(Arc::clone(elements)),
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            FilterValue::Null => false,
            FilterValue::Number(number) => *number != 0.0,
            FilterValue::Text(text) => !text.is_empty(),
            FilterValue::List(_) => true,
        }
    }

    /// The value as a number: 0 if it is none.
    pub(crate) fn number(&self) -> f64 {
        match self {
            FilterValue::Number(number) => *number,
            FilterValue::Text(text) => text_number(text).unwrap_or(0.0),
            FilterValue::Null | FilterValue::List(_) => 0.0,
        }
    }
}

/// Parses a text as a decimal number, or as a hexadecimal one after `0x`, skipping leading blanks as C does.
fn text_number(text: &[u8]) -> Option<f64> {
    let text = str::from_utf8(text).ok()?.trim_start();
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(|number| number as f64),
        None => text.parse().ok(),
    }
}

/// True if two values are equal. Two texts are compared as texts, null equals only null, and all else is compared as
/// numbers.
pub(crate) fn is_equal(a: &FilterValue<'_>, b: &FilterValue<'_>) -> bool {
    match (a, b) {
        (FilterValue::Text(a), FilterValue::Text(b)) => a == b,
        (FilterValue::Null, b) => *b == FilterValue::Null,
        (_, FilterValue::Null) => false,
        _ => a.number() == b.number(),
    }
}

/// True for an element of a list, and for a part of a text.
pub(crate) fn is_in(value: &FilterValue<'_>, whole: &FilterValue<'_>) -> bool {
    match (value, whole) {
        (_, FilterValue::List(elements)) => elements.iter().any(|element| is_equal(value, element)),
        (FilterValue::Text(part), FilterValue::Text(text)) => memchr::memmem::find(text, part).is_some(),
        _ => false,
    }
}
