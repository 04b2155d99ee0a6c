//! Lets an interpreter change threads, also while its script is suspended.
#![allow(unsafe_code)]

use crate::engine::Engine;

// SAFETY: every `Rc` and every handle of Lua in an engine is shared only with other parts of the same engine, the frames of a
// suspended script included, so they all change threads together. Those frames belong to Lua, `mlua` and this crate, none of which
// uses thread-local state. No frame of the host is among them, because `SuspendHandle::suspend` is never called from within the host.
unsafe impl Send for Engine {}
