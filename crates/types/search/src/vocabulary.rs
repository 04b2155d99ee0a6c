//! The words that clients add to a catalog: groups of synonyms for an index, and dictionaries for spelling checks.

use crate::error::{Result, refusal};
use redoubt_resp::Reply;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most bytes of all these words. In a cluster they are part of one Raft entry.
const BYTES_MAX: usize = 1 << 20;

/// Words in order.
pub type WordSet = BTreeSet<Vec<u8>>;

/// The groups of synonyms of one index. Queries are expanded with them, so they hold for all documents at once.
#[derive(Clone, Debug, Default)]
pub struct Synonyms {
    pub(crate) words_by_group: BTreeMap<Vec<u8>, WordSet>,
    groups_by_word: BTreeMap<Vec<u8>, WordSet>,
}

impl Synonyms {
    /// Returns the other words of the groups that a word is in.
    pub(crate) fn of<'s>(&'s self, word: &[u8]) -> BTreeSet<&'s Vec<u8>> {
        let groups = self.groups_by_word.get(word).into_iter().flatten();
        groups.flat_map(|group| &self.words_by_group[group]).filter(|other| *other != word).collect()
    }

    /// True if `other` has each word in its group too.
    pub(crate) fn is_within(&self, other: &Synonyms) -> bool {
        let has = |(group, words): (_, &WordSet)| {
            other.words_by_group.get(group).is_some_and(|more| words.is_subset(more))
        };
        self.words_by_group.iter().all(has)
    }

    /// Writes the reply of FT.SYNDUMP.
    pub fn reply(&self, reply: &mut Reply<'_>) {
        reply.map(self.groups_by_word.len());
        for (word, groups) in &self.groups_by_word {
            reply.bulk(word);
            reply.bulk_array(&Vec::from_iter(groups));
        }
    }
}

/// The synonyms by index, and the dictionaries by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Vocabulary {
    pub(crate) synonyms: BTreeMap<String, Arc<Synonyms>>,
    pub(crate) dictionaries: BTreeMap<Vec<u8>, Arc<WordSet>>,
    bytes: usize,
}

/// Returns the bytes that a word counts for in the list of this name. The name is counted with each word, which bounds the
/// number of lists too.
fn bytes_of(list: &[u8], word: &[u8]) -> usize {
    list.len() + word.len() + 1
}

impl Vocabulary {
    /// Accounts for new words of a list.
    fn take(&mut self, list: &[u8], words: &WordSet) -> Result<()> {
        let bytes = self.bytes + words.iter().map(|word| bytes_of(list, word)).sum::<usize>();
        if bytes > BYTES_MAX {
            return Err(refusal!("Synonyms and dictionaries are limited to {BYTES_MAX} bytes"));
        }
        self.bytes = bytes;
        Ok(())
    }

    pub(crate) fn add_synonyms(&mut self, index: &str, group: &[u8], mut words: WordSet) -> Result<()> {
        let known = self.synonyms.get(index).and_then(|synonyms| synonyms.words_by_group.get(group));
        words.retain(|word| known.is_none_or(|known| !known.contains(word)));
        self.take(group, &words)?;
        for word in words {
            let synonyms = Arc::make_mut(self.synonyms.entry(index.to_owned()).or_default());
            synonyms.groups_by_word.entry(word.clone()).or_default().insert(group.to_vec());
            synonyms.words_by_group.entry(group.to_vec()).or_default().insert(word);
        }
        Ok(())
    }

    pub(crate) fn remove_synonyms(&mut self, index: &str) {
        for (group, words) in &self.synonyms.remove(index).unwrap_or_default().words_by_group {
            self.bytes -= words.iter().map(|word| bytes_of(group, word)).sum::<usize>();
        }
    }

    pub(crate) fn add_words(&mut self, name: &[u8], words: &[&[u8]]) -> Result<()> {
        let known = self.dictionaries.get(name);
        let is_new = |word: &&&[u8]| !word.is_empty() && known.is_none_or(|known| !known.contains(**word));
        let words: WordSet = words.iter().filter(is_new).map(|word| word.to_vec()).collect();
        self.take(name, &words)?;
        if !words.is_empty() {
            Arc::make_mut(self.dictionaries.entry(name.to_vec()).or_default()).extend(words);
        }
        Ok(())
    }

    /// Removes words from a dictionary, and the dictionary with its last word.
    pub(crate) fn remove_words(&mut self, name: &[u8], words: &[&[u8]]) {
        let Some(known) = self.dictionaries.get_mut(name).map(Arc::make_mut) else { return };
        self.bytes -=
            words.iter().filter(|word| known.remove(**word)).map(|word| bytes_of(name, word)).sum::<usize>();
        if known.is_empty() {
            self.dictionaries.remove(name);
        }
    }
}
