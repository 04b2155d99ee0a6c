//! Keys as the commands that make them: the base of an append-only file that is no snapshot.

use crate::part_cursor::{BYTES, ELEMENTS, PartPlace, StreamCursor};
use crate::rdb::{RestoreCall, dump, dump_without_entries, score_text};
use redoubt_store::datatype::aof::{CommandWriter, ELEMENTS_MAX, ElementBatch, TEXT_AT_ONCE, head};
use redoubt_store::packed::PackedValue;
use redoubt_store::{Hash, List, Set, SortedSet, Stream, StreamId, ValueRef};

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
    let end = out.len() + BYTES as usize;
    let more = match value {
        ValueRef::Str(text) => {
            let mut buffer = itoa::Buffer::new();
            write_text(out, key, text.as_bytes(&mut buffer), progress)
        }
        ValueRef::List(list) => write_list(out, key, list, progress, end),
        ValueRef::Set(set) => write_set(out, key, set, progress, end),
        ValueRef::SortedSet(zset) => write_zset(out, key, zset, progress, end),
        ValueRef::Hash(hash) => write_hash(out, key, hash, progress, end),
        ValueRef::Stream(stream) => write_stream(out, key, stream, progress, end),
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

/// Writes the next part of a string's single command. Returns true if more follows.
fn write_text(out: &mut Vec<u8>, key: &[u8], text: &[u8], progress: &mut PartPlace) -> bool {
    let from = progress.at as usize;
    if !std::mem::replace(&mut progress.begun, true) {
        CommandWriter::new(out, 3).word(b"SET").word(key);
        head(out, b'$', text.len());
    }
    let upto = text.len().min(from + TEXT_AT_ONCE);
    out.extend_from_slice(&text[from..upto]);
    progress.at = upto as u64;
    if upto == text.len() {
        out.extend_from_slice(b"\r\n");
    }
    upto < text.len()
}

fn write_list(out: &mut Vec<u8>, key: &[u8], list: &List, progress: &mut PartPlace, end: usize) -> bool {
    let mut batch = ElementBatch::new(b"RPUSH", key, 1);
    let mut nodes = list.nodes().skip(progress.at as usize);
    for node in nodes.by_ref() {
        node.iter().for_each(|value| {
            batch.add(out, |call| {
                call.value(value);
            })
        });
        progress.at += 1;
        if out.len() >= end {
            break;
        }
    }
    batch.end(out);
    nodes.next().is_some()
}

fn write_zset(out: &mut Vec<u8>, key: &[u8], zset: &SortedSet, progress: &mut PartPlace, end: usize) -> bool {
    let mut batch = ElementBatch::new(b"ZADD", key, 2);
    let from = progress.at as usize;
    for (member, score) in zset.range(from..zset.len().min(from + ELEMENTS), false) {
        batch.add(out, |call| {
            call.word(score_text(score).as_bytes()).value(member);
        });
        progress.at += 1;
        if out.len() >= end {
            break;
        }
    }
    batch.end(out);
    (progress.at as usize) < zset.len()
}

fn write_set(out: &mut Vec<u8>, key: &[u8], set: &Set, progress: &mut PartPlace, end: usize) -> bool {
    let mut batch = ElementBatch::new(b"SADD", key, 1);
    // Members must be there before they can expire.
    let (mut expiries, mut cursor) = (Vec::new(), progress.at);
    let (timed, mut buffer) = (set.next_expiry().is_some(), itoa::Buffer::new());
    loop {
        cursor = set.scan(cursor, ELEMENTS_MAX, |member| {
            batch.add(out, |call| {
                call.value(member);
            });
            if timed && let Some(at) = set.expiry_of(member.as_bytes(&mut buffer)).flatten() {
                let mut call = CommandWriter::new(&mut expiries, 6);
                call.word(b"SPEXPIREAT").word(key).number(at).word(b"MEMBERS").number(1).value(member);
            }
        });
        if cursor == 0 || out.len() >= end {
            break;
        }
    }
    batch.end(out);
    out.append(&mut expiries);
    progress.go(cursor)
}

fn write_hash(out: &mut Vec<u8>, key: &[u8], hash: &Hash, progress: &mut PartPlace, end: usize) -> bool {
    let mut batch = ElementBatch::new(b"HSET", key, 2);
    // Fields must be there before they can expire.
    let (mut expiries, mut cursor) = (Vec::new(), progress.at);
    loop {
        cursor = hash.scan_timed(cursor, |field, value, expiry| {
            batch.add(out, |call| {
                call.value(field).value(value);
            });
            if let Some(at) = expiry {
                let mut call = CommandWriter::new(&mut expiries, 6);
                call.word(b"HPEXPIREAT").word(key).number(at).word(b"FIELDS").number(1).value(field);
            }
        });
        if cursor == 0 || out.len() >= end {
            break;
        }
    }
    batch.end(out);
    out.append(&mut expiries);
    progress.go(cursor)
}

fn write_stream(
    out: &mut Vec<u8>,
    key: &[u8],
    stream: &Stream,
    progress: &mut PartPlace,
    end: usize,
) -> bool {
    if !std::mem::replace(&mut progress.begun, true) {
        write_groups_and_producers(out, key, stream);
    }
    while let StreamCursor::Entries(from) = progress.stream {
        if out.len() >= end {
            return true;
        }
        progress.stream = write_entries(out, key, stream, from);
    }
    write_summary(out, key, stream);
    false
}

/// Writes them as a dump, because no command can make a pending entry or an idempotence record of a removed entry.
fn write_groups_and_producers(out: &mut Vec<u8>, key: &[u8], stream: &Stream) {
    if stream.groups().len() == 0 && stream.producers().is_none() {
        return;
    }
    let payload = dump_without_entries(stream).expect("memory takes every group");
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

fn write_entries(out: &mut Vec<u8>, key: &[u8], stream: &Stream, from: StreamId) -> StreamCursor {
    let mut entries = stream.range(from, StreamId::MAX);
    for entry in entries.by_ref().take(ELEMENTS_MAX) {
        let mut call = CommandWriter::new(out, 3 + 2 * entry.fields.len());
        call.word(b"XADD").word(key).id(entry.id);
        entry.fields.for_each(|(name, value)| {
            call.value(name).value(value);
        });
    }
    entries.next().map_or(StreamCursor::Summary, |entry| StreamCursor::Entries(entry.id))
}

fn write_summary(out: &mut Vec<u8>, key: &[u8], stream: &Stream) {
    if stream.is_empty() {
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
