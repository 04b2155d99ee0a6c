//! Fills large values of each kind, and draws the commands that change them.

use fastrand::Rng;
use redoubt_tests::TestClient;

/// The name of a key is one of these, a colon, and a number below `KEYS`.
pub(super) const KINDS: [&str; 8] = ["list", "set", "zset", "hash", "stream", "text", "json", "array"];
pub(super) const KEYS: usize = 2;
pub(super) const ELEMENTS: usize = 1500;
/// Expiry times are far ahead, Unix ms.
const LATER: u64 = 4_000_000_000_000;

/// Commands for each kind. `K` and `L` are keys, `E` and `F` elements, `N` a number below `ELEMENTS`, `S` a small one, `T` a time.
const CHANGES: [&[&str]; 8] = [
    &[
        "RPUSH K E",
        "LPUSH K E F",
        "LPOP K S",
        "RPOP K S",
        "LSET K N E",
        "LINSERT K BEFORE E F",
        "LREM K 0 E",
        "LTRIM K S -2",
        "LMOVE K L LEFT RIGHT",
        "LMOVE K K RIGHT LEFT",
    ],
    &["SADD K E F", "SREM K E F", "SPOP K S", "SMOVE K L E", "SADD K N"],
    &["ZADD K N E", "ZINCRBY K N E", "ZREM K E F", "ZPOPMIN K S", "ZPOPMAX K S", "ZREMRANGEBYSCORE K N N"],
    &[
        "HSET K E F",
        "HDEL K E F",
        "HPEXPIREAT K T FIELDS 1 E",
        "HPERSIST K FIELDS 1 E",
        "HGETDEL K FIELDS 1 E",
        "HSETEX K PXAT T FIELDS 1 E F",
        "HPEXPIREAT K 1 FIELDS 1 E",
    ],
    &[
        "XADD K * f E",
        "XADD K MAXLEN ~ 1400 * f E",
        "XDEL K N-1",
        "XTRIM K MINID S",
        "XACK K g N-1",
        "XACKDEL K g IDS 1 N-1",
        "XREADGROUP GROUP g S COUNT 3 STREAMS K >",
        "XCLAIM K g S 0 N-1",
        "XGROUP CREATE K S 0",
        "XGROUP DESTROY K S",
        "XGROUP DELCONSUMER K g S",
        "XAUTOCLAIM K g S 0 N-0 COUNT 2",
    ],
    &["APPEND K E", "SETRANGE K N00 E", "SETBIT K N000 1", "BITFIELD K INCRBY u16 N001 S SET u8 N 7"],
    &["JSON.ARRAPPEND K $ N", "JSON.SET K $[N] S", "JSON.ARRPOP K"],
    &["ARSET K N E", "ARDEL K N"],
];

/// Commands for keys of every kind. `D` is a database.
const KEY_CHANGES: [&str; 16] = [
    "RENAME K L",
    "RENAME K L",
    "MOVE K D",
    "MOVE K D",
    "PEXPIREAT K T",
    "PEXPIREAT K T",
    "PERSIST K",
    "DEL K",
    "UNLINK K",
    "COPY K L REPLACE",
    "COPY K L DB D",
    "SWAPDB 0 1",
    "SELECT D",
    "SELECT 0",
    "RENAMENX K L",
    "FLUSHDB",
];

/// Returns an element of 160 bytes that does not compress much.
pub(super) fn element(number: usize) -> String {
    let mut rng = Rng::with_seed(number as u64);
    std::iter::repeat_with(|| rng.alphanumeric()).take(160).collect()
}

/// Makes a value of about 250 kB.
pub(super) fn fill(client: &mut TestClient, kind: &str, number: usize) {
    let key = format!("{kind}:{number}");
    let mut run = |line: String| assert!(!client.line(&line).is_error(), "{kind}");
    let all =
        |each: fn(usize, String) -> String| String::from_iter((0..ELEMENTS).map(|at| each(at, element(at))));
    match kind {
        "list" => run(format!("RPUSH {key} {}", all(|_, element| element + " "))),
        "set" => run(format!("SADD {key} {}", all(|_, element| element + " "))),
        "zset" => run(format!("ZADD {key} {}", all(|at, element| format!("{at} {element} ")))),
        "hash" => run(format!("HSET {key} {}", all(|at, element| format!("{element} {at} ")))),
        "text" => run(format!("SET {key} {}", all(|_, element| element))),
        "json" => run(format!("JSON.SET {key} $ '[{}0]'", all(|_, element| format!("\"{element}\",")))),
        "array" => run(format!("ARSET {key} 0 {}", all(|_, element| element + " "))),
        _ => {
            (0..ELEMENTS).for_each(|at| run(format!("XADD {key} {at}-1 f {}", element(at))));
            run(format!("XGROUP CREATE {key} g 0"));
            (0..4).for_each(|reader| run(format!("XREADGROUP GROUP g {reader} COUNT 300 STREAMS {key} >")));
        }
    }
}

/// Draws commands from a seed.
pub(super) struct CallDrawer(Rng);

impl CallDrawer {
    pub(super) fn new(seed: u64) -> CallDrawer {
        CallDrawer(Rng::with_seed(seed))
    }

    /// Changes a few elements of one value.
    pub(super) fn change_element(&mut self, client: &mut TestClient) {
        let kind = self.0.usize(..KINDS.len());
        let pattern = CHANGES[kind][self.0.usize(..CHANGES[kind].len())];
        self.run(client, KINDS[kind], pattern);
    }

    /// Moves, removes or replaces a key, or a whole database.
    pub(super) fn change_key(&mut self, client: &mut TestClient) {
        let (kind, pattern) = (self.0.usize(..KINDS.len()), self.0.usize(..KEY_CHANGES.len()));
        self.run(client, KINDS[kind], KEY_CHANGES[pattern]);
    }

    /// Sends a command. It may fail because its key or element is gone.
    fn run(&mut self, client: &mut TestClient, kind: &str, pattern: &str) {
        let rng = &mut self.0;
        let words = Vec::from_iter(pattern.split(' ').map(|word| match word {
            "K" | "L" => format!("{kind}:{}", rng.usize(..KEYS)),
            "E" | "F" => element(rng.usize(..ELEMENTS)),
            "S" => rng.usize(1..6).to_string(),
            "D" => rng.usize(..2).to_string(),
            "T" => (LATER + rng.u64(..1000)).to_string(),
            _ if word.chars().filter(char::is_ascii_uppercase).eq(['N']) => {
                word.replace('N', &rng.usize(1..ELEMENTS).to_string())
            }
            _ => word.to_owned(),
        }));
        let reply = client.call(&words).to_string();
        let is_mistake =
            ["unknown", "syntax", "wrong number", "WRONGTYPE"].iter().any(|text| reply.contains(text));
        assert!(!is_mistake, "{pattern}: {reply}");
    }
}
