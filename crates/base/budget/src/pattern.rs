//! Regular expressions from clients. Their compiled form can be thousands of times as long as their text.

use crate::{CallBudget, Exceeded};
use regex_automata::Input;
use regex_automata::meta::{BuildError, Cache, Config, Regex};
use regex_automata::nfa::thompson::WhichCaptures;
use regex_automata::util::syntax;
use std::cell::RefCell;

/// Most bytes of a pattern's text.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// Most bytes of its automaton: room for about 1,500 Unicode classes such as `\w`.
const COMPILED_BYTES_MAX: usize = 32 << 20;
/// An automaton up to this size is built quickly enough for a worker thread.
const SMALL_BYTES: usize = 64 << 10;
/// Bytes that a class of characters may take while the text is parsed. Every pattern takes as many for its searches.
const CLASS_BYTES: usize = 8 << 10;

/// The reason why a regular expression cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The text is no regular expression, or one beyond the limits.
    #[error("invalid regular expression: {0}")]
    Invalid(String),
    /// The call has no time or memory left for it.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
}

/// A compiled regular expression over bytes, in the syntax of the `regex` crate.
#[derive(Debug)]
pub struct Pattern {
    regex: Regex,
    /// The states that searches have built, and their bytes that were charged.
    cache: Box<RefCell<(Cache, usize)>>,
    /// Estimated time for a byte of text, which grows with the automaton, nanoseconds.
    byte_ns: u64,
}

impl Pattern {
    /// Compiles a pattern, and charges the budget for that.
    ///
    /// # Errors
    /// Names what is wrong with it.
    pub fn new(text: &[u8], ignores_case: bool, budget: &CallBudget) -> Result<Pattern, PatternError> {
        let invalid = |why: &str| PatternError::Invalid(why.into());
        if text.len() > TEXT_BYTES_MAX {
            return Err(invalid("it is longer than 64 KB"));
        }
        let text = str::from_utf8(text).map_err(|_| invalid("it is not UTF-8"))?;
        let classes = text.bytes().filter(|byte| b"\\[".contains(byte)).count();
        // To ignore case, the parser lists the other case of every character in a class.
        let folds = ignores_case || text.split("(?").skip(1).any(sets_ignore_case);
        let (class_us, class_bytes) = if folds { (250, 16 * CLASS_BYTES) } else { (20, CLASS_BYTES) };
        budget.spend(50 + text.len() + class_us * classes, 1000)?;
        budget.take(CLASS_BYTES + class_bytes * classes)?;
        let build = |limit| {
            let config = Config::new().nfa_size_limit(Some(limit)).which_captures(WhichCaptures::Implicit);
            let syntax = syntax::Config::new().utf8(false).case_insensitive(ignores_case);
            Regex::builder().configure(config.utf8_empty(false)).syntax(syntax).build(text).map_err(Box::new)
        };
        let mut built = build(SMALL_BYTES);
        if built.as_ref().is_err_and(|error| error.size_limit().is_some()) {
            budget.spend(COMPILED_BYTES_MAX, 1)?;
            built = build(COMPILED_BYTES_MAX);
        }
        budget.give_back(class_bytes * classes);
        let regex = built.map_err(|error| invalid(&cause(&error)))?;
        budget.take(2 * regex.memory_usage())?;
        budget.spend(regex.memory_usage(), 5)?;
        let (cache, byte_ns) =
            (Box::new(RefCell::new((regex.create_cache(), 0))), 1 + regex.memory_usage() as u64 / 512);
        Ok(Pattern { regex, cache, byte_ns })
    }

    /// True if the pattern matches a part of the text.
    ///
    /// # Errors
    /// If the search is beyond the budget.
    pub fn is_match(&self, text: &[u8], budget: &CallBudget) -> Result<bool, Exceeded> {
        budget.spend(text.len(), self.byte_ns)?;
        let (cache, charged) = &mut *self.cache.borrow_mut();
        let found = self.regex.search_half_with(cache, &Input::new(text).earliest(true)).is_some();
        let growth = cache.memory_usage().saturating_sub(*charged);
        *charged += growth;
        // The tables have up to twice the capacity that they use.
        budget.take(2 * growth)?;
        budget.spend(growth, 5)?;
        Ok(found)
    }
}

/// True if the flags at the start of a group have an `i`.
fn sets_ignore_case(group: &str) -> bool {
    group.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 'i')
}

/// Returns the cause of an error in one line. The lines before it repeat the pattern.
fn cause(error: &BuildError) -> String {
    let Some(syntax) = error.syntax_error() else {
        return "it repeats too much, and would take over 32 MB".into();
    };
    syntax.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compile(text: &str, budget: &CallBudget) -> Result<Pattern, String> {
        Pattern::new(text.as_bytes(), false, budget).map_err(|error| error.to_string())
    }

    #[test]
    fn everyday_patterns_work() {
        for (pattern, yes, no) in [
            (r"^\w{3,32}$", "alice", "no good"),
            (r"^[\w.]{1,64}@[\w.]{1,255}$", "zoë@example.org", "zoë"),
            (r"^\p{Greek}+$", "αβγ", "abc"),
        ] {
            let compiled = compile(pattern, &CallBudget::new(false, 128 << 20, None)).unwrap();
            let found = [yes, no].map(|text| compiled.is_match(text.as_bytes(), &CallBudget::unlimited()));
            assert_eq!(found, [Ok(true), Ok(false)], "{pattern}");
        }
    }

    #[test]
    fn an_error_names_its_cause() {
        let (plenty, many_classes) = (CallBudget::unlimited(), r"\w".repeat(30_000));
        for (pattern, budget, cause) in [
            ("[", &plenty, "unclosed character class"),
            ("(?=a)", &plenty, "look-around"),
            ("((a{1000}){1000}){1000}", &plenty, "repeats too much"),
            (&"a".repeat(70_000), &plenty, "longer than"),
            (&many_classes, &CallBudget::new(false, 128 << 20, None), "maxmemory-per-call"),
            (r"\w{32}", &CallBudget::new(true, 128 << 20, None), "too long for this thread"),
        ] {
            let error = compile(pattern, budget).unwrap_err();
            assert!(error.contains(cause) && !error.contains('\n'), "{error}");
        }
    }
}
