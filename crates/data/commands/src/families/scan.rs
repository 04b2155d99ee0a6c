//! Code shared by SCAN, HSCAN, SSCAN and ZSCAN: cursor, options and reply format.
//! <https://redis.io/docs/latest/commands/scan/>

use crate::args::Cursor;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::{Txn, glob};

/// Steps of a scan for each element that COUNT asks for, at most: sparse tables do not hold a call up.
const STEPS_PER_ELEMENT: usize = 10;

/// Reads a scan cursor: an unsigned 64-bit integer; blanks before it and a sign are let through as in Redis.
pub(crate) fn cursor(word: &[u8]) -> Result<u64, CommandError> {
    let text = std::str::from_utf8(word.trim_ascii_start()).map_err(|_| CommandError::BAD_CURSOR)?;
    match text.strip_prefix('-') {
        Some(digits) if !digits.starts_with('+') => digits.parse().map(u64::wrapping_neg),
        _ => text.parse(),
    }
    .map_err(|_| CommandError::BAD_CURSOR)
}

/// Bits of a cursor that identify the server. Few enough for clients that keep cursors in doubles.
const SERVER_BITS: u32 = 14;
/// Bits of a cursor that count how often its scan began again.
const RESTART_BITS: u32 = 3;
/// A scan begins again this often at most, so that it ends even if each call goes to another server.
const RESTARTS_MAX: u64 = (1 << RESTART_BITS) - 1;
/// Low bits of a SCAN cursor that hold the hash slot, which means the same on all servers.
const SLOT_BITS: u32 = 14;

/// The low bits of a cursor: the server that issued it, and the number of restarts. Each server orders its tables in its own
/// way, so a scan begins again when it comes to another one, after a failover or a slot migration.
#[derive(Clone, Copy)]
pub(crate) struct CursorTag(u64);

impl CursorTag {
    /// Returns the tag for the next cursor, and the position at which the scan of a table continues.
    pub(crate) fn resume(ctx: &Context<'_>, cursor: u64) -> (CursorTag, u64) {
        // Keys are hashed with a random seed of the server.
        CursorTag::resume_on(ctx.key(b"cursor").hash % (1 << SERVER_BITS), cursor)
    }

    fn resume_on(server: u64, cursor: u64) -> (CursorTag, u64) {
        let restarts = cursor >> SERVER_BITS & RESTARTS_MAX;
        if cursor == 0 || cursor % (1 << SERVER_BITS) == server || restarts == RESTARTS_MAX {
            (CursorTag(restarts << SERVER_BITS | server), cursor >> (SERVER_BITS + RESTART_BITS))
        } else {
            (CursorTag((restarts + 1) << SERVER_BITS | server), 0)
        }
    }

    /// Returns the cursor for a position; 0 at the end.
    pub(crate) fn cursor(self, position: u64) -> u64 {
        if position == 0 { 0 } else { position << (SERVER_BITS + RESTART_BITS) | self.0 }
    }
}

/// Runs one step of a scan over keys and returns the next cursor. With another server's cursor, the current slot begins again.
pub(crate) fn over_keys<'t>(
    ctx: &mut Context<'t>,
    cursor: u64,
    step: impl FnOnce(&mut Txn<'t>, u64) -> u64,
) -> u64 {
    let slot = |cursor: u64| cursor % (1 << SLOT_BITS);
    let (tag, position) = CursorTag::resume(ctx, cursor >> SLOT_BITS);
    let next = step(&mut ctx.txn, position << SLOT_BITS | slot(cursor));
    if next == 0 && slot(cursor) == 0 && ctx.txn.scans_one_range && ctx.txn.keyspace().hidden().has(0) {
        // The first slot has just left, and 0 would end the scan.
        return 1 << SLOT_BITS;
    }
    tag.cursor(next >> SLOT_BITS) << SLOT_BITS | slot(next)
}

/// Returns the slot in the cursor of a scan over keys.
pub(crate) fn slot_of_cursor(word: &[u8]) -> Option<u16> {
    cursor(word).ok().map(|cursor| (cursor % (1 << SLOT_BITS)) as u16)
}

/// Answers the next cursor and the keys that were found.
pub(crate) fn reply(reply: &mut Reply<'_>, next: u64, found: &[Box<[u8]>]) {
    reply.array(2);
    reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    reply.bulk_array(found);
}

