//! Following the steps of a path.

use super::finder::{PathFinder, position};
use super::pattern::Patterns;
use super::value::ExpressionValue;
use super::{Path, PathStep, Places};
use crate::budget::{JsonBudget, PathFailure};
use crate::node::Node;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

impl PathFinder<'_> {
    /// Returns the places of all values that a path finds, in order.
    pub fn find(&self, path: &Path<'_>) -> Result<Places, PathFailure> {
        let mut places = Places::new();
        match path.is_definite() {
            true => places.extend(self.follow(self.root(), path.steps())?.map(Node::place)),
            false => PathEvaluator::new(self).select(self.root(), path.steps(), &mut places)?,
        }
        Ok(places)
    }
}

/// Most steps with several matches that may be under way at once. Each takes room on the stack.
const DEPTH_MAX: usize = 512;

/// The state of one evaluation of a JSONPath.
pub(super) struct PathEvaluator<'e> {
    pub(super) finder: &'e PathFinder<'e>,
    pub(super) budget: &'e JsonBudget,
    pub(super) patterns: Patterns,
    /// The values of `Expression::Constant` so far, by its number.
    pub(super) constants: RefCell<BTreeMap<usize, ExpressionValue<'e>>>,
    /// Bytes of the values that the running filters have built. They are freed when their filter ends.
    pub(super) temporary: Cell<usize>,
    depth: Cell<usize>,
}

impl<'e> PathEvaluator<'e> {
    pub(super) fn new(finder: &'e PathFinder<'e>) -> PathEvaluator<'e> {
        PathEvaluator {
            finder,
            budget: finder.budget(),
            patterns: Patterns::default(),
            constants: RefCell::default(),
            temporary: Cell::new(0),
            depth: Cell::new(0),
        }
    }

    /// Charges the budget for a value that is about to be built.
    pub(super) fn hold(&self, bytes: usize) -> Result<(), PathFailure> {
        self.budget.call().take(bytes)?;
        self.budget.scan(bytes)?;
        self.temporary.set(self.temporary.get() + bytes);
        Ok(())
    }

    /// Adds the places that the steps lead to from a value.
    pub(super) fn select(
        &self,
        mut node: Node<'e>,
        mut steps: &'e [PathStep<'_>],
        places: &mut Places,
    ) -> Result<(), PathFailure> {
        loop {
            let Some((step, rest)) = steps.split_first() else {
                // The caller makes a list of nodes of them.
                self.hold(size_of::<Node<'_>>())?;
                places.push(node.place());
                return Ok(());
            };
            let next = match step {
                PathStep::Member(name) => self.finder.member(node, name)?,
                PathStep::Element(number) => self.finder.element(node, *number)?,
                PathStep::Filter(filter) if node.array().is_none() && node.object().is_none() => {
                    self.holds(filter, node)?.then_some(node)
                }
                _ if self.depth.get() == DEPTH_MAX => return Err(PathFailure::TooDeep),
                _ => {
                    self.budget.visit(1)?;
                    self.depth.set(self.depth.get() + 1);
                    return self.spread(node, steps, places).map(|()| self.depth.set(self.depth.get() - 1));
                }
            };
            match next {
                Some(next) => (node, steps) = (next, rest),
                None => return Ok(()),
            }
        }
    }

    /// Applies a first step that may match several values, such as a wildcard, slice or filter, then the remaining
    /// steps to each. Adds the matches to `places`.
    fn spread(
        &self,
        node: Node<'e>,
        steps: &'e [PathStep<'_>],
        places: &mut Places,
    ) -> Result<(), PathFailure> {
        let (step, rest) = steps.split_first().expect("the caller has seen it");
        let mut go_on =
            |child: Option<Node<'e>>| child.map_or(Ok(()), |child| self.select(child, rest, places));
        match step {
            PathStep::Members(names) => {
                names.iter().try_for_each(|name| go_on(self.finder.member(node, name)?))
            }
            PathStep::Elements(numbers) => {
                numbers.iter().try_for_each(|number| go_on(self.finder.element(node, *number)?))
            }
            PathStep::Slice { start, end, step } => {
                let Some(array) = node.array() else { return Ok(()) };
                let start = position(*start, array.len());
                let end = end.map_or(array.len(), |end| position(end, array.len())).min(array.len());
                self.budget.visit(end / 2)?;
                array.iter().take(end).skip(start).step_by(*step).map(Some).try_for_each(go_on)
            }
            PathStep::Filter(filter) => {
                node.children().try_for_each(|child| go_on(self.holds(filter, child)?.then_some(child)))
            }
            PathStep::Below => {
                go_on(Some(node))?;
                node.children().try_for_each(|child| self.select(child, steps, places))
            }
            PathStep::All | PathStep::Member(_) | PathStep::Element(_) => {
                node.children().map(Some).try_for_each(go_on)
            }
        }
    }
}
