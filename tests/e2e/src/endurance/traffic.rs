//! Clients that come and go. Each visit writes to a cache, counts itself, and leaves state behind that the node must clean up.

use anyhow::{Result, ensure};
use redoubt_tests::client::encode;
use redoubt_tests::{TestClient, TestReply};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(10);
const VISITS_PER_SECOND: u32 = 20;

/// The calls that store a value `V` in the new key `K`. Only keys with an expiry time are evicted.
const CACHE_WRITES: [&str; 8] = [
    "SET K V EX 86400",
    "SET K V EX 86400; GET K",
    "MULTI; HSET K a V b 1; HEXPIRE K 5 FIELDS 1 b; EXPIRE K 86400; EXEC",
    "MULTI; RPUSH K V a b; EXPIRE K 86400; EXEC",
    "MULTI; ZADD K 1 V 2 b; EXPIRE K 86400; EXEC",
    "MULTI; SADD K V a; EXPIRE K 86400; EXEC",
    "MULTI; XADD K * a V; XGROUP CREATE K g 0; XREADGROUP GROUP g c STREAMS K >; EXPIRE K 86400; EXEC",
    "MULTI; JSON.SET K $ {\"a\":[]}; JSON.ARRAPPEND K $.a \"V\"; EXPIRE K 86400; EXEC",
];

/// The last calls of a visit, with a new name for `K`. The client leaves without their replies.
const FAREWELLS: [&str; 16] = [
    "QUIT",
    "SET K V PX 500",
    "BLPOP K 0",
    "BLMOVE K other LEFT LEFT 0",
    "XREAD BLOCK 0 STREAMS K $",
    "WAIT 3 0",
    "SUBSCRIBE K; PSUBSCRIBE K*",
    "SSUBSCRIBE K",
    "PUBLISH K V",
    "WATCH K; MULTI; SET K V",
    "HELLO 3; CLIENT TRACKING ON BCAST PREFIX K",
    "HELLO 3; CLIENT TRACKING ON; SET K V PX 500; GET K",
    "EVAL return\t'K' 0",
    "AUTH K wrong; K",
    "CLIENT SETNAME K; SELECT 5; SET K V PX 500; GET K; GET K; GET K",
    "MONITOR",
];

/// The clients of one node, one after the other.
pub(super) struct NodeVisitor {
    address: SocketAddr,
    rng: fastrand::Rng,
    /// Letters that do not compress. Values are parts of them.
    letters: String,
    /// The values that the counter of visits may have. Only a lost reply leaves more than one.
    count: RangeInclusive<i64>,
}

impl NodeVisitor {
    pub(super) fn new(address: SocketAddr, seed: u64) -> NodeVisitor {
        let mut rng = fastrand::Rng::with_seed(seed);
        let letters = String::from_iter((0..200_000).map(|_| rng.alphanumeric()));
        NodeVisitor { address, rng, letters, count: 0..=0 }
    }

    /// Visits until `ended`, and returns the number of visits that were counted. An error sets `ended`.
    pub(super) fn run(mut self, bytes_per_second: u64, ended: &AtomicBool) -> Result<u64> {
        let mut visits = 0;
        while !ended.load(Relaxed) {
            let next = Instant::now() + Duration::from_secs(1) / VISITS_PER_SECOND;
            if let Some(mut client) = self.write_cache(bytes_per_second / u64::from(VISITS_PER_SECOND)) {
                visits += u64::from(self.count(&mut client).inspect_err(|_| ended.store(true, Relaxed))?);
                // The node may have closed the connection.
                let _ = client.send_raw(&self.calls(&FAREWELLS).concat());
            }
            std::thread::sleep(next.saturating_duration_since(Instant::now()));
        }
        Ok(visits)
    }

    /// Connects, and writes at least so many bytes to the cache. Returns the connection, unless it has failed.
    pub(super) fn write_cache(&mut self, bytes: u64) -> Option<TestClient> {
        let (mut client, mut sent) = (TestClient::connect_within(self.address, PATIENCE).ok()?, 0);
        while sent < bytes {
            let calls = Vec::from_iter((0..4).flat_map(|_| self.calls(&CACHE_WRITES)));
            let pipeline = calls.concat();
            client.send_raw(&pipeline).ok()?;
            calls.iter().try_for_each(|_| client.read_unless(PATIENCE, || false).map(drop)).ok()?;
            sent += pipeline.len() as u64;
        }
        Some(client)
    }

    /// Increments the counter, and returns true if that was acknowledged.
    fn count(&mut self, client: &mut TestClient) -> Result<bool> {
        let (key, (least, most)) = (format!("visits:{}", self.address), self.count.clone().into_inner());
        let Ok(TestReply::Int(count)) = client.call_within(&["INCR", &key], PATIENCE) else {
            self.count = least..=most + 1;
            return Ok(false);
        };
        ensure!(self.count.contains(&(count - 1)), "{key} was in {:?}, and INCR gave {count}", self.count);
        // A call without a reply may still be on its way.
        self.count = count..=most + 1;
        Ok(true)
    }

    /// Draws one of these lines, and returns its calls with a new key and a value.
    fn calls(&mut self, lines: &[&str]) -> Vec<Vec<u8>> {
        let length = match self.rng.u8(..100) {
            0 => self.rng.usize(20_000..200_000),
            1..30 => self.rng.usize(1000..8000),
            _ => self.rng.usize(1..500),
        };
        let (key, value) = (format!("key:{:016x}", self.rng.u64(..)), &self.letters[..length]);
        let word = |word: &str| match word {
            "K" | "K*" | "return\t'K'" => word.replace('K', &key),
            "V" | "\"V\"" => word.replace('V', value),
            _ => word.into(),
        };
        let line = lines[self.rng.usize(..lines.len())];
        line.split("; ").map(|call| encode(&Vec::from_iter(call.split(' ').map(word)))).collect()
    }
}
