//! FILTER, GEOFILTER and INKEYS: conditions that stand beside the query in the arguments of FT.SEARCH.

use super::tree::{Clause, Proximity, SearchQuery};
use crate::error::{Result, refusal};
use crate::geo::{GeoPoint, UNITS};
use crate::schema::{FieldKind, Schema};
use crate::words::{ArgumentReader, by_name, lossy, parse};
use std::sync::Arc;

/// Returns the number of a field, if it is indexed and of this kind.
fn indexed(schema: &Schema, name: &str, kind: FieldKind) -> Option<usize> {
    schema.field(name).filter(|(_, field)| field.is_indexed && field.kind == kind).map(|(number, _)| number)
}

impl Clause {
    /// Parses the arguments of FILTER: a field and the ends of a range.
    pub(crate) fn read_range(reader: &mut ArgumentReader<'_>, schema: &Schema) -> Result<Clause> {
        if reader.0.len() < 3 {
            return Err(refusal!("FILTER requires 3 arguments"));
        }
        let field = indexed(schema, reader.text("FILTER")?, FieldKind::Numeric);
        let mut end = |side: &str, inward: fn(f64) -> f64| {
            let text = reader.bytes("FILTER")?;
            let open = text.strip_prefix(b"(");
            let number =
                parse(open.unwrap_or(text)).ok_or_else(|| refusal!("Bad {side} range: {}", lossy(text)))?;
            Result::Ok((open.is_some(), open.map_or(number, |_| inward(number))))
        };
        let (least, most) = (end("lower", f64::next_up)?, end("upper", f64::next_down)?);
        Ok(field.map_or(Clause::Nothing, |field| Clause::Range {
            field,
            range: least.1..=most.1,
            is_open: [least.0, most.0],
        }))
    }

    /// Parses the arguments of GEOFILTER: a field, a center, a radius and its unit.
    pub(crate) fn read_circle(reader: &mut ArgumentReader<'_>, schema: &Schema) -> Result<Clause> {
        if reader.0.len() < 5 {
            return Err(refusal!("GEOFILTER requires 5 arguments"));
        }
        let field = indexed(schema, reader.text("GEOFILTER")?, FieldKind::Geo);
        let center = GeoPoint::new(reader.number("<lon>")?, reader.number("<lat>")?);
        let (radius, unit) = (reader.number("<radius>")?, reader.text("GEOFILTER")?);
        let unit = by_name(UNITS, unit).ok_or_else(|| refusal!("Unknown distance unit {unit}"))?;
        let center = center.ok_or_else(|| refusal!("Invalid GeoFilter lat/lon"))?;
        if radius <= 0.0 {
            return Err(refusal!("Invalid GeoFilter radius"));
        }
        Ok(field.map_or(Clause::Nothing, |field| Clause::Circle { field, center, radius, unit }))
    }

    /// Parses the arguments of INKEYS.
    pub(crate) fn read_keys(reader: &mut ArgumentReader<'_>) -> Result<Clause> {
        let mut keys: Vec<Box<[u8]>> = reader.counted("INKEYS")?.0.iter().map(|key| (*key).into()).collect();
        keys.sort_unstable();
        Ok(Clause::Keys(Arc::from(keys)))
    }
}

impl SearchQuery {
    /// Adds conditions that each document has to meet as well. With KNN they belong to its filter.
    pub(crate) fn restricted(mut self, conditions: &[Clause]) -> SearchQuery {
        if !conditions.is_empty() {
            self.root =
                Clause::And(conditions.iter().cloned().chain([self.root]).collect(), Proximity::default());
        }
        self
    }
}
