//! Stops the writes at the old side at the end of a copy: at its primaries, and at their replicas.

use super::fence::{
    CopyMark, FormerSettings, MIN_REPLICAS, fence, former_settings, lift_fence, wait_for_running_writes,
};
use super::nodes::RemoteShard;
use super::replicas;
use crate::connection::{RefusalKind, RemoteServer};

/// Longest pause of writes at the end of a copy, milliseconds. The old servers resume by themselves afterwards.
const COPY_PAUSE_MS: &str = "30000";
const PAUSED_REPLY: std::time::Duration = std::time::Duration::from_secs(40);

/// The old servers of a copy that were paused, and those that were fenced, each with its former settings. A primary also has a slot of its own.
#[derive(Default)]
pub(super) struct SourceWriteStop {
    paused: Vec<RemoteServer>,
    fenced: Vec<(RemoteServer, Option<u16>, FormerSettings)>,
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
        for (source, slots) in &mut *sources {
            // Recorded first: the fence may be set although its reply is lost.
            self.fenced.push((
                source.reopened(),
                Some(slots.first().map_or(0, |(first, _)| *first)),
                former_settings(source)?,
            ));
            let fenced = fence(source, CopyMark::Stopped.with(to));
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
        copy_last()?;
        sources.iter_mut().try_for_each(|(source, _)| self.fence_replicas(source, to)).map(|()| None)
    }

    fn fence_replicas(&mut self, source: &mut RemoteServer, to: &RemoteServer) -> Result<(), String> {
        for replica in replicas::list(source)? {
            match replica {
                Ok(mut replica) => {
                    self.fenced.push((replica.reopened(), None, former_settings(&mut replica)?));
                    fence(&mut replica, CopyMark::Stopped.with(to))?;
                }
                Err(why) => {
                    println!("WARNING: stop an old replica, which takes writes if it is promoted: {why}")
                }
            }
        }
        Ok(())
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
            let Some(slot) = slot else { continue };
            // If it may not be unpaused, the reply comes after the pause.
            source.reopened().with_timeout(PAUSED_REPLY)?.require_refusal(*slot)?;
        }
        Ok(())
    }

    /// Records at the old servers that the copy has finished, at the primaries last. Nothing is undone from here on.
    pub(super) fn finish(self, to: &RemoteServer) -> Result<(), String> {
        for (mut source, _, before) in self.fenced.into_iter().rev() {
            record_finished(&mut source, to)?;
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

/// Gives an old server the mark of a finished copy, and saves it. A restart between the two steps brings back the former mark, so they are
/// repeated then. Without the mark, the next run would ask for `--replace`, and that would cost the writes of the new server.
fn record_finished(source: &mut RemoteServer, to: &RemoteServer) -> Result<(), String> {
    for _ in 0..3 {
        fence(source, CopyMark::Finished.with(to))?;
        source.keep_settings()?;
        if CopyMark::Finished.is_on(source)? {
            return Ok(());
        }
    }
    Err(format!("{} does not keep the setting {MIN_REPLICAS}", source.shown()))
}
