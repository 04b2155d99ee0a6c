//! Reading the arguments of the search commands.

use crate::error::{Result, refusal};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The words of a command call, as owned byte strings.
pub type OwnedCall = Vec<Vec<u8>>;

/// Returns bytes as text for a message.
pub(crate) fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(bytes)
}

/// Parses a number. NaN is none.
pub(crate) fn parse<T: FromStr + PartialOrd>(bytes: &[u8]) -> Option<T> {
    str::from_utf8(bytes).ok()?.parse().ok().filter(|number: &T| number.partial_cmp(number).is_some())
}

/// Returns the length of the number at the beginning of a text, or 0.
pub(crate) fn number_len(text: &[u8]) -> usize {
    let digits = |from: usize| {
        Some(from + text.get(from..)?.iter().take_while(|byte| byte.is_ascii_digit()).count())
            .filter(|end| *end > from)
    };
    let behind = |at: usize, marks: &[u8]| text.get(at).filter(|byte| marks.contains(byte)).map(|_| at + 1);
    let sign = behind(0, b"-").unwrap_or(0);
    let Some(end) = behind(digits(sign).unwrap_or(sign), b".").and_then(digits).or(digits(sign)) else {
        return 0;
    };
    behind(end, b"eE").and_then(|at| digits(behind(at, b"+-").unwrap_or(at))).unwrap_or(end)
}

/// The values of PARAMS by their names.
pub(crate) type QueryParameters<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// Returns the value of a parameter.
pub(crate) fn parameter<'a>(parameters: &QueryParameters<'a>, name: &[u8]) -> Result<&'a [u8]> {
    parameters.get(name).copied().ok_or_else(|| refusal!("No such parameter `{}`", lossy(name)))
}

/// Looks a keyword up in a table, in any case.
pub(crate) fn by_name<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| *value)
}

/// Returns the keyword of a value in such a table.
pub(crate) fn name_of<T: PartialEq>(table: &[(&'static str, T)], value: &T) -> &'static str {
    table.iter().find(|(_, known)| known == value).expect("the table has every value").0
}

/// A cursor over the arguments of a search command that have yet to be read. Each method takes the name of the option
/// that its errors are to mention.
#[derive(Clone, Copy)]
pub(crate) struct ArgumentReader<'a>(pub(crate) &'a [&'a [u8]]);

impl<'a> ArgumentReader<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the next argument if it is this keyword.
    pub(crate) fn accept(&mut self, keyword: &str) -> bool {
        self.0.first().is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.0.split_off_first().is_some()
    }

    /// Takes the next argument, in upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.0.split_off_first().map(|word| lossy(word).to_ascii_uppercase())
    }

    fn take(&mut self, count: usize, option: &str) -> Result<&'a [&'a [u8]]> {
        self.0
            .split_off(..count)
            .ok_or_else(|| refusal!("Bad arguments for {option}: Expected an argument, but none provided"))
    }

    pub(crate) fn bytes(&mut self, option: &str) -> Result<&'a [u8]> {
        Ok(self.take(1, option)?[0])
    }

    pub(crate) fn text(&mut self, option: &str) -> Result<&'a str> {
        str::from_utf8(self.bytes(option)?)
            .map_err(|_| refusal!("Bad arguments for {option}: Expected UTF-8 text"))
    }

    /// Takes the name of a field, without the `@` that may stand before it.
    pub(crate) fn property(&mut self, option: &str) -> Result<&'a str> {
        self.text(option).map(|name| name.strip_prefix('@').unwrap_or(name))
    }

    /// Takes `AS name`, if that comes next.
    pub(crate) fn alias(&mut self) -> Result<Option<&'a str>> {
        self.accept("AS").then(|| self.text("AS")).transpose()
    }

    /// Takes `ASC` or `DESC`, if that comes next. Returns true for `DESC`.
    pub(crate) fn descends(&mut self) -> bool {
        !self.accept("ASC") && self.accept("DESC")
    }

    pub(crate) fn number<T: FromStr + PartialOrd>(&mut self, option: &str) -> Result<T> {
        parse(self.bytes(option)?).ok_or_else(|| {
            refusal!("Bad arguments for {option}: Could not convert argument to expected type")
        })
    }

    /// Takes a number from `least` to `most`.
    pub(crate) fn within<T: FromStr + PartialOrd>(&mut self, option: &str, least: T, most: T) -> Result<T> {
        let number = Some(self.number(option)?).filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| refusal!("Bad arguments for {option}: Value is outside acceptable bounds"))
    }

    /// Takes the offset and the count of LIMIT, and returns the places that they name.
    pub(crate) fn limit(&mut self) -> Result<std::ops::Range<usize>> {
        let mut number =
            || self.number::<usize>("LIMIT").map_err(|_| refusal!("LIMIT needs two numeric arguments"));
        let (offset, count) = (number()?, number()?);
        Ok(offset..offset.saturating_add(count))
    }

    /// Takes a count and as many arguments.
    pub(crate) fn counted(&mut self, option: &str) -> Result<ArgumentReader<'a>> {
        let count = self.number(option)?;
        self.take(count, option).map(ArgumentReader)
    }
}
