//! Words of texts, their stems, and the keys under which an index keeps words and tags.

use rust_stemmers::{Algorithm, Stemmer};

/// Languages that have a stemmer.
pub(crate) const LANGUAGES: &[(&str, Algorithm)] = &[
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("english", Algorithm::English),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
];

/// The default stop words of Redis, sorted.
pub(crate) const STOP_WORDS: &[&str] = &[
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];

/// Bytes of the shortest word of a document that is stemmed.
pub(crate) const STEMMED_FROM: usize = 4;

/// Kind of a term. All kinds share one dictionary, in which the key of a term begins with two bytes for its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TermKind {
    /// A word of any TEXT field.
    Word,
    /// The stem of such a word, if it differs from the word.
    Stem,
    /// A tag of the field with this number.
    Tag(usize),
    /// The mark of documents that lack the field with this number.
    Missing(usize),
}

impl TermKind {
    /// Returns the dictionary key of a term.
    pub(crate) fn key(self, text: &[u8]) -> Vec<u8> {
        let code = match self {
            TermKind::Word => 0,
            TermKind::Stem => 1,
            TermKind::Tag(field) => 2 + 2 * field as u16,
            TermKind::Missing(field) => 3 + 2 * field as u16,
        };
        [&code.to_be_bytes(), text].concat()
    }

    /// Returns the text of a dictionary key.
    pub(crate) fn text_of(key: &[u8]) -> &[u8] {
        &key[2..]
    }

    /// True for the key of a stem.
    pub(crate) fn is_stem(key: &[u8]) -> bool {
        key.starts_with(&[0, 1])
    }

    /// True for the key of a word or a stem.
    pub(crate) fn is_text(key: &[u8]) -> bool {
        matches!(key, [0, 0 | 1, ..])
    }
}

/// Folds the case of each letter by itself, so that a part of a word folds as it does in the whole word. Letters with the same
/// capital become the same letter, such as the two forms of sigma. Bytes that are not UTF-8 stay as they are.
pub(crate) fn lower_case(text: &[u8]) -> Vec<u8> {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    // The dotless i is a letter of its own, although its capital is I.
    let capital = |letter: char| match letter.to_uppercase() {
        mut capitals if capitals.len() == 1 && letter != 'ı' => capitals.next().unwrap_or(letter),
        _ => letter,
    };
    let mut folded = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for letter in chunk.valid().chars().map(capital).flat_map(char::to_lowercase) {
            folded.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        folded.extend_from_slice(chunk.invalid());
    }
    folded
}

/// Removes each backslash that stands before punctuation or white space, as Redis does in the value of a parameter.
pub(crate) fn unescape_punctuation(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    loop {
        let (byte, rest) = match text {
            [b'\\', byte, rest @ ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => {
                (byte, rest)
            }
            [byte, rest @ ..] => (byte, rest),
            [] => return plain,
        };
        plain.push(*byte);
        text = rest;
    }
}

pub(crate) fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Reads bytes while they `belong`; a backslash makes the next byte belong. Returns them without the backslashes, and how many were read.
pub(crate) fn unescape(text: &[u8], belongs: impl Fn(u8) -> bool) -> (Vec<u8>, usize) {
    let (mut word, mut rest) = (Vec::new(), text);
    loop {
        let (byte, after) = match rest {
            [b'\\', byte, after @ ..] => (byte, after),
            [byte, after @ ..] if belongs(*byte) => (byte, after),
            _ => return (word, text.len() - rest.len()),
        };
        word.push(*byte);
        rest = after;
    }
}

/// Reads the word at the beginning of a text, as `unescape` does.
pub(crate) fn first_word(text: &[u8]) -> (Vec<u8>, usize) {
    unescape(text, is_letter)
}

/// Splits a text at punctuation and white space into words in lower case.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    std::iter::from_fn(move || {
        while !text.is_empty() {
            let (word, len) = first_word(text);
            text = &text[len.max(1)..];
            if len > 0 {
                return Some(lower_case(&word));
            }
        }
        None
    })
}

/// Returns the stem of a word, if it differs from the word.
pub(crate) fn stem(language: Algorithm, word: &[u8]) -> Option<Vec<u8>> {
    /// No language has longer words, and stemmers copy the word for each letter that they change.
    const BYTES_MAX: usize = 256;
    let word = str::from_utf8(word).ok().filter(|word| word.len() <= BYTES_MAX)?;
    let stem = Stemmer::create(language).stem(word);
    (stem != word).then(|| stem.into_owned().into_bytes())
}
