//! The end of the server: writes wait, replicas take what they lack, the data is saved where it is to be, the
//! connections close, then everything stops.
//! <https://redis.io/docs/latest/commands/shutdown/>

use crate::drain::{await_balancers, close_connections, is_application};
use crate::state::Shared;
use redoubt_clock::steady_ms;
use redoubt_durability::snapshot;
use redoubt_engine::client::{Client, flag};
use redoubt_engine::commit::drain::WriteHold;
use redoubt_forwarding::linger;
use redoubt_node::Ha;
use redoubt_os::listen::stop_listening;
use redoubt_os::supervisor;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Options of a shutdown: whether to save, to end even if saving fails, and to skip the wait for replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shutdown {
    /// True to save the data, false not to; `None`: save if there are `save` rules.
    pub save: Option<bool>,
    /// End even if saving fails.
    pub force: bool,
    /// Do not wait for replicas.
    pub now: bool,
}

/// Intervals for asking the replicas for their offsets, and for checking their answers.
const ASK_EVERY: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time that running calls get before scripts are killed, or before a server that saves nothing ends without them.
const GRACE: Duration = Duration::from_secs(1);

impl Shutdown {
    /// Parses the words of `shutdown-on-sigterm` and similar settings.
    pub fn from_words(words: &[String]) -> Shutdown {
        let has = |word: &str| words.iter().any(|other| other == word);
        let save = match (has("save"), has("nosave")) {
            (true, _) => Some(true),
            (_, true) => Some(false),
            _ => None,
        };
        Shutdown { save, force: has("force"), now: has("now") }
    }
}

/// Saves where that is wanted, and asks the server to end. Returns when it is about to.
///
/// # Errors
/// When it goes on, because saving failed or somebody took the end back.
#[allow(clippy::result_unit_err, reason = "the reason is in the log, as Redis's answer says")]
pub fn shut_down(shared: &Arc<Shared>, how: Shutdown) -> Result<(), ()> {
    let state = &shared.snapshots.ending;
    if how.now && state.running.load(Relaxed) {
        shared.snapshots.hurry_shutdown();
    }
    let _turn = state.turn.lock();
    if *shared.stop.borrow() {
        return Ok(());
    }
    state.aborted.store(false, Relaxed);
    state.running.store(true, Relaxed);
    let grace = if how.save == Some(false) { Duration::ZERO } else { GRACE };
    // The handover and the last save wait for scripts. But the barrier of a handover makes reads begin again on the next primary.
    let hands_over = shared.ha.as_ref().filter(|ha| ha.gate.is_serving());
    if hands_over.is_none() || shared.await_long_writes(grace).is_err() {
        shared.hurry_scripts(if hands_over.is_some() { Duration::ZERO } else { grace });
        // Without the barrier, at which all calls would wait as long as a script that has written.
        let limit = hands_over.filter(|_| !grace.is_zero()).map(|ha| ha.view().timing.handover);
        limit.into_iter().for_each(|limit| _ = shared.await_long_writes(limit.into()));
    }
    if let Some(ha) = &shared.ha {
        loop {
            let is_copied = await_copies(shared, ha, how);
            await_balancers(shared, || how.now || state.is_aborted() || state.hurried.load(Relaxed));
            ha.leave();
            // A node that has just restarted may still have counted as a copy.
            if !is_copied || !ha.view().holds_last_copy() {
                break;
            }
        }
        shared.hurry_scripts(grace);
        shared.node.iter().for_each(|node| linger(&node.forwarding));
    }
    let _hold = WriteHold::new(shared);
    let outcome = prepare(shared, how).map(|have_calls_ended| close_clients(shared, how, have_calls_ended));
    state.running.store(false, Relaxed);
    state.hurried.store(false, Relaxed);
    if outcome.is_ok() {
        shared.request_stop();
    } else if let Some(ha) = &shared.ha {
        ha.stay();
    }
    outcome
}

