//! The calls of the training. They differ from those of the benchmarks, so that those measure more than what was trained.
//!
//! | In a call | Stands for |
//! |---|---|
//! | `#` | a random digit |
//! | `???` to `??????` | digits that stay for a round, and that no other connection has |
//! | `<100>` | a text of so many bytes |
//! | `<vector>` | 64 random floats |
//! | `<lock>` and the other names of [`SCRIPTS`] | the hash of that script |
//! | `'a b'` | one word |

/// Calls that some connections send again and again.
pub(super) struct TrainingLoad {
    pub(super) connections: u32,
    /// The calls in one write. If the load has fewer, they are repeated.
    pub(super) pipeline: usize,
    /// The passes through the calls that all connections make together.
    pub(super) rounds: u32,
    /// One call on each line.
    pub(super) calls: &'static str,
}

const fn load(connections: u32, pipeline: usize, rounds: u32, calls: &'static str) -> TrainingLoad {
    TrainingLoad { connections, pipeline, rounds, calls }
}

pub(super) const SCRIPTS: [(&str, &str); 3] = [
    (
        "lock",
        "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 500) then return 1 end
        if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
        return 0",
    ),
    (
        "window",
        "local used = redis.call('INCRBY', KEYS[1], tonumber(ARGV[1]))
        if used < 4 then redis.call('EXPIRE', KEYS[1], 2) end
        return {used, redis.call('PTTL', KEYS[1])}",
    ),
    (
        "task",
        "local task = cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1])))
        local number = redis.call('INCR', KEYS[1])
        local key = KEYS[1] .. ':' .. number
        redis.call('HSET', key, 'body', cjson.encode(task), 'at', number)
        redis.call('ZADD', KEYS[2], number, key)
        redis.call('RPUSH', KEYS[3], key)
        redis.call('XADD', KEYS[4], 'MAXLEN', '~', 500, '*', 'task', number)
        redis.call('ZREM', KEYS[2], redis.call('LPOP', KEYS[3]))
        local all = redis.call('HGETALL', key)
        redis.call('DEL', key)
        return all",
    ),
];

pub(super) const FUNCTIONS: &str = "#!lua name=training
    redis.register_function('spend', function(keys, arguments)
        local spent = redis.call('HINCRBY', keys[1], arguments[1], 1)
        if spent == 1 then redis.call('EXPIRE', keys[1], 2) end
        return spent
    end)";

/// The calls that most applications send, and which must be the hottest code. The keys of each call are in one slot.
pub(super) const COMMON: &[TrainingLoad] = &[
    load(48, 1, 60_000, "SET user:#### <32>"),
    load(48, 1, 60_000, "GET user:####"),
    load(
        40,
        1,
        5000,
        "SET session:##### <200> EX 3
        GET session:#####
        INCR visits:###
        PEXPIRE visits:### 900
        HSET cart:### item:# 1#
        HGETALL cart:###
        EXISTS session:#####
        DEL session:#####",
    ),
    load(48, 1, 30_000, "EVALSHA <window> 1 window:#### 2"),
    load(48, 1, 15_000, "EVALSHA <lock> 1 lock:### owner:#"),
    load(
        48,
        1,
        12_000,
        r#"EVALSHA <task> 4 {t} {t}due {t}waiting {t}trail {"name":"mail","sizes":[4,5.5],"urgent":true,"user":1###}"#,
    ),
    load(48, 1, 10_000, "FCALL spend 1 budget:### calls"),
    load(48, 1, 40_000, "PUBLISH room:## <40>"),
    load(1, 1, 3000, "SET user:#### <20>\nGET user:####"),
    load(32, 20, 12_000, "SET item:##### <90>"),
    load(32, 20, 12_000, "GET item:#####"),
    load(
        16,
        12,
        3000,
        "SET count:#### 1###\nINCR count:####\nGET item:######\nEVALSHA <window> 1 window:#### 1",
    ),
    load(24, 4, 4000, "MULTI\nINCR rate:?????\nEXPIRE rate:????? 5\nEXEC"),
    load(40, 1, 5000, "SET page:### <3000>\nGET page:###\nSET page:### <8000>"),
    load(24, 1, 600, "SET image:## <20000>\nSET image:## <70000>\nSET image:## <200000>"),
    load(24, 1, 4000, "GET image:##"),
];

/// Creates what [`TYPES`] need.
pub(super) const SET_UP: TrainingLoad = load(
    1,
    1,
    1,
    "XGROUP CREATE orders packers $ MKSTREAM
    CMS.INITBYDIM counts 2000 5
    TOPK.RESERVE top 20
    TDIGEST.CREATE times
    CF.RESERVE cuckoo 100000
    TS.CREATE heat DUPLICATE_POLICY LAST LABELS kind heat
    TS.CREATE heat:mean LABELS kind mean
    TS.CREATERULE heat heat:mean AGGREGATION avg 100
    FT.CREATE articles PREFIX 1 article: SCHEMA text TEXT topic TAG year NUMERIC SORTABLE
    FT.CREATE graph PREFIX 1 point: SCHEMA topic TAG v VECTOR HNSW 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC COSINE
    FT.CREATE flat PREFIX 1 point: SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2
    FT.CREATE products ON JSON PREFIX 1 product: SCHEMA $.name AS name TEXT $.price AS price NUMERIC",
);

