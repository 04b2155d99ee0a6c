//! One interpreter: compiles scripts, runs them, and keeps them apart from each other.

use crate::api;
use crate::call::{ScriptCall, ScriptError};
use crate::fault::RaisedError;
use crate::function::FunctionInfo;
use crate::host::{AbortReason, ScriptHost};
use crate::json::CjsonSettings;
use crate::libraries::{Libraries, key};
use crate::library::Library;
use crate::reply::text;
use crate::return_value::ReturnValueWriter;
use crate::stack::ScriptStack;
use crate::state::{LIBRARY, LOOK_EVERY, MEMORY_MAX, RegisteredFunction, SCRIPT, ScriptState};
use foldhash::HashMap;
use mlua::chunk::ChunkMode;
use mlua::debug::Debug;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, VmState};
use redoubt_resp::Reply;
use std::cell::Cell;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Timeout for a library to register its functions.
const LOAD_TIME: Duration = Duration::from_millis(500);
/// Compiled scripts that are kept.
const COMPILED_MAX: usize = 1000;

/// A Lua interpreter with its compiled scripts and loaded function libraries. It runs one script at a time.
pub struct Engine {
    lua: Lua,
    /// Entry points from `prelude.lua`.
    run: Function,
    load: Function,
    call: Function,
    /// Global variables visible to libraries.
    library_globals: Table,
    /// Functions by `key`.
    functions: HashMap<String, RegisteredFunction>,
    libraries: Libraries,
    /// Bytes that each library has taken.
    library_sizes: HashMap<String, usize>,
    functions_memory: usize,
    compiled: HashMap<String, Function>,
    /// Settings of `cjson`, reset for the next script.
    json: Rc<Cell<CjsonSettings>>,
    state: Rc<ScriptState>,
    stack: ScriptStack<ScriptOutcome>,
    /// Name of the last script or function that was suspended or has failed, for its errors.
    script_name: String,
}

/// The reply that a script has returned; `None` if it has failed.
type ScriptOutcome = mlua::Result<Option<Vec<u8>>>;

impl Engine {
    /// Creates an interpreter. `version` is the server version reported to scripts.
    ///
    /// # Errors
    /// When there is no memory for it.
    pub fn new(version: (&str, u32)) -> Result<Engine, String> {
        Engine::begin(version).map_err(|error| format!("ERR the interpreter does not start: {error}"))
    }

