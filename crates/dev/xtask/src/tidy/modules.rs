//! Checks imports between modules: no cycles, and within the server only downwards.

use super::source::is_test;
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use syn::visit::{self, Visit};
use syn::{ImplItemFn, Item, ItemFn, ItemImpl, ItemMod, ItemUse, Macro, UseTree, Visibility};

/// The crate with floors, and its floors, the lowest first. A module imports what is on floors below its own, or beside it.
const SERVER: &str = "crates/server";
const FLOORS: &[&[&str]] = &[
    &["arenas"],
    &["state"],
    &["role", "secrets"],
    &["drain", "load"],
    &["cron", "info", "shutdown"],
    &["ops"],
    &["host"],
    &["net"],
    &["embed"],
    &["http"],
    &["handle"],
    &["server"],
];

/// The segments of a Rust path. That of a module begins at the root of its crate.
type ModulePath = Vec<String>;

/// A module's imports and re-exports.
#[derive(Default)]
struct Module {
    /// Absolute paths.
    uses: BTreeSet<ModulePath>,
    /// A name here, and the absolute path of what it stands for.
    exports: BTreeMap<String, ModulePath>,
}

/// The modules of a crate, without those of its tests.
#[derive(Default)]
struct ModuleTree(BTreeMap<ModulePath, Module>);

/// The import graph of the modules below one parent: for each module those that it imports, with one import that shows it.
type Siblings<'t> = BTreeMap<&'t str, BTreeMap<&'t str, String>>;

/// One line per circle and per import that runs up, of all crates below `root`.
///
/// # Errors
/// When a file cannot be read or parsed.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut offences = Vec::new();
    let mut folders =
        vec![root.join("tests"), root.join("tests/e2e"), root.join("fuzz"), root.join("benches")];
    for entry in fs::read_dir(root.join("crates"))? {
        let folder = entry?.path();
        for grouped in fs::read_dir(&folder)? {
            folders.push(grouped?.path());
        }
        folders.push(folder);
    }
    for folder in folders {
        let name = folder.strip_prefix(root).unwrap_or(&folder).display().to_string();
        for file in ["src/lib.rs", "src/main.rs"].map(|file| folder.join(file)) {
            if !file.exists() {
                continue;
            }
            let mut tree = ModuleTree::default();
            tree.read(&file, file.parent().context("a file has a folder")?, ModulePath::new())?;
            let floors = if name == SERVER { FLOORS } else { &[] };
            offences.extend(tree.offences(floors).into_iter().map(|offence| format!("{name}: {offence}")));
        }
    }
    Ok(offences)
}

impl ModuleTree {
    /// Reads a module, whose children are in `folder`, and all below it.
    fn read(&mut self, file: &Path, folder: &Path, module: ModulePath) -> Result<()> {
        let text = fs::read_to_string(file).with_context(|| file.display().to_string())?;
        let parsed = syn::parse_file(&text).with_context(|| file.display().to_string())?;
        let below = self.add(&module, &parsed.items);
        for name in below {
            let beside = folder.join(format!("{name}.rs"));
            let inner = folder.join(&name);
            let file: PathBuf = if beside.exists() { beside } else { inner.join("mod.rs") };
            self.read(&file, &inner, [&module[..], &[name]].concat())?;
        }
        Ok(())
    }

    /// Takes in what a module consists of. Returns the names of its modules that have files of their own.
    fn add(&mut self, module: &ModulePath, items: &[Item]) -> Vec<String> {
        let mut files = Vec::new();
        self.0.entry(module.clone()).or_default();
        let mut children = Vec::new();
        for item in items {
            let Item::Mod(item) = item else { continue };
            if is_test(&item.attrs) {
                continue;
            }
            let name = item.ident.to_string();
            children.push(name.clone());
            match &item.content {
                Some((_, items)) => drop(self.add(&[&module[..], &[name]].concat(), items)),
                None => files.push(name),
            }
        }
        let mut found = ImportCollector { module, children: &children, result: Module::default() };
        items.iter().for_each(|item| found.visit_item(item));
        self.0.insert(module.clone(), found.result);
        files
    }

