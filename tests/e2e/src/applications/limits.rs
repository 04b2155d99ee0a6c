//! Rate limiters: so many requests of a user in a span of time, counted from the first one, or over the last moments.
//!
//! What users count: nobody gets more than the limit, and whoever had it gets more when the time is over.

use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::Script;
use std::sync::{Arc, LazyLock, Mutex};

/// So many users, each with keys in a slot of their own.
const USERS: usize = 3;
/// So many requests ...
const LIMIT: usize = 5;
/// ... in this time, milliseconds.
const SPAN: u64 = 400;
/// Tolerated clock difference between threads, in milliseconds.
const SLACK: u64 = 100;

/// Counts a request since the first one; how many there were, and when the count begins again.
static FIXED: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local count = redis.call('INCR', KEYS[1])
        if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
        return {count, redis.call('PTTL', KEYS[1])}",
    )
});
/// Allows a request if there were fewer than the limit of late; when it did, or nothing.
static SLIDING: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local time = redis.call('TIME')
        local now = time[1] * 1000 + math.floor(time[2] / 1000)
        redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now - ARGV[1])
        if redis.call('ZCARD', KEYS[1]) >= tonumber(ARGV[2]) then return false end
        redis.call('ZADD', KEYS[1], now, ARGV[3])
        redis.call('PEXPIRE', KEYS[1], ARGV[1])
        return now",
    )
});

/// The times at which requests were allowed, by user.
type Allowed = Arc<Mutex<[Vec<u64>; USERS]>>;

/// Test application that runs rate limiters.
struct RateLimitApp;

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let allowed: Allowed = Arc::default();
    world.start(2, RoundPhase::Open, fixed);
    world.start(2, RoundPhase::Open, move |client| sliding(client, &allowed));
    Ok(Some(Box::new(RateLimitApp)))
}

fn key(kind: &str, user: usize) -> String {
    format!("{{user:{user}}}:{kind}")
}

fn fixed(client: &mut AppClient) -> Result<(), AppCallError> {
    client.work(20);
    let key = key("fixed", client.rng.usize(0..USERS));
    let (count, left): (u64, i64) = client.run(|connection| FIXED.key(&key).arg(SPAN).invoke(connection))?;
    if left == -1 {
        client.world.violated(format!("{key} has counted {count} requests and never begins again"));
    }
    Ok(())
}

fn sliding(client: &mut AppClient, allowed: &Allowed) -> Result<(), AppCallError> {
    client.work(20);
    let (user, request) = (client.rng.usize(0..USERS), client.rng.u64(..));
    let key = key("sliding", user);
    let at: Option<u64> =
        client.run(|connection| SLIDING.key(&key).arg(SPAN).arg(LIMIT).arg(request).invoke(connection))?;
    let Some(at) = at else { return Ok(()) };
    let mut all = lock(allowed);
    let times = &mut all[user];
    times.push(at);
    times.sort_unstable();
    if let Some(burst) = times.windows(LIMIT + 1).find(|burst| burst[LIMIT] - burst[0] < SPAN - SLACK) {
        client
            .world
            .violated(format!("{key} has allowed more than {LIMIT} requests in {SPAN} ms: {burst:?}"));
    }
    // What is long over says nothing more.
    times.retain(|time| time + 10 * SPAN > at);
    Ok(())
}

impl Application for RateLimitApp {
    /// Counts that have not run out.
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        let keys = (0..USERS).flat_map(|user| ["fixed", "sliding"].map(|kind| key(kind, user)));
        keys.map(|key| client.call::<u64>(redis::cmd("EXISTS").arg(key))).sum()
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        Ok(Vec::new())
    }
}
