//! Following the steps of a path.

use super::pattern::Patterns;
use super::{Endless, PathStep, Places};
use crate::node::{Array, Node};
use std::cell::Cell;

/// Values that a path may visit in a small document, and for each byte of a larger one.
const VISITS: u64 = 1 << 26;
const VISITS_PER_BYTE: u64 = 16;
/// The same for values that it finds, of which each takes memory.
const FOUND: u64 = 1 << 20;
const FOUND_PER_BYTE: u64 = 2;

/// Follows steps that are all member names or array indexes, and returns the value that they lead to, if it exists.
pub(super) fn follow<'d>(root: Node<'d>, steps: &[PathStep<'_>]) -> Option<Node<'d>> {
    steps.iter().try_fold(root, |node, step| match step {
        PathStep::Member(name) => node.object()?.get(name),
        PathStep::Element(number) => element(node.array()?, *number),
        _ => None,
    })
}

/// The element of this number. Negative numbers count from the end, and those that go beyond the beginning mean the first one.
fn element(array: Array<'_>, number: i64) -> Option<Node<'_>> {
    array.get(position(number, array.len()))
}

/// Converts an index of a path to a position in an array of this length: negative ones count from the end.
pub(super) fn position(number: i64, len: usize) -> usize {
    match usize::try_from(number) {
        Ok(number) => number,
        Err(_) => len.saturating_sub(usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX)),
    }
}

/// The state of one evaluation of a JSONPath: the document's root, counters that limit visited and matched values, and
/// the compiled regular expressions.
pub(super) struct PathEvaluator<'d> {
    pub(super) root: Node<'d>,
    /// Number of values that the evaluation may still visit.
    visits: Cell<u64>,
    found: Cell<u64>,
    pub(super) patterns: Patterns,
}

impl<'d> PathEvaluator<'d> {
    pub(super) fn new(root: Node<'d>) -> PathEvaluator<'d> {
        let bytes = root.size() as u64;
        PathEvaluator {
            root,
            visits: Cell::new(VISITS + VISITS_PER_BYTE * bytes),
            found: Cell::new(FOUND + FOUND_PER_BYTE * bytes),
            patterns: Patterns::default(),
        }
    }

    /// Charges `count` to a budget of time or memory, and fails if that is exhausted.
    pub(super) fn spend(left: &Cell<u64>, count: u64) -> Result<(), Endless> {
        left.set(left.get().checked_sub(count).ok_or(Endless)?);
        Ok(())
    }

    /// Charges `count` visited values to the evaluation's budget, and fails if that is exhausted.
    pub(super) fn visit(&self, count: usize) -> Result<(), Endless> {
        PathEvaluator::spend(&self.visits, count as u64)
    }

    /// Adds the places that the steps lead to from a value.
    pub(super) fn select(
        &self,
        mut node: Node<'_>,
        mut steps: &[PathStep<'_>],
        places: &mut Places,
    ) -> Result<(), Endless> {
        loop {
            self.visit(1)?;
            let Some((step, rest)) = steps.split_first() else {
                PathEvaluator::spend(&self.found, 1)?;
                places.push(node.place());
                return Ok(());
            };
            let next = match step {
                PathStep::Member(name) => node.object().and_then(|object| object.get(name)),
                PathStep::Element(number) => node.array().and_then(|array| element(array, *number)),
                PathStep::Filter(filter) if node.array().is_none() && node.object().is_none() => {
                    self.holds(filter, node)?.then_some(node)
                }
                _ => return self.spread(node, steps, places),
            };
            match next {
                Some(next) => (node, steps) = (next, rest),
                None => return Ok(()),
            }
        }
    }

    /// Applies a first step that may match several values, such as a wildcard, slice or filter, then the remaining
    /// steps to each. Adds the matches to `places`.
    fn spread(&self, node: Node<'_>, steps: &[PathStep<'_>], places: &mut Places) -> Result<(), Endless> {
        let (step, rest) = steps.split_first().expect("the caller has seen it");
        match step {
            PathStep::Members(names) => {
                let found = names.iter().filter_map(|name| node.object()?.get(name));
                found.into_iter().try_for_each(|child| self.select(child, rest, places))
            }
            PathStep::Elements(numbers) => {
                let found = numbers.iter().filter_map(|number| element(node.array()?, *number));
                found.into_iter().try_for_each(|child| self.select(child, rest, places))
            }
            PathStep::Slice { start, end, step } => {
                let Some(array) = node.array() else { return Ok(()) };
                let start = position(*start, array.len());
                let end = end.map_or(array.len(), |end| position(end, array.len())).min(array.len());
                let mut elements = array.iter().take(end).skip(start).step_by(*step);
                elements.try_for_each(|child| self.select(child, rest, places))
            }
            PathStep::Filter(filter) => {
                node.children().try_for_each(|child| match self.holds(filter, child)? {
                    true => self.select(child, rest, places),
                    false => Ok(()),
                })
            }
            PathStep::Below => {
                self.select(node, rest, places)?;
                node.children().try_for_each(|child| self.select(child, steps, places))
            }
            PathStep::All | PathStep::Member(_) | PathStep::Element(_) => {
                node.children().try_for_each(|child| self.select(child, rest, places))
            }
        }
    }
}
