//! Mutable state of a running script, and the checks that abort it.

use crate::fault::RaisedError;
use crate::function::FunctionInfo;
use crate::host::{AbortReason, HostCell};
use crate::stack::SuspendHandle;
use mlua::{HookTriggers, Lua};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

/// Chunk names of scripts and libraries in error messages.
pub(crate) const SCRIPT: &str = "@user_script";
pub(crate) const LIBRARY: &str = "@user_function";
/// Memory that one interpreter may take, bytes.
pub(crate) const MEMORY_MAX: usize = 512 << 20;
/// Values that one call of a library function may return; Lua's stack has room for 8,000.
pub(crate) const RETURNED_MAX: usize = 7990;
/// Number of Lua instructions between two abort checks.
pub(crate) const LOOK_EVERY: u32 = 10_000;
const KILLED: &str = "ERR Script killed by user with SCRIPT KILL.";

/// Reusable buffers for the arguments and the reply of a command that a script calls.
#[derive(Default)]
pub(crate) struct CallBuffers {
    pub(crate) words: Vec<u8>,
    pub(crate) answer: Vec<u8>,
}

/// A function that a library has registered: its name, description and flags, and the Lua callback that FCALL runs.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredFunction {
    pub(crate) info: FunctionInfo,
    pub(crate) callback: mlua::Function,
}

/// Mutable state of the running script, shared with the Rust functions that it calls: its host, RESP version, random
/// state, buffers, abort reason and error, and the functions that a loading library registers.
#[derive(Default)]
pub(crate) struct ScriptState {
    /// `redis.setresp`.
    pub(crate) resp3: Cell<bool>,
    pub(crate) random: Cell<u64>,
    pub(crate) host: HostCell,
    pub(crate) suspension: Rc<SuspendHandle>,
    pub(crate) ended: Cell<Option<AbortReason>>,
    pub(crate) buffers: Cell<CallBuffers>,
    /// Steps of work outside Lua until the next look at whether the script is to end.
    pub(crate) steps_left: Cell<u32>,
    /// Bytes that the running script may build, if that is less than `MEMORY_MAX`.
    pub(crate) budget: Cell<Option<usize>>,
    /// Bytes that the interpreter may have while that script runs.
    pub(crate) heap_max: Cell<usize>,
    /// Deadline for a library to register its functions.
    pub(crate) loads_until: Cell<Option<Instant>>,
    /// Functions registered so far by the library being loaded.
    pub(crate) registering: RefCell<Option<Vec<RegisteredFunction>>>,
    /// Message and source location of the script's error.
    pub(crate) failure: RefCell<Option<(Vec<u8>, Option<String>)>>,
}

impl ScriptState {
    /// Suspends the script if its host says so, and raises an error if the script must be aborted.
    pub(crate) fn look(&self, lua: &Lua) -> mlua::Result<()> {
        if self.loads_until.get().is_some_and(|until| Instant::now() > until) {
            return Err(RaisedError::Ended("ERR FUNCTION LOAD timeout").raised());
        }
        if self.host.borrow(|host| host.suspends()) == Some(true) {
            self.suspension.suspend();
        }
        let ending = self.ended.get().or_else(|| self.host.borrow(|host| host.look())?);
        let Some(ending) = ending else { return Ok(()) };
        self.ended.set(Some(ending));
        // Whatever the script catches: the next instruction ends it again.
        let always = HookTriggers::new().every_nth_instruction(1);
        lua.set_hook(always, |_, _| Err(RaisedError::Ended(KILLED).raised()))?;
        Err(RaisedError::Ended(KILLED).raised())
    }

    /// Counts a step of work that is done outside Lua. Called where there may be many.
    #[inline]
    pub(crate) fn tick(&self, lua: &Lua) -> mlua::Result<()> {
        match self.steps_left.get().checked_sub(1) {
            Some(left) => {
                self.steps_left.set(left);
                Ok(())
            }
            None => {
                self.steps_left.set(LOOK_EVERY);
                self.look(lua)
            }
        }
    }

    /// Counts the conversion of one value outside Lua as a step of work. Fails if the script must be aborted, or if
    /// `taken`, the bytes of all converted values, exceeds the memory limit.
    #[inline]
    pub(crate) fn converts(&self, lua: &Lua, taken: usize) -> mlua::Result<()> {
        if !self.may_build(taken) {
            return Err(RaisedError::OUT_OF_MEMORY.raised());
        }
        self.tick(lua)
    }

    /// Records an error's text and its line in the script. Called where the error is raised, while the Lua stack still
    /// exists.
    pub(crate) fn fail(&self, lua: &Lua, fault: &RaisedError) {
        let text = match fault {
            RaisedError::Message(text) => [&b"ERR "[..], text].concat(),
            other => other.text().to_vec(),
        };
        let mut location = None;
        for level in 1.. {
            let found = lua.inspect_stack(level, |frame| {
                let source = frame.source().source.filter(|source| [SCRIPT, LIBRARY].contains(&&**source))?;
                Some(format!("{source}:{}", frame.current_line()?))
            });
            location = found.clone().flatten();
            if found.is_none() || location.is_some() {
                break;
            }
        }
        *self.failure.borrow_mut() = Some((text, location));
    }

    /// True if so many bytes outside Lua are within the memory limit.
    pub(crate) fn may_build(&self, bytes: usize) -> bool {
        bytes <= self.budget.get().unwrap_or(MEMORY_MAX)
    }

    /// Returns the size that Lua's heap may grow to from now on.
    pub(crate) fn heap_limit(&self, lua: &Lua) -> usize {
        self.budget.get().map_or(MEMORY_MAX, |bytes| MEMORY_MAX.min(lua.used_memory() + bytes))
    }
}

/// Returns the state of the script that runs in an interpreter.
pub(crate) fn state_of(lua: &Lua) -> Rc<ScriptState> {
    Rc::clone(&lua.app_data_ref().expect("an engine gives its interpreter a state"))
}

/// Calls `ScriptState::converts` for the script that runs in an interpreter.
pub(crate) fn converts(lua: &Lua, taken: usize) -> mlua::Result<()> {
    state_of(lua).converts(lua, taken)
}

/// Runs `work`, which adds at most so many bytes to Lua's heap. If they are sure to fit, it runs without the memory limit, under which
/// each string and each element of a table costs a protected call.
pub(crate) fn building<T>(
    lua: &Lua,
    bytes: usize,
    work: impl FnOnce() -> mlua::Result<T>,
) -> mlua::Result<T> {
    let limit = lua.set_memory_limit(0)?;
    if lua.used_memory().saturating_add(bytes) > limit {
        lua.set_memory_limit(limit)?;
    }
    let outcome = work();
    lua.set_memory_limit(limit)?;
    outcome
}
