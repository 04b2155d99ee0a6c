//! All indexes of a server by name, alias and key prefix, and the commands that change them.

use crate::codec::decode;
use crate::error::{Result, SearchError, refusal, unsupported};
use crate::index::{ImagePiece, SearchIndex};
use crate::schema::Schema;
use crate::text::lower_case;
use crate::vocabulary::{Synonyms, Vocabulary, WordSet};
use crate::words::{ArgumentReader, OwnedCall, by_name, lossy, name_of};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// The FT command that changes the catalog of indexes: its indexes, aliases, synonyms or dictionaries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the commands of these names")]
pub enum ChangeKind {
    Create,
    Alter,
    DropIndex,
    AliasAdd,
    AliasUpdate,
    AliasDel,
    SynUpdate,
    DictAdd,
    DictDel,
}

/// The commands by which Redis tells replicas and the append-only file of each kind. Repeating one is no error.
const LOGGED: &[(&str, ChangeKind)] = &[
    ("FT._CREATEIFNX", ChangeKind::Create),
    ("FT._ALTERIFNX", ChangeKind::Alter),
    ("FT._DROPINDEXIFX", ChangeKind::DropIndex),
    ("FT._ALIASADDIFNX", ChangeKind::AliasAdd),
    ("FT.ALIASUPDATE", ChangeKind::AliasUpdate),
    ("FT._ALIASDELIFX", ChangeKind::AliasDel),
    ("FT.SYNUPDATE", ChangeKind::SynUpdate),
    ("FT.DICTADD", ChangeKind::DictAdd),
    ("FT.DICTDEL", ChangeKind::DictDel),
];

/// A call that changes the catalog of indexes, such as FT.CREATE: the kind of command and its unparsed arguments.
#[derive(Clone, Copy, Debug)]
pub struct CatalogChange<'a> {
    /// The command.
    pub kind: ChangeKind,
    /// Arguments after the name of the command.
    pub arguments: &'a [&'a [u8]],
}

impl<'a> CatalogChange<'a> {
    /// Returns the call that stands for the change in the replication log.
    pub fn to_call(self) -> Vec<&'a [u8]> {
        [&[name_of(LOGGED, &self.kind).as_bytes()], self.arguments].concat()
    }

    /// Parses such a call.
    pub fn from_call(call: &'a [&'a [u8]]) -> Option<CatalogChange<'a>> {
        let (name, arguments) = call.split_first()?;
        Some(CatalogChange { kind: by_name(LOGGED, &lossy(name))?, arguments })
    }
}

/// Formats an index definition from a snapshot as the command line that a user would type.
pub fn shown_call(call: &OwnedCall) -> String {
    let shown = |word: &Vec<u8>| match word.escape_ascii().to_string() {
        text if text.is_empty() || text.contains([' ', '\\']) => format!("\"{text}\""),
        text if by_name(LOGGED, &text).is_some() => text.replace('_', "").replace("IFNX", ""),
        text => text,
    };
    call.iter().map(shown).collect::<Vec<_>>().join(" ")
}

/// All search indexes of a server, by name, alias and key prefix.
#[derive(Debug, Default)]
pub struct Catalog {
    indexes: BTreeMap<String, Arc<SearchIndex>>,
    /// Names of indexes by alias.
    aliases: BTreeMap<String, String>,
    by_prefix: BTreeMap<Vec<u8>, Vec<Arc<SearchIndex>>>,
    vocabulary: Vocabulary,
}

/// Returns the error for a conflicting change: `Redundant` if the catalog already is as the command wants it, else `Taken`.
fn conflict(is_same: bool, text: &str) -> SearchError {
    if is_same { SearchError::Redundant(text.into()) } else { SearchError::Taken(text.into()) }
}