    /// Resolves a path to its module, following re-exports.
    fn resolve<'t>(&'t self, path: &[String], steps: usize) -> &'t [String] {
        let known = (0..=path.len()).rev().find_map(|len| self.0.get_key_value(&path[..len]));
        let Some((module, content)) = known else { return &[] };
        match path.get(module.len()).and_then(|name| content.exports.get(name)) {
            Some(origin) if steps > 0 => {
                self.resolve(&[&origin[..], &path[module.len() + 1..]].concat(), steps - 1)
            }
            _ => module,
        }
    }

    /// The imports between modules with the same parent, each with all that is below it.
    fn siblings(&self) -> BTreeMap<&[String], Siblings<'_>> {
        let mut all: BTreeMap<&[String], Siblings<'_>> = BTreeMap::new();
        for (from, content) in &self.0 {
            for path in &content.uses {
                let to = self.resolve(path, 9);
                let common = from.iter().zip(to).take_while(|(one, other)| one == other).count();
                if let (Some(one), Some(other)) = (from.get(common), to.get(common)) {
                    let shown = format!("{} imports {}", from.join("::"), path.join("::"));
                    all.entry(&from[..common]).or_default().entry(one).or_default().insert(other, shown);
                }
            }
        }
        all
    }

    fn offences(&self, floors: &[&[&str]]) -> Vec<String> {
        let mut offences = Vec::new();
        for (parent, siblings) in self.siblings() {
            if let Some(circle) = circle(&siblings) {
                let steps: Vec<&str> = circle.iter().map(|(one, other)| &*siblings[one][other]).collect();
                offences.push(format!("modules import each other in a circle: {}", steps.join(", ")));
            }
            if parent.is_empty() && !floors.is_empty() {
                offences.extend(upwards(&siblings, floors));
            }
        }
        offences
    }
}

/// Imports of something on a higher floor, and modules that are on none.
fn upwards(siblings: &Siblings<'_>, floors: &[&[&str]]) -> Vec<String> {
    let floor = |name: &str| floors.iter().position(|floor| floor.contains(&name));
    let mut offences = Vec::new();
    for (one, imports) in siblings {
        for (other, shown) in imports {
            match (floor(one), floor(other)) {
                (Some(own), Some(its)) if its <= own => {}
                (Some(_), Some(_)) => offences.push(format!("{shown}, which is on a higher floor")),
                _ => offences.push(format!("{shown}, and one of them is on no floor")),
            }
        }
    }
    offences
}

/// The imports that lead from a module back to itself, if any do.
fn circle<'t>(siblings: &Siblings<'t>) -> Option<Vec<(&'t str, &'t str)>> {
    fn back<'t>(
        siblings: &Siblings<'t>,
        path: &mut Vec<&'t str>,
        clear: &mut BTreeSet<&'t str>,
    ) -> Option<Vec<(&'t str, &'t str)>> {
        let here = *path.last()?;
        for next in siblings.get(here).into_iter().flat_map(BTreeMap::keys) {
            if let Some(at) = path.iter().position(|name| name == next) {
                let turn = path[at..].iter().copied();
                return Some(turn.clone().zip(turn.skip(1).chain([*next])).collect());
            }
            if !clear.contains(next) {
                path.push(next);
                let found = back(siblings, path, clear);
                path.pop();
                if found.is_some() {
                    return found;
                }
            }
        }
        clear.insert(here);
        None
    }
    let mut clear = BTreeSet::new();
    siblings.keys().find_map(|name| back(siblings, &mut vec![*name], &mut clear))
}

/// Gathers the imports of one module.
struct ImportCollector<'a> {
    module: &'a ModulePath,
    children: &'a [String],
    result: Module,
}

impl ImportCollector<'_> {
    /// The path from the crate's root, of what is in this crate.
    fn absolute(&self, words: &[String]) -> Option<ModulePath> {
        let first = words.first()?;
        let ups = words.iter().take_while(|word| *word == "super").count();
        let (base, rest) = match &**first {
            "crate" => (&[][..], &words[1..]),
            "self" => (&self.module[..], &words[1..]),
            "super" => (&self.module[..self.module.len().saturating_sub(ups)], &words[ups..]),
            name if self.children.iter().any(|child| child == name) => (&self.module[..], words),
            _ => return None,
        };
        Some([base, rest].concat())
    }

    fn import(&mut self, words: &[String]) {
        self.result.uses.extend(self.absolute(words));
    }

    fn import_tree(&mut self, before: &mut ModulePath, tree: &UseTree, hands_on: bool) {
        let (word, name) = match tree {
            UseTree::Path(path) => {
                before.push(path.ident.to_string());
                self.import_tree(before, &path.tree, hands_on);
                before.pop();
                return;
            }
            UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.import_tree(before, tree, hands_on));
                return;
            }
            UseTree::Name(name) => (Some(&name.ident), name.ident.to_string()),
            UseTree::Rename(name) => (Some(&name.ident), name.rename.to_string()),
            UseTree::Glob(_) => (None, String::new()),
        };
        let mut path = before.clone();
        path.extend(word.filter(|word| *word != "self").map(ToString::to_string));
        match self.absolute(&path) {
            // What is only handed on is not used here.
            Some(origin) if hands_on => drop(self.result.exports.insert(name, origin)),
            Some(origin) => drop(self.result.uses.insert(origin)),
            None => {}
        }
    }
}

