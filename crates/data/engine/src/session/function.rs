//! FUNCTION. <https://redis.io/docs/latest/develop/programmability/functions-intro/>
//!
//! The code of the libraries is kept where files and snapshots find it (`Loading`); each interpreter loads it when it has changed.

use super::{Batch, OpResult, RunStatus, Session};
use crate::client::flag;
use crate::commit::permit::Permit;
use crate::session::interpreter::{LibraryLoadHost, with_functions};
use redoubt_commands::operation::FunctionOp;
use redoubt_commands::{Args, CommandError};
use redoubt_persistence::rdb;
use redoubt_resp::Reply;
use redoubt_script::{Libraries, Library, ScriptFlags, read_name};
use redoubt_store::glob;
use std::sync::Arc;

impl Session {
    pub(super) fn function_op(
        &mut self,
        op: FunctionOp,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        if self.stream.is_some() {
            self.apply_function(op, args)?;
            batch.ctx.txn.counters.dirty += 1;
            return Ok(RunStatus::Done);
        }
        let waits = match op {
            FunctionOp::Kill | FunctionOp::Stats => false,
            // A running transaction may have changed the libraries.
            FunctionOp::List | FunctionOp::Dump => batch.ctx.may_block,
            _ => true,
        };
        if waits && let Some(status) = self.lock_unless_part(self.core.keyspace.all_partitions(), batch) {
            return Ok(status);
        }
        // An error may tell of libraries too: that one is there, or is not.
        if op != FunctionOp::Kill {
            self.await_all_nodes(permit);
        }
        self.answer_function(op, args, batch).map(|()| RunStatus::Done)
    }

    fn answer_function(
        &mut self,
        op: FunctionOp,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), CommandError> {
        let core = Arc::clone(&self.core);
        let functions = core.loading.functions();
        match op {
            FunctionOp::Load | FunctionOp::Delete | FunctionOp::Flush | FunctionOp::Restore => {
                self.change_libraries(op, args, batch)?;
            }
            FunctionOp::Dump => {
                let payload = rdb::dump_functions(&functions.all())
                    .map_err(|error| CommandError::owned(format!("ERR {error}")))?;
                self.reply(batch).bulk(&payload);
            }
            FunctionOp::Kill => self.kill_script(batch)?,
            FunctionOp::List => self.list_libraries(args, batch)?,
            FunctionOp::Stats => {
                let figures = with_functions(&core, |engine| {
                    Ok((engine.libraries().iter().len(), engine.libraries().functions()))
                });
                let (libraries, functions) = figures.map_err(CommandError::owned)?;
                let mut reply = self.reply(batch);
                reply.map(2);
                reply.bulk(b"running_script");
                show_running(&mut reply, core.scripts.running_function());
                reply.bulk(b"engines");
                reply.map(1);
                reply.bulk(b"LUA");
                reply.map(2);
                reply.bulk(b"libraries_count");
                reply.int(libraries as i64);
                reply.bulk(b"functions_count");
                reply.int(functions as i64);
            }
        }
        Ok(())
    }

