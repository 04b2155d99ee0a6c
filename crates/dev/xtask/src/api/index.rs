//! The items of all crates in rustdoc's JSON, and the paths by which programs can name them.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the name of a private type or trait.
pub(super) const PRIVATE: &str = "(private)";

/// An item: the position of its crate, and its id there.
pub(super) type ItemKey = (usize, u64);

/// The descriptions of the crates, with the public paths of their items.
pub(super) struct ApiIndex<'c> {
    crates: &'c [Value],
    /// Each item by its kind and the path of its definition, which is how other crates refer to it.
    definitions: BTreeMap<String, ItemKey>,
    /// The public paths of each item, its main path first. A type that only signatures lead to has a made-up one.
    pub(super) paths: BTreeMap<ItemKey, Vec<String>>,
    /// The paths under which items of other libraries are exported, each with the item's own path.
    pub(super) foreign: BTreeMap<String, String>,
}

/// Returns the kind of an item or a type, and its details. JSON has them as an object with one member, or as a word.
pub(super) fn tagged(value: &Value) -> (&str, &Value) {
    let member = value.as_object().and_then(|object| object.iter().next());
    member.map_or((text(value), &Value::Null), |(kind, details)| (kind, details))
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn each(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl<'c> ApiIndex<'c> {
    /// Walks all crates from their roots. A path in `main_paths` stays the main one of its item, wherever that has moved.
    pub(super) fn new(crates: &'c [Value], main_paths: &BTreeSet<&str>) -> ApiIndex<'c> {
        let mut index = ApiIndex {
            crates,
            definitions: BTreeMap::new(),
            paths: BTreeMap::new(),
            foreign: BTreeMap::new(),
        };
        for (number, description) in crates.iter().enumerate() {
            let summaries = description["paths"].as_object().into_iter().flatten();
            for (id, summary) in summaries.filter(|(_, summary)| summary["crate_id"] == 0) {
                index.definitions.extend(id.parse().map(|id| (definition(summary), (number, id))));
            }
        }
        for number in 0..crates.len() {
            index.walk(index.root(number), index.crate_name(number), &mut Vec::new());
        }
        for key in index.definitions.values() {
            let item = index.item(*key);
            if matches!(tagged(&item["inner"]).0, "struct" | "enum" | "union" | "trait") && is_public(item) {
                let made_up = format!("{}::_::{}", index.crate_name(key.0), text(&item["name"]));
                index.paths.entry(*key).or_insert(vec![made_up]);
            }
        }
        let mut paths = std::mem::take(&mut index.paths);
        for (key, paths) in &mut paths {
            let (home, name) = (index.crate_name(key.0), text(&index.item(*key)["name"]));
            let is_own = |path: &str| path.starts_with(&format!("{home}::")) && last_name(path) == name;
            paths.sort_by_cached_key(|path| (!main_paths.contains(&**path), !is_own(path), path.len()));
        }
        ApiIndex { paths, ..index }
    }

    pub(super) fn item(&self, (number, id): ItemKey) -> &'c Value {
        &self.crates[number]["index"][id.to_string()]
    }

    /// Returns the items with these ids in a crate, without the private ones.
    pub(super) fn items(&self, number: usize, ids: &'c Value) -> impl Iterator<Item = &'c Value> {
        each(ids).filter_map(move |id| Some(self.item((number, id.as_u64()?)))).filter(|item| is_public(item))
    }

    /// Returns the name of a type or a trait that a crate refers to. It stays the same when the type moves or is renamed.
    pub(super) fn name_of(&self, number: usize, reference: &Value) -> String {
        let key = self.resolve(number, &reference["id"]);
        if key.is_some_and(|key| !is_public(self.item(key))) {
            return PRIVATE.to_owned();
        }
        let main = key.and_then(|key| self.paths.get(&key));
        let summary = &self.crates[number]["paths"][reference["id"].to_string()];
        let own = each(&summary["path"]).last().unwrap_or(&reference["path"]);
        last_name(main.map_or(text(own), |paths| &paths[0])).to_owned()
    }

    fn root(&self, number: usize) -> ItemKey {
        (number, self.crates[number]["root"].as_u64().unwrap_or_default())
    }

    fn crate_name(&self, number: usize) -> &'c str {
        text(&self.item(self.root(number))["name"])
    }

    /// Finds the item that a crate means by an id, if it is in the workspace. An alias that only renames a type stands for that type.
    fn resolve(&self, number: usize, id: &Value) -> Option<ItemKey> {
        let (own, summary) = ((number, id.as_u64()?), &self.crates[number]["paths"][id.to_string()]);
        let is_own = self.item(own)["crate_id"] == 0;
        let key = if is_own { own } else { *self.definitions.get(&definition(summary))? };
        let target = &self.item(key)["inner"]["type_alias"]["type"]["resolved_path"];
        let renamed = target["args"].is_null().then(|| self.resolve(key.0, &target["id"]));
        renamed.flatten().or(Some(key))
    }

    /// Records the paths of all that a module or an enum exports. `above` has the modules on the way, to which an export may lead back.
    fn walk(&mut self, parent: ItemKey, path: &str, above: &mut Vec<ItemKey>) {
        if above.contains(&parent) {
            return;
        }
        above.push(parent);
        let (kind, details) = tagged(&self.item(parent)["inner"]);
        let children = &details[if kind == "enum" { "variants" } else { "items" }];
        for child in Vec::from_iter(self.items(parent.0, children)) {
            let import = &child["inner"]["use"];
            let named = if import.is_null() { child } else { import };
            let own = format!("{path}::{}", text(&named["name"]));
            match self.resolve(parent.0, &named["id"]) {
                Some(key) if import["is_glob"] == true => self.walk(key, path, above),
                Some(key) if tagged(&self.item(key)["inner"]).0 == "module" => self.walk(key, &own, above),
                Some(key) => self.paths.entry(key).or_default().push(own),
                None => drop(self.foreign.insert(own, last_name(text(&import["source"])).to_owned())),
            }
        }
        above.pop();
    }
}

/// True if an item is `pub`, or has the visibility of its trait or enum.
fn is_public(item: &Value) -> bool {
    item["visibility"] == "public" || item["visibility"] == "default"
}

fn definition(summary: &Value) -> String {
    format!("{} {}", summary["kind"], summary["path"])
}

fn last_name(path: &str) -> &str {
    path.rsplit("::").next().unwrap_or(path)
}
