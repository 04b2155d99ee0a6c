//! Proves that a snapshot of a node has all acknowledged writes, and none that a failover could still undo.
//!
//! A node cannot tell that by itself: it may be cut off, and a replica gets writes before they are committed. So it asks the primary twice.
//! Before the snapshot it asks for the end of the primary's log, and waits until it has applied that much. After the snapshot's moment it
//! asks again. The primary answers only when the in-sync set has its whole log, so a second answer in the snapshot's epoch shows that every
//! write in the snapshot is committed.

use crate::state::Shared;
use redoubt_ha::release::ReleaseSource;
use redoubt_node::{Ha, Role};
use redoubt_replication::NodeCommand;
use std::fmt;
use std::time::{Duration, Instant};

/// Longest wait for the replicas, and for this node to catch up.
const PATIENCE: Duration = Duration::from_secs(5);
/// Time between two looks at the log.
const LOOK: Duration = Duration::from_millis(2);

/// A place in the log of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogPlace {
    epoch: u64,
    offset: u64,
}

impl LogPlace {
    /// Returns the end of this server's log.
    pub(super) fn end_of(shared: &Shared) -> LogPlace {
        let (epoch, offset) = shared.log.position();
        LogPlace { epoch, offset }
    }

    fn parse(text: &[u8]) -> Option<LogPlace> {
        let (epoch, offset) = str::from_utf8(text).ok()?.split_once(' ')?;
        Some(LogPlace { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? })
    }
}

impl fmt::Display for LogPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.epoch, self.offset)
    }
}

/// Waits until this node has every write that was acknowledged before the call. Returns the place that it has reached at least.
pub(super) fn catch_up(shared: &Shared) -> Result<LogPlace, String> {
    let Some(ha) = &shared.ha else { return has_whole_data(shared).map(|()| LogPlace::default()) };
    let wanted = committed(shared, ha)?;
    match wait_until(|| LogPlace::end_of(shared) >= wanted) {
        true => Ok(wanted),
        false => Err("this node is behind its primary".into()),
    }
}

/// Checks the place at which a snapshot has begun. `least` is from `catch_up`.
pub(super) fn confirm(shared: &Shared, least: LogPlace, cut: LogPlace) -> Result<(), String> {
    let Some(ha) = &shared.ha else { return has_whole_data(shared) };
    match cut >= least && committed(shared, ha)?.epoch == cut.epoch {
        true => Ok(()),
        false => Err("the primary has changed as the snapshot began".into()),
    }
}

/// Returns the place after the last write of the shard, once that write is committed.
fn committed(shared: &Shared, ha: &Ha) -> Result<LogPlace, String> {
    let view = ha.view();
    let primary = match view.role {
        Role::Primary { .. } => return committed_here(shared),
        Role::Replica { primary, .. } => view.endpoint(primary.node),
        Role::Nobody => None,
    };
    let primary = primary.ok_or("this node follows no primary")?;
    let (name, end) = (format!("{}:{}", primary.host, primary.port), Instant::now() + 2 * PATIENCE);
    let is_awaited = |_| Instant::now() < end && ha.view().role == view.role;
    let answer = ha.ask_each([(primary, ha.node_request(NodeCommand::Committed, &[]))], is_awaited).next();
    let answer = answer.expect("each request has an outcome");
    let answer = answer.map_err(|why| format!("the primary {name} does not tell its last write: {why}"))?;
    LogPlace::parse(&answer).ok_or_else(|| format!("the answer of the primary {name} is not understood"))
}

/// Like `committed`, on the primary. As for a read, its lease must be live afterwards, or another primary could have later writes.
pub(super) fn committed_here(shared: &Shared) -> Result<LogPlace, String> {
    const NOT_SERVING: &str = "this node is no primary with a lease";
    let (ha, gate) = shared.ha.as_ref().zip(shared.gate.as_ref()).ok_or(NOT_SERVING)?;
    let tenure = gate.tenure();
    let Role::Primary { epoch, .. } = ha.view().role else { return Err(NOT_SERVING.into()) };
    let place = LogPlace { epoch: shared.log.position().0, offset: shared.log.data_end() };
    if !gate.is_serving() || place.epoch != epoch.0 {
        return Err(NOT_SERVING.into());
    }
    has_whole_data(shared)?;
    // A backup must also work when no disk takes writes.
    let held = shared.log.held(place.offset).sparing(ReleaseSource::Disk);
    wait_until(|| shared.log.released().frees(held) || !gate.is_serving());
    match (shared.log.released().frees(held), gate.is_serving() && gate.is_sound(tenure)) {
        (true, true) => Ok(place),
        (false, true) => Err("the replicas do not acknowledge the last write".into()),
        (_, false) => Err(NOT_SERVING.into()),
    }
}

/// Fails on a replica without a link, and on a standby that has only a part of its source's data.
fn has_whole_data(shared: &Shared) -> Result<(), String> {
    match shared.replication.has_no_stream(false) {
        true => Err("this server has not synchronized with its source".into()),
        false => Ok(()),
    }
}

fn wait_until(holds: impl Fn() -> bool) -> bool {
    let end = Instant::now() + PATIENCE;
    while !holds() && Instant::now() < end {
        std::thread::sleep(LOOK);
    }
    holds()
}