/// Stops accepting, and closes each connection after its replies. This is the last step, because all others can be aborted.
fn close_clients(shared: &Shared, how: Shutdown, have_calls_ended: bool) {
    let (state, values) = (&shared.snapshots.ending, shared.values());
    state.is_final.store(true, Relaxed);
    // Not earlier: systemd sends no signal any more to a service that has said this.
    supervisor::notify_stopping(&values);
    if let Some(Err(error)) = shared.control.get().map(|control| stop_listening(&control, GRACE)) {
        tracing::debug!("The ports stay open until the end: {error}");
    }
    let is_hurried = || how.now || state.hurried.load(Relaxed) || !have_calls_ended || lacks_copies(shared);
    // Writes no longer run here, so only a node that forwards them has a reason to take more requests.
    let forwards = shared.ha.is_some() && !shared.serves();
    let timeout = if forwards { values.ha.drain_timeout } else { Duration::ZERO };
    // Other nodes open their sessions again while this one still leads. Those wait here until it ends, and then go to its successor.
    let last_ms = if shared.serves() { redoubt_clock::unix_ms() } else { i64::MAX };
    let is_chosen = |client: &Client| {
        is_application(client) || (client.has(flag::FORWARDED) && client.created_ms <= last_ms)
    };
    close_connections(shared, is_chosen, timeout, is_hurried);
}

/// True if this node's shard cannot commit writes, because too many of its copies have stopped.
fn lacks_copies(shared: &Shared) -> bool {
    let Some(view) = shared.ha.as_ref().map(|ha| ha.view()) else { return false };
    view.shard().is_some_and(|shard| {
        view.topology.current_in_sync(shard).count() <= view.topology.min_replicas(shard)
    })
}

/// Cancels a shutdown. False if none is under way.
pub(crate) fn abort(shared: &Shared) -> bool {
    let state = &shared.snapshots.ending;
    let running = state.running.load(Relaxed) && !state.is_final.load(Relaxed);
    if running {
        state.aborted.store(true, Relaxed);
        shared.snapshots.cancel();
    }
    running
}

fn cancel_running(shared: &Shared) {
    if shared.snapshots.running().is_some() {
        tracing::warn!("A snapshot is running. It is cancelled");
        shared.snapshots.cancel();
        shared.snapshots.wait_for_running();
    }
}

fn save(shared: &Arc<Shared>) -> bool {
    loop {
        match snapshot::save(shared) {
            // Somebody was quicker.
            Err(Some(_)) => cancel_running(shared),
            outcome => return outcome.is_ok(),
        }
    }
}

