//! Reading streams.

use super::compact::listpack;
use super::input::RdbResult;
use super::kind;
use super::read_value::{ValueReader, located};
use redoubt_store::packed::PackedValue;
use redoubt_store::types::stream::{ConsumerId, Group, Pending, Producers};
use redoubt_store::{EncodingLimits, Stream, StreamId};
use std::io::Read;

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// The result of decoding a stream block; the error describes the damage.
type BlockResult<T> = std::result::Result<T, &'static str>;

const DAMAGED: &str = "a block of a stream is damaged";
/// Some versions of Redis have written such streams, and Redis 7.0 loads them.
const MISCOUNTED: &str = "its stream had another number of entries than it said";

impl<R: Read> ValueReader<'_, R> {
    pub(super) fn stream(&mut self, kind: u8) -> RdbResult<Stream> {
        let mut stream = Stream::new();
        for _ in 0..self.input.length()? {
            if self.input.begins_part() {
                let last_id = std::mem::take(&mut stream).last_id();
                stream.set_last_id(last_id);
            }
            let (offset, base) = self.blob()?;
            let base = located(offset, <[u8; 16]>::try_from(base).map_err(|_| "a stream id of odd length"))?;
            let bits = u128::from_be_bytes(base);
            let base = StreamId::new((bits >> 64) as u64, bits as u64);
            let (offset, block) = self.blob()?;
            let block = located(offset, listpack(&block))?;
            if !located(offset, add_block(&mut stream, base, &block))? {
                self.input.repaired = Some(MISCOUNTED);
            }
        }
        let offset = self.input.position();
        let (len, last_id) = (self.input.length()?, self.input.id()?);
        if len != stream.len() && !self.input.is_partial() {
            self.input.repaired = Some(MISCOUNTED);
        }
        if last_id < stream.last_id() {
            return located(offset, Err("a stream whose last id is below its entries"));
        }
        stream.set_last_id(last_id);
        if kind == kind::STREAM_1 {
            stream.set_entries_added(stream.len());
        } else {
            // The first id is known from the entries.
            self.input.id()?;
            stream.set_max_deleted_id(self.input.id()?);
            stream.set_entries_added(self.input.length()?);
        }
        for _ in 0..self.input.length()? {
            self.group(&mut stream, kind)?;
        }
        if kind >= kind::STREAM_4 {
            self.producers(&mut stream)?;
        }
        Ok(stream)
    }

    /// Reads what idempotent producers have sent.
    pub(super) fn producers(&mut self, stream: &mut Stream) -> RdbResult<()> {
        let (duration_s, max) = (self.input.length()?, self.input.length()?);
        let mut known = Producers::new(duration_s, usize::try_from(max).unwrap_or(usize::MAX));
        for _ in 0..self.input.length()? {
            let producer = self.input.string()?;
            for _ in 0..self.input.length()? {
                let message = self.input.string()?;
                known.note(&producer, &message, self.input.id()?);
            }
        }
        (known.added, known.repeated) = (self.input.length()?, self.input.length()?);
        // Streams of servers that know of idempotence have the limits, whether anybody uses it or not.
        let unused = Producers::default();
        if !known.is_empty()
            || (known.duration_s, known.max, known.added) != (unused.duration_s, unused.max, unused.added)
        {
            *stream.producers_mut() = known;
        }
        Ok(())
    }

    fn group(&mut self, stream: &mut Stream, kind: u8) -> RdbResult<()> {
        let (offset, name) = self.blob()?;
        let last_id = self.input.id()?;
        let read = match kind {
            kind::STREAM_1 => stream.entries_up_to(last_id),
            _ => Some(self.input.length()?).filter(|read| *read != u64::MAX),
        };
        if !stream.create_group(&name, last_id, read) {
            return located(offset, Err("the same group twice"));
        }
        let group = stream.group_mut(&name).expect("it has just been created");
        let mut pending = self.pending_entries()?;
        for _ in 0..self.input.length()? {
            self.consumer(group, kind, &mut pending)?;
        }
        let mut released = Vec::new();
        // The entries that no consumer has any more, in the order in which they were released.
        for _ in 0..if kind == kind::STREAM_5 { self.input.length()? } else { 0 } {
            released.extend(self.claim(
                &mut pending,
                PendingOwner::Nobody,
                "an entry was released that is not pending",
            )?);
        }
        for (id, entry, owner) in pending.unwrap_or_default() {
            match owner {
                PendingOwner::Consumer(consumer) => group.assign(id, consumer, entry),
                PendingOwner::Nobody => {}
                PendingOwner::Unknown => return self.input.corrupt("a pending entry that no consumer has"),
            }
        }
        released.into_iter().for_each(|(id, entry)| group.release(id, entry.deliveries));
        Ok(())
    }

    /// Reads the pending entries of a group, and sorts them by id.
    fn pending_entries(&mut self) -> RdbResult<PendingEntries> {
        let mut all = Some(Vec::new());
        for _ in 0..self.input.length()? {
            all.take_if(|_| self.input.begins_part());
            let id = self.input.fixed_id()?;
            let mut entry = Pending::new(self.input.millis()?);
            entry.deliveries = self.input.length()?;
            all.iter_mut().for_each(|all| all.push((id, entry, PendingOwner::Unknown)));
        }
        let Some(mut all) = all else { return Ok(None) };
        all.sort_unstable_by_key(|(id, ..)| *id);
        match all.windows(2).any(|pair| pair[0].0 == pair[1].0) {
            true => self.input.corrupt("the same pending entry twice"),
            false => Ok(Some(all)),
        }
    }

    /// Reads an id, and gives the pending entry with it its owner. Fails with `error` if there is none, or it has an owner.
    fn claim(
        &mut self,
        pending: &mut PendingEntries,
        owner: PendingOwner,
        error: &'static str,
    ) -> RdbResult<Option<(StreamId, Pending)>> {
        let id = self.input.fixed_id()?;
        let Some(all) = pending else { return Ok(None) };
        match all.binary_search_by_key(&id, |(id, ..)| *id).map(|at| &mut all[at]) {
            Ok((_, entry, unknown @ PendingOwner::Unknown)) => {
                *unknown = owner;
                Ok(Some((id, *entry)))
            }
            _ => self.input.corrupt(error),
        }
    }

    fn consumer(&mut self, group: &mut Group, kind: u8, pending: &mut PendingEntries) -> RdbResult<()> {
        let (offset, name) = self.blob()?;
        let seen = self.input.millis()?;
        let active = if kind >= kind::STREAM_3 { self.input.millis()? } else { seen };
        let (id, new) = group.create_consumer(&name, seen);
        if !new {
            return located(offset, Err("the same consumer twice"));
        }
        group.consumer_mut(id).active_ms = Some(active).filter(|at| *at != -1);
        for _ in 0..self.input.length()? {
            self.claim(pending, PendingOwner::Consumer(id), "a consumer owns an entry that is not pending")?;
        }
        Ok(())
    }
}

