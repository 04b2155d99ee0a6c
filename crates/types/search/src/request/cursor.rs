//! Cursors of FT.AGGREGATE: results that a client reads in pages. A cursor holds its remaining rows, so later writes do not
//! change them.

use super::options::reply_aggregate;
use crate::error::{Result, refusal};
use crate::meter::{ResultMeter, SearchScope};
use crate::pipeline::NamedValues;
use crate::schema::Schema;
use crate::words::ArgumentReader;
use redoubt_locks::Mutex;
use redoubt_resp::Reply;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Most cursors of one index, as in Redis.
const CURSORS_MAX: usize = 128;
/// Longest time between two reads of a cursor.
pub const CURSOR_IDLE_MS_MAX: u32 = 300_000;

/// The arguments of WITHCURSOR.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CursorOptions {
    count: usize,
    idle_ms: u32,
}

impl CursorOptions {
    pub(crate) fn read(reader: &mut ArgumentReader<'_>) -> Result<CursorOptions> {
        let mut options = CursorOptions { count: 1000, idle_ms: CURSOR_IDLE_MS_MAX };
        loop {
            if reader.accept("COUNT") {
                options.count = reader.within("COUNT", 1, usize::MAX)?;
            } else if reader.accept("MAXIDLE") {
                options.idle_ms = reader.within("MAXIDLE", 1, u32::MAX)?.min(CURSOR_IDLE_MS_MAX);
            } else {
                return Ok(options);
            }
        }
    }
}

fn bytes_of(row: &NamedValues) -> usize {
    size_of_val(row)
        + row.iter().map(|(name, value)| size_of_val(name) + name.len() + value.size()).sum::<usize>()
}

/// The rows that a client has yet to read.
#[derive(Debug)]
pub struct OpenCursor {
    rows: VecDeque<NamedValues>,
    bytes: usize,
    options: CursorOptions,
}

impl OpenCursor {
    pub(crate) fn new(rows: Vec<NamedValues>, options: CursorOptions) -> OpenCursor {
        OpenCursor { bytes: rows.iter().map(bytes_of).sum(), rows: rows.into(), options }
    }

    /// Writes the next page and removes its rows. After an error the cursor is unchanged.
    pub(crate) fn reply_page(
        &mut self,
        total: usize,
        meter: &ResultMeter<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<()> {
        let count = self.options.count.min(self.rows.len());
        reply.array(2);
        reply_aggregate(total, self.rows.range(..count).collect(), meter, reply)?;
        self.bytes -= self.rows.drain(..count).map(|row| bytes_of(&row)).sum::<usize>();
        Ok(())
    }
}

/// A cursor with its index, its size and the time at which it ends.
#[derive(Debug)]
struct CursorEntry {
    schema: Arc<Schema>,
    bytes: usize,
    expires_ms: i64,
    /// `None` while a client reads a page.
    cursor: Option<OpenCursor>,
}

/// The cursors of one server, by id. Times are Unix ms.
#[derive(Debug, Default)]
pub struct CursorTable(Mutex<BTreeMap<u64, CursorEntry>>);

impl CursorTable {
    /// Keeps the rest of a result, and returns its id, which is 0 if there is no rest. `random` makes sure that the id
    /// names no cursor of another node or an earlier process.
    ///
    /// # Errors
    /// If the index has too many cursors, or all cursors together would take more memory than one call may.
    pub fn open(
        &self,
        schema: Arc<Schema>,
        cursor: OpenCursor,
        scope: &SearchScope<'_>,
        random: u64,
    ) -> Result<u64> {
        if cursor.rows.is_empty() {
            return Ok(0);
        }
        self.expire(scope.now_ms);
        let mut table = self.0.lock();
        if table.values().filter(|entry| entry.schema.name == schema.name).count() >= CURSORS_MAX {
            return Err(refusal!("Too many cursors allocated for index"));
        }
        scope.check_memory(cursor.bytes + table.values().map(|entry| entry.bytes).sum::<usize>())?;
        // Ids fit into a double, in which JavaScript and Lua keep them.
        let mut id = (random >> 12) + 1;
        while table.contains_key(&id) {
            id += 1;
        }
        let expires_ms = scope.now_ms + i64::from(cursor.options.idle_ms);
        table.insert(id, CursorEntry { schema, bytes: cursor.bytes, expires_ms, cursor: Some(cursor) });
        Ok(id)
    }

    /// Returns the definition of the index that a cursor belongs to, unless the cursor has ended.
    pub fn schema(&self, id: u64, now_ms: i64) -> Option<Arc<Schema>> {
        self.0
            .lock()
            .get(&id)
            .filter(|entry| entry.expires_ms > now_ms)
            .map(|entry| Arc::clone(&entry.schema))
    }

    /// Writes the reply of FT.CURSOR READ. A `count` also holds for later pages.
    ///
    /// # Errors
    /// If another client reads the cursor, or the page exceeds a limit of the scope. No row is lost then.
    pub fn read(
        &self,
        id: u64,
        count: Option<usize>,
        scope: &SearchScope<'_>,
        reply: &mut Reply<'_>,
    ) -> Result<()> {
        let taken = self.0.lock().get_mut(&id).and_then(|entry| entry.cursor.take());
        let mut cursor = taken.ok_or_else(|| refusal!("Cursor is busy"))?;
        cursor.options.count = count.unwrap_or(cursor.options.count);
        let outcome = cursor.reply_page(0, &ResultMeter::new(scope, 0), reply);
        let (mut table, is_done) = (self.0.lock(), cursor.rows.is_empty());
        if is_done {
            table.remove(&id);
        } else if let Some(entry) = table.get_mut(&id) {
            entry.expires_ms = scope.now_ms + i64::from(cursor.options.idle_ms);
            (entry.bytes, entry.cursor) = (cursor.bytes, Some(cursor));
        }
        outcome.map(|()| reply.int(if is_done { 0 } else { id as i64 }))
    }

    /// Returns `cursor_stats` of FT.INFO.
    pub(crate) fn figures(&self, index: &str) -> [(&'static str, usize); 4] {
        let table = self.0.lock();
        [
            ("global_idle", table.values().filter(|entry| entry.cursor.is_some()).count()),
            ("global_total", table.len()),
            ("index_capacity", CURSORS_MAX),
            ("index_total", table.values().filter(|entry| entry.schema.name == index).count()),
        ]
    }

    /// Removes cursors, and returns them for the caller to free.
    pub fn remove(&self, picks: impl Fn(u64, &Schema) -> bool) -> Vec<OpenCursor> {
        let mut table = self.0.lock();
        table
            .extract_if(.., |id, entry| picks(*id, &entry.schema))
            .filter_map(|(_, entry)| entry.cursor)
            .collect()
    }

    /// Removes the cursors that were idle for too long, and returns their number.
    pub fn expire(&self, now_ms: i64) -> usize {
        let expired: Vec<_> = self.0.lock().extract_if(.., |_, entry| entry.expires_ms <= now_ms).collect();
        expired.len()
    }
}