    fn begin(version: (&str, u32)) -> mlua::Result<Engine> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH | StdLib::OS;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        // Each interpreter draws other numbers.
        let random = Cell::new(RandomState::new().build_hasher().finish() & 0xFFFF_FFFF_FFFF);
        let state = Rc::new(ScriptState { random, ..ScriptState::default() });
        lua.set_app_data(Rc::clone(&state));
        let json = Rc::default();
        let native = api::native(&lua, &state, &json, version)?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=redoubt");
        let (globals, run, library_globals, load, call): (Table, Function, Table, Function, Function) =
            prelude.call((&native, lua.globals()))?;
        lua.set_globals(globals)?;
        let own = Rc::clone(&state);
        let look = move |lua: &Lua, _: &Debug<'_>| own.look(lua).map(|()| VmState::Continue);
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(LOOK_EVERY), look)?;
        Ok(Engine {
            lua,
            run,
            load,
            call,
            library_globals,
            functions: HashMap::default(),
            libraries: Libraries::default(),
            library_sizes: HashMap::default(),
            functions_memory: 0,
            compiled: HashMap::default(),
            json,
            stack: ScriptStack::new(Rc::clone(&state.suspension)),
            script_name: String::new(),
            state,
        })
    }

    /// Compiles a script, unless it is compiled already.
    ///
    /// # Errors
    /// With Redis's text.
    pub fn compile(&mut self, body: &[u8], sha: &str) -> Result<(), String> {
        self.function(body, sha).map(|_| ())
    }

    fn function(&mut self, body: &[u8], sha: &str) -> Result<Function, String> {
        if let Some(function) = self.compiled.get(sha) {
            return Ok(function.clone());
        }
        let (_, from) = crate::shebang::read(body)?;
        let chunk = self.lua.load(&body[from..]).set_name(SCRIPT).set_mode(ChunkMode::Text);
        let function = chunk.into_function();
        let function = function
            .map_err(|error| format!("ERR Error compiling script (new function): {}", syntax(error)))?;
        if self.compiled.len() >= COMPILED_MAX {
            self.compiled.clear();
        }
        self.compiled.insert(sha.to_owned(), function.clone());
        Ok(function)
    }

    /// Runs a library's code, and returns its name and the functions that it registers, without making them callable.
    ///
    /// # Errors
    /// With Redis's texts.
    pub fn check_library(&mut self, code: &[u8], host: &mut dyn ScriptHost) -> Result<Library, String> {
        let (name, registered) = self.registered(code, host)?;
        Ok(Library { name, functions: registered.into_iter().map(|one| one.info).collect() })
    }

    fn registered(
        &mut self,
        code: &[u8],
        host: &mut dyn ScriptHost,
    ) -> Result<(String, Vec<RegisteredFunction>), String> {
        let (name, from) = crate::library::read_name(code)?;
        let chunk = self.lua.load(&code[from..]).set_name(LIBRARY).set_mode(ChunkMode::Text);
        let function = chunk.set_environment(self.library_globals.clone()).into_function();
        let function =
            function.map_err(|error| format!("ERR Error compiling function: {}", syntax(error)))?;
        self.state.registering.replace(Some(Vec::new()));
        self.state.loads_until.set(Some(Instant::now() + LOAD_TIME));
        let ran: mlua::Result<bool> = self.state.host.lend(host, || {
            self.lua.set_memory_limit(self.state.heap_limit(&self.lua))?;
            let ran = self.load.call(function);
            self.lua.set_memory_limit(0)?;
            ran
        });
        self.state.loads_until.set(None);
        let registered = self.state.registering.take().unwrap_or_default();
        let failure = self.state.failure.take().map(|(text, _)| text);
        let failure = failure.or_else(|| match ran {
            Ok(true) => None,
            // Lua calls no error handler when it is out of memory.
            Ok(false) => Some(RaisedError::OUT_OF_MEMORY.text().to_vec()),
            Err(error) => Some(RaisedError::of(&error).text().to_vec()),
        });
        if let Some(text) = failure {
            let text = String::from_utf8_lossy(&text).replace(['\r', '\n'], " ");
            return Err(format!("ERR Error registering functions: {text}"));
        }
        if registered.is_empty() {
            return Err("ERR No functions registered".into());
        }
        Ok((name, registered))
    }

    /// Loads a library so that its functions can be called, replacing any library of that name.
    ///
    /// # Errors
    /// With Redis's texts.
    pub fn add_library(&mut self, code: &[u8], host: &mut dyn ScriptHost) -> Result<(), String> {
        let before = self.lua.used_memory();
        // The library was accepted already, perhaps by another node with a larger budget.
        let budget = self.state.budget.take();
        let registered = self.registered(code, host);
        self.state.budget.set(budget);
        let (name, registered) = registered?;
        // Less where it made the collector free what others had left.
        let size = self.lua.used_memory().saturating_sub(before).max(code.len());
        let functions = registered.iter().map(|one| one.info.clone()).collect();
        let library = Library { name, functions };
        self.libraries.check(&library)?;
        self.remove_library(&library.name);
        self.library_sizes.insert(library.name.clone(), size);
        self.functions_memory += size;
        self.functions.extend(registered.into_iter().map(|one| (key(&one.info.name).into_owned(), one)));
        self.libraries.add(library)
    }

    /// Forgets the library of this name, if there is one.
    pub fn remove_library(&mut self, name: &str) {
        self.functions_memory -= self.library_sizes.remove(name).unwrap_or(0);
        for function in self.libraries.remove(name).iter().flat_map(|library| &library.functions) {
            self.functions.remove(&*key(&function.name));
        }
    }

    /// Forgets all libraries.
    pub fn remove_libraries(&mut self) {
        self.functions.clear();
        self.library_sizes.clear();
        self.functions_memory = 0;
        self.libraries = Libraries::default();
    }

    /// The libraries whose functions can be called.
    #[must_use]
    pub fn libraries(&self) -> &Libraries {
        &self.libraries
    }

    /// Returns the metadata of a function.
    #[must_use]
    pub fn function_info(&self, name: &str) -> Option<&FunctionInfo> {
        self.functions.get(&*key(name)).map(|function| &function.info)
    }

    /// Bytes that the libraries have taken, about.
    #[must_use]
    pub fn functions_memory(&self) -> usize {
        self.functions_memory
    }

    /// Bytes that the interpreter has taken.
    #[must_use]
    pub fn used_memory(&self) -> usize {
        self.lua.used_memory()
    }

    /// Clears the cache of compiled scripts.
    pub fn forget(&mut self) {
        self.compiled.clear();
    }

    /// Runs a script and writes what it returns.
    ///
    /// # Errors
    /// When it does not compile, fails, or is ended or suspended.
    pub fn run(
        &mut self,
        call: &ScriptCall<'_>,
        host: &mut dyn ScriptHost,
        reply: &mut Reply<'_>,
    ) -> Result<(), ScriptError> {
        let function = match call.body {
            Some(body) => self.function(body, call.name),
            None => {
                let function = self.functions.get(&*key(call.name)).map(|function| function.callback.clone());
                function.ok_or_else(|| "ERR Function not found".into())
            }
        };
        let function = function.map_err(ScriptError::Error)?;
        let ran = match self.begin_script(function, call, reply.is_resp3()) {
            Ok(()) => self.state.host.lend(host, || self.stack.resume()),
            Err(error) => Some(Err(error)),
        };
        if let Some(Ok(Some(answer))) = &ran
            && self.state.ended.get().is_none()
        {
            reply.raw(answer);
            return Ok(());
        }
        let info = self.function_info(call.name).filter(|_| call.body.is_none());
        self.script_name = info.map_or(call.name, |info| &info.name).to_owned();
        self.conclude(ran, reply)
    }

    /// Goes on with the suspended script, and writes what it returns.
    ///
    /// # Errors
    /// As of `run`.
    pub fn resume(&mut self, host: &mut dyn ScriptHost, reply: &mut Reply<'_>) -> Result<(), ScriptError> {
        let ran = self.state.host.lend(host, || self.stack.resume());
        self.conclude(ran, reply)
    }

    /// Aborts a suspended script by an error of Lua, because no panic may unwind its frames in C.
    pub fn abort(&mut self) {
        if self.stack.has_begun() {
            self.state.ended.set(Some(AbortReason::Killed));
            self.stack.resume();
            self.state.ended.take();
            self.state.failure.take();
        }
    }

    /// Lets the next scripts and checks of libraries build so many bytes at most, beside what the interpreter has already.
    pub fn limit_memory(&mut self, bytes: usize) {
        self.state.budget.set(Some(bytes).filter(|bytes| *bytes < MEMORY_MAX));
    }

    fn conclude(&self, ran: Option<ScriptOutcome>, reply: &mut Reply<'_>) -> Result<(), ScriptError> {
        let ran = ran.ok_or(ScriptError::Suspended)?;
        let failure = self.state.failure.take();
        if let Some(ending) = self.state.ended.take() {
            return Err(ScriptError::Ended(ending));
        }
        let (text, location) = match (ran, failure) {
            (Ok(Some(answer)), _) => {
                reply.raw(&answer);
                return Ok(());
            }
            (_, Some(failure)) => failure,
            (Err(error), None) => (RaisedError::of(&error).text().to_vec(), None),
            (Ok(None), None) => (b"ERR the script failed".to_vec(), None),
        };
        let location = location.map(|location| format!(", on {location}.")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).replace(['\r', '\n'], " ");
        Err(ScriptError::Error(format!("{text} script: {}{location}", self.script_name)))
    }

    /// Puts the call of a script on the stack. `resp3`: the protocol of its reply.
    fn begin_script(&mut self, function: Function, call: &ScriptCall<'_>, resp3: bool) -> mlua::Result<()> {
        let (lua, state) = (self.lua.clone(), Rc::clone(&self.state));
        state.resp3.set(false);
        self.json.set(CjsonSettings::default());
        let table = |words: &[&[u8]]| {
            let table = lua.create_table_with_capacity(words.len(), 0)?;
            (1..).zip(words).try_for_each(|(at, word)| table.raw_set(at, text(&lua, word)?))?;
            Ok::<Table, mlua::Error>(table)
        };
        let (keys, args) = (table(call.keys)?, table(call.args)?);
        let run = if call.body.is_some() { &self.run } else { &self.call }.clone();
        let work = move || {
            // Only while Lua runs: with a limit every call into it costs more.
            state.heap_max.set(state.heap_limit(&lua));
            lua.set_memory_limit(state.heap_max.get())?;
            let ran = run.call((function, keys, args));
            lua.set_memory_limit(0)?;
            let (ok, value): (bool, Value) = ran?;
            let mut answer = Vec::new();
            if ok {
                let reply = &mut Reply::new(&mut answer, resp3);
                ReturnValueWriter { lua: &lua, state: &state, reply }.value(&value, 0)?;
                state.failure.take();
            } else if state.failure.borrow().is_none() {
                // Without memory nobody is told where it happened.
                state.fail(&lua, &RaisedError::of_value(&value));
            }
            Ok(ok.then_some(answer))
        };
        Ok(self.stack.begin(work)?)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Returns the message of a compile error as one line.
fn syntax(error: mlua::Error) -> String {
    let text = match error {
        mlua::Error::SyntaxError { message, .. } => message,
        other => other.to_string(),
    };
    text.replace(['\r', '\n'], " ")
}
