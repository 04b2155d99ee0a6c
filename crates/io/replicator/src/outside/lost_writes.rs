//! A standby may be the only copy of writes that its source has lost. It saves its data before a full sync replaces them.

use crate::Replicated;
use crate::link::wire::SessionError;
use redoubt_durability::save_aside;
use redoubt_replication::ReplId;
use redoubt_status::ServerInfo;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The name under which the data are set aside.
const FILE: &str = "standby.rdb";

/// True if a source whose snapshot is at `theirs` shows that it has all acknowledged writes up to `ours`. `followed` is its
/// INFO from when this node last began to follow it.
fn has_all(
    theirs: (ReplId, u64),
    ours: (ReplId, u64),
    source: Option<&ServerInfo>,
    followed: Option<&ServerInfo>,
) -> bool {
    let shows = |info: &ServerInfo| {
        let branched_at = info.get("second_repl_offset").parse().unwrap_or(0);
        let has_stream = info.get("master_replid2") == ours.0.as_str() && branched_at > ours.1;
        // Without a recovery, each primary of a deployment has had all acknowledged writes of the one before.
        let is_same = |before: &ServerInfo| {
            ["ha_cluster_id", "ha_recoveries"].iter().all(|name| before.get(name) == info.get(name))
        };
        let has_failed_over =
            info.get("ha_acks") == "in-sync" && followed.map_or(info.get("ha_recoveries") == "0", is_same);
        info.get("master_replid") == theirs.0.as_str() && (has_stream || has_failed_over)
    };
    (theirs.0 == ours.0 && theirs.1 >= ours.1) || source.is_some_and(shows)
}

/// Notes that this node follows the source as its last INFO has shown it.
pub(super) fn note_followed(shared: &Replicated) {
    let [info, followed] = &mut *shared.replication.outside.source.lock();
    followed.clone_from(info);
}

/// Sets the data aside, unless the source shows that it has lost nothing or the operator has just named it. `wait_while` keeps the
/// session alive, and fails when this node must stop.
pub(super) fn keep_aside(
    shared: &Arc<Replicated>,
    snapshot: (ReplId, u64),
    mut wait_while: impl FnMut(&mut dyn FnMut() -> bool) -> Result<(), SessionError>,
) -> Result<(), SessionError> {
    let outside = &shared.replication.outside;
    let (stream, [source, followed]) = (outside.stream(), outside.source.lock().clone());
    let ours = stream.at(shared.log.data_end()).or(stream.at(shared.log.end()));
    if outside.is_confirmed.load(Relaxed)
        || ours.is_none_or(|ours| has_all(snapshot, ours, source.as_ref(), followed.as_ref()))
    {
        return Ok(());
    }
    let (mut saving, mut outcome) = (None, None);
    let waited = wait_while(&mut || {
        saving = saving
            .take()
            .or_else(|| Some(save_aside(shared, shared.snapshots.take_turn(Duration::ZERO)?, FILE)));
        outcome = saving.as_ref().and_then(|saving| saving.try_recv().ok());
        outcome.is_none()
    });
    match waited.map(|()| outcome)? {
        Some(Ok(name)) => {
            tracing::warn!(
                "The source may have lost writes that this standby has. Its data from before the full sync are kept as {name}"
            );
            *outside.kept_file.lock() = Some(name);
            Ok(())
        }
        failed => {
            let why = failed.and_then(Result::err).map(|error| error.to_string()).unwrap_or_default();
            Err(SessionError::SourceRebuilt(format!("may lack writes that cannot be set aside here ({why})")))
        }
    }
}

/// Finds out whether such a file still exists.
pub(super) fn look_for_file(shared: &Replicated) {
    if let Ok(names) = shared.folder().names() {
        let is_kept =
            |name: &String| name.strip_prefix(FILE).is_some_and(|rest| rest.starts_with(".set-aside-"));
        *shared.replication.outside.kept_file.lock() = names.into_iter().filter(is_kept).max();
    }
}
