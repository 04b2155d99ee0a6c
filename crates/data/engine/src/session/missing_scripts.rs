//! For a client that sees a cluster as one server, a script that any node has is found in every shard. The node that runs a call
//! looks for a hash that it does not know on the other nodes, before the call begins.

use super::open_call::CallWait;
use super::{Batch, RunStatus, Session};
use crate::client::flag;
use redoubt_commands::Args;
use redoubt_commands::operation::{EngineOp, ScriptOp};
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;

/// Digits of a SHA-1 hash.
const HASH_BYTES: usize = 40;

impl Session {
    /// Has an admitted call wait for the scripts that it names and this node lacks. `None` if it runs now.
    #[cold]
    pub(super) fn await_scripts(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> Option<RunStatus> {
        if let Some(CallWait::Scripts(search)) = self.open.wait() {
            let error = search.outcome()?.clone().err()?;
            self.ran = None;
            return Some(self.refuse(&error, Some(command), args, batch));
        }
        if !self.client.has(flag::ONE_SERVER) || self.has_begun() {
            return None;
        }
        let is_exec = matches!(command.spec.run, Run::Engine(EngineOp::Exec));
        let mut missing = self.missing_scripts(command, args.words());
        for queued in
            self.multi().filter(|multi| is_exec && !multi.is_doomed()).map_or(&[][..], |it| it.queue())
        {
            missing.extend(self.missing_scripts(queued.command, &queued.few_words()));
        }
        missing.sort_unstable();
        missing.dedup();
        // After NOSCRIPT a library sends the text, but a transaction would commit without its script.
        let search = batch.host.as_ref().filter(|_| !missing.is_empty())?.script_search(missing, is_exec)?;
        self.begin_wait(CallWait::Scripts(self.start_job("scripts", search)));
        self.ran = None;
        Some(RunStatus::NotYet)
    }

    /// Returns the hashes in a call that the script cache lacks.
    fn missing_scripts(&self, command: &Command, words: &[&[u8]]) -> Vec<String> {
        let hashes = match command.spec.run {
            Run::Engine(EngineOp::Script(ScriptOp::Evalsha | ScriptOp::EvalshaRo)) => &words[1..2],
            Run::Engine(EngineOp::Script(ScriptOp::Exists | ScriptOp::Show)) => &words[2..],
            _ => &[],
        };
        let hashes = hashes.iter().filter(|hash| hash.len() == HASH_BYTES);
        let hashes = hashes.map(|hash| String::from_utf8_lossy(hash).to_ascii_lowercase());
        hashes.filter(|hash| self.core.scripts.get(hash).is_none()).collect()
    }
}
