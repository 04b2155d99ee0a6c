//! Templates of commands that came with Redis 8.2 to 8.8. Left out, as in `families`: replies that depend on the server or on chance.

/// Commands a family's sequences are made of. They are compared with Redis 8.8.
pub const CURRENT: &[(&str, &[&[&str]])] = &[
    ("arrays", &[ARRAYS, ARRAYS, OTHER_TYPES]),
    ("rings", &[RINGS]),
    ("conditions", &[CONDITIONS, OTHER_TYPES]),
    ("bounded_counters", &[COUNTERS, OTHER_TYPES]),
    ("combinations", &[COMBINATIONS]),
    ("releases", &[GROUPS, RELEASES]),
    ("references", &[GROUPS, REFERENCES]),
];

const OTHER_TYPES: &[&str] =
    &["SET {k} {v}", "RPUSH {k} {v}", "DEL {k}+", "TYPE {k}", "COPY {k} {k} REPLACE"];

const ARRAYS: &[&str] = &[
    "ARSET {k} {o} ({v}|{f})+",
    "ARMSET {k} ({o} ({v}|{n}))+",
    "ARINSERT {k} {v}+",
    "ARRING {k} ({i}|x) {v}+",
    "ARSEEK {k} {o}",
    "ARDEL {k} {o}+",
    "ARDELRANGE {k} ({o} {o})+",
    "ARGET {k} ({o}|{n})",
    "ARMGET {k} {o}+",
    "ARGETRANGE {k} {o} {o}",
    "ARSCAN {k} {o} {o} [LIMIT {i}]",
    "(ARLEN|ARCOUNT|ARNEXT) {k}",
    "ARLASTITEMS {k} {i} [REV]",
    "AROP {k} {o} {o} (AND|OR|XOR|MATCH {v}|USED|x)",
    "ARGREP {k} (-|{o}) {o} (EXACT {v}|MATCH {m}|GLOB {p}|RE (^a|l.*D|{v}))+ [(AND|OR|LIMIT {i}|WITHVALUES|NOCASE)+]",
];

const RINGS: &[&str] = &[
    "ARRING a (1|3|4|6) {item}+",
    "ARRING a 4 {item}+",
    "ARINSERT a {item}+",
    "ARSET a {z} {item}+",
    "ARSEEK a ({z}|{c})",
    "ARDEL a {z}",
    "ARLASTITEMS a {c} [REV]",
    "ARNEXT a",
];

/// The digest is that of `abc`. Redis answers twice to GET with a short digest, and overlooks NX behind another condition.
const CONDITIONS: &[&str] = &[
    "SET {k} {v} [NX] ((IFEQ|IFNE) {v}|(IFDEQ|IFDNE) (78af5f94892f3950|78AF5F94892F3950|zzzzzzzzzzzzzzzz)|GET|KEEPTTL)+",
    "SET {k} {v} (IFDEQ|IFDNE) 1",
    "SET {k} abc [EX 1000]",
    "DELEX {k} [((IFEQ|IFNE|x) {v}|(IFDEQ|IFDNE) (78af5f94892f3950|zzzzzzzzzzzzzzzz|1))]",
    "DIGEST {k}",
    "MSETEX (1|1|2|0|x) ({k} {v})+ [(NX|XX)] [(EX {e}|PXAT {ms}|KEEPTTL)]",
];

const COUNTERS: &[&str] = &[
    "INCREX {k} [LBOUND {n}] [UBOUND {n}] [SATURATE] BYINT (1|-1|9223372036854775807|-9223372036854775808)",
    "INCREX {k} [BYINT {i}] [LBOUND {i}] [UBOUND {i}] [SATURATE] [(EX {e} [ENX]|PXAT (9999999999000|-5) [ENX]|PERSIST|ENX)]",
    "INCREX {k} BYFLOAT {number} [LBOUND {number}] [UBOUND {number}] [SATURATE]",
    "TTL {k}",
];

const COMBINATIONS: &[&str] = &[
    "SET {k} {v}",
    "BITOP (DIFF|DIFF1|ANDOR|ONE) {k} {k}+",
    "ZADD {k} ({s} {m})+",
    "SADD {k} {m}+",
    "DEL {k}",
    "(ZUNION|ZINTER) 2 {k} {k} [WEIGHTS {s} {s}] AGGREGATE COUNT [WITHSCORES]",
    "(ZUNIONSTORE|ZINTERSTORE) {k} 3 {k} {k} {k} [WEIGHTS {i} {i} {i}] AGGREGATE COUNT",
];

const GROUPS: &[&str] = &[
    "XADD a {auto} f v",
    "XADD a 1-* f v",
    "XGROUP CREATE a {cg} 0 MKSTREAM",
    "XREADGROUP GROUP {cg} (x|y) [COUNT {c}] STREAMS a (>|>|0)",
    "XCLAIM a {cg} y 0 (1-0|1-1) [JUSTID]",
    "XAUTOCLAIM a {cg} y 0 0 [JUSTID]",
    "XPENDING a {cg}",
    "XPENDING a {cg} - 99 10",
];

/// Nothing is deleted: Redis keeps deleted entries pending when they are released.
const RELEASES: &[&str] =
    &["XNACK a {cg} (SILENT|FAIL|FATAL|x) IDS (2|2|2|{i}) (1-0|1-1) {id} [RETRYCOUNT {i}] [FORCE]"];

const REFERENCES: &[&str] = &[
    "XADD a (KEEPREF|DELREF|ACKED) MAXLEN {z} {auto} f v",
    "XDELEX a [(KEEPREF|DELREF|ACKED)] IDS (2|2|2|{i}) (1-0|1-1) {c}",
    "XACKDEL a {cg} [(KEEPREF|DELREF|ACKED)] IDS (2|2|2|{i}) (1-0|1-1) {c}",
    "XTRIM a MAXLEN {z} (KEEPREF|DELREF|ACKED)",
];
