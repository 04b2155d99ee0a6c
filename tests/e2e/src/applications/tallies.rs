//! Clients that pipeline INCRs on counters of their own, in several slots.
//!
//! Checks that each INCR that was answered has run exactly once, one that was refused never, and any other at most once.

use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use redis::{RedisResult, cmd};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const TAGS: [&str; 3] = ["user:0", "user:1", "user:2"];
const PIPELINE: usize = 12;

/// The state of a counter as its client knows it.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// The last answer.
    value: u64,
    /// INCRs with an unknown outcome that no answer has shown yet.
    unknown: u64,
}

impl Tally {
    /// Accepts a value of the counter after `added` more INCRs. False if no order of the requests explains it.
    fn accept(&mut self, value: u64, added: u64) -> bool {
        let Some(shown) = value.checked_sub(self.value + added).filter(|shown| *shown <= self.unknown) else {
            return false;
        };
        *self = Tally { value, unknown: self.unknown - shown };
        true
    }
}

/// Test application with the counters of all its clients, by key.
struct TalliesApp(Arc<Mutex<BTreeMap<String, Tally>>>);

/// Starts the application's clients.
///
/// # Errors
/// Never.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let tallies = Arc::default();
    let own = Arc::clone(&tallies);
    world.start(3, RoundPhase::Open, move |client| count(client, &own));
    Ok(Some(Box::new(TalliesApp(tallies))))
}

fn count(client: &mut AppClient, tallies: &Mutex<BTreeMap<String, Tally>>) -> Result<(), AppCallError> {
    client.work(4);
    if client.rng.u8(0..100) == 0 {
        client.go_elsewhere();
    }
    let keys =
        [(); PIPELINE].map(|()| format!("{{{}}}:tally:{}", TAGS[client.rng.usize(0..TAGS.len())], client.id));
    let mut pipe = redis::pipe();
    for key in &keys {
        pipe.cmd("INCR").arg(key).ignore_errors();
    }
    let replies: Result<Vec<RedisResult<u64>>, _> = client.run(|connection| pipe.query(connection));
    let mut tallies = lock(tallies);
    for (at, key) in keys.iter().enumerate() {
        let tally = tallies.entry(key.clone()).or_default();
        let reply = replies.as_ref().map_err(Clone::clone);
        match reply.and_then(|replies| replies[at].as_ref().map_err(AppCallError::new)) {
            Ok(value) if tally.accept(*value, 1) => {}
            Ok(value) => client.world.violated(format!("INCR {key} answered {value} after {tally:?}")),
            Err(error) => tally.unknown += u64::from(!error.is_refusal),
        }
    }
    replies.map(drop)
}

impl Application for TalliesApp {
    fn left(&self, _: &mut AppClient) -> Result<u64, AppCallError> {
        Ok(0)
    }

    fn wrong(&self, client: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        let (tallies, mut wrong) = (lock(&self.0).clone(), Vec::new());
        for (key, mut tally) in tallies {
            let value = client.call::<Option<u64>>(cmd("GET").arg(&key))?.unwrap_or(0);
            if !tally.accept(value, 0) {
                wrong.push(format!("{key} is {value} after {tally:?}"));
            }
        }
        Ok(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_explains_one_step_once() {
        let mut tally = Tally { value: 5, unknown: 1 };
        assert!(!tally.accept(5, 1) && !tally.accept(8, 1));
        assert!(tally.accept(6, 1) && tally.accept(8, 1));
        assert!(!tally.accept(10, 1));
    }
}
