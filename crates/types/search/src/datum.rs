//! Values in the results of searches and aggregations.

use crate::error::{Result, refusal};
use crate::words::parse;
use redoubt_resp::{Reply, general};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cmp::Ordering;

/// The value of one field in a search or aggregation result: missing, null, a number, a text or a list of texts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Datum {
    /// The document has no such field.
    #[default]
    Missing,
    Null,
    Number(f64),
    Text(Vec<u8>),
    List(Vec<Vec<u8>>),
}

impl Datum {
    pub(crate) fn exists(&self) -> bool {
        !matches!(self, Datum::Missing | Datum::Null)
    }

    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Datum::Number(number) => Some(*number),
            Datum::Text(text) => parse(text),
            _ => None,
        }
    }

    /// Returns the value as text. Fractions have 12 digits, as in Redis.
    pub(crate) fn text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Datum::Text(text) => Some(text.into()),
            Datum::Number(number) if *number as i64 as f64 == *number => {
                Some((*number as i64).to_string().into_bytes().into())
            }
            Datum::Number(number) if number.is_nan() => Some(b"nan".into()),
            Datum::Number(number) => Some(general(*number, 12).into_bytes().into()),
            _ => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Datum::Missing | Datum::Null => false,
            Datum::Number(number) => *number != 0.0,
            Datum::Text(text) => !text.is_empty(),
            Datum::List(list) => !list.is_empty(),
        }
    }

    /// Returns the number of elements of a list. Any other value is its own only element.
    pub(crate) fn element_count(&self) -> usize {
        if let Datum::List(list) = self { list.len() } else { 1 }
    }

    /// Returns one of those elements.
    pub(crate) fn element(&self, at: usize) -> Datum {
        match self {
            Datum::List(list) => Datum::Text(list[at].clone()),
            Datum::Missing => Datum::Null,
            single => single.clone(),
        }
    }

    /// Bytes that the value takes in memory.
    pub(crate) fn size(&self) -> usize {
        size_of::<Datum>()
            + match self {
                Datum::Text(text) => text.len(),
                Datum::List(list) => list.iter().map(|text| size_of_val(text) + text.len()).sum(),
                _ => 0,
            }
    }

    /// Compares for SORTBY: missing values come last in both directions.
    pub(crate) fn sort_order(&self, other: &Datum, descends: bool) -> Ordering {
        if descends && !matches!((self, other), (Datum::Missing, _) | (_, Datum::Missing)) {
            other.cmp(self)
        } else {
            self.cmp(other)
        }
    }

    pub(crate) fn reply(&self, reply: &mut Reply<'_>) {
        match (self, self.text()) {
            (Datum::List(list), _) => {
                reply.array(list.len());
                list.iter().for_each(|text| reply.bulk(text));
            }
            (_, Some(text)) => reply.bulk(&text),
            (_, None) => reply.null(),
        }
    }
}

/// Returns the argument of a function as text.
pub(crate) fn text_of(value: &Datum) -> Result<Cow<'_, [u8]>> {
    value.text().ok_or_else(|| refusal!("Could not convert value to a string"))
}

impl From<bool> for Datum {
    fn from(value: bool) -> Datum {
        Datum::Number(value.into())
    }
}

impl Ord for Datum {
    fn cmp(&self, other: &Datum) -> Ordering {
        let rank = |value: &Datum| match value {
            Datum::Number(_) => 0,
            Datum::Text(_) => 1,
            Datum::List(_) => 2,
            Datum::Null => -1,
            Datum::Missing => 3,
        };
        match (self, other) {
            // Adding 0 makes -0 equal to 0.
            (Datum::Number(a), Datum::Number(b)) => (a + 0.0).total_cmp(&(b + 0.0)),
            (Datum::Text(a), Datum::Text(b)) => a.cmp(b),
            (Datum::List(a), Datum::List(b)) => a.cmp(b),
            _ => rank(self).cmp(&rank(other)),
        }
    }
}

impl PartialOrd for Datum {
    fn partial_cmp(&self, other: &Datum) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Datum {
    fn eq(&self, other: &Datum) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Datum {}
