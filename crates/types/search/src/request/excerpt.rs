//! The choice of the passages that SUMMARIZE shows of a text.

use crate::error::Result;
use crate::text::is_letter;
use crate::words::ArgumentReader;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

/// Greatest distance in words between two found words of one passage, as in Redis.
const GAP_MAX: usize = 8;
/// Bytes that count as one word of context, as in Redis.
const WORD_BYTES: usize = 6;

/// A word of a text that the query asks for: its place in bytes and in words, and the number of its group in the query.
pub(super) struct FoundWord {
    pub(super) bytes: Range<usize>,
    pub(super) position: usize,
    pub(super) group: usize,
}

/// The options of SUMMARIZE: the number of passages, the words of context in each, and the text that ends each.
#[derive(Debug)]
pub(super) struct ExcerptOptions {
    passages: usize,
    words: usize,
    pub(super) separator: Vec<u8>,
}

/// Counts the bytes that follow the first word, which may be cut off, and the punctuation behind it.
fn whole_words<'t>(bytes: impl Iterator<Item = &'t u8>) -> usize {
    bytes.skip_while(|byte| is_letter(**byte)).skip_while(|byte| !is_letter(**byte)).count()
}

impl ExcerptOptions {
    /// Parses FRAGS, LEN and SEPARATOR, as far as they come next.
    pub(super) fn read(reader: &mut ArgumentReader<'_>) -> Result<ExcerptOptions> {
        let mut options = ExcerptOptions { passages: 3, words: 20, separator: b"... ".to_vec() };
        loop {
            if reader.accept("FRAGS") {
                options.passages = reader.number::<u16>("FRAGS")?.into();
            } else if reader.accept("LEN") {
                options.words = reader.number::<u16>("LEN")?.into();
            } else if reader.accept("SEPARATOR") {
                options.separator = reader.bytes("SEPARATOR")?.to_vec();
            } else {
                return Ok(options);
            }
        }
    }

    /// Returns the passages with the most different words of the query, in the order of the text. Without any such word that is
    /// the beginning of the text.
    pub(super) fn passages(&self, text: &[u8], found: &[FoundWord]) -> Vec<Range<usize>> {
        if found.is_empty() {
            let head = text.get(..=(self.words * self.passages + 1) * WORD_BYTES);
            return std::iter::once(0..head.map_or(text.len(), |head| whole_words(head.iter().rev())))
                .collect();
        }
        let mut runs: Vec<&[FoundWord]> = found.chunk_by(|a, b| b.position - a.position <= GAP_MAX).collect();
        runs.sort_by_cached_key(|run| {
            Reverse(run.iter().map(|word| word.group).collect::<BTreeSet<_>>().len())
        });
        runs.truncate(self.passages);
        runs.sort_by_key(|run| run[0].position);
        let passage = |(at, run): (usize, &&[FoundWord])| {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            let between = last.position - first.position + 1 - run.len();
            let context = self.words.saturating_sub(between) / 2 * WORD_BYTES;
            let (start, end) = (first.bytes.start, last.bytes.end);
            let least = runs[..at].last().and_then(|run| run.last()).map_or(0, |word| word.bytes.end);
            let most = runs.get(at + 1).map_or(text.len(), |run| run[0].bytes.start + 1);
            let before = &text[least.max(start.saturating_sub(context))..start];
            let after = &text[end..most.min(end + context + 1)];
            // Redis keeps the byte behind the last word, unless the passage is full.
            let kept =
                whole_words(after.iter().rev()).max(usize::from(self.words > between && !after.is_empty()));
            start - whole_words(before.iter())..end + kept
        };
        runs.iter().enumerate().map(passage).collect()
    }

    /// Appends a part of a passage, with one blank for each run of white space.
    pub(super) fn copy_on_one_line(part: &[u8], to: &mut Vec<u8>) {
        for run in part.chunk_by(|a, b| a.is_ascii_whitespace() && b.is_ascii_whitespace()) {
            to.push(if run[0].is_ascii_whitespace() { b' ' } else { run[0] });
        }
    }
}
