//! The fence: a setting by which the old server refuses writes, whatever becomes of this program.

use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};

/// The settings by which a server refuses writes, by the names that all versions know.
pub(super) const MIN_REPLICAS: &str = "min-slaves-to-write";
pub(super) const MAX_LAG: &str = "min-slaves-max-lag";
/// More replicas than anybody has are our mark that a move is in its last step. The last six digits are a hash of the new
/// server's address. The millions are a hash of its current run, or 1 if an earlier version has set the mark.
pub(super) const FENCES: u32 = redoubt_status::FENCE_MIN;
/// Hashes of runs. The setting takes numbers below 2^31.
const RUNS: u32 = 2111;

/// The marks of a copy, by their millions. Their last six digits are a hash of the other side's address.
#[derive(Clone, Copy)]
pub(super) enum CopyMark {
    /// At the source: its writes have been stopped. The target may lack data.
    Stopped = 2140,
    /// At the source: the target has got all data.
    Finished = 2141,
    /// At the target: it has data of a copy that has not finished, and no client has written there since.
    Unfinished = 2142,
}

impl CopyMark {
    /// Returns the value of the setting for a copy with this other side.
    pub(super) fn with(self, other: &RemoteServer) -> u32 {
        self as u32 * FENCES + hash(&other.shown()) % FENCES
    }

    /// True if all these servers have the mark of a copy with this other side.
    pub(super) fn is_on_all(
        self,
        servers: &mut [RemoteServer],
        other: &RemoteServer,
    ) -> Result<bool, String> {
        let marks = servers.iter_mut().map(mark_of).collect::<Result<Vec<_>, _>>()?;
        Ok(marks.iter().all(|mark| *mark == Some(self.with(other))))
    }

    /// True if the server has this mark, whatever the other side was.
    pub(super) fn is_on(self, server: &mut RemoteServer) -> Result<bool, String> {
        Ok(mark_of(server)?.is_some_and(|mark| mark / FENCES == self as u32))
    }
}

/// Returns the mark of a server's fence. One that forbids CONFIG has none. One that is silent or busy may have one, so that is an error.
fn mark_of(server: &mut RemoteServer) -> Result<Option<u32>, String> {
    match server.setting(MIN_REPLICAS) {
        Ok(count) => Ok(count.parse().ok().filter(|count| *count >= FENCES)),
        Err(error) => match error.refusal() {
            Some(RefusalKind::Forbidden | RefusalKind::UnknownCommand | RefusalKind::Other) => Ok(None),
            _ => Err(error.into()),
        },
    }
}

/// True if the old server is in the last step of a move by replication to the address of `to`.
pub(super) fn is_fenced_for(from: &mut RemoteServer, to: &RemoteServer) -> Result<bool, String> {
    let is_for = |mark: u32| mark % FENCES == hash(&to.shown()) % FENCES && is_takeover(&mark.to_string());
    Ok(mark_of(from)?.is_some_and(is_for))
}

/// Settings that a migration has changed, with their earlier values.
pub(super) type FormerSettings = Vec<(&'static str, String)>;

fn hash(text: &str) -> u32 {
    text.bytes().fold(0u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(byte)))
}

/// Returns a text that changes when a server, or all of its shard, restarts.
pub(super) fn run_of(server: &mut RemoteServer) -> Result<String, String> {
    let ha = server.info("ha")?;
    Ok(match ha.field("ha_cluster_id") {
        Some(id) => format!("{id}{}", ha.get("ha_recoveries")),
        None => server.info("server")?.get("run_id").into(),
    })
}

/// Returns the mark for a move to this server. The mark changes with `run_of`.
pub(super) fn fence_of(to: &mut RemoteServer) -> Result<u32, String> {
    Ok((2 + hash(&run_of(to)?) % RUNS) * FENCES + hash(&to.address.shown()) % FENCES)
}

/// True for the mark of a move by replication that has come to its takeover.
pub(super) fn is_takeover(setting: &str) -> bool {
    is_fence(setting) && setting.parse().is_ok_and(|mark: u32| mark / FENCES < CopyMark::Stopped as u32)
}

pub(super) fn is_fence(setting: &str) -> bool {
    setting.parse::<u32>().is_ok_and(|count| count >= FENCES)
}

/// Makes a server accept writes again. `before` is from `former_settings`, or empty if they are not known.
pub(super) fn lift_fence(server: &mut RemoteServer, before: &[(&str, String)]) -> Result<(), String> {
    if before.is_empty() {
        let usual = if server.is_deployment()? { "auto" } else { "0" };
        server.set(MIN_REPLICAS, usual)?;
        println!(
            "{} has {MIN_REPLICAS} {usual} now. If it had another value before the migration, set that again.",
            server.shown()
        );
    }
    Ok(before.iter().try_for_each(|(name, value)| server.set(name, value))?)
}

/// Returns the settings that `fence` is going to change; none if the fence stands already.
pub(super) fn former_settings(from: &mut RemoteServer) -> Result<FormerSettings, String> {
    let (count, lag) = (from.setting(MIN_REPLICAS)?, from.setting(MAX_LAG)?);
    if is_fence(&count) {
        return Ok(Vec::new());
    }
    // A lag of 0 switches the count off. With the fence's lag, the former count would refuse writes.
    Ok([(MIN_REPLICAS, count)].into_iter().chain((lag == "0").then_some((MAX_LAG, lag))).collect())
}

/// Makes the old server refuse writes until `lift_fence`.
pub(super) fn fence(from: &mut RemoteServer, mark: u32) -> Result<(), RemoteError> {
    from.set(MIN_REPLICAS, &mark.to_string())?;
    if from.setting(MAX_LAG)? == "0" {
        from.set(MAX_LAG, "10")?;
    }
    Ok(())
}

/// True if the server has a fence. One that forbids CONFIG has none.
pub(super) fn is_fenced(server: &mut RemoteServer) -> Result<bool, String> {
    Ok(mark_of(server)?.is_some())
}

/// Waits for the writes that the old server admitted before the fence. Redoubt answers a pause only when they have
/// ended; in Redis none runs beside a command, so it does not matter if a Redis lacks or forbids CLIENT PAUSE.
pub(super) fn wait_for_running_writes(from: &mut RemoteServer) -> Result<(), String> {
    match from.order(&["CLIENT", "PAUSE", "0", "WRITE"]) {
        Err(error) if error.refusal() == Some(RefusalKind::Busy) => {
            Err(format!("a script still runs: {error}"))
        }
        Err(error) if error.refusal().is_none() => Err(error.into()),
        _ => Ok(()),
    }
}
