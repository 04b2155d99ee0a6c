//! Threads that run tasks.

use redoubt_engine::core::Core;
use std::io;
use std::sync::OnceLock;
use std::thread::JoinHandle;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;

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

/// Gives tasks to one thread. They need not be `Send`, because that thread builds them.
#[derive(Default)]
pub struct TaskQueue(OnceLock<mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>>);

impl TaskQueue {
    /// Starts the thread, as [`start`] does.
    pub fn start(&self, name: &str, core: &Core) -> io::Result<JoinHandle<()>> {
        let (queue, mut spawners) = mpsc::unbounded_channel();
        self.0.get_or_init(|| queue);
        start(name, core, || async move {
            while let Some(spawn) = spawners.recv().await {
                spawn();
            }
        })
    }

    /// Runs a task until it ends or the server stops. Unless the thread runs, the task is dropped.
    pub fn spawn<F: Future<Output = ()> + 'static>(&self, task: impl FnOnce() -> F + Send + 'static) {
        drop(self.0.get().map(|queue| queue.send(Box::new(|| drop(tokio::task::spawn_local(task()))))));
    }
}
