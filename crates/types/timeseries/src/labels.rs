//! The labels of a series, and the filters that select series by them.

use serde::{Deserialize, Serialize};

/// Names and values in the order in which they were given, in one allocation. Each text has its length before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeriesLabels(pub(crate) Box<[u8]>);

impl<T: AsRef<[u8]>> FromIterator<(T, T)> for SeriesLabels {
    fn from_iter<I: IntoIterator<Item = (T, T)>>(pairs: I) -> SeriesLabels {
        let mut bytes = Vec::new();
        for text in pairs.into_iter().flat_map(<[T; 2]>::from) {
            bytes.extend_from_slice(&(text.as_ref().len() as u32).to_le_bytes());
            bytes.extend_from_slice(text.as_ref());
        }
        SeriesLabels(bytes.into())
    }
}

impl SeriesLabels {
    /// True if a series may be given this label.
    pub fn is_valid(name: &[u8], value: &[u8]) -> bool {
        !name.is_empty() && !value.is_empty() && !value.iter().any(|byte| b",()".contains(byte))
    }

    /// Returns each name with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &*self.0;
        let mut next_text = move || {
            let (length, texts) = rest.split_first_chunk()?;
            let text;
            (text, rest) = texts.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            Some(text)
        };
        std::iter::from_fn(move || next_text().zip(next_text()))
    }

    /// Returns the first value of a label.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|label| label.0 == name).map(|label| label.1)
    }

    /// Returns the bytes of all names and values, with their lengths.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}

/// One condition of FILTER.
#[derive(Clone, Debug)]
pub struct LabelFilter<'a> {
    name: &'a [u8],
    /// The values that count, sorted. With `None`, every value does.
    values: Option<Vec<&'a [u8]>>,
    /// True if a series must have such a label, and false if it must not.
    is_required: bool,
}

impl<'a> LabelFilter<'a> {
    /// Parses `l=v`, `l=(v,w)` or `l=`, each also with `!=`.
    pub fn parse(word: &'a [u8]) -> Option<LabelFilter<'a>> {
        let equals = word.iter().position(|byte| *byte == b'=')?;
        let (name, text) = (&word[..equals], &word[equals + 1..]);
        let (name, is_equal) = name.strip_suffix(b"!").map_or((name, true), |name| (name, false));
        let mut values: Vec<&[u8]> = match text {
            [] => return Some(LabelFilter { name, values: None, is_required: !is_equal }),
            b"()" => Vec::new(),
            [b'(', list @ .., b')'] => list.split(|byte| *byte == b',').collect(),
            [b'(', ..] => return None,
            value => vec![value],
        };
        values.sort_unstable();
        values.dedup();
        let is_valid = !name.is_empty() && values.iter().all(|value| !value.is_empty());
        is_valid.then_some(LabelFilter { name, values: Some(values), is_required: is_equal })
    }

    /// Returns the labels of which a matching series has one, if the filter names them.
    pub fn required_labels(&self) -> Option<Vec<(&'a [u8], &'a [u8])>> {
        let values = self.values.as_ref().filter(|_| self.is_required)?;
        Some(values.iter().map(|value| (self.name, *value)).collect())
    }

    /// True if a series with these labels meets the condition.
    pub fn matches(&self, labels: &SeriesLabels) -> bool {
        let counts = |value| self.values.as_ref().is_none_or(|values| values.binary_search(&value).is_ok());
        labels.iter().any(|(name, value)| name == self.name && counts(value)) == self.is_required
    }
}
