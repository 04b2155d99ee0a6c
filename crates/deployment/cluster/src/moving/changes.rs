//! Changes of migrating slots: the replication log, filtered to those slots.

use super::coverage::{AffectedKey, CopyCoverage};
use crate::ClusterContext;
use crate::slot_stream::SlotStream;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{DatabaseUse, Flags, KeyFlags, Run, internal};
use redoubt_commands::table::{Audience, Command, table};
use redoubt_commands::{Args, CommandError};
use redoubt_replicator::LogCursor;
use redoubt_resp::{ParseStatus, RequestLimits, RequestParser, WordSpan};

/// Bytes of the log that are parsed at once.
const PIECE: usize = 256 * 1024;

/// Reads the changes of migrating slots from the replication log.
pub(super) struct SlotChanges<'m> {
    context: &'m ClusterContext,
    cursor: LogCursor,
    input: Vec<u8>,
    parser: RequestParser,
    spans: Vec<WordSpan>,
    limits: RequestLimits,
    /// The database of the next command.
    db: usize,
    /// Databases were emptied or exchanged as a whole.
    is_emptied: bool,
}

impl<'m> SlotChanges<'m> {
    /// Creates a reader of the changes that are logged from now on.
    ///
    /// # Errors
    /// If this node leads no shard.
    pub(super) fn new(context: &'m ClusterContext) -> Result<SlotChanges<'m>, String> {
        let cursor =
            context.replicated.replication.log_cursor().ok_or("this node is not the primary any more")?;
        // Before that nothing was copied, and no database matters.
        context.core.log.reselect();
        let (input, parser, spans) = (Vec::new(), RequestParser::new(), Vec::new());
        // A word may be as long as one of a client.
        let limits = RequestLimits { bulk_len_max: usize::MAX >> 1, ..RequestLimits::default() };
        Ok(SlotChanges { context, cursor, input, parser, spans, limits, db: 0, is_emptied: false })
    }

    /// Returns the number of bytes of the replication log that this reader has not read yet.
    pub(super) fn lag(&self) -> u64 {
        self.cursor.lag()
    }

    /// True if databases were flushed or swapped, which invalidates the copy so far.
    pub(super) fn is_emptied(&self) -> bool {
        self.is_emptied
    }

    /// Reads the next bytes, no more than these, and adds what the other side is to repeat to what the link sends next.
    ///
    /// # Errors
    /// When the log has begun anew, or has something else than commands.
    pub(super) fn read(
        &mut self,
        most: u64,
        coverage: &mut CopyCoverage,
        link: &mut SlotStream,
    ) -> Result<(), String> {
        let mut left = usize::try_from(most.min(self.lag())).unwrap_or(usize::MAX);
        while left > 0 {
            let read =
                self.cursor.read(&mut self.input, left.min(PIECE)).map_err(|error| error.to_string())?;
            left = left.saturating_sub(read);
            self.pass_on(coverage, link)?;
        }
        Ok(())
    }

    fn pass_on(&mut self, coverage: &mut CopyCoverage, link: &mut SlotStream) -> Result<(), String> {
        loop {
            let from = self.parser.consumed();
            self.spans.clear();
            match self.parser.parse(&mut self.input, &mut self.spans, &self.limits) {
                Ok(ParseStatus::Complete { end }) => {
                    self.add_if_copied(from..end, coverage, link).map_err(|error| error.to_string())?
                }
                Ok(ParseStatus::Incomplete) => break,
                Err(error) => return Err(format!("the log is broken: {error}")),
            }
        }
        let consumed = self.parser.consumed();
        self.input.drain(..consumed);
        self.parser.rebase(consumed);
        Ok(())
    }

    /// Adds the command at these bytes of the input, unless it is about other keys.
    fn add_if_copied(
        &mut self,
        bytes: std::ops::Range<usize>,
        coverage: &mut CopyCoverage,
        link: &mut SlotStream,
    ) -> Result<(), CommandError> {
        let words: Vec<&[u8]> = self.spans.iter().map(|span| span.of(&self.input)).collect();
        if words.is_empty() {
            return Ok(());
        }
        let args = Args::new(&words);
        let command = table().seen_by(Audience::Stream).find(&args)?;
        let flags = command.spec.flags;
        // PFCOUNT is no write, and is logged when it caches its estimate in the value.
        let writes =
            matches!(command.spec.run, Run::Data(_)) && flags.any(Flags::WRITE.with(internal::MAY_REPLICATE));
        if matches!(command.spec.run, Run::Engine(EngineOp::Select)) {
            self.db = usize::try_from(args.int(1)?).unwrap_or_default();
        } else if writes {
            let keys = touched(self.context, self.db, command, &args)?;
            match (flags.has(internal::ALL_PARTITIONS), keys.is_empty()) {
                (true, true) => self.is_emptied = true,
                // SORT reads keys that it does not name, which the target may lack.
                (true, false) => coverage.copy_again(&keys),
                // LINKEDKEYS: unless the target has all of them, it cannot repeat the command that follows.
                (false, false) if flags.has(internal::ONLY_STREAM) => _ = coverage.repeats(&keys),
                (false, false) if coverage.repeats(&keys) => link.add_frames(self.db, &self.input[bytes]),
                (false, _) => {}
            }
        }
        Ok(())
    }
}

/// Returns the keys that a command reads or writes, in every database that it may affect.
fn touched<'a>(
    context: &ClusterContext,
    db: usize,
    command: &Command,
    args: &Args<'a>,
) -> Result<Vec<AffectedKey<'a>>, CommandError> {
    let mut keys = KeyList::new();
    keys_of(command.spec, args, &mut keys).map_err(|_| CommandError::Syntax)?;
    let databases = match command.spec.databases {
        DatabaseUse::Selected => db..db + 1,
        _ => 0..context.core.keyspace.databases(),
    };
    let of_database = |db| {
        keys.iter().map(move |at| AffectedKey {
            db,
            key: context.core.keyspace.key(args.get(at.index)),
            is_written: !at.flags.has(KeyFlags::RO),
        })
    };
    Ok(databases.flat_map(of_database).collect())
}
