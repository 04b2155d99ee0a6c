//! Parsing of KNN and VECTOR_RANGE.

use super::{QueryOptions, QueryParser};
use crate::error::{Result, refusal};
use crate::query::lex::Lexeme;
use crate::query::tree::{Clause, VectorClause};
use crate::schema::{FieldKind, Schema};
use crate::words::{lossy, parse};
use redoubt_vectors::QueryVector;

/// Most vectors of a query.
const VECTORS_MAX: usize = 64;

/// Resolves a VECTOR field and the parameter with the query vector.
pub(crate) fn vector_clause(
    schema: &Schema,
    name: &str,
    parameter: &str,
    query: &QueryOptions<'_>,
) -> Result<VectorClause> {
    let blob = query.parameter(parameter.as_bytes())?;
    let Some((field, FieldKind::Vector(options))) =
        schema.field(name).map(|(number, field)| (number, field.kind))
    else {
        return Err(refusal!("Expected a VECTOR field `{name}`"));
    };
    let invalid = |why: &str| refusal!("Error parsing vector similarity query: query vector {why}.");
    let (size, expected) = (blob.len(), options.format.bytes());
    if size != expected {
        return Err(invalid(&format!(
            "blob size ({size}) does not match index's expected size ({expected})"
        )));
    }
    let vector = options
        .format
        .read(blob.to_vec().into())
        .ok_or_else(|| invalid("has a number that is not finite"))?;
    let vector = QueryVector::new(&options.format, vector);
    Ok(VectorClause { field, vector, parameter: parameter.to_owned(), alias: None, options })
}

impl VectorClause {
    /// Sets an option, whose name is in upper case.
    pub(crate) fn set(&mut self, option: &str, value: &[u8], schema: &Schema) -> Result<()> {
        let invalid = || refusal!("Error parsing vector similarity parameters: Invalid value was given");
        let is_graph =
            matches!(schema.fields[self.field].kind, FieldKind::Vector(options) if options.graph.is_some());
        match option {
            "AS" | "YIELD_DISTANCE_AS" => {
                let alias = self.alias.insert(lossy(value).into());
                if schema.field(alias).is_some() {
                    return Err(refusal!("Property `{alias}` already exists in schema"));
                }
            }
            "EF_RUNTIME" if is_graph => {
                self.options.effort = parse(value).filter(|effort| *effort > 0).ok_or_else(invalid)?
            }
            "EPSILON" if is_graph => {
                self.options.epsilon = parse(value).filter(|epsilon| *epsilon > 0.0).ok_or_else(invalid)?
            }
            "HYBRID_POLICY" | "POLICY" => match &*value.to_ascii_uppercase() {
                b"ADHOC_BF" | b"ADHOC" => self.options.graph = None,
                b"BATCHES" => {}
                _ => return Err(invalid()),
            },
            // The filter is applied while the graph is searched, so there are no batches.
            "BATCH_SIZE" => _ = parse::<u64>(value).ok_or_else(invalid)?,
            _ => return Err(refusal!("Error parsing vector similarity parameters: Invalid option {option}")),
        }
        Ok(())
    }
}

impl QueryParser<'_> {
    fn vector(&mut self, field: &str) -> Result<VectorClause> {
        if self.query.vectors.len() == VECTORS_MAX {
            return Err(refusal!("The query has more than {VECTORS_MAX} vectors"));
        }
        vector_clause(self.schema, field, &self.tokens.name(Lexeme::Parameter)?, self.options)
    }

    /// Parses the radius and the vector behind `VECTOR_RANGE`.
    pub(super) fn vector_range(&mut self, field: &str) -> Result<Clause> {
        let (radius, vector) = (self.number()?, self.vector(field)?);
        if radius < 0.0 {
            return Err(refusal!(
                "Error parsing vector similarity query: negative radius ({radius}) given in a range query"
            ));
        }
        self.query.vectors.push(vector);
        Ok(Clause::Within { vector: self.query.vectors.len() - 1, radius: radius as f32 })
    }

    /// Parses `[KNN ...]` with its attributes.
    pub(super) fn nearest(&mut self) -> Result<()> {
        if !(self.tokens.accept("[") && self.tokens.accept_keyword("KNN")) {
            return Err(self.tokens.error());
        }
        self.query.nearest = Some(parse(&self.value()?).ok_or_else(|| self.tokens.reject())?);
        let field = self.tokens.name(Lexeme::Field)?;
        let mut vector = VectorClause { alias: Some(format!("__{field}_score")), ..self.vector(&field)? };
        while !self.tokens.accept("]") {
            vector.set(&self.tokens.name(Lexeme::Word)?.to_ascii_uppercase(), &self.value()?, self.schema)?;
        }
        if self.tokens.accept("=>") {
            self.attributes()?
                .iter()
                .try_for_each(|(option, value)| vector.set(option, value, self.schema))?;
        }
        self.query.vectors.push(vector);
        Ok(())
    }
}
