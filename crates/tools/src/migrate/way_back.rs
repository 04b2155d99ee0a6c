//! The last step of a migration: it ends only when the new server takes writes, and the old one has copied it.

use crate::connection::{InfoFacts, RETRY, RemoteServer};
use crate::progress::ProgressLine;
use redoubt_status::parts;
use std::time::{Duration, Instant};

/// Time in all for which the old server may neither follow nor copy.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Waits until the old server has all that the new one has now. A full sync may take as long as it needs.
pub(super) fn await_open(old: &RemoteServer, new: &RemoteServer) -> Result<(), String> {
    let (mut follower, mut source) = (old.data_node(), new.data_node());
    let (mut idle, mut progress) = (Duration::ZERO, ProgressLine::new());
    let mut wanted = source.stream_end()?;
    loop {
        let began = Instant::now();
        // A server takes a new id when it gets its first replica, and a deployment at a failover.
        wanted = Some(source.stream_end()?).filter(|now| now.0 != wanted.0).unwrap_or(wanted);
        if follower.offset_in(wanted.0.as_deref())?.is_some_and(|offset| offset >= wanted.1) {
            return Ok(());
        }
        let is_busy = is_copying(&mut follower, &mut source)?;
        progress.tell(|| format!("Waiting until {} has copied {}", old.shown(), new.shown()));
        std::thread::sleep(RETRY);
        idle += if is_busy { Duration::ZERO } else { began.elapsed() };
        if idle > IDLE_MAX {
            let why =
                Some(follower.link_trouble()?).filter(|why| !why.is_empty()).unwrap_or("see its log".into());
            return Err(format!(
                "{0} has taken over, but the way back is not open: {1} has not copied it ({why}). Let {1} reach {0} and log in \
                 there as a replica",
                new.shown(),
                old.shown()
            ));
        }
    }
}

/// True if the follower has a link to its source, or gets or loads a snapshot.
pub(super) fn is_copying(follower: &mut RemoteServer, source: &mut RemoteServer) -> Result<bool, String> {
    let own = follower.info_of(&["replication", "persistence"])?;
    // A replica of Redis shows no sync while its primary waits for the turn of its snapshot.
    let is_queued = |(name, line): (&str, &str)| {
        name.starts_with("slave") && parts(line).get("state") == Some(&"wait_bgsave")
    };
    Ok(own.is("master_sync_in_progress", "1")
        || own.is("master_link_status", "up")
        || own.is("loading", "1")
        || source.info("replication")?.fields().any(is_queued))
}
