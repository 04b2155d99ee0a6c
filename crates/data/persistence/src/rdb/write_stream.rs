//! Writing streams.

use super::kind;
use super::output::RdbOutput;
use crate::Error;
use redoubt_store::packed::{Packed, PackedValue};
use redoubt_store::types::stream::{Entry, Producers, StreamItem};
use redoubt_store::{Stream, StreamId, ValueCursor};
use std::io::Write;

const SAME_FIELDS: i64 = 2;

/// Writes a stream as if it had never had an entry, with the groups and producers that it had when the cursor began.
pub(super) fn write_without_entries<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    (stream, cursor): (&Stream, &mut ValueCursor),
) -> Result<(), Error> {
    // Blocks and entries; then the last, the first and the greatest deleted id.
    (0..2).for_each(|_| out.length(0));
    (0..3).for_each(|_| out.id(StreamId::MIN));
    out.length(0);
    out.length(outline(cursor).groups().len() as u64);
    let mut failed = None;
    cursor.read_groups(stream, |item| {
        failed = failed.take().or_else(|| write_stream_item(out, kind, item).err())
    });
    failed.map_or_else(|| write_end(out, kind, outline(cursor)), Err)
}

/// Returns the stream of a cursor as it was, without entries.
pub(crate) fn outline(cursor: &ValueCursor) -> &Stream {
    cursor.stream_outline().expect("the cursor is that of a stream")
}

/// Writes what follows the groups of a stream.
pub(super) fn write_end<W: Write>(out: &mut RdbOutput<W>, kind: u8, stream: &Stream) -> Result<(), Error> {
    match stream.producers() {
        Some(known) if kind == kind::STREAM_4 => write_producers(out, known),
        _ => Ok(()),
    }
}

/// Writes one step of a stream.
pub(super) fn write_stream_item<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    item: StreamItem<'_>,
) -> Result<(), Error> {
    match item {
        StreamItem::Block(entries) => {
            let first = entries.first().expect("no block is empty");
            out.string(&(u128::from(first.id.ms) << 64 | u128::from(first.id.seq)).to_be_bytes())?;
            out.listpack(&block(first, entries))?;
        }
        StreamItem::Summary(stream, len, first_id) => {
            out.length(len);
            [stream.last_id(), first_id, stream.max_deleted_id()].into_iter().for_each(|id| out.id(id));
            out.length(stream.entries_added());
            out.length(stream.groups().len() as u64);
        }
        StreamItem::Group(group, pending) => {
            out.string(group.name())?;
            out.id(group.last_id());
            out.length(group.entries_read().unwrap_or(u64::MAX));
            out.length(pending as u64);
        }
        StreamItem::Pending(id, pending) => {
            out.fixed_id(id);
            out.millis(pending.delivered_ms);
            out.length(pending.deliveries);
        }
        StreamItem::Consumers(count) => out.length(count as u64),
        StreamItem::Consumer(consumer, pending) => {
            out.string(consumer.name())?;
            out.millis(consumer.seen_ms);
            if kind >= kind::STREAM_3 {
                out.millis(consumer.active_ms.unwrap_or(-1));
            }
            out.length(pending as u64);
        }
        StreamItem::Owned(id) => out.fixed_id(id),
    }
    out.raw(&[])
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
