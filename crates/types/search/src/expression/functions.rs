//! The functions that expressions may call.

use super::dates;
use crate::datum::{Datum, text_of};
use crate::error::{Result, refusal, unsupported};
use crate::geo::GeoPoint;
use crate::text::lower_case;
use crate::words::lossy;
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
    ("split", 1..=3, split),
    ("format", 1..=usize::MAX, format),
    ("geodistance", 2..=4, geo_distance),
    ("timefmt", 1..=2, dates::format),
    ("parsetime", 2..=2, dates::parse),
    ("minute", 1..=1, |values| dates::round_down(values, 60)),
    ("hour", 1..=1, |values| dates::round_down(values, 3600)),
    ("day", 1..=1, |values| dates::round_down(values, dates::DAY_SECONDS)),
    ("month", 1..=1, dates::start_of_month),
    ("dayofweek", 1..=1, |values| dates::part(values, |time| time.weekday().to_sunday_zero_offset().into())),
    ("dayofmonth", 1..=1, |values| dates::part(values, |time| time.day().into())),
    ("dayofyear", 1..=1, |values| dates::part(values, |time| (time.day_of_year() - 1).into())),
    ("monthofyear", 1..=1, |values| dates::part(values, |time| (time.month() - 1).into())),
    ("year", 1..=1, |values| dates::part(values, |time| time.year().into())),
    ("to_number", 1..=1, |values| number_of(&values[0]).map(Datum::Number)),
    ("to_str", 1..=1, |values| Ok(Datum::Text(text_of(&values[0])?.into()))),
];

pub(super) fn find_function(name: &str, arguments: usize) -> Result<ScalarFunction> {
    match FUNCTIONS.iter().find(|(known, ..)| *known == name) {
        Some((_, arity, function)) if arity.contains(&arguments) => Ok(*function),
        Some(_) => Err(refusal!("Invalid arguments for function '{name}'")),
        None if name == "matched_terms" => Err(unsupported(name)),
        None => Err(refusal!("Unknown function name '{name}'")),
    }
}

pub(super) fn number_of(value: &Datum) -> Result<f64> {
    value.number().ok_or_else(|| refusal!("Could not convert value to a number"))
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

/// Implements `split(text, separators, stripped)`. The bytes of `stripped` are removed from both ends of each part.
fn split(values: &[Datum]) -> Result<Datum> {
    let set = |at: usize, default: &'static [u8]| {
        let mut has = [false; 256];
        values
            .get(at)
            .map_or(Ok(default.into()), text_of)?
            .iter()
            .for_each(|byte| has[usize::from(*byte)] = true);
        Result::Ok(has)
    };
    let (text, separates, strips) = (text_of(&values[0])?, set(1, b",")?, set(2, b" \t\n\x0C\r")?);
    let stays = |byte: &u8| !strips[usize::from(*byte)];
    let parts = text
        .split(|byte| separates[usize::from(*byte)])
        .filter_map(|part| Some(part[part.iter().position(stays)?..=part.iter().rposition(stays)?].to_vec()));
    Ok(Datum::List(parts.collect()))
}

/// Implements `format(pattern, value, ...)`, in which `%s` stands for the next value and `%%` for a percent sign.
fn format(values: &[Datum]) -> Result<Datum> {
    let (pattern, mut values, mut text) = (text_of(&values[0])?, values[1..].iter(), Vec::new());
    let mut pattern = pattern.iter();
    while let Some(byte) = pattern.next() {
        match (*byte == b'%').then(|| pattern.next()) {
            None | Some(Some(b'%')) => text.push(*byte),
            Some(Some(b's')) => {
                let value = values.next().ok_or_else(|| refusal!("Not enough arguments for format"))?;
                text.extend_from_slice(&value.text().unwrap_or(b"(null)".into()));
            }
            Some(Some(_)) => return Err(refusal!("Unknown format specifier passed")),
            Some(None) => return Err(refusal!("Bad format string!")),
        }
    }
    Ok(Datum::Text(text))
}

/// Takes a point that is one text, or a longitude and a latitude.
fn take_point(values: &mut &[Datum]) -> Option<GeoPoint> {
    let first = values.split_off_first()?;
    match first.number() {
        Some(longitude) => GeoPoint::new(longitude, values.split_off_first()?.number()?),
        None => GeoPoint::parse(&first.text()?),
    }
}

/// Implements `geodistance`: the meters between two points, rounded to centimeters.
fn geo_distance(mut values: &[Datum]) -> Result<Datum> {
    let points = take_point(&mut values).zip(take_point(&mut values)).filter(|_| values.is_empty());
    let (from, to) = points.ok_or_else(|| refusal!("Invalid geo string"))?;
    Ok(Datum::Number((from.distance(to) * 100.0).round() / 100.0))
}
