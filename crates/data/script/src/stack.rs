//! The call stack on which a script runs. Lua 5.1 cannot yield inside `pcall`, so a script is suspended together with all
//! frames of its interpreter, and any thread may resume it.
#![allow(unsafe_code)]

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use std::cell::Cell;
use std::ptr::NonNull;
use std::rc::Rc;

/// Address space of a stack, bytes: twice that of a thread. Only the pages that scripts have used take memory. A program that embeds
/// the server may be built without optimization, and the deepest nesting that scripts may have then takes far more.
const STACK_BYTES: usize = if cfg!(debug_assertions) { 64 << 20 } else { 4 << 20 };

/// The means to suspend the work that runs on a `ScriptStack`, from anywhere inside that work.
#[derive(Default)]
pub(crate) struct SuspendHandle(Cell<Option<NonNull<Yielder<(), ()>>>>);

impl SuspendHandle {
    /// Makes `ScriptStack::resume` return, and returns when that is called again. Does nothing outside of such work.
    pub(crate) fn suspend(&self) {
        let Some(yielder) = self.0.take() else { return };
        // SAFETY: the cell is filled only while the coroutine that owns the yielder is running, on this thread.
        unsafe { yielder.as_ref() }.suspend(());
        self.0.set(Some(yielder));
    }
}

/// A reusable call stack, with the work that has begun on it and will return a `T`.
pub(crate) struct ScriptStack<T> {
    idle: Option<DefaultStack>,
    begun: Option<Coroutine<(), (), T>>,
    handle: Rc<SuspendHandle>,
}

impl<T: 'static> ScriptStack<T> {
    /// Creates a stack whose work `handle` suspends. It takes its memory at the first `begin`.
    pub(crate) fn new(handle: Rc<SuspendHandle>) -> ScriptStack<T> {
        ScriptStack { idle: None, begun: None, handle }
    }

    /// True if work has begun and not ended.
    pub(crate) fn has_begun(&self) -> bool {
        self.begun.is_some()
    }

    /// Puts work on the stack, for `resume` to run.
    ///
    /// # Errors
    /// When the system has no memory for the stack.
    pub(crate) fn begin(&mut self, work: impl FnOnce() -> T + 'static) -> std::io::Result<()> {
        /// Guard that empties the handle when the work ends, also by a panic.
        struct HandleGuard(Rc<SuspendHandle>);
        impl Drop for HandleGuard {
            fn drop(&mut self) {
                self.0.0.set(None);
            }
        }
        let stack = self.idle.take().map_or_else(|| DefaultStack::new(STACK_BYTES), Ok)?;
        let guard = HandleGuard(Rc::clone(&self.handle));
        self.begun = Some(Coroutine::with_stack(stack, move |yielder, ()| {
            let guard = guard;
            guard.0.0.set(Some(NonNull::from(yielder)));
            work()
        }));
        Ok(())
    }

    /// Runs the work until it ends, and returns its result. `None` if it is suspended first, or if there is none.
    pub(crate) fn resume(&mut self) -> Option<T> {
        let mut begun = self.begun.take()?;
        let CoroutineResult::Return(result) = begun.resume(()) else {
            self.begun = Some(begun);
            return None;
        };
        self.idle = Some(begun.into_stack());
        Some(result)
    }
}
