//! The value of FT.SUGADD: texts with scores, which are found by a prefix in any case.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod data_type;

use std::collections::BTreeMap;

/// Most bytes of a text or a prefix.
pub const TEXT_BYTES_MAX: usize = 512;
/// Estimated bytes of an entry without its texts.
const ENTRY_BYTES: usize = 112;

/// A text in lower case, and as it was added.
type EntryKey = (String, String);

/// The score and the payload of a text.
#[derive(Clone, Debug, Default)]
struct Suggestion {
    /// Never NaN.
    score: f32,
    payload: Box<[u8]>,
}

/// A text that completes a prefix.
#[derive(Debug)]
pub struct Completion<'s> {
    /// The text as it was added.
    pub text: &'s str,
    /// Its score, lowered by its distance from the prefix.
    pub score: f32,
    /// Empty if it has none.
    pub payload: &'s [u8],
}

/// A list of suggestions.
#[derive(Clone, Debug, Default)]
pub struct Suggestions {
    entries: BTreeMap<EntryKey, Suggestion>,
    bytes: usize,
}

/// Puts each letter in lower case, whatever its place in the word.
fn fold(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

fn key_of(text: &str) -> EntryKey {
    (fold(text), text.to_owned())
}

fn bytes_of(key: &EntryKey, entry: &Suggestion) -> usize {
    ENTRY_BYTES + key.0.len() + key.1.len() + entry.payload.len()
}

/// Returns the number of edits after which `text` begins with `prefix`, if that is 0 or 1.
fn edits_to_prefix(prefix: &str, text: &str) -> Option<u8> {
    fn tail(text: &str) -> &str {
        &text[text.chars().next().map_or(0, char::len_utf8)..]
    }
    let common =
        prefix.chars().zip(text.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a.len_utf8()).sum();
    let (prefix, text) = (prefix.split_at(common).1, text.split_at(common).1);
    let edited = [(tail(prefix), tail(text)), (tail(prefix), text), (prefix, tail(text))];
    edited.iter().any(|(prefix, text)| text.starts_with(prefix)).then_some(u8::from(!prefix.is_empty()))
}

impl Suggestions {
    /// Returns the number of texts.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the score of a text.
    pub fn score(&self, text: &str) -> Option<f32> {
        self.entries.get(&key_of(text)).map(|entry| entry.score)
    }

    /// Adds a text or changes its score, which must not be NaN. Without a payload it keeps the one that it has.
    pub fn set(&mut self, text: &str, score: f32, payload: &[u8]) {
        let key = key_of(text);
        let earlier = self.take(&key).unwrap_or_default().payload;
        let entry = Suggestion { score, payload: if payload.is_empty() { earlier } else { payload.into() } };
        self.bytes += bytes_of(&key, &entry);
        self.entries.insert(key, entry);
    }

    /// Removes a text. Returns false if it is missing.
    pub fn remove(&mut self, text: &str) -> bool {
        self.take(&key_of(text)).is_some()
    }

    fn take(&mut self, key: &EntryKey) -> Option<Suggestion> {
        self.entries.remove(key).inspect(|entry| self.bytes -= bytes_of(key, entry))
    }

    /// Returns the best `count` texts that begin with a prefix, or with `is_fuzzy` do so after one edit. The scores are those
    /// of Redis.
    ///
    /// # Errors
    /// The error of `step`, which is called for each text that is looked at.
    pub fn complete<E>(
        &self,
        prefix: &str,
        is_fuzzy: bool,
        count: usize,
        mut step: impl FnMut() -> Result<(), E>,
    ) -> Result<Vec<Completion<'_>>, E> {
        let (folded, mut found) = (fold(prefix), Vec::new());
        let keep_best = |found: &mut Vec<Completion<'_>>| {
            found.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.text.cmp(b.text)));
            found.truncate(count);
        };
        let first = (if is_fuzzy { String::new() } else { folded.clone() }, String::new());
        let entries =
            self.entries.range(first..).take_while(|((own, _), _)| is_fuzzy || own.starts_with(&folded));
        for ((own, text), entry) in entries {
            step()?;
            let Some(edits) = edits_to_prefix(&folded, own) else { continue };
            let score = if *text == folded { i32::MAX as f32 } else { entry.score };
            let score = (f64::from(score) * (-2.0 * f64::from(edits)).exp()) as f32;
            let longer = text.chars().count().abs_diff(prefix.len());
            let score = (f64::from(score) / (1.0 + longer as f64).sqrt()) as f32;
            found.push(Completion { text, score, payload: &entry.payload });
            if found.len() / 2 > count.max(32) {
                keep_best(&mut found);
            }
        }
        keep_best(&mut found);
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fuzzy_prefix_is_one_edit_from_the_beginning_of_a_text() {
        let edits = ["", "hel", "hal", "hl", "heel", "héll", "hellos", "xal", "hellosx"];
        let expected = [Some(0), Some(0), Some(1), Some(1), Some(1), Some(1), Some(1), None, None];
        assert_eq!(edits.map(|prefix| edits_to_prefix(prefix, "hello")), expected);
    }

    #[test]
    fn the_best_of_many_texts_are_found() {
        let mut list = Suggestions::default();
        (100..1000u16).for_each(|number| list.set(&format!("A{number}"), f32::from(number % 500), b""));
        let found = list.complete("a", false, 3, || Ok::<(), ()>(())).unwrap();
        assert_eq!(found.iter().map(|found| found.text).collect::<Vec<_>>(), ["A499", "A999", "A498"]);
        (100..1000).for_each(|number| assert!(list.remove(&format!("A{number}"))));
        assert_eq!(list.bytes, 0);
    }
}
