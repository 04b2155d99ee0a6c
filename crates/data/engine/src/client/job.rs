//! Background work for a client's command. The command runs again when the work is done.

use crate::client::Client;
use redoubt_commands::CommandError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};

/// Handle of work that another thread does for a client's command: the waiting client, and the outcome once it is known.
pub struct BackgroundJob {
    client: Arc<Client>,
    outcome: OnceLock<Result<(), CommandError>>,
}

impl BackgroundJob {
    /// Creates a job that must be completed with `finish`.
    pub fn new(client: &Arc<Client>) -> Arc<BackgroundJob> {
        Arc::new(BackgroundJob { client: Arc::clone(client), outcome: OnceLock::new() })
    }

    /// Runs `work` on a new thread.
    pub fn start(
        client: &Arc<Client>,
        name: &str,
        work: impl FnOnce() -> Result<(), CommandError> + Send + 'static,
    ) -> Arc<BackgroundJob> {
        let job = BackgroundJob::new(client);
        let theirs = Arc::clone(&job);
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || {
            let outcome = catch_unwind(AssertUnwindSafe(work));
            theirs.finish(outcome.unwrap_or(Err(CommandError::PANICKED)));
        });
        if let Err(error) = spawned {
            tracing::error!("could not start a thread: {error}");
            job.finish(Err(CommandError::text("ERR the server cannot start a thread for this command")));
        }
        job
    }

    /// Stores the result and wakes the client.
    pub fn finish(&self, outcome: Result<(), CommandError>) {
        let _ = self.outcome.set(outcome);
        self.client.mailbox.wake();
    }

    /// Returns the result, once the job has finished.
    pub fn outcome(&self) -> Option<&Result<(), CommandError>> {
        self.outcome.get()
    }
}
