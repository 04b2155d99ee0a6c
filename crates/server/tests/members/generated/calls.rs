//! The writes of a history, and the reads that show their results.

use redoubt_tests::client::{encode, encode_lines};

/// Number of databases in use. The last one may be flushed, and each of the others has the key `anchor`.
pub(super) const DATABASES: usize = 4;

/// Writes of every type, whose results depend on neither time nor chance. `#` is a number that grows with each write, and `?` a
/// small one. The model leaves out `brief`, which expires, and `visitors`, which PFCOUNT changes on a primary.
const WRITES: &[&str] = &[
    "SET string #",
    "APPEND string ?",
    "INCRBY counter #",
    "SETBIT bits # 1",
    "SET timed # PXAT 999999999999?",
    "RPUSH list # ?",
    "RPUSH list #; LMOVE list queue LEFT RIGHT",
    "SADD set ? m#",
    "SADD set #; SUNIONSTORE union set",
    "ZINCRBY zset # m?",
    "GEOADD places ? ? m#",
    "HINCRBY hash f? #",
    "HSET hash timed #; HPEXPIREAT hash 999999999999? FIELDS 1 timed",
    "XADD stream #-1 f ?",
    "XGROUP CREATE stream g 0 MKSTREAM; XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
    "PFADD hll #",
    "JSON.SET json $ [] NX; JSON.ARRAPPEND json $ #",
    "TS.ADD series # ?",
    "BF.ADD bloom #",
    "CF.ADDNX cuckoo ?",
    "CMS.INITBYDIM sketch 20 2; CMS.INCRBY sketch item #",
    "TOPK.RESERVE top 3; TOPK.INCRBY top item 1?",
    "TDIGEST.CREATE quantiles; TDIGEST.ADD quantiles #",
    "VADD vectors VALUES 2 # ? m#",
    "FT.SUGADD words w# 1",
    "DEL list set",
    "COPY hash hash DB 3 REPLACE",
    "MOVE zset 3",
    "SET brief # PX 1?",
    "PFADD visitors #",
    "PUBLISH news #",
];

/// Writes that a rewind cannot undo.
pub(super) const IRREVERSIBLE: &[&str] = &["SWAPDB 1 2", "SELECT 3; SET string #; FLUSHDB"];

/// Reads that show all keys of the model in one database.
pub(super) const READS: &[&str] = &[
    "DEBUG DIGEST-VALUE string counter bits timed list queue set union zset places hash hll bulk",
    "PEXPIRETIME timed",
    "HPEXPIRETIME hash FIELDS 1 timed",
    "XRANGE stream - +",
    "XPENDING stream g",
    "JSON.GET json",
    "TS.RANGE series - +",
    "BF.CARD bloom",
    "CF.MEXISTS cuckoo 0 1 2 3 4 5 6 7 8 9",
    "CMS.QUERY sketch item",
    "TOPK.LIST top WITHCOUNT",
    "TDIGEST.MAX quantiles",
    "VCARD vectors",
    "FT.SUGLEN words",
];

/// Reads that change data on a primary, or might.
pub(super) const CHANGING_READS: &[&[&str]] = &[
    &["PFCOUNT visitors"],
    &["MULTI", "PFCOUNT visitors", "GET brief", "EXEC"],
    &["EVAL_RO return(redis.call('PFCOUNT',KEYS[1])) 1 visitors"],
    &["GET brief", "TTL brief", "RANDOMKEY", "SCAN 0"],
];

/// A write that happens wholly or not at all, as a pipeline that begins with SELECT.
#[derive(Clone, Default)]
pub(super) struct AtomicWrite {
    pub(super) bytes: Vec<u8>,
    /// Number of replies, of which the last one acknowledges it.
    pub(super) replies: usize,
    pub(super) text: String,
}

/// Draws writes, mostly in the same database as the last one: then the stream has no SELECT.
pub(super) struct WriteSource {
    rng: fastrand::Rng,
    count: u64,
    pub(super) db: usize,
}

impl WriteSource {
    pub(super) fn new(mut rng: fastrand::Rng) -> WriteSource {
        WriteSource { db: rng.usize(..DATABASES), rng, count: 0 }
    }

    /// Returns a few random calls, separated by semicolons.
    pub(super) fn draw(&mut self) -> String {
        if self.rng.u8(..8) == 0 {
            self.db = self.rng.usize(..DATABASES);
        }
        let count = [1, 1, 2, 5][self.rng.usize(..4)];
        let table = if self.rng.u8(..40) == 0 { IRREVERSIBLE } else { WRITES };
        Vec::from_iter((0..count).map(|_| table[self.rng.usize(..table.len())])).join("; ")
    }

    /// Returns these calls as one command, transaction or script.
    pub(super) fn write(&mut self, calls: &str) -> AtomicWrite {
        self.count += 1;
        let calls = calls.replace('#', &self.count.to_string()).replace('?', &self.rng.u8(..10).to_string());
        let (lines, select) = (Vec::from_iter(calls.split("; ")), format!("SELECT {}", self.db));
        let (bytes, replies, form) = match self.rng.u8(..4) {
            0 => {
                let call = |line: &&str| format!("redis.pcall('{}')", line.replace(' ', "','"));
                // With the first line a replica refuses the script, and not only its calls.
                let script = format!("#!lua\n{}", Vec::from_iter(lines.iter().map(call)).join(" "));
                ([encode_lines(&[&select]), encode(&["EVAL", &script, "0"])].concat(), 2, "script")
            }
            1 | 2 if lines.len() == 1 => (encode_lines(&[&select, &calls]), 2, "command"),
            _ => {
                let all = [&[select.as_str(), "MULTI"], &lines[..], &["EXEC"]].concat();
                (encode_lines(&all), all.len(), "transaction")
            }
        };
        AtomicWrite { bytes, replies, text: format!("{form} in database {}: {calls}", self.db) }
    }
}

/// Returns the calls that read all keys of the model.
pub(super) fn model_reads() -> Vec<&'static str> {
    let selects: [&str; DATABASES] = ["SELECT 0", "SELECT 1", "SELECT 2", "SELECT 3"];
    selects.iter().flat_map(|select| [select].into_iter().chain(READS)).copied().collect()
}
