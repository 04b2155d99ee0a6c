//! Locks with an owner and an end, as Redlock, redis-py and Sidekiq's unique jobs take them.
//!
//! What users count: nobody gets a lock while somebody else has it, and a lock whose owner is gone is free again when its time is over.

use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::{Script, cmd};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

/// So many locks, each in a slot of its own.
const LOCKS: usize = 3;
/// Time to live of a lock that is not released.
const TIME: Duration = Duration::from_millis(500);
/// Servers count whole milliseconds: a lock may end so much earlier.
const DRIFT: Duration = Duration::from_millis(2);

/// Takes a lock in two steps, as libraries did before SET had NX and PX.
static TAKE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "if redis.call('SETNX', KEYS[1], ARGV[1]) == 0 then return 0 end
        redis.call('PEXPIRE', KEYS[1], ARGV[2])
        return 1",
    )
});
/// Gives a lock back to whoever waits, if it is still one's own.
static RELEASE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
    )
});

/// A time in which a lock is held for certain.
struct LockInterval {
    owner: u64,
    from: Instant,
    until: Instant,
}

type LockIntervals = Arc<Mutex<[Vec<LockInterval>; LOCKS]>>;

/// Test application that takes and releases distributed locks.
struct LocksApp;

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let holds: LockIntervals = Arc::default();
    world.start(4, RoundPhase::Open, move |client| take(client, &holds));
    Ok(Some(Box::new(LocksApp)))
}

fn name(number: usize) -> String {
    format!("{{lock:{number}}}")
}

fn take(client: &mut AppClient, holds: &LockIntervals) -> Result<(), AppCallError> {
    client.work(10);
    let (number, owner) = (client.rng.usize(0..LOCKS), client.rng.u64(..));
    let (key, time) = (name(number), TIME.as_millis() as u64);
    let asked = Instant::now();
    let is_taken = match client.rng.bool() {
        true => client.run(|connection| TAKE.key(&key).arg(owner).arg(time).invoke(connection))?,
        false => client
            .call::<Option<String>>(cmd("SET").arg(&key).arg(owner).arg("NX").arg("PX").arg(time))?
            .is_some(),
    };
    if !is_taken {
        return look(client, &key).map(drop);
    }
    let answered = Instant::now();
    let mut all = lock(holds);
    // Whoever had it for all the time in which it was given away.
    if let Some(other) = all[number].iter().find(|hold| hold.from < asked && answered < hold.until) {
        let left = other.until - answered;
        client
            .world
            .violated(format!("{key} was given to {owner}, and {} has it for {left:?} more", other.owner));
    }
    all[number].retain(|hold| asked < hold.until);
    all[number].push(LockInterval { owner, from: answered, until: asked + TIME - DRIFT });
    drop(all);
    client.work(20);
    // Some owners crash.
    if client.rng.u8(0..10) == 0 {
        return Ok(());
    }
    if let Some(own) = lock(holds)[number].iter_mut().find(|hold| hold.owner == owner) {
        own.until = own.until.min(Instant::now());
    }
    client.run(|connection| RELEASE.key(&key).arg(owner).invoke::<u8>(connection)).map(drop)
}

/// Returns a lock's remaining time to live in milliseconds; 0 if it is free.
fn look(client: &mut AppClient, key: &str) -> Result<u64, AppCallError> {
    let left: i64 = client.call(cmd("PTTL").arg(key))?;
    if left == -1 {
        client.world.violated(format!("{key} is taken for ever"));
    }
    Ok(left.max(0) as u64)
}

impl Application for LocksApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        (0..LOCKS).map(|number| look(client, &name(number))).sum()
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        Ok(Vec::new())
    }
}
