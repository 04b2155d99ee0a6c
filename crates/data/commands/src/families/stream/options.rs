//! Options that several stream commands share: trimming, references, lists of ids.

use super::id;
use crate::args::Cursor;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_store::types::stream::{References, Trim, TrimTo};

/// Most entries an approximate trim removes where LIMIT does not say, whatever the size of blocks.
const LIMIT_MAX: u64 = 1_000_000;
/// The same when blocks have no limit of entries.
const LIMIT_OF_UNBOUNDED: u64 = 10_000;

/// Trimming options of XADD and XTRIM as they are read.
#[derive(Default)]
pub(super) struct TrimOptions {
    to: Option<TrimTo>,
    approximate: bool,
    limit: Option<u64>,
    references: Option<References>,
}

impl TrimOptions {
    /// Parses the next option if it is a trimming option, and returns true if it was.
    pub(super) fn take(&mut self, words: &mut Cursor<'_>) -> Result<bool, CommandError> {
        if words.remaining() < 2 {
            return self.take_references(words);
        }
        if words.token("maxlen") {
            self.approximate = operator(words);
            let max = u64::try_from(words.int()?)
                .map_err(|_| CommandError::text("ERR The MAXLEN argument must be >= 0."))?;
            self.set(TrimTo::MaxLen(max))?;
        } else if words.token("minid") {
            self.approximate = operator(words);
            let id = id::parse(words.word()?, 0)?;
            self.set(TrimTo::MinId(id))?;
        } else if words.token("limit") {
            let limit = u64::try_from(words.int()?)
                .map_err(|_| CommandError::text("ERR The LIMIT argument must be >= 0."))?;
            self.limit = Some(limit);
        } else {
            return self.take_references(words);
        }
        Ok(true)
    }

    fn take_references(&mut self, words: &mut Cursor<'_>) -> Result<bool, CommandError> {
        if self.references.is_some() {
            return Ok(false);
        }
        self.references = take_references(words);
        Ok(self.references.is_some())
    }

    fn set(&mut self, to: TrimTo) -> Result<(), CommandError> {
        if self.to.replace(to).is_some() {
            return Err(CommandError::text(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        Ok(())
    }

    /// Validates the parsed options and returns the trim to perform, if any.
    pub(super) fn finish(self, ctx: &Context<'_>) -> Result<Option<Trim>, CommandError> {
        let Some(to) = self.to else {
            return match self.limit {
                None | Some(0) => Ok(None),
                Some(_) => Err(CommandError::text(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                )),
            };
        };
        // Redis and Valkey log an approximate trim as an exact one, and leave its LIMIT in the call. Their replicas ignore it.
        if self.limit.is_some() && !self.approximate && !ctx.applies() {
            return Err(CommandError::text(
                "ERR syntax error, LIMIT cannot be used without the special ~ option",
            ));
        }
        let of_blocks = match ctx.settings.encoding.stream_node_entries as u64 {
            0 => LIMIT_OF_UNBOUNDED,
            entries => entries.saturating_mul(100).min(LIMIT_MAX),
        };
        let limit = if self.approximate { self.limit.unwrap_or(of_blocks) } else { 0 };
        let references = self.references.unwrap_or_default();
        Ok(Some(Trim { to, approximate: self.approximate, limit, references }))
    }
}

/// Consumes `=` or `~` if a threshold follows it. Returns true for `~`, approximate trimming.
fn operator(words: &mut Cursor<'_>) -> bool {
    if words.remaining() < 2 {
        return false;
    }
    words.token("~") || {
        words.token("=");
        false
    }
}

/// Consumes and returns KEEPREF, DELREF or ACKED, if one comes next.
fn take_references(words: &mut Cursor<'_>) -> Option<References> {
    if words.token("keepref") {
        Some(References::Keep)
    } else if words.token("delref") {
        Some(References::Delete)
    } else if words.token("acked") {
        Some(References::Acked)
    } else {
        None
    }
}

/// Reads `[KEEPREF | DELREF | ACKED] IDS numids id [id ...]`, in any order. Of several lists the last counts, as in Redis.
/// The ids stay words, because Redis parses them only if the stream exists.
pub(super) fn references_and_ids<'a>(
    mut words: Cursor<'a>,
) -> Result<(References, &'a [&'a [u8]]), CommandError> {
    let (mut references, mut ids) = (None, None);
    while !words.is_done() {
        if let Some(found) = take_references(&mut words) {
            if references.replace(found).is_some() {
                return Err(CommandError::Syntax);
            }
        } else if words.token("ids") {
            let count =
                words.int().ok().and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
            let count = count.ok_or(CommandError::NO_IDS)?;
            ids = Some(words.take(count).map_err(|_| CommandError::OTHER_IDS)?);
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(CommandError::Syntax)?))
}
