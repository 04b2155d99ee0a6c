//! The options of FT.CREATE that choose documents, take values from them, or leave something out of the index.

use super::FIELDS_MAX;
use crate::error::{Result, refusal};
use crate::expression::RowExpression;
use crate::words::ArgumentReader;
use std::sync::Arc;

/// The FILTER of an index: an expression that decides which documents it has.
#[derive(Clone, Debug)]
pub(crate) struct DocumentFilter {
    pub(crate) text: String,
    pub(crate) expression: Arc<RowExpression>,
    /// Names of the fields that are the columns of the expression.
    pub(crate) names: Vec<String>,
}

impl PartialEq for DocumentFilter {
    fn eq(&self, other: &DocumentFilter) -> bool {
        self.text == other.text
    }
}

impl DocumentFilter {
    fn parse(text: &str) -> Result<DocumentFilter> {
        let mut names: Vec<String> = Vec::new();
        let mut column = |name: &str| match names.iter().position(|known| known == name) {
            Some(column) => Ok(column),
            None if names.len() == FIELDS_MAX => Err(refusal!("FILTER is limited to {FIELDS_MAX} fields")),
            None => {
                names.push(name.to_owned());
                Ok(names.len() - 1)
            }
        };
        let expression = Arc::new(RowExpression::parse(text.as_bytes(), &mut column)?);
        Ok(DocumentFilter { text: text.to_owned(), expression, names })
    }
}

/// The options of an index that are off unless FT.CREATE names them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct IndexOptions {
    pub(crate) filter: Option<DocumentFilter>,
    /// Fields or JSON paths with the language and the score of each document.
    pub(crate) language_field: Option<String>,
    pub(crate) score_field: Option<String>,
    pub(crate) skips_scan: bool,
    /// These change the answers as in Redis, but the index keeps everything.
    pub(crate) no_frequencies: bool,
    pub(crate) no_fields: bool,
    pub(crate) no_offsets: bool,
    pub(crate) no_highlights: bool,
    /// MAXTEXTFIELDS, which only FT.INFO shows: every index may have that many.
    is_wide: bool,
}

impl IndexOptions {
    /// Parses the option with this keyword. Returns false if it is none of these.
    pub(super) fn read(&mut self, option: &str, reader: &mut ArgumentReader<'_>) -> Result<bool> {
        match option {
            "FILTER" => self.filter = Some(DocumentFilter::parse(reader.text(option)?)?),
            "LANGUAGE_FIELD" => self.language_field = Some(reader.text(option)?.to_owned()),
            "SCORE_FIELD" => self.score_field = Some(reader.text(option)?.to_owned()),
            "SKIPINITIALSCAN" => self.skips_scan = true,
            "NOFREQS" => self.no_frequencies = true,
            "NOFIELDS" => self.no_fields = true,
            "NOOFFSETS" => (self.no_offsets, self.no_highlights) = (true, true),
            "NOHL" => self.no_highlights = true,
            "MAXTEXTFIELDS" => self.is_wide = true,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the keywords that FT.INFO lists.
    pub(crate) fn flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            ("NOFREQS", self.no_frequencies),
            ("NOFIELDS", self.no_fields),
            ("NOOFFSETS", self.no_offsets),
            ("NOHL", self.no_highlights),
            ("MAXTEXTFIELDS", self.is_wide),
        ];
        flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag)
    }
}
