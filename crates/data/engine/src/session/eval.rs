//! EVAL and SCRIPT. <https://redis.io/docs/latest/develop/programmability/eval-intro/>

use super::{Batch, OpResult, RunStatus, Session};
use crate::admission::situation::Situation;
use crate::commit;
use crate::commit::permit::Permit;
use crate::scripting::scripts::{EVAL_RECORD, KILLED, Script};
use crate::session::interpreter::{compile_script, remember_script, with_functions};
use redoubt_commands::operation::{EngineOp, ScriptOp};
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError, Context};
use redoubt_script::sha1_hex;
use redoubt_store::Garbage;
use std::sync::{Arc, atomic::Ordering::Relaxed};

const NO_SCRIPT: CommandError = CommandError::text("NOSCRIPT No matching script. Please use EVAL.");

/// Most scripts that SCRIPT FLUSH ASYNC frees itself, as in Redis.
const LAZY_FLUSH_ABOVE: usize = 64;

/// Validates `numkeys` and returns the number of keys.
fn key_count(count: i64, args: &Args<'_>) -> Result<usize, CommandError> {
    let count =
        usize::try_from(count).map_err(|_| CommandError::text("ERR Number of keys can't be negative"))?;
    match count <= args.len() - 3 {
        true => Ok(count),
        false => Err(CommandError::TOO_MANY_KEYS),
    }
}

