//! Writing streams.

use super::kind;
use super::output::RdbOutput;
use crate::Error;
use crate::part_cursor::{BYTES, ELEMENTS, PartPlace, StreamCursor};
use redoubt_store::packed::{Packed, PackedValue};
use redoubt_store::types::stream::{Entry, Group, Producers};
use redoubt_store::{Stream, StreamId};
use std::io::Write;

const SAME_FIELDS: i64 = 2;

pub(super) fn write_stream<W: Write>(out: &mut RdbOutput<W>, kind: u8, stream: &Stream) -> Result<(), Error> {
    write_from(out, kind, stream, StreamCursor::default())
}

/// Writes a stream as if it had never had an entry, with its groups and its producers.
pub(super) fn write_without_entries<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    stream: &Stream,
) -> Result<(), Error> {
    // Blocks and entries; then the last, the first and the greatest deleted id.
    (0..2).for_each(|_| out.length(0));
    (0..3).for_each(|_| out.id(StreamId::MIN));
    out.length(0);
    out.length(stream.groups().len() as u64);
    write_from(out, kind, stream, StreamCursor::Group(0))
}

fn write_from<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    stream: &Stream,
    from: StreamCursor,
) -> Result<(), Error> {
    let mut progress = PartPlace { begun: true, stream: from, ..PartPlace::default() };
    while write_stream_part(out, kind, stream, &mut progress)? {}
    match stream.producers() {
        Some(known) if kind == kind::STREAM_4 => write_producers(out, known),
        _ => Ok(()),
    }
}

/// Writes some of a stream. Whether there is more.
pub(super) fn write_stream_part<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    stream: &Stream,
    progress: &mut PartPlace,
) -> Result<bool, Error> {
    if let StreamCursor::Entries(StreamId::MIN) = progress.stream {
        out.length(stream.blocks() as u64);
    }
    let end = out.position() + BYTES;
    while out.position() < end {
        progress.stream = match progress.stream {
            StreamCursor::Entries(from) => write_entries(out, stream, from)?,
            StreamCursor::Summary => {
                out.length(stream.len());
                out.id(stream.last_id());
                out.id(stream.first_id());
                out.id(stream.max_deleted_id());
                out.length(stream.entries_added());
                out.length(stream.groups().len() as u64);
                StreamCursor::Group(0)
            }
            StreamCursor::Group(at) => match stream.group_at(at) {
                Some(group) => {
                    out.string(group.name())?;
                    out.id(group.last_id());
                    out.length(group.entries_read().unwrap_or(u64::MAX));
                    out.length(group.pending_len() as u64);
                    StreamCursor::Pending(at, StreamId::MIN)
                }
                None => StreamCursor::End,
            },
            StreamCursor::Pending(at, from) => write_pending(out, nth(stream, at), at, from)?,
            StreamCursor::Consumer(at, number) => match nth(stream, at).consumer_at(number) {
                Some(consumer) => {
                    out.string(consumer.name())?;
                    out.millis(consumer.seen_ms);
                    if kind >= kind::STREAM_3 {
                        out.millis(consumer.active_ms.unwrap_or(-1));
                    }
                    out.length(consumer.pending_len() as u64);
                    StreamCursor::Owned(at, number, StreamId::MIN)
                }
                None => StreamCursor::Group(at + 1),
            },
            StreamCursor::Owned(at, number, from) => {
                let group = nth(stream, at);
                let consumer = group.consumer_at(number).expect("it was there");
                let mut ids = consumer.pending_from(from);
                for id in ids.by_ref().take(ELEMENTS) {
                    out.fixed_id(id);
                    out.raw(&[])?;
                }
                match ids.next() {
                    Some(next) => StreamCursor::Owned(at, number, next),
                    None => StreamCursor::Consumer(at, number + 1),
                }
            }
            StreamCursor::End => return Ok(false),
        };
    }
    Ok(true)
}