impl Catalog {
    /// Returns all indexes with their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&String, &Arc<SearchIndex>)> {
        self.indexes.iter()
    }

    /// Returns the index with this name or alias.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<SearchIndex>> {
        let name = str::from_utf8(name).ok()?;
        self.indexes.get(name).or_else(|| self.indexes.get(self.aliases.get(name)?))
    }

    /// True if there is no index and no dictionary.
    pub fn is_empty(&self) -> bool {
        self.indexes.is_empty() && self.vocabulary.dictionaries.is_empty()
    }

    /// Returns the synonyms of the index with this name, if it has any.
    pub fn synonyms(&self, index: &str) -> Option<Arc<Synonyms>> {
        self.vocabulary.synonyms.get(index).cloned()
    }

    /// Returns the words of a dictionary, unless it has none.
    pub fn dictionary(&self, name: &[u8]) -> Option<Arc<WordSet>> {
        self.vocabulary.dictionaries.get(name).cloned()
    }

    /// Returns the aliases of the index with this name.
    pub fn aliases_of(&self, name: &str) -> Vec<String> {
        self.aliases.iter().filter(|(_, index)| *index == name).map(|(alias, _)| alias.clone()).collect()
    }

    /// True if this very index is still in the catalog, that is, has not been dropped.
    pub fn contains(&self, index: &Arc<SearchIndex>) -> bool {
        self.indexes.get(&index.schema().name).is_some_and(|known| Arc::ptr_eq(known, index))
    }

    /// Returns the key prefixes of all indexes.
    pub fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        self.by_prefix.keys().map(Vec::as_slice)
    }

    /// Returns the indexes that have a prefix of this key, each once.
    pub fn covering<'c>(&'c self, key: &'c [u8]) -> impl Iterator<Item = &'c Arc<SearchIndex>> {
        let mut rest = Some(key);
        // The last prefix that is not behind the key either fits, or tells how long one that fits can be.
        let longest_first = std::iter::from_fn(move || {
            loop {
                let (prefix, indexes) = self
                    .by_prefix
                    .range::<[u8], _>((Bound::Unbounded, Bound::Included(rest?)))
                    .next_back()?;
                let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
                if common == prefix.len() {
                    rest = common.checked_sub(1).map(|shorter| &key[..shorter]);
                    return Some(indexes);
                }
                rest = Some(&key[..common]);
            }
        });
        longest_first.flatten()
    }

    /// Carries out a change, and returns the index that it concerns, if any. `permit` may refuse it by the definition of that index.
    ///
    /// # Errors
    /// The reply of the command. Nothing has changed then.
    pub fn apply(
        &mut self,
        change: CatalogChange<'_>,
        permit: &dyn Fn(&Schema) -> Result<()>,
    ) -> Result<Option<Arc<SearchIndex>>> {
        let mut reader = ArgumentReader(change.arguments);
        let name = reader.text("the name")?;
        let aliased = self.aliases.get(name).and_then(|name| self.indexes.get(name));
        let index = match change.kind {
            ChangeKind::Create => return self.create(Schema::parse(change.arguments)?, permit).map(Some),
            ChangeKind::DictAdd => {
                return self.vocabulary.add_words(name.as_bytes(), reader.0).map(|()| None);
            }
            ChangeKind::DictDel => {
                self.vocabulary.remove_words(name.as_bytes(), reader.0);
                return Ok(None);
            }
            ChangeKind::Alter | ChangeKind::SynUpdate => {
                self.get(name.as_bytes()).ok_or_else(|| refusal!("Unknown index name"))
            }
            ChangeKind::DropIndex => {
                self.get(name.as_bytes()).ok_or_else(|| conflict(true, "Unknown Index name"))
            }
            ChangeKind::AliasDel => aliased.ok_or_else(|| conflict(true, "Alias does not exist")),
            ChangeKind::AliasAdd | ChangeKind::AliasUpdate => {
                aliased.map(|before| permit(&before.schema())).transpose()?;
                self.indexes
                    .get(reader.text("the index name")?)
                    .ok_or_else(|| refusal!("Unknown index name (or name is an alias itself)"))
            }
        };
        let index = Arc::clone(index?);
        let schema = index.schema();
        permit(&schema)?;
        match (change.kind, aliased) {
            (ChangeKind::Alter, _) => index.extend(altered(&schema, reader)?),
            (ChangeKind::SynUpdate, _) => {
                let group = reader.bytes("the group")?;
                // No document is scanned for synonyms.
                reader.accept("SKIPINITIALSCAN");
                let words = reader.0.iter().map(|word| lower_case(word)).collect();
                self.vocabulary.add_synonyms(&schema.name, group, words)?;
            }
            (ChangeKind::DropIndex, _) => self.remove(&index),
            (ChangeKind::AliasDel, _) => _ = self.aliases.remove(name),
            (ChangeKind::AliasAdd, Some(before)) => {
                return Err(conflict(Arc::ptr_eq(before, &index), "Alias already exists"));
            }
            _ => _ = self.aliases.insert(name.to_owned(), schema.name.clone()),
        }
        Ok(Some(index))
    }

    fn create(&mut self, schema: Schema, permit: &dyn Fn(&Schema) -> Result<()>) -> Result<Arc<SearchIndex>> {
        permit(&schema)?;
        match self.indexes.get(&schema.name) {
            Some(index) => Err(conflict(*index.schema() == schema, "Index already exists")),
            None => Ok(self.insert(&Arc::new(schema))),
        }
    }

    fn insert(&mut self, schema: &Arc<Schema>) -> Arc<SearchIndex> {
        let index = Arc::new(SearchIndex::new(Arc::clone(schema)));
        let mut prefixes = schema.prefixes.clone();
        prefixes.sort();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        prefixes
            .into_iter()
            .for_each(|prefix| self.by_prefix.entry(prefix).or_default().push(Arc::clone(&index)));
        self.indexes.insert(schema.name.clone(), Arc::clone(&index));
        index
    }

    fn remove(&mut self, index: &Arc<SearchIndex>) {
        let schema = index.schema();
        self.indexes.remove(&schema.name);
        self.vocabulary.remove_synonyms(&schema.name);
        self.aliases.retain(|_, name| *name != schema.name);
        for prefix in &schema.prefixes {
            let Some(indexes) = self.by_prefix.get_mut(prefix) else { continue };
            indexes.retain(|other| !Arc::ptr_eq(other, index));
            if indexes.is_empty() {
                self.by_prefix.remove(prefix);
            }
        }
    }

    /// Returns a catalog with the same definitions and aliases, whose indexes are empty.
    #[must_use]
    pub fn emptied(&self) -> Catalog {
        let mut catalog = Catalog {
            aliases: self.aliases.clone(),
            vocabulary: self.vocabulary.clone(),
            ..Catalog::default()
        };
        self.indexes.values().for_each(|index| drop(catalog.insert(&index.schema())));
        catalog
    }

    /// Returns the calls that create all indexes, aliases, synonyms and dictionaries.
    pub fn definitions(&self) -> Vec<OwnedCall> {
        let command = |kind| name_of(LOGGED, &kind).as_bytes().to_vec();
        let indexes = self
            .indexes
            .values()
            .map(|index| [&[command(ChangeKind::Create)], &index.schema().arguments()[..]].concat());
        let aliases = self.aliases.iter().map(|(alias, name)| {
            vec![command(ChangeKind::AliasAdd), alias.clone().into(), name.clone().into()]
        });
        let mut calls: Vec<OwnedCall> = indexes.chain(aliases).collect();
        for (index, synonyms) in &self.vocabulary.synonyms {
            for (group, words) in &synonyms.words_by_group {
                let head = [
                    command(ChangeKind::SynUpdate),
                    index.clone().into(),
                    group.clone(),
                    "SKIPINITIALSCAN".into(),
                ];
                calls.push(head.into_iter().chain(words.iter().cloned()).collect());
            }
        }
        for (name, words) in &self.vocabulary.dictionaries {
            calls.push(
                [command(ChangeKind::DictAdd), name.clone()]
                    .into_iter()
                    .chain(words.iter().cloned())
                    .collect(),
            );
        }
        calls
    }

    /// Returns a catalog of empty indexes with these definitions. Calls that fail, such as repeated ones, are left out.
    pub fn of_definitions(calls: &[OwnedCall]) -> Catalog {
        let mut catalog = Catalog::default();
        for call in calls {
            let words: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
            let _ = CatalogChange::from_call(&words).map(|change| catalog.apply(change, &|_| Ok(())));
        }
        catalog
    }

    /// Returns the calls that give this catalog the definitions of `wanted`. An index that only lacks fields is kept.
    pub fn changes_to(&self, wanted: &Catalog) -> Vec<OwnedCall> {
        let call = |kind, words: &[&[u8]]| {
            CatalogChange { kind, arguments: words }.to_call().into_iter().map(Vec::from).collect()
        };
        let mut calls: Vec<OwnedCall> = Vec::new();
        for (alias, _) in self.aliases.iter().filter(|(alias, name)| wanted.aliases.get(*alias) != Some(name))
        {
            calls.push(call(ChangeKind::AliasDel, &[alias.as_bytes()]));
        }
        for (name, index) in &self.indexes {
            // No command removes a synonym.
            let [own, others] = [self, wanted].map(|catalog| catalog.synonyms(name).unwrap_or_default());
            let other =
                wanted.indexes.get(name).filter(|_| own.is_within(&others)).map(|index| index.schema());
            match other.as_ref().and_then(|other| other.words_added_to(&index.schema())) {
                None => calls.push(call(ChangeKind::DropIndex, &[name.as_bytes()])),
                Some([]) => {}
                Some(fields) => {
                    let alter = call(ChangeKind::Alter, &[name.as_bytes(), b"SCHEMA", b"ADD"]);
                    calls.push([&alter[..], fields].concat());
                }
            }
        }
        for (name, words) in &self.vocabulary.dictionaries {
            let others = wanted.dictionary(name).unwrap_or_default();
            let surplus: Vec<&[u8]> = words.difference(&others).map(Vec::as_slice).collect();
            if !surplus.is_empty() {
                calls.push(call(ChangeKind::DictDel, &[&[&name[..]], &surplus[..]].concat()));
            }
        }
        let mut changed =
            Catalog::of_definitions(&[self.definitions(), calls.clone()].concat()).definitions();
        changed.sort();
        calls.extend(wanted.definitions().into_iter().filter(|call| changed.binary_search(call).is_err()));
        calls
    }

    /// Hands a piece of `SearchIndex::image` to its index.
    ///
    /// # Errors
    /// If the piece is damaged.
    pub fn restore(&self, piece: &[u8]) -> Result<()> {
        let (name, documents): ImagePiece = decode(piece)?;
        if let Some(index) = self.indexes.get(&name) {
            index.restore(documents);
        }
        Ok(())
    }
}

