//! Background work for a client's command. The command runs again when the work is done.

use crate::client::Client;
use redoubt_commands::CommandError;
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