/// Waits up to `shutdown-timeout` for the replicas to catch up. Returns at once where failover is built in, since leaving
/// the deployment has already done that.
fn await_replicas(shared: &Shared, how: Shutdown) {
    let (state, replication) = (&shared.snapshots.ending, &shared.replication);
    let (end, timeout) = (shared.log.end(), shared.values().shutdown_timeout);
    let is_lagging = || !replication.lagging(end).0.is_empty();
    if how.now || shared.ha.is_some() || !is_lagging() {
        return;
    }
    tracing::info!("Waiting for replicas before shutting down.");
    let began = Instant::now();
    state.waits_until_ms.store(steady_ms() + timeout.as_millis() as i64, Relaxed);
    let mut asked: Option<Instant> = None;
    let is_called_off = || state.is_aborted() || state.hurried.load(Relaxed);
    while is_lagging() && began.elapsed() < timeout && !is_called_off() {
        if asked.is_none_or(|at| at.elapsed() >= ASK_EVERY) {
            replication.ask_acks(shared);
            asked = Some(Instant::now());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    state.waits_until_ms.store(0, Relaxed);
    let (lagging, all) = replication.lagging(end);
    for feed in &lagging {
        let behind = end.saturating_sub(feed.standing().offset);
        tracing::warn!("Lagging replica {} is {behind} bytes behind", feed.name());
    }
    tracing::info!("{} of {all} replicas are in sync when shutting down.", all - lagging.len());
}

/// If this node has the only complete copy and others are about to copy it, waits until one has: as long as they make
/// progress, and otherwise for `shutdown-timeout`. Clients are served meanwhile. Returns false if the wait timed out or
/// was called off.
fn await_copies(shared: &Shared, ha: &Ha, how: Shutdown) -> bool {
    let (state, timeout) = (&shared.snapshots.ending, shared.values().shutdown_timeout);
    let is_last = || ha.view().holds_last_copy();
    let is_called_off = || how.now || state.is_aborted() || state.hurried.load(Relaxed);
    if is_called_off() || !is_last() {
        return !is_called_off();
    }
    tracing::info!("Waiting for a replica to be in sync before shutting down");
    let mut moved = Instant::now();
    while !ha.wait_for(ASK_EVERY, || !is_last() || is_called_off()) {
        if shared.replication.is_copied() {
            moved = Instant::now();
        }
        if moved.elapsed() >= timeout {
            tracing::warn!("Shutting down without an in-sync replica");
            return false;
        }
    }
    !is_called_off()
}

/// Waits for the calls that are under way, and returns true if they have ended. For a script that has written it waits up to
/// `shutdown-timeout` if the data are to be saved, and otherwise only for a moment.
fn await_calls(shared: &Shared, saves: bool) -> bool {
    let (state, began) = (&shared.snapshots.ending, Instant::now());
    while shared.drain(shared.keyspace.all_partitions(), Some(GRACE)).is_err() {
        let (running, killed) = shared.scripts.end_harmless();
        let is_late = running > killed && began.elapsed() >= shared.values().shutdown_timeout;
        if !saves || is_late || state.is_aborted() || *shared.stop.borrow() {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Waits for the first base of the append-only file: while it is being written, and up to
/// `shutdown-timeout` for that to begin.
pub(crate) fn await_base(shared: &Shared) {
    let (state, began) = (&shared.snapshots.ending, Instant::now());
    let is_due =
        || shared.snapshots.running().is_some() || began.elapsed() < shared.values().shutdown_timeout;
    while shared.aof.awaits_base() && is_due() && !state.is_aborted() {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Makes the data safe. Returns true if all calls that ran here have ended.
fn prepare(shared: &Arc<Shared>, how: Shutdown) -> Result<bool, ()> {
    let state = &shared.snapshots.ending;
    let aborted = || state.is_aborted();
    state.save_failed.store(false, Relaxed);
    let saves = how.save.unwrap_or(!shared.values().snapshot.save.is_empty());
    let is_drained = await_calls(shared, saves);
    if !is_drained {
        tracing::warn!("A command or script is still running. Nothing of it is saved or replicated");
    }
    if is_drained && shared.ha.is_some() {
        // The last save is to have what this replica has acknowledged during a long read.
        shared.replication.await_applied();
    }
    // A replica that waits for a snapshot would wait for that call too.
    await_replicas(
        shared,
        Shutdown { now: how.now || (!is_drained && shared.snapshots.running().is_some()), ..how },
    );
    // A signal that a node refuses is not sent again.
    if is_drained && !how.force && shared.ha.is_some() {
        await_base(shared);
    }
    if shared.aof.awaits_base() {
        // A start would read the file, and find nothing.
        if !how.force {
            tracing::warn!("Writing initial AOF, can't exit.");
            return Err(());
        }
        tracing::warn!("Writing initial AOF. Exit anyway.");
    }
    if is_drained {
        // Otherwise a snapshot may be waiting for that script.
        cancel_running(shared);
    }
    // What is half loaded must not take the place of the file it comes from.
    if saves && shared.lineage.is_whole(shared) && !aborted() {
        tracing::info!("Saving the final RDB snapshot before exiting.");
        let is_saved = is_drained && save(shared);
        if !is_saved && !aborted() {
            if !how.force {
                tracing::warn!("Error trying to save the DB, can't exit.");
                state.save_failed.store(true, Relaxed);
                return Err(());
            }
            tracing::warn!("Error trying to save the DB, but the shutdown is forced");
        }
    }
    if aborted() {
        tracing::info!("The shutdown was aborted");
        return Err(());
    }
    Ok(is_drained)
}
