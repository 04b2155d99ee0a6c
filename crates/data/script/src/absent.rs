//! The interpreter of a build without Lua: it cannot be started.
#![allow(missing_docs, reason = "the methods are those of the real interpreter")]

use crate::{FunctionInfo, Libraries, Library, ScriptCall, ScriptError, ScriptHost};
use redoubt_resp::Reply;

/// An interpreter, of which there are none.
pub enum NoEngine {}

impl NoEngine {
    pub fn new(_: (&str, u32)) -> Result<NoEngine, String> {
        Err("ERR this server was built without the cargo feature 'scripts'".into())
    }

    pub fn compile(&mut self, _: &[u8], _: &str) -> Result<(), String> {
        match *self {}
    }

    pub fn check_library(&mut self, _: &[u8], _: &mut dyn ScriptHost) -> Result<Library, String> {
        match *self {}
    }

    pub fn add_library(&mut self, _: &[u8], _: &mut dyn ScriptHost) -> Result<(), String> {
        match *self {}
    }

    pub fn remove_library(&mut self, _: &str) {
        match *self {}
    }

    pub fn abort(&mut self) {
        match *self {}
    }

    pub fn remove_libraries(&mut self) {
        match *self {}
    }

    pub fn libraries(&self) -> &Libraries {
        match *self {}
    }

    pub fn function_info(&self, _: &str) -> Option<&FunctionInfo> {
        match *self {}
    }

    pub fn functions_memory(&self) -> usize {
        match *self {}
    }

    pub fn used_memory(&self) -> usize {
        match *self {}
    }

    pub fn limit_memory(&mut self, _: usize) {
        match *self {}
    }

    pub fn forget(&mut self) {
        match *self {}
    }

    pub fn run(
        &mut self,
        _: &ScriptCall<'_>,
        _: &mut dyn ScriptHost,
        _: &mut Reply<'_>,
    ) -> Result<(), ScriptError> {
        match *self {}
    }

    pub fn resume(&mut self, _: &mut dyn ScriptHost, _: &mut Reply<'_>) -> Result<(), ScriptError> {
        match *self {}
    }
}
