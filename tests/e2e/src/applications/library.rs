//! Job queues of other languages, the libraries themselves: a program of `tests/` hands in jobs and works on them until its standard
//! input ends, then finishes what is left. It prints `left N ...` whenever it has counted, and `violated ...` when its users would
//! complain. `cargo xtask torture` provides Node, Python and the packages.

use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::{Context, Result};
use redoubt_tests::scripts::{node, python};
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};

/// The last count: how many jobs are left, and what is known of them.
type RemainingJobs = Arc<Mutex<(u64, String)>>;

/// Test application that runs a job queue library of another language in a child process.
struct LibraryApp {
    program: Mutex<Child>,
    left: RemainingJobs,
}

/// Starts BullMQ. Each job that was accepted is in one of the queue's states at any moment, and completed in the end.
///
/// # Errors
/// When the program cannot be started.
pub(super) fn bullmq(world: &Arc<AppContext>) -> StartedApp {
    start(world, "bullmq.js", node)
}

/// Starts Celery. Each task runs. A worker may lose one that it was just taking from the queue when its call failed, and no other.
///
/// # Errors
/// When the program cannot be started.
pub(super) fn celery(world: &Arc<AppContext>) -> StartedApp {
    // It knows nothing of clusters.
    if world.is_simple { start(world, "tasks.py", python) } else { Ok(None) }
}

fn start(world: &Arc<AppContext>, script: &str, find: fn(&str) -> Option<Command>) -> StartedApp {
    let Some(mut command) = find(script) else { return Ok(None) };
    command.args(world.addresses.iter().map(ToString::to_string));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut program = command.spawn().with_context(|| format!("running {command:?}"))?;
    let output = program.stdout.take().context("a pipe")?;
    let left: RemainingJobs = Arc::new(Mutex::new((1, format!("{script} has not counted yet"))));
    let (listening, counted) = (Arc::clone(world), Arc::clone(&left));
    std::thread::spawn(move || listen(output, &listening, &counted));
    Ok(Some(Box::new(LibraryApp { program: Mutex::new(program), left })))
}

fn listen(output: ChildStdout, world: &AppContext, left: &RemainingJobs) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        let (word, rest) = line.split_once(' ').unwrap_or((&line, ""));
        match word {
            "left" => {
                let count = rest.split(' ').next().and_then(|count| count.parse().ok()).unwrap_or(1);
                *lock(left) = (count, rest.to_owned());
            }
            _ => world.violated(line),
        }
    }
    if world.is_in(RoundPhase::Open) {
        world.violated("the program ended by itself");
    }
}

impl Application for LibraryApp {
    fn left(&self, _: &mut AppClient) -> Result<u64, AppCallError> {
        drop(lock(&self.program).stdin.take());
        Ok(lock(&self.left).0)
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        let (count, text) = lock(&self.left).clone();
        Ok(if count > 0 { vec![text] } else { Vec::new() })
    }
}

impl Drop for LibraryApp {
    fn drop(&mut self) {
        let mut program = lock(&self.program);
        // It may have ended, which is the aim.
        let _ = program.kill();
        let _ = program.wait();
    }
}