/// The other commands and data types. Collections come in both sizes: many small ones, and a large one.
pub(super) const TYPES: &[TrainingLoad] = &[
    load(
        12,
        6,
        3000,
        "MSET a:#### <20> b:#### 1### c:#### <60>
        MGET a:#### b:#### c:#### d:####
        SETEX e:#### 2 <50>
        SET e:#### <10> NX PX 300
        GETEX a:#### EX 100
        GETDEL c:####
        APPEND log:### <30>
        GETRANGE log:### 5 60
        STRLEN log:###
        INCRBYFLOAT price:### 0.#
        DECRBY stock:### 1#
        TTL a:####
        TYPE b:####
        PERSIST a:####
        UNLINK log:###
        SCAN 0 MATCH a:1* COUNT 20
        PING
        WATCH a:????
        UNWATCH",
    ),
    load(
        12,
        6,
        3000,
        "LPUSH feed:??? <24> 1###
        LSET feed:??? 0 <12>
        LTRIM feed:??? 0 30
        LRANGE feed:??? 0 -1
        RPUSH queue <40> <16> 1#####
        LPUSH queue <16>
        LRANGE queue 10 90
        LINDEX queue 1##
        LMOVE queue busy LEFT RIGHT
        LREM busy 1 <16>
        LPOP busy
        LPOP queue
        RPOP queue
        LLEN queue",
    ),
    load(
        12,
        6,
        3000,
        "HSET profile:### name <12> age 1# f# <30>
        HGET profile:### name
        HMGET profile:### age f# f#
        HINCRBY profile:### logins 1
        HDEL profile:### f#
        HSET index f#### <20> f#### <70>
        HGET index f####
        HEXISTS index f####
        HSCAN index 0 COUNT 10
        HSET tokens:??? t# <16> t# <16>
        HPEXPIRE tokens:??? 1### FIELDS 2 t# t#
        HTTL tokens:??? FIELDS 1 t#
        HSETEX leases PX 1### FIELDS 1 l#### <16>
        HGETEX leases EX 2 FIELDS 1 l####",
    ),
    load(
        12,
        6,
        3000,
        "SADD tags:### t## t##
        SADD ids:## 1### 1###
        SADD seen m##### m#####
        SISMEMBER seen m#####
        SISMEMBER ids:## 1###
        SMEMBERS tags:###
        SINTER tags:### tags:###
        SUNIONSTORE both tags:### tags:###
        SREM tags:### t##
        SPOP seen
        SRANDMEMBER seen 3
        SCARD seen
        SSCAN seen 0",
    ),
    load(
        12,
        6,
        3000,
        "ZADD recent:### 1#### m## 1#### m##
        ZRANGE recent:### 0 -1 WITHSCORES
        ZREMRANGEBYSCORE recent:### 0 11###
        ZADD board 1####.# p#### 1##### p####
        ZINCRBY board 1# p####
        ZSCORE board p####
        ZRANK board p####
        ZREVRANGE board 0 9 WITHSCORES
        ZRANGEBYSCORE board 1#### +inf LIMIT 0 10
        ZCOUNT board 1#### 2####
        ZREM board p####
        ZPOPMIN board
        ZCARD board
        ZUNIONSTORE merged 2 recent:### recent:###",
    ),
    load(
        8,
        5,
        1500,
        "GEOADD places 1#.#### 4#.#### p####
        GEOSEARCH places FROMLONLAT 1#.## 4#.## BYRADIUS 40 km ASC COUNT 5 WITHDIST
        GEODIST places p#### p####
        GEOPOS places p####
        SETBIT active:# 1#### 1
        GETBIT active:# 1####
        BITCOUNT active:#
        BITOP AND active active:# active:#
        BITFIELD levels INCRBY u8 1### 1
        PFADD visitors u###### u###### u######
        PFADD visitors:## u####
        PFCOUNT visitors:##",
    ),
    load(
        12,
        4,
        3000,
        "XADD orders MAXLEN ~ 2000 * item 1### note <30>
        XREADGROUP GROUP packers packer:??? COUNT 2 STREAMS orders >
        XPENDING orders packers - + 3
        XREVRANGE orders + - COUNT 5
        XREAD COUNT 5 STREAMS orders 0
        XLEN orders
        XADD mail:?????? 1-1 to <20>
        XGROUP CREATE mail:?????? senders 0
        XREADGROUP GROUP senders one STREAMS mail:?????? >
        XAUTOCLAIM mail:?????? senders two 0 0
        XACK mail:?????? senders 1-1
        XRANGE mail:?????? - +
        DEL mail:??????",
    ),
    // More pops than pushes, so that clients wait: some are woken, and some time out.
    load(40, 1, 2000, "RPUSH jobs <60>\nBLPOP jobs 0.005\nBRPOP jobs 0.005"),
    load(40, 1, 1000, "ZADD due 1### j####\nBZPOPMIN due 0.005\nBZPOPMIN due 0.005"),
    load(16, 1, 600, "XADD news MAXLEN ~ 100 * text <40>\nXREAD BLOCK 5 STREAMS news $"),
    load(
        12,
        4,
        2500,
        r#"JSON.SET order:???? $ '{"id":1###,"buyer":{"name":"Ann ###","vip":false},"lines":[{"n":1#,"price":1#.5},{"n":2,"price":3.25}]}'
        JSON.GET order:????
        JSON.GET order:???? $.buyer.name
        JSON.SET order:???? $.buyer.vip true
        JSON.NUMINCRBY order:???? $.id 1
        JSON.ARRAPPEND order:???? $.lines {"n":1,"price":1#}
        JSON.GET order:???? $.lines[?(@.price>12)].n
        JSON.MGET order:#### order:#### $..price
        JSON.DEL order:???? $.lines[0]"#,
    ),
    load(
        12,
        6,
        3000,
        "BF.ADD bloom u######
        BF.MEXISTS bloom u###### u######
        BF.EXISTS bloom u######
        CF.ADD cuckoo u#####
        CF.EXISTS cuckoo u#####
        CMS.INCRBY counts u### 2
        CMS.QUERY counts u###
        TOPK.ADD top u## u###
        TOPK.QUERY top u##
        TDIGEST.ADD times 1##.# 1#.## 1###",
    ),
    load(
        4,
        4,
        300,
        "TDIGEST.QUANTILE times 0.5 0.99\nTOPK.LIST top\nPFCOUNT visitors visitors:##\nDUMP recent:###",
    ),
    load(1, 20, 1000, "TS.ADD heat * 1#.#\nTS.ADD load:# * 1## ON_DUPLICATE LAST LABELS kind load"),
    load(
        4,
        4,
        400,
        "TS.GET heat
        TS.RANGE heat - + COUNT 50
        TS.REVRANGE heat - + AGGREGATION avg 100
        TS.MRANGE - + AGGREGATION max 1000 FILTER kind=load",
    ),
    load(
        8,
        4,
        2000,
        "ARSET slots:## 1### <16> <16>
        ARGET slots:## 1###
        ARMGET slots:## 1### 1###
        ARGETRANGE slots:## 1000 1020
        ARSCAN slots:## 0 2000 LIMIT 10
        ARDEL slots:## 1###
        ARRING latest 100 1###
        ARLASTITEMS latest 10",
    ),
    load(
        4,
        2,
        500,
        r#"VADD similar FP32 <vector> e#### SETATTR {"year":19##}
        VADD exact FP32 <vector> e### NOQUANT
        VADD coarse FP32 <vector> e### BIN
        VSIM similar FP32 <vector> COUNT 5 WITHSCORES
        VSIM similar FP32 <vector> COUNT 5 FILTER '.year > 1950'
        VSIM exact FP32 <vector> COUNT 5
        VSIM coarse FP32 <vector> COUNT 5
        VREM similar e####"#,
    ),
    load(
        4,
        4,
        800,
        r#"HSET article:### text 'the w## of w### running past w### and w# houses' topic t#,t## year 19##
        JSON.SET product:### $ '{"name":"w## lamp","price":1##}'
        FT.SEARCH articles 'w## | w###' LIMIT 0 5
        FT.SEARCH articles 'house w#* @topic:{t#} @year:[1920 1970]' SORTBY year LIMIT 0 5
        FT.SEARCH products 'lamp @price:[100 120]' LIMIT 0 3
        FT.AGGREGATE articles w# GROUPBY 1 @year REDUCE COUNT 0 AS n SORTBY 2 @n DESC MAX 5
        FT.SUGADD words w#### 1
        FT.SUGGET words w##"#,
    ),
    load(
        4,
        2,
        500,
        "HSET point:### topic t# v <vector>
        FT.SEARCH graph '*=>[KNN 5 @v $v]' PARAMS 2 v <vector> NOCONTENT DIALECT 2
        FT.SEARCH graph '@topic:{t#}=>[KNN 5 @v $v]' PARAMS 2 v <vector> RETURN 1 topic DIALECT 2
        FT.SEARCH flat '*=>[KNN 5 @v $v]' PARAMS 2 v <vector> NOCONTENT DIALECT 2",
    ),
];

/// Writes more than a cache of 32 MB holds.
pub(super) const EVICTION: &[TrainingLoad] =
    &[load(16, 8, 12_000, "SET cached:##### <1000>\nGET cached:#####")];