impl<'ast> Visit<'ast> for ImportCollector<'_> {
    /// The modules in this one are looked at by themselves.
    fn visit_item_mod(&mut self, _: &'ast ItemMod) {}

    fn visit_item_fn(&mut self, item: &'ast ItemFn) {
        if !is_test(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &'ast ItemImpl) {
        if !is_test(&item.attrs) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &'ast ImplItemFn) {
        if !is_test(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        if !is_test(&item.attrs) {
            let hands_on = !matches!(item.vis, Visibility::Inherited);
            self.import_tree(&mut ModulePath::new(), &item.tree, hands_on);
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let words: ModulePath = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if words.len() > 1 {
            self.import(&words);
        }
        visit::visit_path(self, path);
    }

    /// Scans a macro's unparsed tokens for paths: words joined by `::`.
    fn visit_macro(&mut self, item: &'ast Macro) {
        let text = item.tokens.to_string().replace(" :: ", "::");
        for word in text.split(|byte: char| !(byte.is_alphanumeric() || byte == '_' || byte == ':')) {
            let words: ModulePath = word.split("::").map(str::to_owned).collect();
            if words.len() > 1 {
                self.import(&words);
            }
        }
        visit::visit_macro(self, item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A crate of modules without modules in them.
    fn tree(modules: &[(&str, &str)]) -> ModuleTree {
        let root: String = modules.iter().map(|(name, text)| format!("mod {name} {{ {text} }}\n")).collect();
        let mut tree = ModuleTree::default();
        tree.add(&ModulePath::new(), &syn::parse_file(&root).unwrap().items);
        tree
    }

    #[test]
    fn a_circle_is_found_however_it_is_closed() {
        for closes in [
            "use crate::a::A;",
            "use crate::{a::A, d};",
            "fn f() { crate::a::f() }",
            "fn f() { assert!(super::a::f()) }",
            "use crate::through::A;",
            "mod inner { fn f(a: &crate::a::A) {} }",
        ] {
            let modules = [("a", "use crate::b::B;"), ("b", "use super::c::C;"), ("c", closes)];
            let tree = tree(&[&modules[..], &[("d", ""), ("through", "pub use crate::a::A;")]].concat());
            let offences = tree.offences(&[]);
            assert_eq!(offences.len(), 1, "{closes}: {offences:?}");
            assert!(offences[0].contains("a imports b::B, b imports c::C, c"), "{offences:?}");
        }
    }

    #[test]
    fn parents_tests_and_other_crates_close_no_circle() {
        for free in [
            "use super::*; use b::B;",
            "#[cfg(test)] use crate::a::A;",
            "#[cfg(test)] mod tests { use crate::a::A; }",
            "#[test] fn f() { crate::a::f() }",
            "pub use crate::a::A;",
        ] {
            let tree = tree(&[("a", "use crate::b::B;"), ("b", free)]);
            assert_eq!(tree.offences(&[]), Vec::<String>::new(), "{free}");
        }
    }

    #[test]
    fn imports_run_down() {
        let tree = tree(&[("low", "use crate::high::H;"), ("high", ""), ("beside", "use crate::low::L;")]);
        assert!(tree.offences(&[&["high"], &["low", "beside"]]).is_empty());
        let offences = tree.offences(&[&["low", "beside"], &["high"]]);
        assert_eq!(offences, ["low imports high::H, which is on a higher floor"]);
        let offences = tree.offences(&[&["low"], &["high"]]);
        assert_eq!(offences.len(), 2, "{offences:?}");
    }
}