/// Writes the remembered messages of idempotent producers, as `ValueReader::producers` reads them.
pub(super) fn write_producers<W: Write>(out: &mut RdbOutput<W>, known: &Producers) -> Result<(), Error> {
    out.length(known.duration_s);
    out.length(known.max as u64);
    out.length(known.len() as u64);
    for (producer, messages) in known.iter() {
        out.string(producer)?;
        out.length(messages.len() as u64);
        for (message, id) in messages {
            out.string(message)?;
            out.id(id);
        }
    }
    out.length(known.added);
    out.length(known.repeated);
    out.raw(&[])
}

fn nth(stream: &Stream, at: usize) -> &Group {
    stream.group_at(at).expect("the stream does not change meanwhile")
}

/// Writes the first stream block that begins at or after `from`. Returns the cursor at which to continue.
fn write_entries<W: Write>(
    out: &mut RdbOutput<W>,
    stream: &Stream,
    from: StreamId,
) -> Result<StreamCursor, Error> {
    let Some(start) = stream.block_start_from(from) else { return Ok(StreamCursor::Summary) };
    let next = start.next().and_then(|after| stream.block_start_from(after));
    let end = next.and_then(|next| next.previous()).unwrap_or(StreamId::MAX);
    let entries: Vec<Entry<'_>> = stream.range(start, end).collect();
    if let Some(first) = entries.first() {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&first.id.ms.to_be_bytes());
        key[8..].copy_from_slice(&first.id.seq.to_be_bytes());
        out.string(&key)?;
        out.listpack(&block(first, &entries))?;
    }
    Ok(next.map_or(StreamCursor::Summary, StreamCursor::Entries))
}

/// Writes a batch of a group's pending entries, starting at `from`, and after the last one the number of consumers.
/// Returns the cursor at which to continue.
fn write_pending<W: Write>(
    out: &mut RdbOutput<W>,
    group: &Group,
    at: usize,
    from: StreamId,
) -> Result<StreamCursor, Error> {
    let mut pending = group.pending_from(from);
    for (id, pending) in pending.by_ref().take(ELEMENTS) {
        out.fixed_id(id);
        out.millis(pending.delivered_ms);
        out.length(pending.deliveries);
        out.raw(&[])?;
    }
    if let Some((next, _)) = pending.next() {
        return Ok(StreamCursor::Pending(at, next));
    }
    out.length(group.consumers().len() as u64);
    Ok(StreamCursor::Consumer(at, 0))
}

fn push_number(packed: &mut Packed, value: i64) {
    packed.push_back(itoa::Buffer::new().format(value).as_bytes());
}

fn push(packed: &mut Packed, value: PackedValue<'_>) {
    packed.push_back(value.as_bytes(&mut itoa::Buffer::new()));
}

fn same(a: PackedValue<'_>, b: PackedValue<'_>) -> bool {
    match (a, b) {
        (PackedValue::Int(a), PackedValue::Int(b)) => a == b,
        (PackedValue::Bytes(a), PackedValue::Bytes(b)) => a == b,
        _ => false,
    }
}

/// Encodes stream entries as one listpack. Entries with the same field names as `first` do not repeat them.
fn block(first: &Entry<'_>, entries: &[Entry<'_>]) -> Packed {
    let mut packed = Packed::new();
    let names: Vec<PackedValue<'_>> = first.fields.clone().map(|(name, _)| name).collect();
    push_number(&mut packed, entries.len() as i64);
    push_number(&mut packed, 0);
    push_number(&mut packed, names.len() as i64);
    names.iter().for_each(|name| push(&mut packed, *name));
    push_number(&mut packed, 0);
    for entry in entries {
        let fields = entry.fields.clone();
        let count = fields.len();
        let alike = count == names.len() && fields.zip(&names).all(|((name, _), other)| same(name, *other));
        push_number(&mut packed, if alike { SAME_FIELDS } else { 0 });
        push_number(&mut packed, entry.id.ms.wrapping_sub(first.id.ms) as i64);
        push_number(&mut packed, entry.id.seq.wrapping_sub(first.id.seq) as i64);
        if !alike {
            push_number(&mut packed, count as i64);
        }
        for (name, value) in entry.fields.clone() {
            if !alike {
                push(&mut packed, name);
            }
            push(&mut packed, value);
        }
        let size = if alike { count + 3 } else { 2 * count + 4 };
        push_number(&mut packed, size as i64);
    }
    packed
}
