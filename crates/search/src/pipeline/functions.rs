//! The functions that expressions may call.

use crate::datum::Datum;
use crate::error::{Result, refusal};
use crate::text::lower_case;
use crate::words::lossy;
use std::borrow::Cow;
use std::ops::RangeInclusive;

/// A built-in function that APPLY and FILTER expressions can call: it computes one value from its arguments.
pub(super) type ScalarFunction = fn(&[Datum]) -> Result<Datum>;

/// Name, number of arguments and code of each function.
const FUNCTIONS: &[(&str, RangeInclusive<usize>, ScalarFunction)] = &[
    ("abs", 1..=1, |values| math(values, f64::abs)),
    ("ceil", 1..=1, |values| math(values, f64::ceil)),
    ("exp", 1..=1, |values| math(values, f64::exp)),
    ("floor", 1..=1, |values| math(values, f64::floor)),
    ("log", 1..=1, |values| math(values, f64::ln)),
    ("log2", 1..=1, |values| math(values, f64::log2)),
    ("sqrt", 1..=1, |values| math(values, f64::sqrt)),
    ("lower", 1..=1, |values| Ok(Datum::Text(lower_case(&text_of(&values[0])?)))),
    ("upper", 1..=1, |values| Ok(Datum::Text(lossy(&text_of(&values[0])?).to_uppercase().into()))),
    ("strlen", 1..=1, |values| Ok(Datum::Number(text_of(&values[0])?.len() as f64))),
    ("startswith", 2..=2, |values| Ok(text_of(&values[0])?.starts_with(&text_of(&values[1])?).into())),
    ("contains", 2..=2, contains),
    ("substr", 3..=3, substring),
    ("split", 1..=2, split),
    ("to_number", 1..=1, |values| number_of(&values[0]).map(Datum::Number)),
    ("to_str", 1..=1, |values| Ok(Datum::Text(text_of(&values[0])?.into()))),
];

pub(super) fn find_function(name: &str, arguments: usize) -> Result<ScalarFunction> {
    match FUNCTIONS.iter().find(|(known, ..)| *known == name) {
        Some((_, arity, function)) if arity.contains(&arguments) => Ok(*function),
        Some(_) => Err(refusal!("Invalid arguments for function '{name}'")),
        None => Err(refusal!("Unknown function name '{name}'")),
    }
}

pub(super) fn number_of(value: &Datum) -> Result<f64> {
    value.number().ok_or_else(|| refusal!("Could not convert value to a number"))
}

fn text_of(value: &Datum) -> Result<Cow<'_, [u8]>> {
    value.text().ok_or_else(|| refusal!("Could not convert value to a string"))
}

fn math(values: &[Datum], compute: fn(f64) -> f64) -> Result<Datum> {
    Ok(Datum::Number(values[0].number().map_or(f64::NAN, compute)))
}

fn contains(values: &[Datum]) -> Result<Datum> {
    Ok(Datum::Number(memchr::memmem::find_iter(&text_of(&values[0])?, &text_of(&values[1])?).count() as f64))
}

/// Implements `substr(text, offset, length)`. A negative offset or length counts from the end.
fn substring(values: &[Datum]) -> Result<Datum> {
    let place =
        |number: f64, len: usize| len.min(if number < 0.0 { len as f64 + number } else { number } as usize);
    let text = text_of(&values[0])?;
    let rest = &text[place(number_of(&values[1])?, text.len())..];
    Ok(Datum::Text(rest[..place(number_of(&values[2])?, rest.len())].to_vec()))
}

fn split(values: &[Datum]) -> Result<Datum> {
    let (text, separators) = (text_of(&values[0])?, values.get(1).map_or(Ok(b",".into()), text_of)?);
    let mut separates = [false; 256];
    separators.iter().for_each(|byte| separates[usize::from(*byte)] = true);
    let parts = text
        .split(|byte| separates[usize::from(*byte)])
        .map(<[u8]>::trim_ascii)
        .filter(|part| !part.is_empty());
    Ok(Datum::List(parts.map(<[u8]>::to_vec).collect()))
}
