//! Evaluation of expressions.

use super::expression::{ArithmeticOp, Comparison, Expression};
use super::finder::PathFinder;
use super::value::{ExpressionValue, Item};
use super::walk::PathEvaluator;
use super::{Path, Places, is_definite};
use crate::budget::PathFailure;
use crate::equal::alike;
use crate::node::{Node, View};
use crate::number::Number;
use crate::{Document, Object};
use std::cmp::Ordering;
use std::rc::Rc;

impl PathFinder<'_> {
    /// Returns the values that a projection computes.
    pub fn compute(&self, path: &Path<'_>) -> Result<Vec<Document>, PathFailure> {
        let walk = PathEvaluator::new(self);
        let value = walk.evaluate(&path.expression, self.root())?;
        if let ExpressionValue::Truth(truth) = value {
            return Ok(vec![Document { bytes: vec![truth_tag(truth)] }]);
        }
        let copy = |item: &Item<'_>| {
            walk.hold(Item::OVERHEAD + item.node().size()).map(|()| item.node().to_document())
        };
        value.items().iter().map(copy).collect()
    }
}

fn truth_tag(truth: bool) -> u8 {
    if truth { crate::form::tag::TRUE } else { crate::form::tag::FALSE }
}

impl<'e> PathEvaluator<'e> {
    /// Returns true if the current value passes the filter.
    pub(super) fn holds(&self, filter: &'e Expression<'_>, current: Node<'e>) -> Result<bool, PathFailure> {
        let before = self.temporary.get();
        let holds = match self.evaluate(filter, current)? {
            ExpressionValue::Truth(truth) => truth,
            // A value that is there, whatever it is.
            other => !other.items().is_empty(),
        };
        self.budget.call().give_back(self.temporary.replace(before) - before);
        Ok(holds)
    }

    /// Returns the value of an expression that is the same throughout the path.
    fn constant(
        &self,
        number: usize,
        expression: &'e Expression<'_>,
    ) -> Result<ExpressionValue<'e>, PathFailure> {
        if let Some(known) = self.constants.borrow().get(&number) {
            return Ok(known.clone());
        }
        // Its memory stays charged when the filter ends.
        let before = self.temporary.get();
        let value = self.evaluate(expression, self.finder.root())?;
        self.temporary.set(before);
        self.constants.borrow_mut().insert(number, value.clone());
        Ok(value)
    }

    pub(super) fn evaluate(
        &self,
        expression: &'e Expression<'_>,
        current: Node<'e>,
    ) -> Result<ExpressionValue<'e>, PathFailure> {
        self.budget.visit(1)?;
        Ok(match expression {
            Expression::Literal(value) => ExpressionValue::One(Item::Found(value.root())),
            Expression::Constant(number, inner) => self.constant(*number, inner)?,
            Expression::Query { root, steps } => {
                let from = if *root { self.finder.root() } else { current };
                if is_definite(steps) {
                    return Ok(match self.finder.follow(from, steps)? {
                        Some(node) => ExpressionValue::One(Item::Found(node)),
                        None => ExpressionValue::Many(Rc::default()),
                    });
                }
                let mut places = Places::new();
                self.select(from, steps, &mut places)?;
                ExpressionValue::Many(places.iter().map(|place| Item::Found(from.other(*place))).collect())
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

    /// True if a test holds for any pair of values, one from each side.
    fn any_pair<'n>(
        &self,
        left: impl Iterator<Item = Node<'n>>,
        right: impl Iterator<Item = Node<'n>> + Clone,
        holds: impl Fn(Node<'_>, Node<'_>) -> Result<bool, PathFailure>,
    ) -> Result<bool, PathFailure> {
        for a in left {
            for b in right.clone() {
                self.budget.scan(a.size().min(b.size()))?;
                if holds(a, b)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn compare(
        &self,
        comparison: Comparison,
        left: &ExpressionValue<'_>,
        right: &ExpressionValue<'_>,
    ) -> Result<bool, PathFailure> {
        if let (ExpressionValue::Nothing, _) | (_, ExpressionValue::Nothing) = (left, right) {
            return Ok(false);
        }
        let (lefts, rights) = (left.items().iter().map(Item::node), right.items().iter().map(Item::node));
        let any = |holds: &dyn Fn(Node<'_>, Node<'_>) -> Result<bool, PathFailure>| {
            self.budget.visit(lefts.len())?;
            self.any_pair(lefts.clone(), rights.clone(), holds)
        };
        let ordered =
            |wanted: &[Ordering]| any(&|a, b| Ok(order(a, b).is_some_and(|order| wanted.contains(&order))));
        let are_alike = |a: Node<'_>, b: Node<'_>| Ok(alike(a, b));
        match comparison {
            Comparison::Equal => any(&are_alike),
            // What is not there is unlike anything.
            Comparison::Unequal if left.items().is_empty() || right.items().is_empty() => Ok(true),
            Comparison::Unequal => any(&|a, b| Ok(!alike(a, b))),
            Comparison::Less => ordered(&[Ordering::Less]),
            Comparison::LessOrEqual => ordered(&[Ordering::Less, Ordering::Equal]),
            Comparison::Greater => ordered(&[Ordering::Greater]),
            Comparison::GreaterOrEqual => ordered(&[Ordering::Greater, Ordering::Equal]),
            Comparison::Matches => any(&|a, b| match a.string().zip(b.string()) {
                Some((text, pattern)) => self.patterns.matches(text, pattern, self.budget),
                None => Ok(false),
            }),
            Comparison::Size => any(&|a, b| {
                let wanted = b.number().map(|number| number.as_f64().trunc());
                Ok(self.length(a)?.is_some_and(|len| wanted == Some(len as f64)))
            }),
            Comparison::Empty => any(&|a, b| {
                let wanted = if let View::Bool(wanted) = b.view() { Some(wanted) } else { None };
                Ok(self.length(a)?.is_some_and(|len| wanted == Some(len == 0)))
            }),
            Comparison::In | Comparison::NotIn => {
                self.budget.visit(lefts.len())?;
                let list = right.single().and_then(Node::array);
                let is_in =
                    list.map_or(Ok(false), |list| self.any_pair(lefts.clone(), list.iter(), are_alike))?;
                Ok(is_in == (comparison == Comparison::In))
            }
            Comparison::SubsetOf | Comparison::AnyOf | Comparison::NoneOf => {
                let lists = left.single().and_then(Node::array).zip(right.single().and_then(Node::array));
                let Some((left, right)) = lists else { return Ok(false) };
                self.budget.visit(left.len())?;
                // The first element that is missing decides on a subset, and otherwise the first that is there.
                let decides = comparison != Comparison::SubsetOf;
                for element in left.iter() {
                    if self.any_pair([element].into_iter(), right.iter(), are_alike)? == decides {
                        return Ok(comparison == Comparison::AnyOf);
                    }
                }
                Ok(comparison != Comparison::AnyOf)
            }
        }
    }

    /// Returns the number of characters of a string, elements of an array or members of an object; `None` for other values.
    pub(super) fn length(&self, node: Node<'_>) -> Result<Option<usize>, PathFailure> {
        Ok(match node.view() {
            View::String(text) => {
                self.budget.scan(text.len())?;
                Some(text.iter().filter(|byte| !(0x80..0xC0).contains(*byte)).count())
            }
            View::Array(array) => Some(array.len()),
            View::Object(object) => Some(Object::len(object)),
            _ => None,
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
