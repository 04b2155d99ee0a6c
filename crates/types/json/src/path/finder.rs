//! Evaluates any number of paths on one document.

use super::PathStep;
use crate::budget::{JsonBudget, PathFailure};
use crate::form;
use crate::node::{Array, Node, Object};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Fewest children of an array or object for which a table is worth it.
const MANY: usize = 64;
/// Look-ups in such a container that walk over its children, before it gets a table.
const WALKS: usize = 8;

/// The state of look-ups in a container with many children.
#[derive(Default)]
struct ChildTable {
    walks: usize,
    /// Offsets of the elements, or of the members in the order of their names.
    offsets: Vec<u32>,
}

/// Finds paths in a document, within a budget. Repeated look-ups in a large container go through a table.
pub struct PathFinder<'d> {
    root: Node<'d>,
    budget: &'d JsonBudget,
    /// By the offset of the container's first child.
    tables: RefCell<BTreeMap<usize, ChildTable>>,
}

impl<'d> PathFinder<'d> {
    /// Begins with the outermost value of a document.
    #[inline]
    pub fn new(root: Node<'d>, budget: &'d JsonBudget) -> PathFinder<'d> {
        budget.allow_for(root.bytes.len());
        PathFinder { root, budget, tables: RefCell::default() }
    }

    /// Returns the outermost value.
    pub fn root(&self) -> Node<'d> {
        self.root
    }

    pub(super) fn budget(&self) -> &'d JsonBudget {
        self.budget
    }

    /// Follows steps that are all member names or array indexes, and returns the value that they lead to.
    pub(super) fn follow<'n>(
        &self,
        mut node: Node<'n>,
        steps: &[PathStep<'_>],
    ) -> Result<Option<Node<'n>>, PathFailure> {
        for step in steps {
            let next = match step {
                PathStep::Member(name) => self.member(node, name)?,
                PathStep::Element(number) => self.element(node, *number)?,
                _ => None,
            };
            let Some(next) = next else { return Ok(None) };
            node = next;
        }
        Ok(Some(node))
    }

    /// Returns a member of an object of the document.
    #[inline]
    pub(super) fn member<'n>(&self, node: Node<'n>, name: &[u8]) -> Result<Option<Node<'n>>, PathFailure> {
        let object = node.object();
        match object.filter(|object| object.len() >= MANY) {
            Some(object) => self.one_of_many_members(node, object, name),
            None => {
                self.budget.visit(1 + object.map_or(0, Object::len) / 4)?;
                Ok(object.and_then(|object| object.get(name)))
            }
        }
    }

    fn one_of_many_members<'n>(
        &self,
        node: Node<'n>,
        object: Object<'n>,
        name: &[u8],
    ) -> Result<Option<Node<'n>>, PathFailure> {
        // The name of the member at an offset, and the offset of its value.
        let member = |at: &u32| {
            let (start, len) = form::name(node.bytes, *at as usize);
            (&node.bytes[start..start + len], start + len)
        };
        let make = || {
            let mut members = object.iter();
            let next = || {
                let at = members.at as u32;
                members.next().map(|_| at)
            };
            let mut offsets: Vec<u32> = std::iter::from_fn(next).collect();
            offsets.sort_unstable_by_key(|at| member(at).0);
            offsets
        };
        self.look_up((object.iter().at, object.len()), make, |offsets| match offsets {
            None => object.get(name),
            Some(offsets) => {
                let found = offsets.binary_search_by_key(&name, |at| member(at).0).ok()?;
                Some(node.at(member(&offsets[found]).1))
            }
        })
    }

    /// Returns an element of an array of the document. Negative numbers count from the end, and those that go beyond the
    /// beginning mean the first one.
    pub(super) fn element<'n>(&self, node: Node<'n>, number: i64) -> Result<Option<Node<'n>>, PathFailure> {
        let array = node.array();
        let index = position(number, array.map_or(0, Array::len));
        let walked = array.filter(|array| array.lane.is_none() && index < array.len());
        let Some(array) = walked.filter(|_| index >= MANY) else {
            self.budget.visit(1 + walked.map_or(0, |_| index / 4))?;
            return Ok(array.and_then(|array| array.get(index)));
        };
        let make = || array.iter().map(|element| element.place.at).collect();
        self.look_up((array.at, array.len()), make, |offsets| match offsets {
            None => array.get(index),
            Some(offsets) => Some(node.at(offsets[index] as usize)),
        })
    }

    /// Charges one look-up in the container whose `len` children begin at `first`, and runs it with the table, if that is due.
    fn look_up<T>(
        &self,
        (first, len): (usize, usize),
        make: impl FnOnce() -> Vec<u32>,
        search: impl FnOnce(Option<&[u32]>) -> T,
    ) -> Result<T, PathFailure> {
        let mut tables = self.tables.borrow_mut();
        let table = tables.entry(first).or_default();
        table.walks += 1;
        if table.walks <= WALKS {
            self.budget.visit(len / 2)?;
            return Ok(search(None));
        }
        if table.offsets.is_empty() {
            self.budget.visit(8 * len)?;
            self.budget.build(size_of::<u32>() * len)?;
            table.offsets = make();
        }
        self.budget.visit(8)?;
        Ok(search(Some(&table.offsets)))
    }
}

/// Converts an index of a path to a position in an array of this length: negative ones count from the end.
pub(super) fn position(number: i64, len: usize) -> usize {
    match usize::try_from(number) {
        Ok(number) => number,
        Err(_) => len.saturating_sub(usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX)),
    }
}
