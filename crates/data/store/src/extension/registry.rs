//! The list of the data types beyond Redis's core. No other code of the store or of the file formats names them, except
//! that search indexes read JSON documents.

use super::dispatch::{ExtensionProgress, register};

pub use crate::types::array::Array;
pub use redoubt_json as json;
pub use redoubt_sketches::{self as sketches, Sketch};
pub use redoubt_suggestions as suggestions;
pub use redoubt_timeseries as time_series;
pub use redoubt_vectors::{self as vectors, VectorSet};

register! {
    Json(json::Document),
    Vectors(Box<VectorSet>),
    Array(Array),
    Sketch(Sketch),
    Suggestions(Box<suggestions::Suggestions>),
    TimeSeries(Box<time_series::TimeSeries>),
}

/// The settings of the registered types, as their handlers read them.
#[derive(Clone, Debug, Default)]
pub struct ExtensionSettings {
    /// The settings `ts-*`.
    pub time_series: time_series::SeriesSettings,
    /// The settings `bf-*` and `cf-*`.
    pub filters: sketches::FilterSettings,
}

impl ExtensionSettings {
    /// Reads the settings. `text` returns the value of one as CONFIG GET prints it.
    pub fn read(text: &dyn Fn(&str) -> String) -> ExtensionSettings {
        ExtensionSettings {
            time_series: time_series::SeriesSettings::read(text),
            filters: sketches::FilterSettings::read(text),
        }
    }
}

// A small value of one type can be stored inside its key's entry. Entries have no kind left for a second such type.

impl Extension {
    /// Builds a value from the bytes of its inline form.
    #[inline]
    pub(crate) fn from_inline(bytes: Vec<u8>) -> Extension {
        Extension::Json(json::Document::from_bytes(bytes))
    }

    /// Returns the buffer of a value whose type has an inline form.
    #[inline]
    pub(crate) fn into_inline(self) -> Option<Vec<u8>> {
        if let Extension::Json(document) = self { Some(document.into_bytes()) } else { None }
    }
}

impl<'a> ExtensionRef<'a> {
    /// Reads a value in place from the bytes of its inline form.
    #[inline]
    pub(crate) fn from_inline(bytes: &'a [u8]) -> ExtensionRef<'a> {
        ExtensionRef::Json(bytes)
    }

    /// Returns the bytes of a value whose type has an inline form.
    #[inline]
    pub(crate) fn as_inline(self) -> Option<&'a [u8]> {
        if let ExtensionRef::Json(bytes) = self { Some(bytes) } else { None }
    }
}
