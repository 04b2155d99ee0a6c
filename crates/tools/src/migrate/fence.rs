//! The fence: a setting by which the old server refuses writes, whatever becomes of this program.

use super::server::RemoteServer;
use redoubt_server::remote::Frame;
use std::time::{Duration, Instant};

/// The settings by which a server refuses writes, by the names that all versions know.
pub(super) const MIN_REPLICAS: &str = "min-slaves-to-write";
const MAX_LAG: &str = "min-slaves-max-lag";
/// More replicas than anybody has are our mark that a move is in its last step. The last six digits are a hash of the new
/// server's address. The millions are a hash of its current run, or 1 if an earlier version has set the mark.
pub(super) const FENCES: u32 = 1_000_000;
/// Hashes of runs. The setting takes numbers below 2^31.
const RUNS: u32 = 2111;

fn hash(text: &str) -> u32 {
    text.bytes().fold(0u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(u32::from(byte)))
}

/// Returns the mark for a move to this server. The mark changes when the server, or all of a deployment, restarts.
pub(super) fn fence_of(to: &mut RemoteServer) -> Result<u32, String> {
    let mut ha = to.info("ha")?;
    let run = match ha.remove("ha_cluster_id") {
        Some(id) => id + &ha.remove("ha_recoveries").unwrap_or_default(),
        None => to.info("server")?.remove("run_id").unwrap_or_default(),
    };
    Ok((2 + hash(&run) % RUNS) * FENCES + hash(&to.address.shown()) % FENCES)
}

pub(super) fn is_fence(setting: &str) -> bool {
    setting.parse::<u32>().is_ok_and(|count| count >= FENCES)
}

/// Makes the old server accept writes again. `before`: the setting, if it is known.
pub(super) fn lift_fence(from: &mut RemoteServer, before: Option<&str>) -> Result<(), String> {
    let usual = if from.is_deployment()? { "auto" } else { "0" };
    from.order(&["CONFIG", "SET", MIN_REPLICAS, before.unwrap_or(usual)])
}

/// Makes the old server refuse writes until `lift_fence`. Returns the setting before, if it is known.
pub(super) fn fence(from: &mut RemoteServer, to: &mut RemoteServer) -> Result<Option<String>, String> {
    let before = Some(from.setting(MIN_REPLICAS)?).filter(|before| !is_fence(before));
    if from.setting(MAX_LAG)? == "0" {
        from.order(&["CONFIG", "SET", MAX_LAG, "10"])?;
    }
    from.order(&["CONFIG", "SET", MIN_REPLICAS, &fence_of(to)?.to_string()])?;
    Ok(before)
}

/// Waits for the writes that the old server admitted before the fence. Redoubt answers a pause only when they have
/// ended; in Redis none runs beside a command, so it does not matter if a Redis lacks or forbids CLIENT PAUSE.
pub(super) fn wait_for_running_writes(from: &mut RemoteServer) -> Result<(), String> {
    match from.call(&["CLIENT", "PAUSE", "0", "WRITE"])? {
        Frame::Error(error) if error.starts_with("BUSY") => {
            Err(format!("{} still runs a script: {error}", from.address.shown()))
        }
        _ => Ok(()),
    }
}

/// Longest pause of writes at the end of a copy. The old servers resume by themselves afterwards.
const COPY_PAUSE: Duration = Duration::from_secs(30);

/// The old servers of a copy that were paused, and those that were fenced, each with its former setting.
#[derive(Default)]
pub(super) struct SourceWriteStop {
    paused: Vec<RemoteServer>,
    fenced: Vec<(RemoteServer, Option<String>)>,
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
            .try_for_each(|source| source.order(&["CLIENT", "PAUSE", &millis, "WRITE"]));
        if stopped.is_ok() {
            copy_last()?;
            stopped = self.paused.iter_mut().try_for_each(|source| {
                // Recorded first: the fence may be set although its reply is lost.
                self.fenced.push((
                    source.reopened(),
                    Some(source.setting(MIN_REPLICAS)?).filter(|before| !is_fence(before)),
                ));
                fence(source, &mut to.reopened()).map(drop)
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
            if is_complete || lift_fence(&mut source, before.as_deref()).is_err() {
                let undo = before.map(|before| format!(" CONFIG SET {MIN_REPLICAS} {before} ends that."));
                println!("{} refuses writes now.{}", source.address.shown(), undo.unwrap_or_default());
            }
        }
        for mut source in self.paused.drain(..) {
            // The pause also ends by itself.
            let _ = source.call(&["CLIENT", "UNPAUSE"]);
        }
    }
}
