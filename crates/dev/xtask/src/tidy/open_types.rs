//! No new public type may be closed. Once a closed type is released, it can never gain a field or a variant (decision 0057).

use super::source::is_test;
use std::collections::BTreeSet;
use syn::visit::{self, Visit};
use syn::{Attribute, Item, ItemMod, Type, UseRename, Visibility};

/// The public types of the published crates that have only public fields or are enums, and are not `non_exhaustive`.
#[derive(Default)]
pub(super) struct ClosedTypes {
    /// Each type's name and line.
    found: Vec<(String, String)>,
    /// Each further name of a type, with the type's own.
    aliases: Vec<(String, String)>,
    file: String,
}

impl ClosedTypes {
    /// Adds the types of the file `name`.
    pub(super) fn add(&mut self, name: &str, text: &str) {
        let is_published = name.starts_with("crates/") && !name.starts_with("crates/dev/");
        let is_source = name.contains("/src/") && !name.ends_with("tests.rs") && !name.contains("tests/");
        if let Some(file) = (is_published && is_source).then(|| syn::parse_file(text).ok()).flatten() {
            name.clone_into(&mut self.file);
            self.visit_file(&file);
        }
    }

    /// Returns one line for each type that the list of the released API lacks under all its names.
    pub(super) fn offences(&self, released_api: &str) -> Vec<String> {
        let paths = released_api.lines().filter_map(|fact| {
            let (path, kind) = fact.split_once(' ')?;
            (kind.starts_with("struct") || kind.starts_with("enum")).then_some(path)
        });
        let mut released = BTreeSet::from_iter(paths.filter_map(|path| path.rsplit("::").next()));
        let renamed = Vec::from_iter(self.aliases.iter().filter(|(alias, _)| released.contains(&**alias)));
        released.extend(renamed.into_iter().map(|(_, name)| &**name));
        let new = self.found.iter().filter(|(name, _)| !released.contains(&**name));
        new.map(|(name, place)| {
            format!("{place}: the public type {name} needs a private field or #[non_exhaustive]")
        })
        .collect()
    }

    fn note(&mut self, name: &syn::Ident, visibility: &Visibility, attributes: &[Attribute]) {
        if is_public(visibility)
            && !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
        {
            self.found.push((name.to_string(), format!("{}:{}", self.file, name.span().start().line)));
        }
    }
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

impl<'ast> Visit<'ast> for ClosedTypes {
    fn visit_item(&mut self, item: &'ast Item) {
        match item {
            Item::Struct(item) if item.fields.iter().all(|field| is_public(&field.vis)) => {
                self.note(&item.ident, &item.vis, &item.attrs);
            }
            Item::Enum(item) => self.note(&item.ident, &item.vis, &item.attrs),
            Item::Type(item) => {
                if let Type::Path(target) = &*item.ty {
                    let name = target.path.segments.last().map(|last| last.ident.to_string());
                    self.aliases.extend(name.map(|name| (item.ident.to_string(), name)));
                }
            }
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_use_rename(&mut self, rename: &'ast UseRename) {
        self.aliases.push((rename.rename.to_string(), rename.ident.to_string()));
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
    fn only_a_released_type_may_be_closed() {
        for (text, offences) in [
            ("pub struct New { pub a: u8 }", 1),
            ("pub struct New(pub u8); pub struct Unit;", 2),
            ("#[doc(hidden)] pub enum New { A }", 1),
            ("pub struct New { pub a: u8, pub(crate) b: u8 }", 0),
            ("#[non_exhaustive] pub enum New { A }", 0),
            ("pub(crate) enum New { A }", 0),
            ("pub enum Old { A }", 0),
            ("pub enum New { A } pub type Old = New;", 0),
        ] {
            let mut types = ClosedTypes::default();
            types.add("crates/control/ha/src/a.rs", text);
            assert_eq!(
                types.offences("redoubt_ha::Old enum\nredoubt_ha::Old::New variant").len(),
                offences,
                "{text}"
            );
        }
    }
}
