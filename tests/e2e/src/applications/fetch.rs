//! Workers that fetch from a list into a list of their own (BLMOVE), so that no job is lost with its worker, as Sidekiq Pro and Resque's
//! relatives do.
//!
//! What users count: each job that was accepted is done, and none is given to a worker that was gone before it was added.

use super::tasks::{GONE, Tasks, come_and_go, now};
use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::{Cmd, Script, cmd};
use std::sync::{Arc, LazyLock, Mutex};

const QUEUE: &str = "{mails}:queue";
const DONE: &str = "{mails}:done";
/// So many workers come and go at once.
const CROWD: usize = 8;

/// Puts what some workers have left back into the queue; what that was.
static RESCUE: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local found = {}
        for number = 2, #KEYS do
            local job = redis.call('LMOVE', KEYS[number], KEYS[1], 'LEFT', 'RIGHT')
            while job do
                found[#found + 1] = KEYS[number] .. ' ' .. job
                job = redis.call('LMOVE', KEYS[number], KEYS[1], 'LEFT', 'RIGHT')
            end
        end
        return found",
    )
});

/// Lists of workers that have hung up, and when they did.
type AbandonedLists = Mutex<Vec<(String, u64)>>;

/// Test application whose workers fetch jobs reliably with BLMOVE.
struct FetchApp(Arc<Tasks>);

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let tasks: Arc<Tasks> = Arc::default();
    let new = Arc::clone(&tasks);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(6);
        new.hand_in(|task| client.call::<u64>(cmd("LPUSH").arg(QUEUE).arg(format!("{task}:{}", now()))))
    });
    world.start(2, RoundPhase::Closing, fetch);
    let gone: Arc<AbandonedLists> = Arc::default();
    let left = Arc::clone(&gone);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(100);
        // It goes to where the queue is.
        client.call::<u64>(cmd("LLEN").arg(QUEUE))?;
        let lists = [(); CROWD].map(|()| format!("{QUEUE}:gone:{:016x}", client.rng.u64(..)));
        let time = come_and_go(client, &lists.each_ref().map(|list| wait(list, "0")));
        lock(&gone).extend(lists.map(|list| (list, time)));
        Ok(())
    });
    world.start(1, RoundPhase::Closing, move |client| rescue(client, &left));
    world.start(1, RoundPhase::Open, wake);
    Ok(Some(Box::new(FetchApp(tasks))))
}

/// Waits for a job, for so many seconds.
fn wait(list: &str, time: &str) -> Cmd {
    cmd("BLMOVE").arg(QUEUE).arg(list).arg("RIGHT").arg("LEFT").arg(time).to_owned()
}

/// Wakes all who wait, and there is nothing for them: a job is added and taken back.
fn wake(client: &mut AppClient) -> Result<(), AppCallError> {
    client.work(2);
    let pair = [cmd("LPUSH").arg(QUEUE).arg("0:0").to_owned(), cmd("LPOP").arg(QUEUE).to_owned()];
    client.transaction::<Vec<redis::Value>>(&pair).map(drop)
}

fn fetch(client: &mut AppClient) -> Result<(), AppCallError> {
    let own = format!("{QUEUE}:of:{}", client.id);
    // Something may be left of the last time.
    let mut job: Option<String> = client.call(cmd("LINDEX").arg(&own).arg(0))?;
    if job.is_none() {
        job = client.call(&wait(&own, "0.2"))?;
    }
    let Some(job) = job else { return Ok(()) };
    client.work(8);
    let task = job.split(':').next().unwrap_or_default();
    let remove = cmd("LREM").arg(&own).arg(1).arg(&job).to_owned();
    client.transaction::<(u64, u64)>(&[remove, cmd("SADD").arg(DONE).arg(task).to_owned()]).map(drop)
}

/// Looks after the lists of those that are gone for long.
fn rescue(client: &mut AppClient, gone: &AbandonedLists) -> Result<(), AppCallError> {
    client.work(200);
    let now = now();
    let lists: Vec<(String, u64)> =
        lock(gone).iter().filter(|(_, left)| *left + 2 * GONE < now).cloned().collect();
    if lists.is_empty() {
        return Ok(());
    }
    let found: Vec<String> = client.run(|connection| {
        let mut call = RESCUE.key(QUEUE);
        for (list, _) in &lists {
            call.key(list);
        }
        call.invoke(connection)
    })?;
    for line in found {
        let (list, job) = line.split_once(' ').expect("the script names the list and the job");
        let added: u64 = job.split(':').nth(1).and_then(|time| time.parse().ok()).expect("the id has a time");
        let left = lists.iter().find(|(name, _)| name == list).map_or(u64::MAX, |(_, left)| *left);
        if added > left.saturating_add(GONE) {
            let late = added - left;
            client.world.violated(format!("job {job} was given to {list}, who had hung up {late} ms before"));
        }
    }
    lock(gone).retain(|known| !lists.contains(known));
    Ok(())
}

impl Application for FetchApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        Ok(self.0.undone(client, DONE)?.len() as u64)
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        Ok(Vec::new())
    }
}
