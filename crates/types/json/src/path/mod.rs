//! Paths into documents, in the two ways of Redis: those that begin with `$` find any number of values, all others one. The language
//! is that of <https://redis.io/docs/latest/develop/data-types/json/path/>, with its extensions.

mod evaluate;
mod expression;
mod finder;
mod function;
mod parse;
mod pattern;
mod value;
mod walk;

use crate::Document;
use crate::budget::{JsonBudget, PathFailure};
use crate::node::{Node, Place};
use expression::Expression;
use smallvec::SmallVec;
use std::borrow::Cow;

pub use finder::PathFinder;
pub use parse::PathError;

/// Positions of the values that a JSONPath has matched.
pub type Places = SmallVec<Place, 4>;

/// The selectors of a JSONPath, in the order in which they are followed.
type PathSteps<'p> = SmallVec<PathStep<'p>, 4>;

/// One selector of a JSONPath, such as a member name, index or slice.
#[derive(Clone, Debug)]
pub(crate) enum PathStep<'p> {
    /// To the member of this name.
    Member(Cow<'p, [u8]>),
    /// To the members of these names.
    Members(Vec<Cow<'p, [u8]>>),
    /// To the element of this number, from the end if it is negative.
    Element(i64),
    /// To the elements of these numbers.
    Elements(Vec<i64>),
    /// To every so many elements of a range.
    Slice { start: i64, end: Option<i64>, step: usize },
    /// To all right below.
    All,
    /// To those right below for which it holds.
    Filter(Box<Expression<'p>>),
    /// To the value itself and all below, at any depth: the next step is taken from each.
    Below,
}

/// A parsed JSON path.
#[derive(Clone, Debug)]
pub struct Path<'p> {
    expression: Expression<'p>,
    legacy: bool,
}

/// The kind of value that a path without a match names, which tells JSON.SET if it can create it: a new member of an
/// existing object, a member without such a parent, an array element, or no definite value.
#[derive(Clone, Copy, Debug)]
pub enum Missing<'p> {
    /// A member of an object that is there.
    Member(Place, &'p [u8]),
    /// A member of something that is no object, or not there.
    Parent,
    /// An element.
    Element,
    /// Any number of values.
    Unclear,
}

impl<'p> Path<'p> {
    /// Reads a path.
    pub fn parse(text: &'p [u8]) -> Result<Path<'p>, PathError> {
        parse::parse(text)
    }

    /// True for a path in the legacy syntax (without `$`), which returns a single value.
    pub fn is_legacy(&self) -> bool {
        self.legacy
    }

    /// True for a projection, which computes a value instead of matching some.
    pub fn is_projection(&self) -> bool {
        !matches!(self.expression, Expression::Query { .. })
    }

    fn steps(&self) -> &[PathStep<'p>] {
        match &self.expression {
            Expression::Query { steps, .. } => steps,
            _ => &[],
        }
    }

    /// True for the path of the root value.
    pub fn is_root(&self) -> bool {
        !self.is_projection() && self.steps().is_empty()
    }

    /// True if the path consists of member names and indexes only, so that it matches one value at most.
    pub fn is_definite(&self) -> bool {
        !self.is_projection() && is_definite(self.steps())
    }

    /// As `PathFinder::find`, outside the budget of a call.
    pub fn find(&self, root: Node<'_>) -> Result<Places, PathFailure> {
        PathFinder::new(root, &JsonBudget::default()).find(self)
    }

    /// As `PathFinder::compute`, outside the budget of a call.
    pub fn compute(&self, root: Node<'_>) -> Result<Vec<Document>, PathFailure> {
        PathFinder::new(root, &JsonBudget::default()).compute(self)
    }

    /// Returns the member or element that JSON.SET would create for a path that matches nothing.
    pub fn missing(&self, root: Node<'_>) -> Missing<'_> {
        if !self.is_definite() {
            return Missing::Unclear;
        }
        match self.steps().split_last() {
            Some((PathStep::Member(name), before)) => {
                match PathFinder::new(root, &JsonBudget::default()).follow(root, before) {
                    Ok(Some(parent)) if parent.object().is_some() => Missing::Member(parent.place(), name),
                    _ => Missing::Parent,
                }
            }
            _ => Missing::Element,
        }
    }
}

fn is_definite(steps: &[PathStep<'_>]) -> bool {
    steps.iter().all(|step| matches!(step, PathStep::Member(_) | PathStep::Element(_)))
}
