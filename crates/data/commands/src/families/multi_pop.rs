//! Arguments of LMPOP, ZMPOP and their blocking forms.

use crate::args::Cursor;
use crate::error::CommandError;
use crate::families::members::positive_count;

/// Parsed arguments of LMPOP or ZMPOP: the keys, the end to pop from, and the count.
pub(crate) struct MultiPop<'a, E> {
    pub(crate) keys: &'a [&'a [u8]],
    pub(crate) end: E,
    pub(crate) count: usize,
}

impl<'a, E> MultiPop<'a, E> {
    /// Reads `numkeys key [key ...] <end> [COUNT count]`; `end` reads the word that says from which end.
    pub(crate) fn parse(
        mut words: Cursor<'a>,
        end: impl FnOnce(&'a [u8]) -> Result<E, CommandError>,
    ) -> Result<MultiPop<'a, E>, CommandError> {
        let at_least_one = |word, error| positive_count(word).ok().filter(|count| *count > 0).ok_or(error);
        let keys = at_least_one(words.word()?, CommandError::NO_KEYS)?;
        let keys = words.take(keys)?;
        let end = end(words.word()?)?;
        let mut count = None;
        while !words.is_done() {
            if count.is_some() || words.remaining() < 2 || !words.token("count") {
                return Err(CommandError::Syntax);
            }
            count = Some(at_least_one(words.word()?, CommandError::NO_COUNT)?);
        }
        Ok(MultiPop { keys, end, count: count.unwrap_or(1) })
    }
}