/// The option that a scan command accepts in addition to MATCH and COUNT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExtraScanOption {
    Nothing,
    /// HSCAN: NOVALUES.
    NoValues,
    /// ZSCAN: NOSCORES.
    NoScores,
    /// SCAN: TYPE.
    Type,
}

/// Parsed options of SCAN, HSCAN, SSCAN or ZSCAN: MATCH, COUNT, TYPE, and NOVALUES or NOSCORES.
pub(crate) struct ScanOptions<'a> {
    /// MATCH, unless it lets everything through.
    pub(crate) pattern: Option<&'a [u8]>,
    /// COUNT.
    pub(crate) count: usize,
    /// NOVALUES or NOSCORES.
    pub(crate) novalues: bool,
    /// TYPE.
    pub(crate) kind: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    /// Reads the options that follow the cursor.
    pub(crate) fn parse(
        mut words: Cursor<'a>,
        beside: ExtraScanOption,
    ) -> Result<ScanOptions<'a>, CommandError> {
        let mut options = ScanOptions { pattern: None, count: 10, novalues: false, kind: None };
        while !words.is_done() {
            if words.token("count") {
                let count = words.int()?;
                let count = usize::try_from(count).ok().filter(|count| *count > 0);
                options.count = count.ok_or(CommandError::Syntax)?;
            } else if words.token("match") {
                options.pattern = Some(words.word()?).filter(|pattern| *pattern != b"*");
            } else if beside == ExtraScanOption::NoValues && words.token("novalues")
                || beside == ExtraScanOption::NoScores && words.token("noscores")
            {
                options.novalues = true;
            } else if beside == ExtraScanOption::Type && words.token("type") {
                options.kind = Some(words.word()?);
            } else {
                return Err(CommandError::Syntax);
            }
        }
        Ok(options)
    }

    /// True if an element passes MATCH.
    pub(crate) fn admits(&self, element: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, element))
    }

    /// Runs `step` (cursor in, writer; cursor and number of elements visited out) until enough elements were visited
    /// or the scan is complete, and answers the cursor and whatever the steps wrote. Steps return the number of
    /// elements they wrote as the third item.
    pub(crate) fn run(
        &self,
        (tag, cursor): (CursorTag, u64),
        reply: &mut Reply<'_>,
        mut step: impl FnMut(u64, &mut Reply<'_>) -> ScanStep,
    ) {
        let mut frames = Vec::new();
        let mut writer = Reply::new(&mut frames, reply.is_resp3());
        let (mut cursor, mut visited, mut written) = (cursor, 0, 0);
        for _ in 0..self.count.saturating_mul(STEPS_PER_ELEMENT) {
            let done = step(cursor, &mut writer);
            cursor = done.cursor;
            visited += done.visited;
            written += done.written;
            if cursor == 0 || visited >= self.count {
                break;
            }
        }
        reply.array(2);
        reply.bulk(itoa::Buffer::new().format(tag.cursor(cursor)).as_bytes());
        reply.array(written);
        reply.raw(&frames);
    }
}

/// The result of one scan step: the next cursor and element counts.
#[derive(Clone, Copy, Default)]
pub(crate) struct ScanStep {
    /// The next cursor; 0 at the end.
    pub(crate) cursor: u64,
    /// Elements looked at.
    pub(crate) visited: usize,
    /// Replies written.
    pub(crate) written: usize,
}

/// Answers a scan of a missing key.
pub(crate) fn empty(reply: &mut Reply<'_>) {
    reply.array(2);
    reply.bulk(b"0");
    reply.array(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_begins_again_on_another_server_but_not_for_ever() {
        let (mut cursor, mut positions) = (0, Vec::new());
        for server in [1, 1, 2, 2, 1, 2, 1, 2, 1, 2, 1, 2] {
            let (tag, position) = CursorTag::resume_on(server, cursor);
            positions.push(position);
            cursor = tag.cursor(position + 1);
        }
        assert_eq!(positions, [0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 1, 2]);
    }

    #[test]
    fn cursors_are_unsigned_and_64_bits_wide() {
        assert_eq!(cursor(b"18446744073709551615"), Ok(u64::MAX));
        assert_eq!(cursor(b" 7"), Ok(7));
        assert_eq!(cursor(b"-1"), Ok(u64::MAX));
        for word in ["", "x", "1 ", "18446744073709551616", "-+1", "--1"] {
            assert!(cursor(word.as_bytes()).is_err(), "{word}");
        }
    }
}
