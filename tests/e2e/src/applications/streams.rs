//! Stream workers with a consumer group: each entry goes to one of them, those that are left over are claimed by the others.
//!
//! What users count: each entry that was added is handled, and none is given to a worker that was gone before it was added.

use super::tasks::{GONE, Tasks, come_and_go};
use super::world::lock;
use super::{AppCallError, AppClient, AppContext, Application, RoundPhase, StartedApp};
use anyhow::Result;
use redis::{Cmd, cmd};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const STREAM: &str = "{events}";
const DONE: &str = "{events}:done";
const GROUP: &str = "handlers";
/// After this time an entry is claimed by somebody else, milliseconds.
const IDLE: u64 = 2000;
/// So many workers come and go at once.
const CROWD: usize = 8;

/// An entry: its id, fields and values.
type RawStreamEntry = (String, Vec<String>);

/// Test application whose workers read a stream through a consumer group.
struct StreamsApp(Arc<Tasks>);

/// Starts the application's clients.
///
/// # Errors
/// When the group cannot be made.
pub(super) fn start(world: &Arc<AppContext>) -> StartedApp {
    let mut create = cmd("XGROUP");
    create.arg("CREATE").arg(STREAM).arg(GROUP).arg("0").arg("MKSTREAM");
    let made = AppClient::new(world).call::<String>(&create);
    anyhow::ensure!(made.is_ok(), "the group cannot be made: {made:?}");
    let tasks: Arc<Tasks> = Arc::default();
    let new = Arc::clone(&tasks);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(6);
        new.hand_in(|task| client.call::<String>(cmd("XADD").arg(STREAM).arg("*").arg("task").arg(task)))
    });
    world.start(2, RoundPhase::Closing, read);
    world.start(1, RoundPhase::Closing, claim);
    // Who they were, and when they hung up.
    let gone: Arc<Mutex<BTreeMap<String, u64>>> = Arc::default();
    let seen = Arc::clone(&gone);
    world.start(1, RoundPhase::Open, move |client| {
        client.work(100);
        // It goes to where the stream is.
        client.call::<u64>(cmd("XLEN").arg(STREAM))?;
        let names = [(); CROWD].map(|()| format!("gone:{:016x}", client.rng.u64(..)));
        let left = come_and_go(client, &names.each_ref().map(|name| wait(name, 0)));
        lock(&gone).extend(names.map(|name| (name, left)));
        Ok(())
    });
    world.start(1, RoundPhase::Closing, move |client| look(client, &seen));
    world.start(1, RoundPhase::Open, wake);
    Ok(Some(Box::new(StreamsApp(tasks))))
}

/// Waits for new entries, for so many milliseconds.
fn wait(name: &str, time: u64) -> Cmd {
    let mut wait = cmd("XREADGROUP");
    wait.arg("GROUP").arg(GROUP).arg(name).arg("COUNT").arg(4).arg("BLOCK").arg(time);
    wait.arg("STREAMS").arg(STREAM).arg(">").to_owned()
}

/// Wakes all who wait, and there is nothing for them: another group comes and goes.
fn wake(client: &mut AppClient) -> Result<(), AppCallError> {
    client.work(2);
    let group = |verb: &str| cmd("XGROUP").arg(verb).arg(STREAM).arg("passing").to_owned();
    let pair = [group("CREATE").arg("$").to_owned(), group("DESTROY")];
    client.transaction::<Vec<redis::Value>>(&pair).map(drop)
}

fn read(client: &mut AppClient) -> Result<(), AppCallError> {
    let name = format!("reader:{}", client.id);
    let read = client.call::<Option<Vec<(String, Vec<RawStreamEntry>)>>>(&wait(&name, 200));
    if let Err(failure) = &read
        && failure.says("NOGROUP")
    {
        client.world.violated(format!("the group is gone: {}", failure.text));
    }
    let entries = read?.into_iter().flatten().flat_map(|(_, entries)| entries).collect();
    handle(client, entries)
}

/// Takes over what others have had for too long.
fn claim(client: &mut AppClient) -> Result<(), AppCallError> {
    client.work(300);
    let mut claim = cmd("XAUTOCLAIM");
    claim
        .arg(STREAM)
        .arg(GROUP)
        .arg(format!("reader:{}", client.id))
        .arg(IDLE)
        .arg("0-0")
        .arg("COUNT")
        .arg(50);
    let (_, entries, _): (String, Vec<RawStreamEntry>, Vec<String>) = client.call(&claim)?;
    handle(client, entries)
}

fn handle(client: &mut AppClient, entries: Vec<RawStreamEntry>) -> Result<(), AppCallError> {
    for (id, fields) in entries {
        client.work(4);
        let task = fields.get(1).cloned().unwrap_or_default();
        let acknowledge = cmd("XACK").arg(STREAM).arg(GROUP).arg(id).to_owned();
        let done = cmd("SADD").arg(DONE).arg(task).to_owned();
        client.transaction::<(u64, u64)>(&[acknowledge, done])?;
    }
    Ok(())
}

/// Looks for entries that were given to who had gone.
fn look(client: &mut AppClient, gone: &Mutex<BTreeMap<String, u64>>) -> Result<(), AppCallError> {
    client.work(400);
    let mut pending = cmd("XPENDING");
    pending.arg(STREAM).arg(GROUP).arg("-").arg("+").arg(1000);
    let pending: Vec<(String, String, u64, u64)> = client.call(&pending)?;
    let gone = lock(gone);
    for (id, name, _, _) in pending {
        let added: u64 = id.split('-').next().and_then(|time| time.parse().ok()).expect("the id has a time");
        if let Some(left) = gone.get(&name).filter(|left| added > **left + GONE) {
            let late = added - left;
            client
                .world
                .violated(format!("entry {id} was given to {name}, who had hung up {late} ms before"));
        }
    }
    Ok(())
}

impl Application for StreamsApp {
    fn left(&self, client: &mut AppClient) -> Result<u64, AppCallError> {
        let mut pending = cmd("XPENDING");
        let pending: Vec<redis::Value> =
            client.call(pending.arg(STREAM).arg(GROUP).arg("-").arg("+").arg(1000))?;
        Ok((pending.len() + self.0.undone(client, DONE)?.len()) as u64)
    }

    fn wrong(&self, _: &mut AppClient) -> Result<Vec<String>, AppCallError> {
        Ok(Vec::new())
    }
}
