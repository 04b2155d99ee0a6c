//! A grid of collections of every type, length and size of elements, and the memory that a server takes for them.

use crate::TestClient;
use crate::client::encode_lines;
use crate::process::is_idle;
use crate::wait::{info_field, until};
use std::fmt;
use std::time::{Duration, Instant};

/// The settings with which a server can be measured.
pub const SETTINGS: [(&str, &str); 4] = [
    ("enable-debug-command", "yes"),
    ("latency-tracking", "no"),
    ("slowlog-log-slower-than", "-1"),
    ("lazyfree-lazy-user-flush", "no"),
];
/// The bytes by which `used_memory` varies without a change of the data.
pub const NOISE: i64 = 64 * 1024;
/// The states of the data that [`ValueShape::measure`] returns the memory of.
pub const STATES: [&str; 3] = ["written", "loaded", "a tenth left"];
/// The time that a server gets to free what it has needed only for a load.
const FREED_WITHIN: Duration = Duration::from_secs(10);

/// Returns the bytes that data may take after loading, if they took `written` bytes before.
#[must_use]
pub fn most_after_loading(written: i64) -> i64 {
    written + written / 50 + NOISE
}

/// A type of collection. In its calls, `KEY` stands for the key, `TEXT` for an element and `#` for the element's number.
#[derive(Clone, Copy)]
struct CollectionKind {
    name: &'static str,
    add: &'static str,
    remove: &'static str,
    /// The calls that follow the last addition.
    finish: &'static [&'static str],
}

const fn kind(name: &'static str, add: &'static str, remove: &'static str) -> CollectionKind {
    CollectionKind { name, add, remove, finish: &[] }
}

const STREAM: CollectionKind = kind("stream", "XADD KEY #-1 data TEXT", "XDEL KEY #-1");
const KINDS: [CollectionKind; 8] = [
    kind("list", "LPUSH KEY TEXT", "RPOP KEY"),
    kind("hash", "HSET KEY f# TEXT", "HDEL KEY f#"),
    kind("hash with expiries", "HSETEX KEY EX 9# FIELDS 1 f# TEXT", "HDEL KEY f#"),
    kind("set", "SADD KEY TEXT", "SREM KEY TEXT"),
    kind("set of integers", "SADD KEY 10000#", "SREM KEY 10000#"),
    kind("sorted set", "ZADD KEY # TEXT", "ZREM KEY TEXT"),
    STREAM,
    CollectionKind {
        name: "stream with a group",
        finish: &["XGROUP CREATE KEY workers 0", "XREADGROUP GROUP workers first STREAMS KEY >"],
        ..STREAM
    },
];

/// Collections of one type, each with so many elements of so many bytes.
#[derive(Clone, Copy)]
pub struct ValueShape {
    kind: CollectionKind,
    elements: usize,
    bytes: usize,
}

impl fmt::Display for ValueShape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} x {} bytes", self.kind.name, self.elements, self.bytes)
    }
}

impl ValueShape {
    /// Returns the grid. Its lengths and sizes lie on both sides of the limits of the compact encodings.
    #[must_use]
    pub fn all() -> Vec<ValueShape> {
        let mut shapes = Vec::new();
        for kind in KINDS {
            let sizes = if kind.add.contains("TEXT") { &[8, 36, 80, 300, 4000][..] } else { &[8] };
            for elements in [1, 5, 30, 130, 600, 5000] {
                shapes.extend(sizes.iter().map(|&bytes| ValueShape { kind, elements, bytes }));
            }
        }
        shapes
    }

    /// Returns the name of its type.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.kind.name
    }

    /// Returns the number of keys, which take a few megabytes together.
    #[must_use]
    pub fn keys(&self) -> usize {
        (16_000 / (self.elements + 2)).min(3_000_000 / (self.elements * self.bytes)).max(1)
    }

    /// Returns the growth of an empty server's `used_memory` in each of the [`STATES`]. Elements come one by one, as programs add them.
    ///
    /// # Panics
    /// When a call fails.
    pub fn measure(&self, client: &mut TestClient) -> [i64; 3] {
        // Each slot that has a key gets a table, and the connection gets its buffers.
        ValueShape { elements: 1, ..*self }.run(client, &[self.kind.add], &[1], 700);
        client.run("DEBUG RELOAD");
        client.run("FLUSHALL SYNC");
        let (empty, all) = (used_memory(client), Vec::from_iter(1..=self.elements));
        let fill = |client: &mut TestClient| {
            self.run(client, &[self.kind.add], &all, self.keys());
            self.run(client, self.kind.finish, &[0], self.keys());
            used_memory(client) - empty
        };
        let written = fill(client);
        client.run("DEBUG RELOAD");
        // The tables of the keys grow during a load, and the server's next round of periodic work frees their former arrays.
        let (mut loaded, deadline) = (i64::MAX, Instant::now() + FREED_WITHIN);
        while loaded > most_after_loading(written) && Instant::now() < deadline {
            loaded = used_memory(client) - empty;
        }
        client.run("FLUSHALL SYNC");
        fill(client);
        let most = Vec::from_iter(all.iter().copied().filter(|number| number % 10 != 1));
        self.run(client, &[self.kind.remove], &most, self.keys());
        [written, loaded, used_memory(client) - empty]
    }

    /// Sends these calls for these elements of so many keys, which share seven slots.
    fn run(&self, client: &mut TestClient, calls: &[&str], numbers: &[usize], keys: usize) {
        let mut lines = Vec::new();
        for key in (0..keys).map(|key| format!("app:{{{}}}:{key:08}", key % 7)) {
            for (number, call) in
                numbers.iter().flat_map(|number| calls.iter().map(move |call| (number, call)))
            {
                let text = format!("{number:x<0$}", self.bytes);
                let call = call.replace('#', &format!("{number:04}")).replace("TEXT", &text);
                lines.push(call.replacen("KEY", &key, 1));
            }
        }
        for batch in lines.chunks((16_000 / (self.bytes + 60)).max(1)) {
            client
                .send_raw(&encode_lines(&Vec::from_iter(batch.iter().map(String::as_str))))
                .expect("it is sent");
            for line in batch {
                let reply = client.read().expect("it is answered");
                assert!(!reply.is_error(), "{line:.80}: {reply:?}");
            }
        }
    }
}

/// Returns `used_memory` once the server has freed what was removed, and the figure has stopped falling.
///
/// The threads of a DEBUG RELOAD end after its reply is sent, and each holds about 32 kB until then. On a busy machine they can wait for a
/// processor while the server answers several calls, so two equal figures do not show that they have ended.
fn used_memory(client: &mut TestClient) -> i64 {
    let pid = info_field(client, "server", "process_id").parse().expect("it is a number");
    until("all threads of the server are idle", || is_idle(pid));
    until("removed values are freed", || info_field(client, "memory", "lazyfree_pending_objects") == "0");
    let mut last = i64::MAX;
    loop {
        let used = info_field(client, "memory", "used_memory").parse().expect("it is a number");
        if used >= std::mem::replace(&mut last, used) {
            return used;
        }
    }
}