/// The owner of a pending entry. A file names it after all pending entries of the group.
#[derive(Clone, Copy)]
enum PendingOwner {
    Unknown,
    Consumer(ConsumerId),
    /// The entry was released.
    Nobody,
}

/// The pending entries of a group that is being read, sorted by id; `None` if a check has dropped them.
type PendingEntries = Option<Vec<(StreamId, Pending, PendingOwner)>>;

/// Reads the integers and strings of one listpack of a stream in an RDB file.
struct BlockElements<'a, 'b> {
    values: std::slice::Iter<'b, PackedValue<'a>>,
}

impl<'a> BlockElements<'a, '_> {
    fn next(&mut self) -> BlockResult<PackedValue<'a>> {
        self.values.next().copied().ok_or(DAMAGED)
    }

    fn number(&mut self) -> BlockResult<i64> {
        match self.next()? {
            PackedValue::Int(value) => Ok(value),
            PackedValue::Bytes(_) => Err(DAMAGED),
        }
    }

    fn count(&mut self) -> BlockResult<usize> {
        let count = usize::try_from(self.number()?).map_err(|_| DAMAGED)?;
        // Nobody can have more than there is.
        if count <= self.values.len() { Ok(count) } else { Err(DAMAGED) }
    }
}

/// Decodes one listpack of a stream and appends its entries to `stream` as one block. Returns false if its header
/// counts them wrong.
fn add_block(stream: &mut Stream, base: StreamId, block: &[PackedValue<'_>]) -> BlockResult<bool> {
    let mut limits =
        EncodingLimits { stream_node_bytes: 0, stream_node_entries: 1, ..EncodingLimits::default() };
    let mut elements = BlockElements { values: block.iter() };
    let (live, deleted) = (elements.number()?, elements.number()?);
    let names = elements.count()?;
    let names: Vec<Vec<u8>> =
        (0..names).map(|_| Ok(elements.next()?.to_vec())).collect::<BlockResult<_>>()?;
    if elements.number()? != 0 {
        return Err(DAMAGED);
    }
    let (mut lives, mut deads, mut texts) = (0, 0, Vec::new());
    while elements.values.len() > 0 {
        let start = elements.values.len();
        let (flags, ms, seq) = (elements.number()?, elements.number()?, elements.number()?);
        let id = StreamId::new(base.ms.wrapping_add(ms as u64), base.seq.wrapping_add(seq as u64));
        texts.clear();
        if flags & SAME_FIELDS != 0 {
            for name in &names {
                texts.extend([name.clone(), elements.next()?.to_vec()]);
            }
        } else {
            for _ in 0..elements.count()? {
                texts.extend([elements.next()?.to_vec(), elements.next()?.to_vec()]);
            }
        }
        let size = start - elements.values.len();
        if elements.number()? != size as i64 {
            return Err(DAMAGED);
        }
        if flags & DELETED != 0 {
            deads += 1;
            continue;
        }
        lives += 1;
        let pairs: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
        if !stream.add(id, &pairs, &limits) {
            return Err("entries of a stream out of order");
        }
        limits.stream_node_entries = 0;
    }
    Ok((lives, deads) == (live, deleted))
}
