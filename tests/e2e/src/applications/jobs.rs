//! Background jobs as Sidekiq and its kin keep them: a list of waiting jobs, a sorted set of those that a worker has reserved, and
//! scripts that take a job from one to the other.
//!
//! What users count: each job is waiting, reserved or done, at any moment; and in the end each job that was accepted is done.

use super::tasks::{Tasks, now};
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::{FromRedisValue, Script};
use std::sync::{Arc, LazyLock};

/// All jobs ever, those that wait, those that are reserved by the time at which they are given to somebody else, those done.
const KEYS: [&str; 4] = ["{jobs}:all", "{jobs}:waiting", "{jobs}:reserved", "{jobs}:done"];
/// Time allowed to a worker for one job, in milliseconds.
const LEASE: u64 = 1000;

/// Adds a job, once.
static ADD: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "if redis.call('SADD', KEYS[1], ARGV[1]) == 1 then redis.call('LPUSH', KEYS[2], ARGV[1]) end
        return redis.call('SCARD', KEYS[1])",
    )
});
/// Gives the oldest job to a worker.
static RESERVE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local job = redis.call('RPOP', KEYS[2])
        if job then redis.call('ZADD', KEYS[3], ARGV[1], job) end
        return job",
    )
});
/// A job is done, unless somebody else has it by now.
static FINISH: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "if redis.call('ZREM', KEYS[3], ARGV[1]) == 0 then return 0 end
        return redis.call('SADD', KEYS[4], ARGV[1])",
    )
});
/// Jobs of workers that took too long wait again.
static RESCUE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local late = redis.call('ZRANGEBYSCORE', KEYS[3], '-inf', ARGV[1], 'LIMIT', 0, 50)
        for _, job in ipairs(late) do
            redis.call('ZREM', KEYS[3], job)
            redis.call('RPUSH', KEYS[2], job)
        end
        return #late",
    )
});
/// Script that counts all jobs, and the jobs in each state.
static COUNT: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "return {redis.call('SCARD', KEYS[1]), redis.call('LLEN', KEYS[2]),
            redis.call('ZCARD', KEYS[3]), redis.call('SCARD', KEYS[4])}",
    )
});

/// Test application that runs a job queue with scripts, in the style of Sidekiq.
struct JobsApp(Arc<Tasks>);

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let tasks: Arc<Tasks> = Arc::default();
    let new = Arc::clone(&tasks);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(6);
        new.hand_in(|job| run::<u64>(client, &ADD, job))
    });
    world.start(3, RoundPhase::Closing, work);
    world.start(1, RoundPhase::Closing, |client| {
        client.work(200);
        run::<u64>(client, &RESCUE, now()).map(drop)
    });
    world.start(1, RoundPhase::Closing, |client| {
        client.work(20);
        count(client).map(drop)
    });
    Ok(Some(Box::new(JobsApp(tasks))))
}

fn run<T: FromRedisValue>(client: &mut AppClient, script: &Script, argument: u64) -> Result<T, AppCallError> {
    client.run(|connection| {
        let mut call = script.arg(argument);
        for key in KEYS {
            call.key(key);
        }
        call.invoke(connection)
    })
}

fn work(client: &mut AppClient) -> Result<(), AppCallError> {
    let reserved: Option<u64> = run(client, &RESERVE, now() + LEASE)?;
    client.work(10);
    let Some(job) = reserved else { return Ok(()) };
    // Some workers crash.
    if client.rng.u8(0..50) > 0 {
        run::<u64>(client, &FINISH, job)?;
    }
    Ok(())
}

/// Returns the number of unfinished jobs.
fn count(client: &mut AppClient) -> Result<u64, AppCallError> {
    let (all, waiting, reserved, done): (u64, u64, u64, u64) = run(client, &COUNT, 0)?;
    if waiting + reserved + done != all {
        client.world.violated(format!(
            "of {all} jobs {waiting} are waiting, {reserved} reserved and {done} done: the others are lost, or in two places"
        ));
    }
    Ok(all - done.min(all))
}

impl Application for JobsApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        count(client)
    }

    fn wrong(&self, client: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        let lost = self.0.undone(client, KEYS[3])?;
        Ok(if lost.is_empty() {
            Vec::new()
        } else {
            vec![format!("jobs were accepted and never done: {lost:?}")]
        })
    }
}
