//! Names the clients whose calls crash or hang this server.

use super::Core;
use crate::client::Client;

/// A function that gets the id of a client.
pub(super) type CrashListener = Box<dyn Fn(u64) + Send + Sync>;

impl Core {
    /// Has `listener` called with a client's id before the process ends because of that client's call. It runs under the call's locks.
    pub fn on_crash(&self, listener: impl Fn(u64) + Send + Sync + 'static) {
        self.on_crash.get_or_init(|| Box::new(listener));
    }

    /// Ends the process, because a call of this client may have left data half changed.
    pub(crate) fn crash(&self, client: &Client) -> ! {
        tracing::error!("the data may be inconsistent: stopping at once");
        self.on_crash.get().inspect(|listener| listener(client.id));
        crate::core::vital::abort()
    }

    /// Returns the ids of the clients for which one request has held its thread through this many calls of this function. Counting
    /// leaves out the time for which the process was suspended.
    pub fn hung_clients(&self, checks: u32) -> Vec<u64> {
        self.clients
            .iter()
            .filter(|client| client.check_request() >= checks)
            .map(|client| client.id)
            .collect()
    }
}
