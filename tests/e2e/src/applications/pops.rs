//! Workers that wait for jobs with BLPOP, as Sidekiq and Celery do by default.
//!
//! Checks that no job is handed out twice, and each one that was accepted is handed out. Only a BLPOP with an unknown
//! outcome may take one with it.

use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use redis::cmd;
use std::collections::HashSet;
use std::sync::{Arc, Mutex};

const QUEUE: &str = "{orders:0}:pops";
/// Adds a job after a few milliseconds of work, so that the call may still run when its slot is handed over.
const SLOW_PUSH: &str = "local began = os.clock() while os.clock() - began < 0.003 do end return redis.call('RPUSH', KEYS[1], ARGV[1])";

/// The jobs that producers and workers have seen.
#[derive(Default)]
struct PoppedJobs {
    accepted: HashSet<u64>,
    handed_out: HashSet<u64>,
    unknown_pops: usize,
}

/// Test application whose workers pop jobs from a list.
struct PopsApp(Arc<Mutex<PoppedJobs>>);

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let jobs: Arc<Mutex<PoppedJobs>> = Arc::default();
    let (pushed, popped) = (Arc::clone(&jobs), Arc::clone(&jobs));
    world.start(1, RoundPhase::Open, move |client| {
        client.work(20);
        let job = client.rng.u64(..);
        match client.rng.bool() {
            true => client.call::<u64>(cmd("RPUSH").arg(QUEUE).arg(job))?,
            false => client.call::<u64>(cmd("EVAL").arg(SLOW_PUSH).arg(1).arg(QUEUE).arg(job))?,
        };
        lock(&pushed).accepted.insert(job);
        Ok(())
    });
    world.start(3, RoundPhase::Closing, move |client| {
        let reply = client.call::<Option<(String, u64)>>(cmd("BLPOP").arg(QUEUE).arg("0.5"));
        let mut jobs = lock(&popped);
        jobs.unknown_pops += usize::from(reply.as_ref().is_err_and(|error| !error.is_refusal));
        if let Some((_, job)) = reply?.filter(|(_, job)| !jobs.handed_out.insert(*job)) {
            client.world.violated(format!("job {job} was handed out twice"));
        }
        Ok(())
    });
    Ok(Some(Box::new(PopsApp(jobs))))
}

impl Application for PopsApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        let waiting: u64 = client.call(cmd("LLEN").arg(QUEUE))?;
        let jobs = lock(&self.0);
        let missing = jobs.accepted.difference(&jobs.handed_out).count();
        Ok(waiting.max(missing.saturating_sub(jobs.unknown_pops) as u64))
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        Ok(Vec::new())
    }
}
