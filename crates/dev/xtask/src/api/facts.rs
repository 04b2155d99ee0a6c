//! Lists what a program can rely on, one fact to a line. A change that can break a program takes a fact away, and other changes only add some.

use super::index::{ApiIndex, PRIVATE, each, tagged, text};
use super::notation::{TypeWriter, joined};
use serde_json::Value;
use std::collections::BTreeSet;

/// The kinds of items whose members are listed once, under their main path.
const TYPES: [&str; 4] = ["struct", "enum", "union", "trait"];

/// Traits that stable Rust cannot name, that programs cannot call, or that only `catch_unwind` asks for.
const IGNORED_TRAITS: [&str; 7] =
    ["Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"];

/// Returns the facts about all items. Each begins with a path and a blank.
pub(super) fn list(index: &ApiIndex<'_>) -> BTreeSet<String> {
    let mut facts = BTreeSet::from_iter(index.foreign.iter().map(|(path, name)| format!("{path} is {name}")));
    for (key, paths) in &index.paths {
        let (item, writer) = (index.item(*key), TypeWriter { index, number: key.0 });
        let mut list = FactList { writer, facts: &mut facts };
        if TYPES.contains(&tagged(&item["inner"]).0) {
            list.add_type(&paths[0], item);
            facts.extend(paths[1..].iter().map(|path| format!("{path} is {}", paths[0])));
        } else {
            paths.iter().for_each(|path| list.add_item(path, item));
        }
    }
    facts
}

/// Returns the main paths of the types in a list of facts.
pub(super) fn type_names(facts: &str) -> BTreeSet<&str> {
    let declares_type = |fact: &str| fact.split(['<', ':']).next().is_some_and(|kind| TYPES.contains(&kind));
    let facts = facts.lines().filter_map(|line| line.split_once(' '));
    facts.filter(|(_, fact)| declares_type(fact)).map(|(path, _)| path).collect()
}

/// Collects the facts about the items of one crate.
struct FactList<'i> {
    writer: TypeWriter<'i>,
    facts: &'i mut BTreeSet<String>,
}

fn is_exhaustive(item: &Value) -> bool {
    !each(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
}

fn sorted_names<'v>(items: impl Iterator<Item = &'v Value>) -> String {
    let names = BTreeSet::from_iter(items.map(|item| text(&item["name"]).to_owned()));
    format!("{{{}}}", joined(names.into_iter(), ", "))
}

impl<'i> FactList<'i> {
    fn add(&mut self, path: &str, fact: &str) {
        self.facts.insert(format!("{path} {fact}"));
    }

    fn items(&self, ids: &'i Value) -> Vec<&'i Value> {
        self.writer.index.items(self.writer.number, ids).collect()
    }

    fn add_members(&mut self, path: &str, members: &[&'i Value]) {
        members
            .iter()
            .for_each(|member| self.add_item(&format!("{path}::{}", text(&member["name"])), member));
    }

    fn add_type(&mut self, path: &str, item: &'i Value) {
        let (kind, details) = tagged(&item["inner"]);
        let bounds = if kind == "trait" {
            format!(": {}", self.writer.bounds(&details["bounds"]))
        } else {
            String::new()
        };
        let declaration = format!("{kind}{}{bounds}", self.writer.generics(&details["generics"]));
        self.add(path, declaration.trim_end_matches(": "));
        match kind {
            "enum" => {
                let variants = self.items(&details["variants"]);
                self.add_members(path, &variants);
                if is_exhaustive(item) {
                    self.add(path, &format!("has only the variants {}", sorted_names(variants.into_iter())));
                }
            }
            "trait" => self.add_trait(path, details),
            _ => self.add_fields(path, item),
        }
        for block in self.items(&details[if kind == "trait" { "implementations" } else { "impls" }]) {
            self.add_impl(path, &block["inner"]["impl"]);
        }
    }

    fn add_trait(&mut self, path: &str, details: &'i Value) {
        let members = self.items(&details["items"]);
        self.add_members(path, &members);
        let is_required = |member: &&Value| match tagged(&member["inner"]) {
            ("function", function) => function["has_body"] == false,
            ("assoc_const", constant) => constant["value"].is_null(),
            (_, associated) => associated["type"].is_null(),
        };
        self.add(path, &format!("requires only {}", sorted_names(members.into_iter().filter(is_required))));
        if details["is_dyn_compatible"] == true {
            self.add(path, "is dyn compatible");
        }
    }

    /// Adds the fields of a struct or a variant. If all are public, programs may build it and take it apart, and so rely on their number.
    fn add_fields(&mut self, path: &str, item: &'i Value) {
        let (shape, details) = tagged(&tagged(&item["inner"]).1["kind"]);
        let ids = if shape == "tuple" { details } else { &details["fields"] };
        let fields = self.items(ids);
        self.add_members(path, &fields);
        if is_exhaustive(item) && fields.len() == each(ids).count() {
            self.add(path, &format!("has only the fields {}", sorted_names(fields.into_iter())));
        }
    }

    fn add_impl(&mut self, path: &str, block: &'i Value) {
        let members = self.items(&block["items"]);
        if block["trait"].is_null() {
            return self.add_members(path, &members);
        }
        let name = self.writer.path(&block["trait"]);
        let is_derived_from_another = !block["blanket_impl"].is_null();
        if is_derived_from_another || block["is_negative"] == true || IGNORED_TRAITS.contains(&&*name) {
            return;
        }
        let (generics, target) =
            (self.writer.generics(&block["generics"]), self.writer.of_type(&block["for"]));
        // The bounds that the compiler finds for `Send` and its like name private types.
        let generics = if block["is_synthetic"] == true { "" } else { &generics };
        let associated = members.iter().filter(|member| tagged(&member["inner"]).0 == "assoc_type");
        let associated = String::from_iter(associated.map(|member| {
            format!(
                ", {} = {}",
                text(&member["name"]),
                self.writer.of_type(&member["inner"]["assoc_type"]["type"])
            )
        }));
        let fact = format!("impl{generics} {name} for {target}{associated}");
        if !fact.contains(PRIVATE) {
            self.add(path, &fact);
        }
    }

    /// Adds a function, a constant, an alias, a macro, a field or a variant.
    fn add_item(&mut self, path: &str, item: &'i Value) {
        let (kind, details) = tagged(&item["inner"]);
        let fact = match kind {
            "function" => format!("fn{}", self.writer.signature(details)),
            "struct_field" => format!("field: {}", self.writer.of_type(details)),
            "constant" | "assoc_const" => format!("const: {}", self.writer.of_type(&details["type"])),
            "static" => format!("static: {}", self.writer.of_type(&details["type"])),
            "type_alias" => {
                format!(
                    "type{} = {}",
                    self.writer.generics(&details["generics"]),
                    self.writer.of_type(&details["type"])
                )
            }
            "assoc_type" => format!("type: {}", self.writer.bounds(&details["bounds"])),
            "variant" if details["kind"] != "plain" => return self.add_fields(path, item),
            _ => kind.to_owned(),
        };
        self.add(path, fact.trim_end_matches(": "));
        if details["header"]["is_const"] == true {
            self.add(path, "is const");
        }
    }
}
