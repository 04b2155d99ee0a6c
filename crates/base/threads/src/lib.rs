//! The only module that starts threads. A thread of its own is for work whose number the server fixes. Work that clients or other
//! nodes can multiply goes to a [`JobPool`].
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod change_signal;
mod pool;

pub use change_signal::ChangeSignal;
pub use pool::JobPool;
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle, Scope, ScopedJoinHandle};

/// A step that a new thread takes before its work.
type ThreadSetup = Option<Arc<dyn Fn() + Send + Sync>>;

thread_local! {
    /// The step of the threads that this one starts.
    static SETUP: RefCell<ThreadSetup> = const { RefCell::new(None) };
}

/// Runs `work`. The threads that it starts begin with `setup`, and so do all that those start.
pub fn with_setup<T>(setup: impl Fn() + Send + Sync + 'static, work: impl FnOnce() -> T) -> T {
    /// Guard that puts the former step back.
    struct SetupGuard(ThreadSetup);
    impl Drop for SetupGuard {
        fn drop(&mut self) {
            SETUP.set(self.0.take());
        }
    }
    let _guard = SetupGuard(SETUP.replace(Some(Arc::new(setup))));
    work()
}

/// Returns the work of a new thread, with the step that it inherits from this one.
fn after_setup<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let setup = SETUP.try_with(|setup| setup.borrow().clone()).ok().flatten();
    move || {
        setup.iter().for_each(|setup| setup());
        SETUP.set(setup);
        work()
    }
}

fn builder(name: &str) -> Builder {
    let builder = Builder::new().name(name.into());
    // The limits on nesting suit optimized code. A program that embeds the server may be built without, and its frames are far larger.
    if cfg!(debug_assertions) { builder.stack_size(16 << 20) } else { builder }
}

/// Starts a thread.
///
/// # Errors
/// When the system has no thread to give.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    builder(name).spawn(after_setup(work))
}

/// Starts a thread that ends with its scope.
///
/// # Errors
/// When the system has no thread to give.
pub fn spawn_scoped<'scope, T: Send + 'scope>(
    name: &str,
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> io::Result<ScopedJoinHandle<'scope, T>> {
    builder(name).spawn_scoped(scope, after_setup(work))
}
