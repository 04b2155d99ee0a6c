//! Tables that scripts cannot change: the interpreter refuses it (`vendor/lua`), whatever they try.
#![allow(unsafe_code)]

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, Table};
use std::ffi::c_int;

unsafe extern "C-unwind" {
    fn lua_setreadonly(state: *mut lua_State, index: c_int, enabled: c_int);
}

/// Creates a Lua function that makes a table read-only and returns it.
pub(crate) fn lock(lua: &Lua) -> mlua::Result<Function> {
    // SAFETY: it is what Lua expects of a function.
    unsafe { lua.create_c_function(lock_table) }
}

unsafe extern "C-unwind" fn lock_table(state: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this. Nothing here has to be dropped when an error leaves.
    unsafe {
        ffi::luaL_checktype(state, 1, ffi::LUA_TTABLE);
        lua_setreadonly(state, 1, 1);
        ffi::lua_settop(state, 1);
        1
    }
}

/// Creates a Lua function that sets KEYS and ARGV in `globals`, which is read-only and has both already.
pub(crate) fn give(lua: &Lua, globals: Table) -> mlua::Result<Function> {
    // SAFETY: the three values are on the stack, and the closure takes them off.
    unsafe { lua.exec_raw((globals, "KEYS", "ARGV"), |state| ffi::lua_pushcclosure(state, give_words, 3)) }
}

unsafe extern "C-unwind" fn give_words(state: *mut lua_State) -> c_int {
    // SAFETY: Lua calls this, with two values; those of the closure are a table and two names. No memory is needed for names that
    // are there, so no error leaves the table open.
    unsafe {
        let globals = ffi::lua_upvalueindex(1);
        ffi::lua_settop(state, 2);
        lua_setreadonly(state, globals, 0);
        for at in 1..=2 {
            ffi::lua_pushvalue(state, ffi::lua_upvalueindex(at + 1));
            ffi::lua_pushvalue(state, at);
            ffi::lua_rawset(state, globals);
        }
        lua_setreadonly(state, globals, 1);
        0
    }
}
