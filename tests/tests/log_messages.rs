//! The manual's page on the log and the server's code agree, in both directions.

use redoubt_tests::manual::{files_below, root};
use std::collections::BTreeSet;
use std::fs;

const PAGE: &str = "docs/log-messages.md";
/// The warnings that need no action, and the files that log texts which are made elsewhere.
const REPORTS: &str = "tests/data/log-reports.txt";
/// Stands for a part of a line that varies.
const ANY: &str = "...";

/// A call of `warn!` or `error!`.
struct LogCall {
    file: String,
    is_error: bool,
    /// The format string, with `ANY` for each placeholder.
    text: String,
}

impl LogCall {
    fn has_words(&self) -> bool {
        self.text.contains(char::is_alphabetic)
    }

    /// Returns the line of `REPORTS` that excuses this call.
    fn report(&self) -> &str {
        if self.has_words() { &self.text } else { &self.file }
    }

    /// True if the text begins with this entry of the page, or has it anywhere if the entry begins with `ANY`.
    fn matches(&self, entry: &str) -> bool {
        match entry.strip_prefix(ANY) {
            Some(rest) => self.text.contains(rest.trim_start()),
            None => self.text.starts_with(entry),
        }
    }
}

/// Returns the path and the text of each source file of the server, with strings of several lines put together.
fn sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for file in files_below(&root(), "crates") {
        let is_other = file.starts_with("crates/dev/") || file.starts_with("crates/tools/");
        if file.contains("/src/") && file.ends_with(".rs") && !is_other {
            let text = fs::read_to_string(root().join(&file)).unwrap();
            found.push((file, text.split("\\\n").map(str::trim_start).collect::<String>()));
        }
    }
    found
}

/// Returns the first string literal in `code`, with `ANY` for each placeholder.
fn format_string(code: &str) -> String {
    let literal = code.split('"').nth(1).unwrap();
    // Every other piece is the inside of a placeholder.
    Vec::from_iter(literal.split(['{', '}']).step_by(2)).join(ANY)
}

fn calls() -> Vec<LogCall> {
    let mut found = Vec::new();
    for (file, code) in sources() {
        for (name, is_error) in [("warn!(", false), ("error!(", true)] {
            for (at, _) in code.match_indices(name) {
                // Another macro, such as `compile_error!`.
                if !code[..at].ends_with('_') {
                    found.push(LogCall { file: file.clone(), is_error, text: format_string(&code[at..]) });
                }
            }
        }
    }
    assert!(found.len() > 100, "only {} calls were found", found.len());
    found
}

/// Returns the lines that the page's tables quote: those of each row's first cell that begins with one.
fn entries() -> Vec<String> {
    let page = fs::read_to_string(root().join(PAGE)).unwrap();
    let cells = page
        .lines()
        .filter_map(|row| row.strip_prefix("| ")?.split(" | ").find(|cell| cell.starts_with('`')));
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

#[test]
fn each_line_of_the_manual_is_in_the_code() {
    let code: String = sources().into_iter().map(|(_, text)| text).collect();
    let is_there = |entry: &str| entry.split(ANY).all(|part| code.contains(part.trim_matches([' ', ':'])));
    let missing = Vec::from_iter(entries().into_iter().filter(|entry| !is_there(entry.as_str())));
    assert!(missing.is_empty(), "{PAGE} has lines that the code lacks: {missing:#?}");
}

#[test]
fn each_error_and_each_warning_that_needs_action_is_in_the_manual() {
    let (calls, entries) = (calls(), entries());
    let reports = fs::read_to_string(root().join(REPORTS)).unwrap();
    let reports =
        BTreeSet::from_iter(reports.lines().filter(|line| !line.is_empty() && !line.starts_with('#')));
    let (mut excused, mut missing) = (BTreeSet::new(), Vec::new());
    for call in calls.iter().filter(|call| !entries.iter().any(|entry| call.matches(entry))) {
        if reports.contains(call.report()) && !(call.is_error && call.has_words()) {
            excused.insert(call.report());
        } else {
            missing.push(format!("{}: {}", call.file, call.text));
        }
    }
    assert!(
        missing.is_empty(),
        "add these to {PAGE}, or a warning that needs no action to {REPORTS}: {missing:#?}"
    );
    let unused = Vec::from_iter(reports.difference(&excused));
    assert!(unused.is_empty(), "remove these from {REPORTS}: {unused:#?}");
}
