//! Templates of commands that Redis has in modules. Left out, as in `families`: replies that depend on the server or on chance.

/// Commands a family's sequences are made of. They are compared with a Redis that has the modules.
pub const MODULES: &[(&str, &[&[&str]])] = &[
    ("bloom", &[BLOOM, BLOOM, COPIES]),
    ("cuckoo", &[CUCKOO, CUCKOO, COPIES]),
    ("count_min", &[COUNT_MIN, COPIES]),
    ("top_k", &[TOP_K, COPIES]),
    ("t_digest", &[T_DIGEST, COPIES]),
    ("time_series", &[SAMPLES, SAMPLES, RANGES, SERIES_COPIES]),
];

/// Keys of other types, of none, and copies.
const COPIES: &[&str] = &["SET {k} {v}", "DEL {k}+", "TYPE {k}", "RENAME {k} {k}", "EXISTS {k}+"];
/// Like `COPIES`. Redis goes on finding a series by its labels after RENAME has overwritten it.
const SERIES_COPIES: &[&str] = &["SET {k} {v}", "DEL {k}+", "TYPE {k}", "RENAMENX {k} {k}", "EXISTS {k}+"];

const BLOOM: &[&str] = &[
    "BF.RESERVE {k} (0.01|0.1|0.5|0.001|0|x) {c} [(EXPANSION {c}|NONSCALING)]",
    "BF.ADD {k} {item}",
    "BF.MADD {k} {item}+ {item}+ {item}+",
    "BF.INSERT {k} [CAPACITY {i}] [ERROR (0.01|0.3|2)] [EXPANSION {c}] [NOCREATE] [NONSCALING] ITEMS {item}+ {item}+",
    "BF.EXISTS {k} {item}",
    "BF.MEXISTS {k} {item}+",
    "BF.CARD {k}",
    "BF.INFO {k} (CAPACITY|FILTERS|ITEMS|EXPANSION)",
    "BF.SCANDUMP {k} {c}",
];

const CUCKOO: &[&str] = &[
    "CF.RESERVE {k} (4|8|20|{i}) [BUCKETSIZE {c}] [MAXITERATIONS {c}] [EXPANSION {z}]",
    "CF.ADD {k} {item}",
    "CF.ADDNX {k} {item}",
    "CF.INSERT {k} [CAPACITY (4|8|{i})] [NOCREATE] ITEMS {item}+ {item}+ {item}+",
    "CF.INSERTNX {k} [CAPACITY (4|8|{i})] [NOCREATE] ITEMS {item}+ {item}+ {item}+",
    "CF.DEL {k} {item}",
    "CF.DEL {k} {item}",
    "CF.EXISTS {k} {item}",
    "CF.MEXISTS {k} {item}+",
    "CF.COUNT {k} {item}",
    "CF.DEBUG {k}",
];

const COUNT_MIN: &[&str] = &[
    "CMS.INITBYDIM {k} (10|{i}) (2|{i})",
    "CMS.INITBYPROB {k} (0.1|0.3|x|1) (0.1|0.01|0)",
    "CMS.INCRBY {k} ({item} (1|2|10|{i}))+",
    "CMS.INCRBY {k} ({item} (1|2|4294967295|{n}))+",
    "CMS.QUERY {k} {item}+",
    "CMS.INFO {k}",
    "CMS.MERGE {k} 1 {k}",
    "CMS.MERGE {k} 2 {k} {k} [WEIGHTS {i} {i}]",
];

/// With a decay of 1 nothing is left to chance.
const TOP_K: &[&str] = &[
    "TOPK.RESERVE {k} {c} (1|3|20) (1|4) 1",
    "TOPK.ADD {k} {item}+",
    "TOPK.INCRBY {k} ({item} {c})+",
    "TOPK.QUERY {k} {item}+",
    "TOPK.COUNT {k} {item}+",
    "TOPK.LIST {k} [WITHCOUNT]",
    "TOPK.INFO {k}",
];