/// Returns a schema with the fields that the arguments of FT.ALTER add.
fn altered(schema: &Schema, mut reader: ArgumentReader<'_>) -> Result<Schema> {
    if reader.accept("SKIPINITIALSCAN") {
        return Err(unsupported("SKIPINITIALSCAN"));
    }
    if !reader.accept("SCHEMA") {
        return Err(refusal!("ALTER must be followed by SCHEMA"));
    }
    if !reader.accept("ADD") {
        return Err(refusal!("Unknown action passed to ALTER SCHEMA"));
    }
    let (mut schema, fields) = (schema.clone(), schema.read_fields(reader)?);
    let has_all = fields.iter().all(|(field, _)| schema.fields.contains(field));
    schema.add(fields).map_err(|error| conflict(has_all, &error.to_string()))?;
    // Files and full syncs carry the definition as one FT.CREATE, in which the new words follow the last field's options.
    let words: Vec<&[u8]> = schema.arguments().iter().map(Vec::as_slice).collect();
    if Schema::parse(&words).ok().as_ref() != Some(&schema) {
        return Err(refusal!("The name of the new field is an option of the last field"));
    }
    Ok(schema)
}

#[cfg(all(test, feature = "indexes"))]
mod tests {
    use super::*;

    fn catalog(lines: &[&str]) -> Catalog {
        let calls: Vec<OwnedCall> =
            lines.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect();
        Catalog::of_definitions(&calls)
    }

    #[test]
    fn the_changes_between_two_catalogs_turn_one_into_the_other() {
        let (short, long) = ("FT._CREATEIFNX i SCHEMA a TEXT", "FT._CREATEIFNX i SCHEMA a TEXT b TAG");
        let catalogs = [
            catalog(&[]),
            catalog(&[short, "FT._ALIASADDIFNX x i", "FT.DICTADD d a b"]),
            catalog(&[long, "FT.SYNUPDATE i g boy child", "FT.DICTADD d b c"]),
            catalog(&[long, "FT.SYNUPDATE i g boy", "FT._CREATEIFNX j SCHEMA a TAG", "FT._ALIASADDIFNX x j"]),
        ];
        assert_eq!(catalogs.each_ref().map(|catalog| catalog.definitions().len()), [0, 3, 3, 4]);
        for (from, to) in catalogs.iter().flat_map(|from| catalogs.iter().map(move |to| (from, to))) {
            let changed = Catalog::of_definitions(&[from.definitions(), from.changes_to(to)].concat());
            assert_eq!(changed.definitions(), to.definitions());
        }
    }
}
