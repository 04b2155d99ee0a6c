//! Rules about wording: the first word of a doc comment, a comment for each type, and one meaning for the name of a type.

use super::source::is_test;
use std::collections::BTreeMap;
use syn::visit::{self, Visit};
use syn::{Item, ItemMod};

/// A comment that begins with one of these words circumscribes its subject instead of naming it.
const VAGUE_OPENINGS: &[&str] = &["How", "It", "What", "Whatever", "Whether", "Who", "Whoever", "Whose"];

/// Names that several types have because `redoubt-server` exports them, each with the crates that define one.
const EXPORTED_NAMES: &[(&str, &[&str])] = &[
    ("Array", &["json", "store"]),
    ("Change", &["config", "json"]),
    ("Client", &["client", "engine"]),
    ("Consumer", &["engine", "store"]),
    ("Encryption", &["consensus", "os"]),
    ("Entry", &["engine", "persistence", "store"]),
    ("Family", &["commands", "sketches"]),
    ("Figures", &["durability", "forwarding"]),
    ("Format", &["durability", "json"]),
    ("Group", &["config", "store"]),
    ("Inbox", &["consensus", "engine"]),
    ("Iter", &["store", "store", "store", "store"]),
    ("LoadError", &["config", "durability"]),
    ("Message", &["engine", "server"]),
    ("Node", &["consensus", "json"]),
    ("Operation", &["persistence", "store"]),
    ("Options", &["durability", "persistence"]),
    ("Origin", &["engine", "replicator"]),
    ("Packed", &["store", "vectors"]),
    ("Place", &["config", "json", "persistence"]),
    ("Reader", &["config", "engine", "persistence"]),
    ("Refusal", &["engine", "sketches"]),
    ("Role", &["node", "os"]),
    ("Settings", &["commands", "consensus"]),
    ("Shape", &["sketches", "sketches", "vectors"]),
    ("Signal", &["os", "store"]),
    ("Source", &["config", "persistence"]),
    ("StartError", &["consensus", "server"]),
    ("Stream", &["consensus", "store"]),
    ("Value", &["config", "server", "store"]),
    ("View", &["json", "node"]),
];

/// Returns one line for each doc comment of the file `name` that begins with a vague word.
pub(super) fn check_comments(name: &str, text: &str) -> Vec<String> {
    let mut offences = Vec::new();
    let mut continues = false;
    for (index, line) in text.lines().map(str::trim_start).enumerate() {
        let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
        let word = comment.and_then(|text| text.trim_start().split(|c: char| !c.is_alphanumeric()).next());
        if let Some(word) = word.filter(|word| !continues && VAGUE_OPENINGS.contains(word)) {
            offences.push(format!(
                "{name}:{}: a doc comment begins with \"{word}\": say what the item is or does",
                index + 1
            ));
        }
        continues = comment.is_some();
    }
    offences
}

/// Index of the types in `crates/*/src`, tests excluded: for each name, the crates and lines that define it.
#[derive(Default)]
pub(super) struct TypeIndex(BTreeMap<String, Vec<(String, String)>>);

impl TypeIndex {
    /// Adds the types of the file `name`. Returns one line for each that has no doc comment.
    pub(super) fn add(&mut self, name: &str, text: &str) -> Vec<String> {
        let Some((folder, file)) = name.strip_prefix("crates/").and_then(|rest| rest.split_once("/src/"))
        else {
            return Vec::new();
        };
        let folder = folder.rsplit('/').next().unwrap_or(folder);
        if file.ends_with("tests.rs") || file.contains("tests/") {
            return Vec::new();
        }
        let Ok(file) = syn::parse_file(text) else { return Vec::new() };
        let (mut found, mut offences) = (TypeCollector::default(), Vec::new());
        found.visit_file(&file);
        for (ident, attributes) in found.0 {
            let location = format!("{name}:{}", ident.span().start().line);
            if !attributes.iter().any(|attribute| attribute.path().is_ident("doc")) {
                offences.push(format!("{location}: {ident} has no doc comment: say what it holds"));
            }
            self.0.entry(ident.to_string()).or_default().push((folder.to_owned(), location));
        }
        offences
    }

    /// Returns one line for each name that several types have.
    pub(super) fn offences(&self) -> Vec<String> {
        let mut offences = Vec::new();
        for (name, types) in self.0.iter().filter(|(_, types)| types.len() > 1) {
            let (mut crates, locations): (Vec<&str>, Vec<&str>) =
                types.iter().map(|(folder, location)| (&**folder, &**location)).unzip();
            crates.sort_unstable();
            if !EXPORTED_NAMES.contains(&(name, &crates)) {
                offences.push(format!("several types are called {name}: {}", locations.join(", ")));
            }
        }
        offences
    }
}

/// Collects the names and attributes of the structs, enums, unions, traits and type aliases of a file.
#[derive(Default)]
struct TypeCollector<'ast>(Vec<(&'ast syn::Ident, &'ast [syn::Attribute])>);

impl<'ast> Visit<'ast> for TypeCollector<'ast> {
    fn visit_item(&mut self, item: &'ast Item) {
        match item {
            Item::Struct(item) => self.0.push((&item.ident, &item.attrs)),
            Item::Enum(item) => self.0.push((&item.ident, &item.attrs)),
            Item::Union(item) => self.0.push((&item.ident, &item.attrs)),
            Item::Trait(item) => self.0.push((&item.ident, &item.attrs)),
            Item::Type(item) => self.0.push((&item.ident, &item.attrs)),
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_word_of_a_doc_comment_counts() {
        for (text, offences) in [
            ("//! What it is.", 1),
            ("/// Good.\nfn f() {}\n    /// It's here.", 1),
            ("/// Whose, if any.", 1),
            ("/// Iterator over keys.\n/// It ends early.", 0),
            ("// What follows is no doc comment.", 0),
        ] {
            assert_eq!(check_comments("a.rs", text).len(), offences, "{text}");
        }
    }

    #[test]
    fn each_type_needs_a_comment() {
        let text = "/// Good.\n#[derive(Debug)]\nstruct A;\nfn f() { enum B {} }";
        assert_eq!(
            TypeIndex::default().add("crates/control/ha/src/a.rs", text),
            ["crates/control/ha/src/a.rs:4: B has no doc comment: say what it holds"]
        );
    }

    fn clashes(files: &[(&str, &str)]) -> usize {
        let mut index = TypeIndex::default();
        files.iter().for_each(|(name, text)| drop(index.add(&format!("crates/{name}"), text)));
        index.offences().len()
    }

    #[test]
    fn a_name_has_one_meaning() {
        for (name, text, offences) in [
            ("ha/src/b.rs", "enum Plan {}", 1),
            ("engine/src/b.rs", "mod inner { type Plan = u8; }", 1),
            ("ha/src/b.rs", "impl T for U { type Plan = u8; }", 0),
            ("ha/src/b.rs", "#[cfg(test)] mod tests { struct Plan; }", 0),
            ("ha/tests/b.rs", "struct Plan;", 0),
        ] {
            assert_eq!(clashes(&[("ha/src/a.rs", "struct Plan;"), (name, text)]), offences, "{text}");
        }
    }

    #[test]
    fn an_exception_admits_no_further_type() {
        let files =
            ["client/src/a.rs", "engine/src/a.rs", "ha/src/a.rs"].map(|name| (name, "struct Client;"));
        assert_eq!(clashes(&files[..2]), 0);
        assert_eq!(clashes(&files), 1);
    }
}