impl Session {
    /// Runs EVAL, FCALL or SCRIPT. A replayed SCRIPT LOAD compiles nothing, so it also succeeds on a server without Lua.
    pub(super) fn script_op(
        &mut self,
        op: ScriptOp,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        if let Some(outcome) = self.resume_script(permit, batch) {
            return outcome;
        }
        let core = Arc::clone(&self.core);
        let scripts = &core.scripts;
        match op {
            ScriptOp::Eval | ScriptOp::EvalRo => {
                let sha = sha1_hex(args.get(1));
                return self.eval(&sha, args, (false, op == ScriptOp::EvalRo), permit, batch);
            }
            ScriptOp::Evalsha | ScriptOp::EvalshaRo => {
                let sha = String::from_utf8(args.get(1).to_ascii_lowercase()).unwrap_or_default();
                return self.eval(&sha, args, (true, op == ScriptOp::EvalshaRo), permit, batch);
            }
            ScriptOp::Fcall | ScriptOp::FcallRo => {
                return self.fcall(args, op == ScriptOp::FcallRo, permit, batch);
            }
            ScriptOp::Debug if args.is(2, "NO") => self.reply(batch).ok(),
            ScriptOp::Debug if args.is(2, "YES") || args.is(2, "SYNC") => {
                return Err(CommandError::text("ERR there is no debugger for scripts"));
            }
            ScriptOp::Debug => return Err(CommandError::text("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
            ScriptOp::Exists => {
                let mut reply = self.reply(batch);
                reply.array(args.len() - 2);
                for sha in args.rest(2) {
                    let sha = String::from_utf8_lossy(sha).to_ascii_lowercase();
                    reply.int(i64::from(scripts.get(&sha).is_some()));
                }
                self.await_all_nodes(permit);
            }
            ScriptOp::Flush => {
                if args.len() > 3 || (args.len() == 3 && !args.is(2, "SYNC") && !args.is(2, "ASYNC")) {
                    return Err(CommandError::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
                }
                let is_lazy =
                    if args.len() == 3 { args.is(2, "ASYNC") } else { batch.ctx.settings.lazy_user_flush };
                let flushed = scripts.flush();
                if is_lazy && flushed.len() > LAZY_FLUSH_ABOVE {
                    core.free_lazily(Garbage::Other(Box::new(flushed)));
                }
                self.tell_of_scripts(permit, &mut batch.ctx, &[b"SCRIPT", b"FLUSH"]);
                self.reply(batch).ok();
                self.await_all_nodes(permit);
            }
            ScriptOp::Kill => self.kill_script(batch)?,
            ScriptOp::Load if self.stream.is_some() => remember_script(&core, args.get(2), true),
            ScriptOp::Load => {
                let sha = sha1_hex(args.get(2));
                if !scripts.get(&sha).is_some_and(|script| script.loaded.load(Relaxed)) {
                    self.learn_script(permit, &mut batch.ctx, &sha, args.get(2), true)?;
                }
                self.reply(batch).bulk(sha.as_bytes());
                self.await_all_nodes(permit);
            }
            ScriptOp::Show => {
                let sha = String::from_utf8_lossy(args.get(2)).to_ascii_lowercase();
                let script = scripts.get(&sha).ok_or(NO_SCRIPT)?;
                self.reply(batch).bulk(&script.body);
            }
        }
        Ok(RunStatus::Done)
    }

    /// For EVALSHA or EVALSHA_RO of a cached script, returns the equivalent command (EVAL or EVAL_RO) and the script, if the client
    /// may call both.
    pub fn script_by_hash(
        &self,
        command: &Command,
        args: &Args<'_>,
    ) -> Option<(&'static [u8], Arc<crate::scripting::scripts::Script>)> {
        let by_text: &[u8] = match command.spec.run {
            Run::Engine(EngineOp::Script(ScriptOp::Evalsha)) => b"EVAL",
            Run::Engine(EngineOp::Script(ScriptOp::EvalshaRo)) => b"EVAL_RO",
            _ => return None,
        };
        // Another node checks the call that it gets, and must come to the same verdict.
        let equivalent = redoubt_commands::table::find(&Args::new(&[by_text])).ok()?;
        let is_disabled =
            self.core.renamed.as_ref().is_some_and(|renamed| renamed.name_of(by_text).is_none());
        if is_disabled || !(self.may_call(command, args) && self.may_call(equivalent, args)) {
            return None;
        }
        let sha = String::from_utf8(args.get(1).to_ascii_lowercase()).unwrap_or_default();
        self.core.scripts.get(&sha).map(|script| (by_text, script))
    }

    fn fcall(
        &mut self,
        args: &Args<'_>,
        read_only: bool,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        // First: libraries change only while all partitions are locked.
        if let Some(status) = self.lock_unless_part(self.core.keyspace.all_partitions(), batch) {
            return Ok(status);
        }
        let name = String::from_utf8_lossy(args.get(1));
        let flags =
            with_functions(&self.core, |engine| Ok(engine.function_info(&name).map(|found| found.flags)));
        let flags = flags.map_err(CommandError::owned)?;
        let script = Script::of_function(flags.ok_or(CommandError::text("ERR Function not found"))?);
        let count = args.int(2).map_err(|_| CommandError::text("ERR Bad number of keys provided"))?;
        self.run_script((&name, &script), (key_count(count, args)?, args), read_only, permit, batch)
    }

    pub(super) fn kill_script(&mut self, batch: &mut Batch<'_>) -> Result<(), CommandError> {
        match self.core.scripts.kill(KILLED) {
            (0, _) => Err(CommandError::text("NOTBUSY No scripts in execution right now.")),
            (_, 0) => Err(CommandError::text(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either \
                 wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
            )),
            _ => {
                self.reply(batch).ok();
                Ok(())
            }
        }
    }

    fn eval(
        &mut self,
        sha: &str,
        args: &Args<'_>,
        (by_hash, read_only): (bool, bool),
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        let count = key_count(args.int(2)?, args)?;
        let known = self.core.scripts.get(sha);
        // A call that has waited for its turn may have brought the script before.
        if known.is_none() || self.long.is_some() {
            self.await_all_nodes(permit);
        }
        let script = match known {
            Some(script) => script,
            None if by_hash => return Err(NO_SCRIPT),
            None => self.learn_script(permit, &mut batch.ctx, sha, args.get(1), false)?,
        };
        self.run_script((sha, &script), (count, args), read_only, permit, batch)
    }

    /// Compiles a script, propagates it to the other nodes of a deployment, and caches it. Returns the cached script.
    fn learn_script(
        &mut self,
        permit: &Permit,
        ctx: &mut Context<'_>,
        sha: &str,
        body: &[u8],
        loaded: bool,
    ) -> Result<Arc<Script>, CommandError> {
        let script = compile_script(&self.core, sha, body, loaded).map_err(CommandError::owned)?;
        // The log has it before anybody finds it here: see `await_all_nodes`.
        if loaded {
            self.tell_of_scripts(permit, ctx, &[b"SCRIPT", b"LOAD", body]);
        } else if self.core.gate.is_some() && !permit.situation().intersects(Situation::STANDS_STILL) {
            self.tell_of_scripts(permit, ctx, &[b"PING", &[EVAL_RECORD, body].concat()]);
        }
        Ok(self.core.scripts.add(sha, script))
    }

    /// Propagates a change of the script cache in a deployment, so that EVALSHA works after a failover.
    fn tell_of_scripts(&mut self, permit: &Permit, ctx: &mut Context<'_>, words: &[&[u8]]) {
        let leads = self.core.gate.as_ref().is_some_and(|gate| gate.leads());
        if leads && self.stream.is_none() {
            // Others see the cache at once, so the change does not wait for the end of its transaction.
            let uncommitted = std::mem::take(&mut ctx.txn.effects);
            self.record(&mut ctx.txn);
            ctx.txn.effect(words);
            let append = if uncommitted.is_empty() { commit::append } else { commit::append_ahead };
            append(&self.core, permit, &mut ctx.txn).inspect(|end| self.written.set(*end));
            ctx.txn.effects = uncommitted;
            self.needs_record = self.records_outcomes();
        }
    }
}
