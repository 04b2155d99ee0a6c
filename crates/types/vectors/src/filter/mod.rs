//! Filters of vector sets: expressions about the attributes of an element, as
//! <https://redis.io/docs/latest/develop/data-types/vector-sets/filtered-search/> describes them.

mod compile;

use crate::attributes::member;
use crate::value::{FilterValue, is_equal, is_in};
use std::fmt;

/// A compiled VSIM FILTER expression over the attributes of an element, in postfix order.
#[derive(Clone, Debug)]
pub struct Filter(Vec<FilterStep>);

/// A syntax error in a filter expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The expression from there on.
    pub near: Vec<u8>,
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "syntax error in FILTER expression near: {}", String::from_utf8_lossy(&self.near))
    }
}

impl std::error::Error for SyntaxError {}

/// One step of a compiled filter in postfix order: push a constant or an attribute, or apply an operator.
#[derive(Clone, Debug)]
enum FilterStep {
    Constant(FilterValue<'static>),
    /// The attribute of this name.
    Attribute(Box<[u8]>),
    Apply(FilterOperator),
}

/// A logical, comparison or arithmetic operator of a VSIM FILTER expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FilterOperator {
    Or,
    And,
    Equal,
    Different,
    Less,
    AtMost,
    Greater,
    AtLeast,
    In,
    Plus,
    Minus,
    Times,
    Over,
    Modulo,
    Power,
    Not,
}

impl Filter {
    /// Reads an expression.
    ///
    /// # Errors
    /// The place where it cannot be read on.
    pub fn parse(text: &[u8]) -> Result<Filter, SyntaxError> {
        compile::compile(text).map(Filter)
    }

    /// True if the expression holds for these attributes. It holds for none that lack one of those it names.
    pub fn accepts(&self, attributes: &[u8]) -> bool {
        self.compute(attributes).is_some_and(|value| value.is_true())
    }

    fn compute<'a>(&'a self, attributes: &'a [u8]) -> Option<FilterValue<'a>> {
        let mut stack: Vec<FilterValue<'a>> = Vec::with_capacity(4);
        for step in &self.0 {
            let value = match step {
                FilterStep::Constant(value) => value.borrowed(),
                FilterStep::Attribute(name) => member(attributes, name)?,
                FilterStep::Apply(FilterOperator::Not) => FilterValue::truth(!stack.pop()?.is_true()),
                FilterStep::Apply(operator) => {
                    let (right, left) = (stack.pop()?, stack.pop()?);
                    operator.apply(&left, &right)
                }
            };
            stack.push(value);
        }
        stack.pop()
    }
}

impl FilterOperator {
    /// Returns the operator's precedence. Operators with a higher one are applied first.
    fn precedence(self) -> u8 {
        match self {
            FilterOperator::Or => 0,
            FilterOperator::And => 1,
            FilterOperator::Plus | FilterOperator::Minus => 3,
            FilterOperator::Times | FilterOperator::Over | FilterOperator::Modulo => 4,
            FilterOperator::Power => 5,
            FilterOperator::Not => 6,
            _ => 2,
        }
    }

    fn operands(self) -> usize {
        if self == FilterOperator::Not { 1 } else { 2 }
    }

    fn apply<'a>(self, left: &FilterValue<'a>, right: &FilterValue<'a>) -> FilterValue<'a> {
        let (a, b) = (left.number(), right.number());
        match self {
            FilterOperator::Or => FilterValue::truth(left.is_true() || right.is_true()),
            FilterOperator::And => FilterValue::truth(left.is_true() && right.is_true()),
            FilterOperator::Equal => FilterValue::truth(is_equal(left, right)),
            FilterOperator::Different => FilterValue::truth(!is_equal(left, right)),
            FilterOperator::In => FilterValue::truth(is_in(left, right)),
            FilterOperator::Less => FilterValue::truth(a < b),
            FilterOperator::AtMost => FilterValue::truth(a <= b),
            FilterOperator::Greater => FilterValue::truth(a > b),
            FilterOperator::AtLeast => FilterValue::truth(a >= b),
            FilterOperator::Plus => FilterValue::Number(a + b),
            FilterOperator::Minus => FilterValue::Number(a - b),
            FilterOperator::Times => FilterValue::Number(a * b),
            FilterOperator::Over => FilterValue::Number(a / b),
            FilterOperator::Modulo => FilterValue::Number(a % b),
            FilterOperator::Power => FilterValue::Number(a.powf(b)),
            FilterOperator::Not => FilterValue::truth(!right.is_true()),
        }
    }
}

#[cfg(test)]
mod tests;
