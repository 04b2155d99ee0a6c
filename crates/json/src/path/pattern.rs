//! Regular expressions in paths.

use regex::bytes::{Regex, RegexBuilder};
use std::cell::RefCell;
use std::collections::HashMap;

/// Cache of the regular expressions that one evaluation of a path has met, so that each is compiled once.
#[derive(Default)]
pub(super) struct Patterns {
    compiled: RefCell<HashMap<Vec<u8>, Option<Regex>>>,
}

/// Patterns that are kept.
const PATTERNS_MAX: usize = 64;
/// Most bytes of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 1 << 20;

impl Patterns {
    /// Returns true if the regular expression matches part of the text. An invalid one matches nothing.
    pub(super) fn matches(&self, text: &[u8], pattern: &[u8]) -> bool {
        let mut patterns = self.compiled.borrow_mut();
        if !patterns.contains_key(pattern) {
            if patterns.len() == PATTERNS_MAX {
                patterns.clear();
            }
            let read = std::str::from_utf8(pattern).ok();
            let compiled = read
                .and_then(|pattern| RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build().ok());
            patterns.insert(pattern.to_vec(), compiled);
        }
        patterns[pattern].as_ref().is_some_and(|pattern| pattern.is_match(text))
    }
}
