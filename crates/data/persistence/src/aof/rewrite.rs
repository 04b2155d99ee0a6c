//! Keys as the commands that make them: the base of an append-only file that is no snapshot.

use crate::part_cursor::PartPlace;
use crate::rdb::{RestoreCall, dump, dump_without_entries, outline, score_text};
use redoubt_store::datatype::aof::{CommandWriter, ElementBatch, TEXT_AT_ONCE, head};
use redoubt_store::packed::PackedValue;
use redoubt_store::types::stream::StreamItem;
use redoubt_store::{Stream, StreamId, ValueCursor, ValueItem, ValueRef};

/// Appends a SELECT command for `db` to `out`.
pub fn write_select(out: &mut Vec<u8>, db: usize) {
    CommandWriter::new(out, 2).word(b"SELECT").number(db as i64);
}

/// Writes the commands that make this key.
pub fn write_key(out: &mut Vec<u8>, key: &[u8], value: ValueRef<'_>, expire_ms: Option<i64>) {
    let mut progress = PartPlace::default();
    while write_key_part(out, key, value, expire_ms, &mut progress) {}
}

/// Writes the next part of the commands that recreate a key, and advances `progress`. Returns true if there is more.
/// The value must be the same from the first part to the last, and nothing else may be written between two. A part is
/// some 64 KB, but not less than an element.
pub fn write_key_part(
    out: &mut Vec<u8>,
    key: &[u8],
    value: ValueRef<'_>,
    expire_ms: Option<i64>,
    progress: &mut PartPlace,
) -> bool {
    progress.with_cursor(value, |cursor, progress| {
        write_key_part_from(out, key, (value, cursor), expire_ms, progress)
    })
}

