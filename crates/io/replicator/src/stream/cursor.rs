//! Reads the commands of the log out of the backlog, for slot moves and rewinds.

use super::backlog::Backlog;
use crate::Replication;
use redoubt_commands::Args;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::{Audience, Command, table};
use redoubt_replication::BacklogCursor;
use redoubt_resp::{ParseStatus, RequestLimits, RequestParser};
use std::sync::Arc;

/// Bytes of the log that are parsed at once.
const PIECE_BYTES: u64 = 256 * 1024;

/// One command of the log.
pub struct LoggedCommand<'a> {
    /// Its row in the table.
    pub command: &'static Command,
    /// Its words.
    pub args: &'a Args<'a>,
    /// Its encoding.
    pub bytes: &'a [u8],
    /// Its database; `None` before the cursor has met a SELECT.
    pub db: Option<usize>,
}

impl LoggedCommand<'_> {
    /// True if the command changes the keyspace. PFCOUNT is no write, and is logged when it caches its estimate in the value.
    pub fn changes_data(&self) -> bool {
        matches!(self.command.spec.run, Run::Data(_))
            && self.command.spec.flags.any(Flags::WRITE.with(internal::MAY_REPLICATE))
    }
}

/// A read position in the replication backlog. The backlog keeps the bytes that it has not read yet.
pub struct LogCursor {
    backlog: Arc<Backlog>,
    cursor: BacklogCursor,
    offset: u64,
    input: Vec<u8>,
    parser: RequestParser,
    db: Option<usize>,
}

impl Replication {
    /// A cursor at the end of the log; none while there is no backlog, which a primary of a deployment always has.
    pub fn log_cursor(&self) -> Option<LogCursor> {
        self.log_cursor_at(self.backlog.range()?.1)
    }

    pub(crate) fn log_cursor_at(&self, offset: u64) -> Option<LogCursor> {
        let cursor = self.backlog.cursor(offset)?;
        Some(LogCursor {
            backlog: Arc::clone(&self.backlog),
            cursor,
            offset,
            input: Vec::new(),
            parser: RequestParser::new(),
            db: None,
        })
    }
}

impl LogCursor {
    /// Reads up to `most` of the bytes that follow by now, and calls `visit` with each command that they complete.
    ///
    /// # Errors
    /// When the log has begun anew or has something else than commands, or the error of `visit`.
    pub fn read(
        &mut self,
        most: u64,
        mut visit: impl FnMut(LoggedCommand<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let end = self.offset + most.min(self.lag());
        while self.offset < end {
            let read = self.backlog.read(
                self.cursor,
                &mut self.input,
                (end - self.offset).min(PIECE_BYTES) as usize,
            );
            self.offset += read.ok().filter(|count| *count > 0).ok_or("the log has begun anew")? as u64;
            self.parse(&mut visit)?;
        }
        Ok(())
    }

    fn parse(
        &mut self,
        visit: &mut impl FnMut(LoggedCommand<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        // A word may be as long as one of a client.
        let (limits, mut spans) =
            (RequestLimits { bulk_len_max: usize::MAX >> 1, ..RequestLimits::default() }, Vec::new());
        loop {
            let from = self.parser.consumed();
            spans.clear();
            let status = self.parser.parse(&mut self.input, &mut spans, &limits);
            let ParseStatus::Complete { end } =
                status.map_err(|error| format!("the log is broken: {error}"))?
            else {
                break;
            };
            let words: Vec<&[u8]> = spans.iter().map(|span| span.of(&self.input)).collect();
            if words.is_empty() {
                continue;
            }
            let args = Args::new(&words);
            let command = table()
                .seen_by(Audience::Stream)
                .find(&args)
                .map_err(|_| "the log has an unknown command")?;
            if matches!(command.spec.run, Run::Engine(EngineOp::Select)) {
                self.db = args.int(1).ok().and_then(|db| usize::try_from(db).ok());
            }
            visit(LoggedCommand { command, args: &args, bytes: &self.input[from..end], db: self.db })?;
        }
        let consumed = self.parser.consumed();
        self.input.drain(..consumed);
        self.parser.rebase(consumed);
        Ok(())
    }

    /// Returns the bytes of memory that the cursor has for an incomplete command.
    pub(crate) fn memory(&self) -> usize {
        self.input.capacity()
    }

    /// Bytes that follow by now.
    pub fn lag(&self) -> u64 {
        self.backlog.lag(self.cursor)
    }

    /// Returns the offset after the last whole command that was read, and the database that is selected there.
    pub(crate) fn place(&self) -> (u64, Option<usize>) {
        (self.offset - self.input.len() as u64, self.db)
    }
}

impl Drop for LogCursor {
    fn drop(&mut self) {
        self.backlog.release(self.cursor);
    }
}
