//! Checks that each error text that clients see is defined in one place only.

use super::source::is_test;
use std::collections::BTreeMap;
use syn::visit::{self, Visit};
use syn::{Attribute, ItemFn, ItemMod, LitStr};

/// Folders whose code replies to commands.
const FOLDERS: &[&str] = &[
    "crates/data/commands/src/",
    "crates/data/engine/src/",
    "crates/io/os/src/",
    "crates/io/durability/src/",
    "crates/io/replicator/src/",
    "crates/io/client/src/",
    "crates/deployment/",
    "crates/server/src/",
];

/// Error texts, each with the first place it was found in.
#[derive(Default)]
pub(super) struct Texts(BTreeMap<String, String>);

impl Texts {
    /// Takes in the texts of a file. One line for each that stood elsewhere already.
    pub(super) fn check(&mut self, name: &str, text: &str) -> Vec<String> {
        let mut offences = Vec::new();
        if !FOLDERS.iter().any(|folder| name.starts_with(folder)) || name.ends_with("tests.rs") {
            return offences;
        }
        let Ok(file) = syn::parse_file(text) else { return offences };
        let mut found = Literals::default();
        found.visit_file(&file);
        for (line, text) in found.0 {
            let location = format!("{name}:{line}");
            match self.0.get(&text) {
                Some(first) => offences.push(format!("{location}: {text:?} stands in {first} already")),
                None => drop(self.0.insert(text, location)),
            }
        }
        offences
    }
}

/// Collects the string literals of a file that begin with an error code, with their line numbers.
#[derive(Default)]
struct Literals(Vec<(usize, String)>);

/// True if this is a complete error text: a code, then words, with no placeholders.
fn is_error(text: &str) -> bool {
    let Some((code, rest)) = text.split_once(' ') else { return false };
    code.len() >= 3
        && code.bytes().all(|byte| byte.is_ascii_uppercase())
        && rest.contains(' ')
        && !text.contains('{')
}

impl<'ast> Visit<'ast> for Literals {
    fn visit_attribute(&mut self, _: &'ast Attribute) {}

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast ItemFn) {
        if !is_test(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_lit_str(&mut self, literal: &'ast LitStr) {
        let text = literal.value();
        if is_error(&text) {
            self.0.push((literal.span().start().line, text));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_stands_once() {
        let mut texts = Texts::default();
        let file = "//! P.\nconst A: &str = \"ERR no such thing\";\nconst B: &str = \"ERR {error} it is\";\n";
        assert!(texts.check("crates/data/engine/src/a.rs", file).is_empty());
        let again = texts.check("crates/server/src/b.rs", file);
        assert_eq!(
            again,
            [
                "crates/server/src/b.rs:2: \"ERR no such thing\" stands in crates/data/engine/src/a.rs:2 already"
            ]
        );
        assert!(texts.check("crates/control/ha/src/b.rs", file).is_empty());
    }
}
