//! The fence: a setting by which the old server refuses writes, whatever becomes of this program.

use crate::connection::{InfoFacts, RefusalKind, RemoteServer};
use std::time::{Duration, Instant};

/// The settings by which a server refuses writes, by the names that all versions know.
pub(super) const MIN_REPLICAS: &str = "min-slaves-to-write";
const MAX_LAG: &str = "min-slaves-max-lag";
/// More replicas than anybody has are our mark that a move is in its last step. The last six digits are a hash of the new
/// server's address. The millions are a hash of its current run, or 1 if an earlier version has set the mark.
pub(super) const FENCES: u32 = redoubt_status::FENCE_MIN;
/// Hashes of runs. The setting takes numbers below 2^31.
const RUNS: u32 = 2111;

/// Settings that a migration has changed, with their earlier values.
pub(super) type FormerSettings = Vec<(&'static str, String)>;

fn hash(text: &str) -> u32 {
    text.bytes().fold(0u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(byte)))
}

/// Returns the mark for a move to this server. The mark changes when the server, or all of a deployment, restarts.
pub(super) fn fence_of(to: &mut RemoteServer) -> Result<u32, String> {
    let ha = to.info("ha")?;
    let run = match ha.field("ha_cluster_id") {
        Some(id) => format!("{id}{}", ha.get("ha_recoveries")),
        None => to.info("server")?.get("run_id").into(),
    };
    Ok((2 + hash(&run) % RUNS) * FENCES + hash(&to.address.shown()) % FENCES)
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
pub(super) fn fence(from: &mut RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    from.set(MIN_REPLICAS, &fence_of(to)?.to_string())?;
    if from.setting(MAX_LAG)? == "0" {
        from.set(MAX_LAG, "10")?;
    }
    Ok(())
}

/// Runs `check` without the fences that an earlier migration has left on these servers. They return if it fails.
pub(super) fn lift_unless_failed(
    servers: &mut [RemoteServer],
    check: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let mut lifted = Vec::new();
    let outcome = servers.iter_mut().try_for_each(|server| {
        // A server that forbids CONFIG has no fence.
        let Some(mark) = server.setting(MIN_REPLICAS).ok().filter(|mark| is_fence(mark)) else {
            return Ok(());
        };
        lifted.push((server.reopened(), mark));
        lift_fence(server, &[])
    });
    let outcome = outcome.and_then(|()| check());
    for (mut server, mark) in lifted {
        if outcome.is_ok() {
            server.keep_settings()?;
        } else {
            server.set(MIN_REPLICAS, &mark)?;
            println!("{} has its fence again.", server.shown());
        }
    }
    outcome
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

/// Longest pause of writes at the end of a copy. The old servers resume by themselves afterwards.
const COPY_PAUSE: Duration = Duration::from_secs(30);

/// The old servers of a copy that were paused, and those that were fenced, each with its former settings.
#[derive(Default)]
pub(super) struct SourceWriteStop {
    paused: Vec<RemoteServer>,
    fenced: Vec<(RemoteServer, FormerSettings)>,
}

impl SourceWriteStop {
    /// Pauses the writes, copies the last changes, and sets the fences. Returns the reason if the servers do not allow that.
    ///
    /// The reading comes before the fence, because a fenced deployment commits nothing and holds the replies that wait for a commit.
    pub(super) fn run(
        &mut self,
        sources: &[RemoteServer],
        to: &RemoteServer,
        copy_last: impl FnOnce() -> Result<(), String>,
    ) -> Result<Option<String>, String> {
        let (began, millis) = (Instant::now(), COPY_PAUSE.as_millis().to_string());
        self.paused = sources.iter().map(RemoteServer::reopened).collect();
        let mut stopped = self
            .paused
            .iter_mut()
            .try_for_each(|source| source.order(&["CLIENT", "PAUSE", &millis, "WRITE"]))
            .map_err(String::from);
        if stopped.is_ok() {
            copy_last()?;
            stopped = self.paused.iter_mut().try_for_each(|source| {
                // Recorded first: the fence may be set although its reply is lost.
                self.fenced.push((source.reopened(), former_settings(source)?));
                fence(source, &mut to.reopened())
            });
        }
        if stopped.is_ok() && began.elapsed() > COPY_PAUSE - Duration::from_secs(1) {
            stopped = Err("the last changes took longer than the pause".into());
        }
        Ok(stopped.inspect_err(|_| self.finish(false)).err())
    }

    /// Ends the pauses. The fences stay only if the copy is complete.
    pub(super) fn finish(&mut self, is_complete: bool) {
        // The shards of a Redoubt cluster share the setting, and only the first knows its former value.
        for (mut source, before) in self.fenced.drain(..).rev() {
            if source.setting(MIN_REPLICAS).is_ok_and(|now| !is_fence(&now)) {
                continue;
            }
            if is_complete || lift_fence(&mut source, &before).is_err() {
                let undo = String::from_iter(before.iter().map(|(name, value)| format!(" {name} {value}")));
                let undo = if undo.is_empty() { undo } else { format!(" CONFIG SET{undo} ends that.") };
                println!("{} refuses writes now.{undo}", source.address.shown());
            }
        }
        for mut source in self.paused.drain(..) {
            // The pause also ends by itself.
            let _ = source.call(&["CLIENT", "UNPAUSE"]);
        }
    }
}
