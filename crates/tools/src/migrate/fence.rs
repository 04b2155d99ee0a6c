//! The fence: a setting by which the old server refuses writes, whatever becomes of this program.

use super::nodes::RemoteShard;
use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};

/// The settings by which a server refuses writes, by the names that all versions know.
pub(super) const MIN_REPLICAS: &str = "min-slaves-to-write";
pub(super) const MAX_LAG: &str = "min-slaves-max-lag";
/// More replicas than anybody has are our mark that a move is in its last step. The last six digits are a hash of the new
/// server's address. The millions are a hash of its current run, or 1 if an earlier version has set the mark.
pub(super) const FENCES: u32 = redoubt_status::FENCE_MIN;
/// Hashes of runs. The setting takes numbers below 2^31.
const RUNS: u32 = 2111;
/// The millions of the mark of a copy. It does not say that the new server has all data, so no later run may take it for a takeover.
const COPY_RUN: u32 = 2140;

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

/// Returns the mark for a copy to this server.
pub(super) fn fence_of_copy(to: &RemoteServer) -> u32 {
    COPY_RUN * FENCES + hash(&to.address.shown()) % FENCES
}

/// True for the mark of a move by replication that has come to its takeover.
pub(super) fn is_takeover(setting: &str) -> bool {
    is_fence(setting) && setting.parse().map(|mark: u32| mark / FENCES) != Ok(COPY_RUN)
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
pub(super) fn is_fenced(server: &mut RemoteServer) -> bool {
    server.setting(MIN_REPLICAS).is_ok_and(|setting| is_fence(&setting))
}

/// The fences that an earlier migration had left on the target of a copy. They return when this is dropped, since the source of a copy
/// that has failed goes on taking the writes.
#[derive(Default)]
pub(super) struct LiftedFences(Vec<(RemoteServer, String)>);

impl LiftedFences {
    /// Lifts the fence of a server, if it has one.
    pub(super) fn lift(&mut self, server: &mut RemoteServer) -> Result<(), String> {
        if !is_fenced(server) {
            return Ok(());
        }
        self.0.push((server.reopened(), server.setting(MIN_REPLICAS)?));
        println!(
            "The fence of {} is lifted for the copy. If this command is killed, both servers take writes.",
            server.shown()
        );
        lift_fence(server, &[])
    }

    pub(super) fn keep_lifted(mut self) -> Result<(), String> {
        std::mem::take(&mut self.0).iter_mut().try_for_each(|(server, _)| server.keep_settings().map(drop))
    }
}

impl Drop for LiftedFences {
    fn drop(&mut self) {
        for (server, mark) in &mut self.0 {
            match server.set(MIN_REPLICAS, mark) {
                Ok(()) => println!("{} has its fence again.", server.shown()),
                Err(error) => println!(
                    "WARNING: both servers may take writes, because the fence cannot be set again: {error}"
                ),
            }
        }
    }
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

/// Longest pause of writes at the end of a copy, milliseconds. The old servers resume by themselves afterwards.
const COPY_PAUSE_MS: &str = "30000";
const PAUSED_REPLY: std::time::Duration = std::time::Duration::from_secs(40);

/// The old servers of a copy that were paused, and those that were fenced, each with a slot of its own and its former settings.
#[derive(Default)]
pub(super) struct SourceWriteStop {
    paused: Vec<RemoteServer>,
    fenced: Vec<(RemoteServer, u16, FormerSettings)>,
}

impl SourceWriteStop {
    /// Stops the writes for good, and has `copy_last` copy all changes. Returns the reason if the servers allow no fence.
    ///
    /// Most of that work is done during a pause, so that clients get no error if it fails. The pause may run out, and the fence does not.
    pub(super) fn run(
        &mut self,
        sources: &mut [RemoteShard],
        to: &RemoteServer,
        mut copy_last: impl FnMut() -> Result<(), String>,
    ) -> Result<Option<String>, String> {
        self.paused = sources.iter().map(|(source, _)| source.reopened()).collect();
        for source in &mut self.paused {
            // Versions before 6.2 refuse it.
            source.call(&["CLIENT", "PAUSE", COPY_PAUSE_MS, "WRITE"])?;
        }
        copy_last()?;
        for (source, slots) in sources {
            // Recorded first: the fence may be set although its reply is lost.
            self.fenced.push((
                source.reopened(),
                slots.first().map_or(0, |(first, _)| *first),
                former_settings(source)?,
            ));
            let fenced = fence(source, fence_of_copy(to));
            // A service may refuse just this setting. A server that is silent or busy has refused nothing.
            if let Err(why) = &fenced
                && let Some(RefusalKind::Forbidden | RefusalKind::UnknownCommand | RefusalKind::Other) =
                    why.refusal()
            {
                self.undo();
                return Ok(Some(why.to_string()));
            }
            fenced?;
            wait_for_running_writes(source)?;
        }
        copy_last().map(|()| None)
    }

    fn unpause(&mut self) {
        for mut source in self.paused.drain(..) {
            // The pause also ends by itself.
            let _ = source.call(&["CLIENT", "UNPAUSE"]);
        }
    }

    /// Ends the pauses after a complete copy, and checks that the fences hold.
    pub(super) fn confirm(&mut self) -> Result<(), String> {
        self.unpause();
        for (source, slot, _) in &mut self.fenced {
            // In this order, because a restart before the fence is saved ends it.
            source.keep_refusing()?;
            // If it may not be unpaused, the reply comes after the pause.
            source.reopened().with_timeout(PAUSED_REPLY)?.require_refusal(*slot)?;
        }
        for (source, _, before) in self.fenced.drain(..) {
            let undo = String::from_iter(before.iter().map(|(name, value)| format!(" {name} {value}")));
            let undo = if undo.is_empty() { undo } else { format!(" CONFIG SET{undo} ends that.") };
            println!("{} refuses writes now.{undo}", source.shown());
        }
        Ok(())
    }

    /// Lets the old servers take writes again, unless they had their fences before.
    pub(super) fn undo(&mut self) {
        // The shards of a Redoubt cluster share the setting, and only the first knows its former value.
        for (mut source, _, before) in self.fenced.drain(..).filter(|(.., before)| !before.is_empty()) {
            if let Err(why) = lift_fence(&mut source, &before).and_then(|()| source.keep_settings()) {
                println!("{} may refuse writes until {MIN_REPLICAS} is set back: {why}", source.shown());
            }
        }
        self.unpause();
    }
}
