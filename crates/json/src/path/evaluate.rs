//! The values of expressions.

use super::expression::{ArithmeticOp, Comparison, Expression};
use super::walk::{PathEvaluator, follow};
use super::{Endless, Places, is_definite};
use crate::equal::alike;
use crate::node::{Node, View};
use crate::number::Number;
use crate::packer::write_number;
use crate::{Document, Object};
use std::cmp::Ordering;

/// Result of evaluating a JSONPath expression: nothing, a boolean, one value or a list of values.
#[derive(Clone, Debug)]
pub(super) enum ExpressionValue<'e> {
    /// The expression has no value, for example because a member is missing.
    Nothing,
    /// An answer to a question.
    Truth(bool),
    One(Item<'e>),
    /// List of values, found by a path or returned by a function.
    Many(Vec<Item<'e>>),
}

/// Operand of a JSONPath expression: a value in the document, or a computed one.
#[derive(Clone, Debug)]
pub(super) enum Item<'e> {
    Found(Node<'e>),
    Made(Document),
}

impl<'e> Item<'e> {
    pub(super) fn node(&self) -> Node<'_> {
        match self {
            Item::Found(node) => *node,
            Item::Made(document) => document.root(),
        }
    }

    pub(super) fn number(number: Number) -> Item<'e> {
        let mut bytes = Vec::new();
        write_number(&mut bytes, number);
        Item::Made(Document { bytes })
    }

    pub(super) fn string(text: &[u8]) -> Item<'e> {
        let mut bytes = Vec::new();
        crate::form::write_string(&mut bytes, text);
        Item::Made(Document { bytes })
    }

    fn into_document(self) -> Document {
        match self {
            Item::Found(node) => node.to_document(),
            Item::Made(document) => document,
        }
    }
}

impl<'e> ExpressionValue<'e> {
    pub(super) fn items(&self) -> &[Item<'e>] {
        match self {
            ExpressionValue::Nothing | ExpressionValue::Truth(_) => &[],
            ExpressionValue::One(item) => std::slice::from_ref(item),
            ExpressionValue::Many(items) => items,
        }
    }

    /// The value, where there is exactly one.
    pub(super) fn single(&self) -> Option<Node<'_>> {
        match self.items() {
            [item] => Some(item.node()),
            _ => None,
        }
    }

    pub(super) fn of(number: Option<Number>) -> ExpressionValue<'e> {
        number.map_or(ExpressionValue::Nothing, |number| ExpressionValue::One(Item::number(number)))
    }
}

/// Evaluates a JSON path that computes values instead of selecting them (a projection) against `root`. Returns each
/// result as a new document. Fails if the path visits too many values.
pub(super) fn compute(expression: &Expression<'_>, root: Node<'_>) -> Result<Vec<Document>, Endless> {
    let walk = PathEvaluator::new(root);
    Ok(match walk.evaluate(expression, root)? {
        ExpressionValue::Nothing => Vec::new(),
        ExpressionValue::Truth(truth) => vec![Document { bytes: vec![truth_tag(truth)] }],
        ExpressionValue::One(item) => vec![item.into_document()],
        ExpressionValue::Many(items) => items.into_iter().map(Item::into_document).collect(),
    })
}

fn truth_tag(truth: bool) -> u8 {
    if truth { crate::form::tag::TRUE } else { crate::form::tag::FALSE }
}

