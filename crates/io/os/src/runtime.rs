//! Threads that run tasks.

use redoubt_engine::core::Core;
use std::io;
use std::thread::JoinHandle;
use tokio::runtime::{Builder, LocalOptions};

/// Returns the builder of a runtime for one thread.
pub fn builder() -> Builder {
    let mut builder = Builder::new_current_thread();
    // Tokio starts threads to look names up.
    builder.enable_all().max_blocking_threads(4);
    builder
}

/// Starts a thread that runs a task, and those that it spawns, until the server stops.
///
/// # Errors
/// When the thread or its runtime cannot be made.
pub fn start<F: Future<Output = ()>>(
    name: &str,
    core: &Core,
    task: impl FnOnce() -> F + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let ((built, is_built), mut stop) = (std::sync::mpsc::channel(), core.stop.subscribe());
    let thread = redoubt_threads::spawn(name, move || {
        // Two events for each of some dozens of connections: they run their batches, then they write.
        let runtime = match builder().event_interval(128).build_local(LocalOptions::default()) {
            Ok(runtime) => runtime,
            Err(error) => return drop(built.send(Err(error))),
        };
        runtime.block_on(async {
            let task = task();
            drop(built.send(Ok(())));
            tokio::select! {
                () = task => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
        // A lookup that hangs must not hold up the end.
        runtime.shutdown_background();
    })?;
    is_built.recv().map_err(io::Error::other)?.map(|()| thread)
}
