//! Parsing of clauses that name a field: words in some fields, tags, numbers and circles.

use super::QueryParser;
use crate::error::{Result, refusal};
use crate::geo::{GeoPoint, UNITS};
use crate::query::lex::Lexeme;
use crate::query::tree::Clause;
use crate::schema::FieldKind;
use crate::text::{TermKind, lower_case, unescape};
use crate::words::{by_name, lossy};

impl QueryParser<'_> {
    /// Returns the number of a field, if it is indexed and of this kind.
    fn indexed(&self, name: &str, is_kind: impl Fn(FieldKind) -> bool) -> Option<usize> {
        self.schema
            .field(name)
            .filter(|(_, field)| field.is_indexed && is_kind(field.kind))
            .map(|(number, _)| number)
    }

    /// Parses a clause that begins with `@name`.
    pub(super) fn field(&mut self) -> Result<Option<Clause>> {
        let mut names = vec![self.tokens.name(Lexeme::Field)?];
        while self.tokens.accept("|") {
            names.push(self.tokens.name(Lexeme::Word)?);
        }
        if let [name] = &*names
            && !self.tokens.sees(0, ":")
        {
            return self.comparison(name).map(Some);
        }
        self.tokens.expect(":")?;
        match &*names {
            [name] if self.tokens.accept("{") => self.tags(name).map(Some),
            [name] if self.tokens.accept("[") => {
                let clause = if self.tokens.accept_keyword("VECTOR_RANGE") {
                    self.vector_range(name)
                } else {
                    self.numbers(name)
                }?;
                self.tokens.expect("]").map(|()| Some(clause))
            }
            _ => {
                let named = names
                    .iter()
                    .filter_map(|name| self.indexed(name, |kind| matches!(kind, FieldKind::Text { .. })));
                let fields = named
                    .filter(|field| self.fields.as_ref().is_none_or(|outer| outer.contains(field)))
                    .collect();
                let outer = self.fields.replace(fields);
                let clause = self.operand(true);
                self.fields = outer;
                clause
            }
        }
    }

    /// Parses `(@name)` behind `ismissing`.
    pub(super) fn missing(&mut self) -> Result<Clause> {
        self.tokens.expect("(")?;
        let name = self.tokens.name(Lexeme::Field)?;
        self.tokens.expect(")")?;
        let Some((field, _)) = self.schema.field(&name).filter(|(_, field)| field.indexes_missing) else {
            return Err(refusal!("'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"));
        };
        Ok(self.terms(TermKind::Missing(field), vec![TermKind::Missing(field).key(b"")], Vec::new()))
    }

    fn tags(&mut self, name: &str) -> Result<Clause> {
        let keeps_case =
            self.indexed(name, |kind| matches!(kind, FieldKind::Tag { keeps_case: true, .. })).is_some();
        let normalize = if keeps_case { <[u8]>::to_vec } else { lower_case };
        let (mut tags, mut patterns) = (Vec::new(), Vec::new());
        loop {
            if let Some(pattern) = self.pattern(normalize)? {
                patterns.push(pattern);
            } else if let Some(quoted) = self.tokens.take(Lexeme::Quoted) {
                tags.push(normalize(&unescape(&quoted, |_| true).0));
            } else {
                let mut words = vec![self.term()?];
                while self.sees_value(0) {
                    words.push(self.term()?);
                }
                tags.push(normalize(&words.join(&b' ')));
            }
            if !self.tokens.accept("|") {
                break;
            }
        }
        self.tokens.expect("}")?;
        let Some(field) = self.indexed(name, |kind| matches!(kind, FieldKind::Tag { .. })) else {
            return Ok(Clause::Nothing);
        };
        if tags.iter().any(Vec::is_empty) && !self.schema.fields[field].indexes_empty {
            return Err(refusal!(
                "Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
            ));
        }
        let kind = TermKind::Tag(field);
        Ok(self.terms(kind, tags.iter().map(|tag| kind.key(tag)).collect(), patterns))
    }

    /// Returns a range of numbers. Each end is a flag that excludes it, and a number.
    fn range(&self, name: &str, least: (bool, f64), most: (bool, f64)) -> Clause {
        let start = if least.0 { least.1.next_up() } else { least.1 };
        let end = if most.0 { most.1.next_down() } else { most.1 };
        let field = self.indexed(name, |kind| kind == FieldKind::Numeric);
        field.map_or(Clause::Nothing, |field| Clause::Range {
            field,
            range: start..=end,
            is_open: [least.0, most.0],
        })
    }

    fn comparison(&mut self, name: &str) -> Result<Clause> {
        let operator =
            ["==", "!=", "<=", ">=", "<", ">"].into_iter().find(|operator| self.tokens.accept(operator));
        let operator = operator.ok_or_else(|| self.tokens.error())?;
        let end = (matches!(operator, "<" | ">"), self.number()?);
        Ok(match operator {
            "==" => self.range(name, end, end),
            "!=" => Clause::Not(Box::new(self.range(name, end, end))),
            "<" | "<=" => self.range(name, (false, f64::NEG_INFINITY), end),
            _ => self.range(name, end, (false, f64::INFINITY)),
        })
    }

    /// Parses a number, a range or a circle between brackets.
    fn numbers(&mut self, name: &str) -> Result<Clause> {
        let first = (self.tokens.accept("("), self.number()?);
        let second = if self.tokens.sees(0, "]") { first } else { (self.tokens.accept("("), self.number()?) };
        if self.tokens.sees(0, "]") {
            return Ok(self.range(name, first, second));
        }
        let radius = Some(self.number()?)
            .filter(|radius| *radius > 0.0)
            .ok_or_else(|| refusal!("Invalid GeoFilter radius"))?;
        let unit =
            by_name(UNITS, &lossy(&self.value()?)).ok_or_else(|| refusal!("Invalid GeoFilter unit"))?;
        let center = GeoPoint::new(first.1, second.1).ok_or_else(|| refusal!("Invalid GeoFilter lat/lon"))?;
        let field = self.indexed(name, |kind| kind == FieldKind::Geo);
        Ok(field.map_or(Clause::Nothing, |field| Clause::Circle { field, center, radius, unit }))
    }
}
