//! Finding pages, and the code blocks in them.

use super::root;
use std::fs;
use std::path::Path;

/// A fenced block.
#[derive(Clone, Debug)]
pub struct CodeBlock {
    /// Path below the top folder.
    pub page: String,
    /// Line of its fence, from 1.
    pub line: usize,
    /// The info string after the fence: `sh`, `rust,no_run`.
    pub language: String,
    /// Without the fences.
    pub text: String,
}

impl CodeBlock {
    /// Returns the block's location as `page:line`.
    pub fn place(&self) -> String {
        format!("{}:{}", self.page, self.line)
    }
}

/// The README, the guides beside it, the manual, and the pages of `deploy/`, as paths below the top folder.
///
/// # Panics
/// When they cannot be read.
pub fn pages() -> Vec<String> {
    let mut found = Vec::new();
    for folder in ["", "docs", "docs/decisions", "deploy", "deploy/helm/redoubt"] {
        for entry in fs::read_dir(root().join(folder)).expect("a folder of the manual") {
            let name = entry.expect("a file").file_name().into_string().expect("a plain name");
            if name.ends_with(".md") {
                found.push(Path::new(folder).join(name).to_str().expect("plain names").to_owned());
            }
        }
    }
    found.sort();
    found
}

/// Returns all files in `folder` of `top` and below it, as paths relative to `top`.
///
/// # Panics
/// When a folder cannot be read.
pub fn files_below(top: &Path, folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(top.join(folder)).expect("a folder") {
        let path = Path::new(folder).join(entry.expect("a file").file_name());
        let name = path.to_str().expect("plain names");
        if top.join(name).is_dir() {
            found.extend(files_below(top, name));
        } else {
            found.push(name.to_owned());
        }
    }
    found
}

/// The code blocks of a page, in order.
///
/// # Panics
/// When the page cannot be read, or a block has no end.
pub fn blocks(page: &str) -> Vec<CodeBlock> {
    let text = fs::read_to_string(root().join(page)).unwrap_or_else(|error| panic!("{page}: {error}"));
    let mut found = Vec::new();
    let mut open: Option<CodeBlock> = None;
    for (number, line) in text.lines().enumerate() {
        let fence = line.trim_start().strip_prefix("```");
        match (&mut open, fence) {
            (Some(block), None) => block.text.push_str(&format!("{line}\n")),
            (Some(_), Some(_)) => found.extend(open.take()),
            (None, Some(language)) => {
                let (page, language) = (page.to_owned(), language.trim().to_owned());
                open = Some(CodeBlock { page, line: number + 1, language, text: String::new() });
            }
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "{}: the block has no end", open.expect("it is there").place());
    found
}