/// Like `write_key_part`, for a value that may change between two parts, and is read through the cursor that follows it.
pub fn write_key_part_from(
    out: &mut Vec<u8>,
    key: &[u8],
    (value, cursor): (ValueRef<'_>, &mut ValueCursor),
    expire_ms: Option<i64>,
    progress: &mut PartPlace,
) -> bool {
    let is_first = !std::mem::replace(&mut progress.begun, true);
    let more = match value {
        ValueRef::Str(text) => {
            if is_first {
                CommandWriter::new(out, 3).word(b"SET").word(key);
                head(out, b'$', cursor.count());
            }
            write_text(out, (text.as_bytes(&mut itoa::Buffer::new()), cursor), progress)
        }
        ValueRef::List(_) => write_elements(out, key, ElementBatch::new(b"RPUSH", key, 1), (value, cursor)),
        ValueRef::Set(_) => write_elements(out, key, ElementBatch::new(b"SADD", key, 1), (value, cursor)),
        ValueRef::SortedSet(_) => {
            write_elements(out, key, ElementBatch::new(b"ZADD", key, 2), (value, cursor))
        }
        ValueRef::Hash(_) => write_elements(out, key, ElementBatch::new(b"HSET", key, 2), (value, cursor)),
        ValueRef::Stream(stream) => {
            if is_first {
                write_groups_and_producers(out, key, stream, cursor);
            }
            cursor.read(value, |item| write_stream_item(out, key, item))
        }
        ValueRef::Extension(extension) => {
            extension.rewrite_part(key, out, &mut progress.extension).unwrap_or_else(|| {
                write_restore(out, key, &dump(value).expect("writing to memory does not fail"));
                false
            })
        }
    };
    if let Some(at) = expire_ms.filter(|_| !more) {
        CommandWriter::new(out, 3).word(b"PEXPIREAT").word(key).number(at);
    }
    more
}

/// Writes the command that protects this key from eviction.
pub fn write_blessing(out: &mut Vec<u8>, key: &[u8]) {
    CommandWriter::new(out, 4).word(b"BLESS").word(b"SET").word(key).word(b"NO-EVICT");
}

/// Words of a command that only the core types have.
trait CoreWords {
    fn value(&mut self, value: PackedValue<'_>) -> &mut Self;
    fn id(&mut self, id: StreamId) -> &mut Self;
}

impl CoreWords for CommandWriter<'_> {
    fn value(&mut self, value: PackedValue<'_>) -> &mut Self {
        self.word(value.as_bytes(&mut itoa::Buffer::new()))
    }

    fn id(&mut self, id: StreamId) -> &mut Self {
        self.word(format!("{}-{}", id.ms, id.seq).as_bytes())
    }
}

fn write_restore(out: &mut Vec<u8>, key: &[u8], payload: &[u8]) {
    RestoreCall::new(key, payload).with_words(|words| {
        let mut call = CommandWriter::new(out, words.len());
        for word in words {
            call.word(word);
        }
    });
}

/// Writes the next bytes of a string's single command. Returns true if more follow.
fn write_text(
    out: &mut Vec<u8>,
    (text, cursor): (&[u8], &mut ValueCursor),
    progress: &mut PartPlace,
) -> bool {
    let (from, len) = (progress.at, cursor.count());
    progress.at = len.min(from + TEXT_AT_ONCE);
    out.extend_from_slice(&cursor.read_text(text, from..progress.at, true));
    if progress.at == len {
        out.extend_from_slice(b"\r\n");
    }
    progress.at < len
}

/// Writes the next elements of a list, set, sorted set or hash with the command of `batch`. Returns true if more follow.
fn write_elements(
    out: &mut Vec<u8>,
    key: &[u8],
    mut batch: ElementBatch<'_>,
    (value, cursor): (ValueRef<'_>, &mut ValueCursor),
) -> bool {
    // Members and fields must be there before they can expire.
    let mut expiries = Vec::new();
    let mut expire = |[command, what]: [&[u8]; 2], name: PackedValue<'_>, at: Option<i64>| {
        if let Some(at) = at {
            CommandWriter::new(&mut expiries, 6)
                .word(command)
                .word(key)
                .number(at)
                .word(what)
                .number(1)
                .value(name);
        }
    };
    let has_more = cursor.read(value, |item| match item {
        ValueItem::Node(node) => {
            node.iter().for_each(|element| batch.add(out, |call| _ = call.value(element)))
        }
        ValueItem::Member(member, at) => {
            batch.add(out, |call| _ = call.value(member));
            expire([b"SPEXPIREAT", b"MEMBERS"], member, at);
        }
        ValueItem::Field((field, value, at)) => {
            batch.add(out, |call| _ = call.value(field).value(value));
            expire([b"HPEXPIREAT", b"FIELDS"], field, at);
        }
        ValueItem::Scored(member, score) => {
            batch.add(out, |call| _ = call.word(score_text(score).as_bytes()).value(member));
        }
        _ => unreachable!("these types have no other items"),
    });
    batch.end(out);
    out.append(&mut expiries);
    has_more
}

/// Writes them as a dump, because no command can make a pending entry or an idempotence record of a removed entry.
fn write_groups_and_producers(out: &mut Vec<u8>, key: &[u8], stream: &Stream, cursor: &mut ValueCursor) {
    if outline(cursor).groups().len() == 0 && outline(cursor).producers().is_none() {
        return;
    }
    let payload = dump_without_entries(stream, cursor).expect("memory takes every group");
    let stream = outline(cursor);
    write_restore(out, key, &payload);
    if let Some(known) = stream.producers() {
        // A server that cannot read the dump goes on after the error, but stops at a command that it does not know.
        CommandWriter::new(out, 4).word(b"XCFGSET").word(key).word(b"IDMP-DURATION").count(known.duration_s);
        return;
    }
    // The version that Redis 7.0 reads has no time of a consumer's last success.
    for (record, at) in stream.active_records() {
        CommandWriter::new(out, 4).word(b"XACK").word(key).word(&record).id(at);
    }
}

fn write_stream_item(out: &mut Vec<u8>, key: &[u8], item: ValueItem<'_>) {
    match item {
        ValueItem::Stream(StreamItem::Block(entries)) => {
            for entry in entries {
                let mut call = CommandWriter::new(out, 3 + 2 * entry.fields.len());
                call.word(b"XADD").word(key).id(entry.id);
                entry.fields.clone().for_each(|(name, value)| _ = call.value(name).value(value));
            }
        }
        ValueItem::Stream(StreamItem::Summary(stream, len, _)) => write_summary(out, key, stream, len),
        _ => unreachable!("the groups were read first"),
    }
}

/// Writes the counters of a stream that has `len` entries.
fn write_summary(out: &mut Vec<u8>, key: &[u8], stream: &Stream, len: u64) {
    if len == 0 {
        // An entry that is trimmed at once leaves an empty stream.
        let mut call = CommandWriter::new(out, 7);
        call.word(b"XADD").word(key).word(b"MAXLEN").number(0).id(StreamId::new(0, 1)).word(b"x").word(b"y");
    }
    CommandWriter::new(out, 7)
        .word(b"XSETID")
        .word(key)
        .id(stream.last_id())
        .word(b"ENTRIESADDED")
        .count(stream.entries_added())
        .word(b"MAXDELETEDID")
        .id(stream.max_deleted_id());
}