    /// Changes the function libraries with all partitions locked, so that replicas and files get the changes in this
    /// server's order.
    fn change_libraries(
        &mut self,
        op: FunctionOp,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), CommandError> {
        let functions = self.core.loading.functions();
        match op {
            FunctionOp::Load => {
                let name = self.load_library(args, batch.ctx.call_bytes)?;
                self.reply(batch).bulk(name.as_bytes());
            }
            FunctionOp::Delete if !functions.remove(args.get(2)) => {
                return Err(CommandError::text("ERR Library not found"));
            }
            FunctionOp::Flush => {
                if args.len() > 3 || (args.len() == 3 && !args.is(2, "SYNC") && !args.is(2, "ASYNC")) {
                    return Err(CommandError::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
                }
                functions.flush();
            }
            FunctionOp::Restore => self.restore_libraries(args, batch.ctx.call_bytes)?,
            _ => {}
        }
        if op != FunctionOp::Load {
            self.reply(batch).ok();
        }
        batch.ctx.txn.counters.dirty += 1;
        let own = self.own_words(args);
        batch.ctx.txn.effect(own.as_deref().unwrap_or(args.words()));
        Ok(())
    }

    /// Applies a FUNCTION command from a file or a primary, where it was already validated.
    fn apply_function(&self, op: FunctionOp, args: &Args<'_>) -> Result<(), CommandError> {
        let functions = self.core.loading.functions();
        match op {
            FunctionOp::Load => functions.add(vec![args.get(args.len() - 1).to_vec()]),
            FunctionOp::Delete => drop(functions.remove(args.get(2))),
            FunctionOp::Flush => functions.flush(),
            FunctionOp::Restore => {
                let libraries = rdb::restore_functions(args.get(2))
                    .map_err(|error| CommandError::owned(format!("ERR {error}")))?;
                if args.len() > 3 && args.is(3, "FLUSH") {
                    functions.flush();
                }
                functions.add(libraries);
            }
            _ => {}
        }
        Ok(())
    }

    fn load_library(&self, args: &Args<'_>, call_bytes: usize) -> Result<String, CommandError> {
        let replaces = args.len() == 4 && args.is(2, "REPLACE");
        if args.len() != 3 && !replaces {
            let option = String::from_utf8_lossy(args.get(2));
            return Err(CommandError::owned(format!("ERR Unknown option given: {option}")));
        }
        let code = args.get(args.len() - 1);
        let (name, _) = read_name(code).map_err(CommandError::owned)?;
        // Nodes offer the libraries of other shards, and take this error for a refusal of the offer.
        let is_unwanted = self.client.has(flag::NODE)
            && !self.client.is_application()
            && self.core.loading.functions().was_just_deleted(code);
        let library = with_functions(&self.core, |engine| {
            if !replaces && (is_unwanted || engine.libraries().get(&name).is_some()) {
                return Err(format!("ERR Library '{name}' already exists"));
            }
            engine.limit_memory(call_bytes);
            let library = engine.check_library(code, &mut LibraryLoadHost { is_first: true })?;
            engine.libraries().check(&library)?;
            Ok(library)
        });
        let library = library.map_err(CommandError::owned)?;
        self.core.loading.functions().add(vec![code.to_vec()]);
        Ok(library.name)
    }

    fn restore_libraries(&self, args: &Args<'_>, call_bytes: usize) -> Result<(), CommandError> {
        let policy = args.len() > 3;
        let (flush, replace) = (policy && args.is(3, "FLUSH"), policy && args.is(3, "REPLACE"));
        if args.len() > 4 || (policy && !flush && !replace && !args.is(3, "APPEND")) {
            return Err(CommandError::text(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        let codes = rdb::restore_functions(args.get(2)).map_err(|_| CommandError::BAD_DUMP)?;
        let checked = with_functions(&self.core, |engine| {
            let mut others = if flush { Libraries::default() } else { engine.libraries().clone() };
            engine.limit_memory(call_bytes);
            for code in &codes {
                let library = engine.check_library(code, &mut LibraryLoadHost { is_first: true })?;
                if !replace && others.get(&library.name).is_some() {
                    return Err(format!("ERR Library {} already exists", library.name));
                }
                others.add(library)?;
            }
            Ok(())
        });
        checked.map_err(CommandError::owned)?;
        if flush {
            self.core.loading.functions().flush();
        }
        self.core.loading.functions().add(codes);
        Ok(())
    }

    fn list_libraries(&mut self, args: &Args<'_>, batch: &mut Batch<'_>) -> Result<(), CommandError> {
        let (mut pattern, mut with_code, mut cursor) = (None, false, args.cursor(2));
        while !cursor.is_done() {
            if !with_code && cursor.token("WITHCODE") {
                with_code = true;
            } else if pattern.is_none() && cursor.token("LIBRARYNAME") {
                let name = cursor.word();
                pattern =
                    Some(name.map_err(|_| CommandError::text("ERR library name argument was not given"))?);
            } else {
                let word = String::from_utf8_lossy(cursor.word()?).into_owned();
                return Err(CommandError::owned(format!("ERR Unknown argument {word}")));
            }
        }
        let is_asked = |library: &&Library| {
            pattern.is_none_or(|pattern| glob::matches_nocase(pattern, library.name.as_bytes()))
        };
        let libraries = with_functions(&self.core, |engine| {
            Ok(engine.libraries().iter().filter(is_asked).cloned().collect::<Vec<_>>())
        });
        let libraries = libraries.map_err(CommandError::owned)?;
        let core = Arc::clone(&self.core);
        let mut reply = self.reply(batch);
        reply.array(libraries.len());
        for library in &libraries {
            let code = with_code.then(|| core.loading.functions().get(library.name.as_bytes())).flatten();
            show(&mut reply, library, code.as_deref());
        }
        Ok(())
    }
}

fn show_running(reply: &mut Reply<'_>, running: Option<(Vec<Vec<u8>>, i64)>) {
    let Some((words, duration_ms)) = running else { return reply.null() };
    reply.map(3);
    reply.bulk_field("name", &words[1]);
    reply.bulk(b"command");
    reply.array(words.len());
    words.iter().for_each(|word| reply.bulk(word));
    reply.int_field("duration_ms", duration_ms);
}

fn show(reply: &mut Reply<'_>, library: &Library, code: Option<&[u8]>) {
    reply.map(if code.is_some() { 4 } else { 3 });
    reply.bulk(b"library_name");
    reply.bulk(library.name.as_bytes());
    reply.bulk(b"engine");
    reply.bulk(b"LUA");
    reply.bulk(b"functions");
    reply.array(library.functions.len());
    for function in &library.functions {
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(function.name.as_bytes());
        reply.bulk(b"description");
        match &function.description {
            Some(text) => reply.bulk(text.as_bytes()),
            None => reply.null(),
        }
        reply.bulk(b"flags");
        let flags = names(function.flags);
        reply.set(flags.len());
        flags.iter().for_each(|flag| reply.simple(flag));
    }
    if let Some(code) = code {
        reply.bulk(b"library_code");
        reply.bulk(code);
    }
}

fn names(flags: ScriptFlags) -> Vec<&'static str> {
    let all = [
        (flags.no_writes, "no-writes"),
        (flags.allow_oom, "allow-oom"),
        (flags.allow_stale, "allow-stale"),
        (flags.no_cluster, "no-cluster"),
        (flags.allow_cross_slot_keys, "allow-cross-slot-keys"),
    ];
    all.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name).collect()
}