/// Redis has no answers about a single number, so there are always several. With a low compression it is not determined
/// which of equal numbers are joined.
const T_DIGEST: &[&str] = &[
    "TDIGEST.CREATE {k} [COMPRESSION (100|500|0|x)]",
    "TDIGEST.ADD {k} {number} {number}+",
    "TDIGEST.ADD {k} {number}+ {number}+ {number}+",
    "TDIGEST.RESET {k}",
    "TDIGEST.MERGE {k} 1 {k} [COMPRESSION 200] [OVERRIDE]",
    "TDIGEST.MERGE {k} 2 {k} {k} [OVERRIDE]",
    "TDIGEST.QUANTILE {k} (0|0.1|0.25|0.5|0.9|0.99|1|2)+",
    "TDIGEST.CDF {k} {number}+",
    "TDIGEST.RANK {k} {number}+",
    "TDIGEST.REVRANK {k} {number}+",
    "TDIGEST.BYRANK {k} {i}+",
    "TDIGEST.BYREVRANK {k} {z}+",
    "TDIGEST.TRIMMED_MEAN {k} (0|0.1|0.25|0.5) (0.5|0.9|1)",
    "TDIGEST.MIN {k}",
    "TDIGEST.MAX {k}",
];

/// Writes of series without rules.
const SAMPLES: &[&str] = &[
    "TS.CREATE {k} [RETENTION (0|30|x)] [UNCOMPRESSED] [DUPLICATE_POLICY (LAST|SUM|MIN|x)] [IGNORE 5 2] LABELS room (hall|attic) [floor (1|2)]",
    "TS.ALTER {k} [DUPLICATE_POLICY (FIRST|MAX|LAST)] [LABELS room (hall|attic|cellar)]",
    "TS.ADD {k} {time} ({i}|0.5|4.25|{i}|x) [ON_DUPLICATE (LAST|SUM|MAX)]",
    "TS.ADD {k} {time} ({i}|0.5|4.25|{i}|x) LABELS room (hall|attic)",
    "TS.MADD ({k} {time} ({i}|0.5|4.25|{i}|x))+ ({k} {time} ({i}|0.5|4.25|{i}|x))+",
    "(TS.INCRBY|TS.DECRBY) {k} (1|2.5|-3) TIMESTAMP {time}",
    "TS.DEL {k} {time} {time}",
];

/// Left out is what Redis gets wrong (docs/time-series.md).
const RANGES: &[&str] = &[
    "TS.GET {k}",
    "(TS.RANGE|TS.REVRANGE) {k} (-|{time}) (+|{time}) [FILTER_BY_TS {time}+ {time}+] [FILTER_BY_VALUE -1 5] [COUNT {c}]",
    "(TS.RANGE|TS.REVRANGE) {k} (-|{time}) (+|{time}) [ALIGN (3|start|end)] AGGREGATION (sum|avg|min|max|range|count) (1|7|20) [BUCKETTIMESTAMP (+|~)]",
    "TS.RANGE {k} - + [COUNT {c}] AGGREGATION (first|last|sum|avg|var.p|var.s|std.p|std.s) (3|20) [EMPTY]",
    "TS.RANGE {k} (-|{time}) (+|{time}) AGGREGATION twa (3|20)",
    "TS.QUERYINDEX (room=hall|room=attic) [(floor=|floor!=|floor!=1|floor=2)]",
    "TS.MGET [(WITHLABELS|SELECTED_LABELS floor)] FILTER (room=hall|room=attic)",
    "(TS.MRANGE|TS.MREVRANGE) - + [AGGREGATION max 10] [WITHLABELS] FILTER (room=hall|room=attic)",
    "TS.MRANGE - + [AGGREGATION max 10] FILTER room=hall GROUPBY room REDUCE (sum|min|count|range)",
];
