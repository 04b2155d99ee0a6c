//! Regular expressions in paths.

use crate::budget::{JsonBudget, PathFailure};
use redoubt_budget::Pattern;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Cache of the regular expressions that one evaluation of a path has met, so that each is compiled once.
#[derive(Default)]
pub(super) struct Patterns {
    compiled: RefCell<BTreeMap<Vec<u8>, Pattern>>,
}

impl Patterns {
    /// Returns true if the regular expression matches part of the text.
    pub(super) fn matches(
        &self,
        text: &[u8],
        pattern: &[u8],
        budget: &JsonBudget,
    ) -> Result<bool, PathFailure> {
        budget.scan(4 * text.len() + pattern.len())?;
        let mut patterns = self.compiled.borrow_mut();
        if !patterns.contains_key(pattern) {
            patterns.insert(pattern.to_vec(), Pattern::new(pattern, false, budget.call())?);
        }
        Ok(patterns[pattern].is_match(text, budget.call())?)
    }
}
