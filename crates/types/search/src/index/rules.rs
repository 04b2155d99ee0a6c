//! The values of a document that FILTER, LANGUAGE_FIELD and SCORE_FIELD of its index ask for.

use crate::datum::Datum;
use crate::document::{DocumentRef, LoadedField};
use crate::error::{Result, SearchError};
use crate::meter::{ResultMeter, SearchScope};
use crate::schema::Schema;
use crate::text::LANGUAGES;
use crate::words::{QueryParameters, by_name, lossy};
use rust_stemmers::Algorithm;

/// Limits for reading the values. They depend on no clock and no setting, so each replica indexes the same documents.
const READING: SearchScope<'static> = SearchScope {
    now_ms: 0,
    is_hidden: &|_| false,
    elapsed_ms: &|| 0.0,
    is_cancelled: &|| false,
    bytes_max: 128 << 20,
    budget_ns: u64::MAX,
    threads: 1,
    yields: false,
};
/// Limits for the expression, whose work is that of a pass over 1 GB.
const FILTERING: SearchScope<'static> = SearchScope { budget_ns: 1 << 28, ..READING };

/// The language and the score of one document.
pub(super) struct DocumentTraits {
    pub(super) language: Algorithm,
    /// `None` stands for the score of the index.
    pub(super) score: Option<f32>,
}

impl DocumentTraits {
    /// Reads the values. Returns `None` for a document that the filter keeps out, and an error beyond the limits.
    pub(super) fn of(
        schema: &Schema,
        key: &[u8],
        document: DocumentRef<'_>,
    ) -> Result<Option<DocumentTraits>> {
        let (options, meter) = (&schema.options, ResultMeter::new(&READING, 0));
        let read = |name: &str| meter.count(LoadedField::new(schema, name).read(document, &meter)?);
        if let Some(filter) = &options.filter {
            let column =
                |name: &String| if name == "__key" { Ok(Datum::Text(key.to_vec())) } else { read(name) };
            let row = filter.names.iter().map(column).collect::<Result<Vec<_>>>()?;
            match filter.expression.evaluate(&row, &QueryParameters::new(), &ResultMeter::new(&FILTERING, 0))
            {
                Ok(value) if !value.is_true() => return Ok(None),
                Err(SearchError::OverBudget) => {
                    return Err(SearchError::Refused("FILTER takes too long".into()));
                }
                // Redis indexes a document on which the expression fails, as it does for a missing field.
                _ => {}
            }
        }
        let language = options.language_field.as_deref().map(read).transpose()?;
        let language = language.and_then(|name| by_name(LANGUAGES, &lossy(&name.text()?)));
        let score = options.score_field.as_deref().map(read).transpose()?;
        let score = score.and_then(|score| Some(score.number()? as f32)).filter(|score| score.is_finite());
        Ok(Some(DocumentTraits { language: language.unwrap_or(schema.language), score }))
    }
}
