//! Interpreters of Lua, each with the present libraries of functions and the scripts that it has compiled.
//!
//! Each thread has one for scripts. All functions run in one further interpreter, because a library may keep state in its variables.

use crate::core::Core;
use crate::scripting::functions::{LibraryChanges, library_name};
use crate::scripting::scripts::{Interpreter, Script, Scripts};
use crate::version::REDIS_VERSION;
use redoubt_script::{Engine, ScriptHost};
use std::cell::Cell;

/// Most interpreters that are kept beside those of the threads.
const SPARE_MAX: usize = 4;
/// Most bytes beside its libraries that such an interpreter has. Lua collects garbage only while it runs.
const GARBAGE_MAX: usize = 4 << 20;

thread_local! {
    /// The interpreter for this thread's next script. A script that is suspended takes it along.
    static INTERPRETER: Cell<Option<Box<Interpreter>>> = const { Cell::new(None) };
}

impl Interpreter {
    fn begin(scripts: &Scripts) -> Result<Interpreter, String> {
        let version = REDIS_VERSION;
        let number = version.split('.').fold(0, |number, part| number << 8 | part.parse().unwrap_or(0));
        let engine = Engine::new((version, number))?;
        let generation = scripts.generation();
        let (activity, usage) = (scripts.interpreter(), scripts.memory.usage());
        Ok(Interpreter { engine, activity, usage, functions: None, generation, runs_functions: false })
    }

    /// Takes this thread's interpreter, or a spare or new one.
    pub(crate) fn take(core: &Core) -> Result<Box<Interpreter>, String> {
        let taken = INTERPRETER.take().or_else(|| core.scripts.spare.lock().pop());
        let mut interpreter = taken.map_or_else(|| Interpreter::begin(&core.scripts).map(Box::new), Ok)?;
        let generation = core.scripts.generation();
        if std::mem::replace(&mut interpreter.generation, generation) != generation {
            interpreter.engine.forget();
        }
        Ok(interpreter)
    }

    /// Takes the interpreter of all functions. The caller holds all partitions, so no other function runs.
    pub(crate) fn take_for_functions(core: &Core) -> Result<Box<Interpreter>, String> {
        let taken = core.scripts.of_functions.lock().take();
        let mut interpreter = taken.map_or_else(|| Interpreter::begin(&core.scripts).map(Box::new), Ok)?;
        interpreter.runs_functions = true;
        interpreter.follow_libraries(core);
        Ok(interpreter)
    }

    /// Loads the libraries that have changed. The others keep their variables.
    fn follow_libraries(&mut self, core: &Core) {
        if self.functions != Some(core.loading.functions().version()) {
            let changes = core.loading.functions().changes(self.functions);
            self.functions = Some(changes.version);
            update_libraries(&mut self.engine, &changes);
        }
    }

    /// Ends the use of an interpreter whose script was killed, or is given up. Only that of the functions is worth keeping.
    pub(crate) fn give_up(mut self: Box<Self>, core: &Core) {
        if self.runs_functions {
            self.engine.abort();
            self.activity.show_function(&[]);
            self.activity.end();
            self.give_back(core, false);
        }
    }

    /// Leaves the interpreter to this thread, or with `is_spare` to the next one that has none.
    pub(crate) fn give_back(self: Box<Self>, core: &Core, is_spare: bool) {
        self.usage.note(&self.engine);
        if self.runs_functions {
            return drop(core.scripts.of_functions.lock().replace(self));
        }
        if !is_spare {
            return INTERPRETER.set(Some(self));
        }
        let mut spare = core.scripts.spare.lock();
        match spare.len() < SPARE_MAX
            && self.engine.used_memory() < self.engine.functions_memory() + GARBAGE_MAX
        {
            true => spare.push(self),
            false => core.free_lazily(redoubt_store::Garbage::Other(self)),
        }
    }
}

/// Calls `work` with this thread's Lua interpreter, after bringing its function libraries up to date. It may look at them, and
/// must not call them.
///
/// # Errors
/// Those of the work, or why there is no interpreter.
pub fn with_functions<R>(
    core: &Core,
    work: impl FnOnce(&mut Engine) -> Result<R, String>,
) -> Result<R, String> {
    with_interpreter(core, |interpreter| {
        interpreter.follow_libraries(core);
        work(&mut interpreter.engine)
    })
}

/// The script host used while a function library is loaded. It refuses commands, and logs only on the first thread that
/// loads the library.
pub(crate) struct LibraryLoadHost {
    pub(crate) is_first: bool,
}

impl ScriptHost for LibraryLoadHost {
    fn call(&mut self, _: &[&[u8]], _: bool, answer: &mut Vec<u8>) {
        answer.extend_from_slice(b"-ERR no command runs while a library is loaded\r\n");
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        if self.is_first {
            log_line(level, text);
        }
    }
}

/// Writes a line of `redis.log` to the server's log.
pub(crate) fn log_line(level: u8, text: &[u8]) {
    let text = String::from_utf8_lossy(text);
    match level {
        0 => tracing::trace!("{text}"),
        1 => tracing::debug!("{text}"),
        2 => tracing::info!("{text}"),
        _ => tracing::warn!("{text}"),
    }
}

fn update_libraries(engine: &mut Engine, changes: &LibraryChanges) {
    if changes.replaces_all {
        engine.remove_libraries();
    }
    // All go before any comes: a function may have moved from one to another.
    let old = changes.gone.iter().cloned().chain(changes.came.iter().map(|code| library_name(code)));
    old.for_each(|name| engine.remove_library(&String::from_utf8_lossy(&name)));
    for code in &changes.came {
        if let Err(error) = engine.add_library(code, &mut LibraryLoadHost { is_first: false }) {
            tracing::warn!("a library of functions cannot be used: {error}");
        }
    }
}

/// Calls `work` with this thread's Lua interpreter.
fn with_interpreter<R>(
    core: &Core,
    work: impl FnOnce(&mut Interpreter) -> Result<R, String>,
) -> Result<R, String> {
    let mut interpreter = Interpreter::take(core)?;
    let result = work(&mut interpreter);
    interpreter.give_back(core, false);
    result
}

/// Parses a script's flags and checks whether it uses only its declared keys.
fn read_script(body: &[u8], loaded: bool) -> Result<Script, String> {
    let (flags, from) = redoubt_script::read_flags(body)?;
    let keeps_to_keys = super::script_analysis::keeps_to_declared_keys(&body[from..]);
    Ok(Script::new(body, flags, keeps_to_keys, loaded))
}

/// Like `read_script`, but compiles the script first.
///
/// # Errors
/// When it does not.
pub(crate) fn compile_script(core: &Core, sha: &str, body: &[u8], loaded: bool) -> Result<Script, String> {
    with_interpreter(core, |interpreter| interpreter.engine.compile(body, sha))?;
    read_script(body, loaded)
}

/// Adds the script in a field of a snapshot to the script cache. Returns whether SCRIPT LOAD has brought it, or `None` for
/// another field.
pub fn remember_field(core: &Core, name: &[u8], body: &[u8]) -> Option<bool> {
    let is_loaded =
        crate::scripting::scripts::SCRIPT_FIELDS.iter().position(|field| field.as_bytes() == name)? == 0;
    remember_script(core, body, is_loaded);
    Some(is_loaded)
}

/// Adds a script from another server to the script cache. Unless it `is_loaded`, later ones may evict it.
pub fn remember_script(core: &Core, body: &[u8], is_loaded: bool) {
    if let Ok(script) = read_script(body, is_loaded) {
        core.scripts.add(&redoubt_script::sha1_hex(body), script);
    }
}