impl PathEvaluator<'_> {
    /// Returns true if the current value passes the filter.
    pub(super) fn holds(&self, filter: &Expression<'_>, current: Node<'_>) -> Result<bool, Endless> {
        Ok(match self.evaluate(filter, current)? {
            ExpressionValue::Truth(truth) => truth,
            // A value that is there, whatever it is.
            other => !other.items().is_empty(),
        })
    }

    pub(super) fn evaluate<'e>(
        &'e self,
        expression: &'e Expression<'_>,
        current: Node<'e>,
    ) -> Result<ExpressionValue<'e>, Endless> {
        Ok(match expression {
            Expression::Literal(value) => ExpressionValue::One(Item::Found(value.root())),
            Expression::Query { root, steps } => {
                let from = if *root { self.root } else { current };
                if is_definite(steps) {
                    self.visit(1)?;
                    let found = follow(from, steps);
                    return Ok(found.map_or(ExpressionValue::Many(Vec::new()), |node| {
                        ExpressionValue::One(Item::Found(node))
                    }));
                }
                let mut places = Places::new();
                self.select(from, steps, &mut places)?;
                ExpressionValue::Many(
                    places.into_iter().map(|place| Item::Found(from.other(place))).collect(),
                )
            }
            Expression::Call(function, arguments) => self.call(*function, arguments, current)?,
            Expression::Negative(value) => {
                let value = self.evaluate(value, current)?;
                ExpressionValue::of(
                    value.single().and_then(Node::number).and_then(|number| Number::Int(0).minus(number)),
                )
            }
            Expression::Calculate(operator, sides) => {
                let (left, right) = (self.evaluate(&sides.0, current)?, self.evaluate(&sides.1, current)?);
                let numbers = left.single().and_then(Node::number).zip(right.single().and_then(Node::number));
                ExpressionValue::of(numbers.and_then(|(left, right)| calculate(*operator, left, right)))
            }
            Expression::Compare(comparison, sides) => {
                let (left, right) = (self.evaluate(&sides.0, current)?, self.evaluate(&sides.1, current)?);
                self.visit(left.items().len().saturating_mul(right.items().len()))?;
                ExpressionValue::Truth(self.compare(*comparison, &left, &right)?)
            }
            Expression::Not(value) => ExpressionValue::Truth(!self.holds(value, current)?),
            Expression::All(values) => {
                for value in values {
                    if !self.holds(value, current)? {
                        return Ok(ExpressionValue::Truth(false));
                    }
                }
                ExpressionValue::Truth(true)
            }
            Expression::Any(values) => {
                for value in values {
                    if self.holds(value, current)? {
                        return Ok(ExpressionValue::Truth(true));
                    }
                }
                ExpressionValue::Truth(false)
            }
        })
    }

    fn compare(
        &self,
        comparison: Comparison,
        left: &ExpressionValue<'_>,
        right: &ExpressionValue<'_>,
    ) -> Result<bool, Endless> {
        if let (ExpressionValue::Nothing, _) | (_, ExpressionValue::Nothing) = (left, right) {
            return Ok(false);
        }
        let any = |holds: &dyn Fn(Node<'_>, Node<'_>) -> bool| {
            left.items().iter().any(|left| right.items().iter().any(|right| holds(left.node(), right.node())))
        };
        let ordered =
            |wanted: &[Ordering]| any(&|a, b| order(a, b).is_some_and(|order| wanted.contains(&order)));
        let is_empty = left.items().is_empty() || right.items().is_empty();
        Ok(match comparison {
            Comparison::Equal => any(&alike),
            // What is not there is unlike anything.
            Comparison::Unequal => is_empty || any(&|a, b| !alike(a, b)),
            Comparison::Less => ordered(&[Ordering::Less]),
            Comparison::LessOrEqual => ordered(&[Ordering::Less, Ordering::Equal]),
            Comparison::Greater => ordered(&[Ordering::Greater]),
            Comparison::GreaterOrEqual => ordered(&[Ordering::Greater, Ordering::Equal]),
            Comparison::Matches => {
                any(&|a, b| a.string().zip(b.string()).is_some_and(|(a, b)| self.patterns.matches(a, b)))
            }
            Comparison::Size => any(&|a, b| {
                let wanted = b.number().map(|number| number.as_f64().trunc());
                length(a).is_some_and(|len| wanted == Some(len as f64))
            }),
            Comparison::Empty => any(&|a, b| {
                let wanted = if let View::Bool(wanted) = b.view() { Some(wanted) } else { None };
                length(a).is_some_and(|len| wanted == Some(len == 0))
            }),
            Comparison::In | Comparison::NotIn => {
                let list = right.single().and_then(Node::array);
                self.visit(list.map_or(0, |list| list.len()))?;
                let is_in = list.is_some_and(|list| {
                    left.items().iter().any(|item| list.iter().any(|member| alike(item.node(), member)))
                });
                is_in == (comparison == Comparison::In)
            }
            Comparison::SubsetOf | Comparison::AnyOf | Comparison::NoneOf => {
                let lists = left.single().and_then(Node::array).zip(right.single().and_then(Node::array));
                let Some((left, right)) = lists else { return Ok(false) };
                self.visit(left.len().saturating_mul(right.len()))?;
                let mut members = left.iter().map(|item| right.iter().any(|member| alike(item, member)));
                match comparison {
                    Comparison::SubsetOf => members.all(|is_in| is_in),
                    Comparison::AnyOf => members.any(|is_in| is_in),
                    _ => !members.any(|is_in| is_in),
                }
            }
        })
    }
}

fn calculate(operator: ArithmeticOp, left: Number, right: Number) -> Option<Number> {
    match operator {
        ArithmeticOp::Plus => left.plus(right),
        ArithmeticOp::Minus => left.minus(right),
        ArithmeticOp::Times => left.times(right),
        ArithmeticOp::Over => left.over(right),
        ArithmeticOp::Modulo => left.modulo(right),
    }
}

/// Compares two values; `None` if they have no order.
fn order(a: Node<'_>, b: Node<'_>) -> Option<Ordering> {
    match (a.view(), b.view()) {
        (View::Number(Number::Int(a)), View::Number(Number::Int(b))) => Some(a.cmp(&b)),
        (View::Number(a), View::Number(b)) => a.as_f64().partial_cmp(&b.as_f64()),
        (View::String(a), View::String(b)) => Some(a.cmp(b)),
        (View::Bool(a), View::Bool(b)) => Some(a.cmp(&b)),
        (View::Null, View::Null) => Some(Ordering::Equal),
        _ => None,
    }
}

/// Returns the number of characters of a string, elements of an array or members of an object; `None` for other values.
pub(super) fn length(node: Node<'_>) -> Option<usize> {
    match node.view() {
        View::String(text) => Some(text.iter().filter(|byte| !(0x80..0xC0).contains(*byte)).count()),
        View::Array(array) => Some(array.len()),
        View::Object(object) => Some(Object::len(object)),
        _ => None,
    }
}
