//! Sums over all clients, for INFO and the budget of a call.

use crate::client::{ClientTotals, flag};
use crate::core::Core;
use std::collections::HashSet;
use std::sync::atomic::Ordering::Relaxed;

/// Most clients that each INFO visits. With more it shows the sums of the last periodic count, as Redis does for buffers.
const COUNTED_BY_INFO_MAX: usize = 1000;

impl Core {
    /// Returns the sums over all clients. With many clients they are up to a second old.
    pub fn client_totals(&self) -> ClientTotals {
        if self.clients.len() > COUNTED_BY_INFO_MAX {
            *self.counted_clients.lock()
        } else {
            self.count_clients()
        }
    }

    /// Calibrates the memory in use, of which the buffers of clients are no data.
    pub fn measure_memory(&self) {
        // Not `client_totals`, which also visits the keys of all blocked calls.
        self.memory.note_clients(if self.clients.len() > COUNTED_BY_INFO_MAX {
            self.counted_clients.lock().memory
        } else {
            self.clients.iter().map(|client| client.memory_bytes()).sum()
        });
        self.memory.calibrate();
    }

    /// Visits all clients, and keeps the sums for `client_totals`.
    pub fn count_clients(&self) -> ClientTotals {
        let (mut totals, mut blocking, mut on_nokey) =
            (ClientTotals::default(), HashSet::new(), HashSet::new());
        for client in &self.clients {
            totals.replicas += usize::from(client.has(flag::REPLICA));
            let input = client.query_bytes.load(Relaxed) + client.query_room.load(Relaxed);
            let output = client.output_bytes.load(Relaxed) + client.inbox.waiting_bytes();
            (totals.input_max, totals.output_max) =
                (totals.input_max.max(input), totals.output_max.max(output));
            totals.memory += client.memory_bytes();
            let keys = client.watch.load(Relaxed);
            totals.watching += usize::from(keys > 0);
            totals.watched_keys += keys;
            if let Some(call) = &*client.parked.lock() {
                totals.with_timeout += usize::from(call.has_deadline());
                blocking.extend(call.named_keys());
                if call.needs_keys() {
                    on_nokey.extend(call.named_keys());
                }
            }
        }
        (totals.blocking_keys, totals.blocking_keys_on_nokey) = (blocking.len(), on_nokey.len());
        *self.counted_clients.lock() = totals;
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;
    use redoubt_config::Config;
    use std::sync::Arc;

    #[test]
    fn few_clients_are_counted_at_once_and_many_periodically() {
        let core = Core::new(Config::new(), std::sync::mpsc::channel().0, 1, None);
        let connect = |id| {
            let client = Client::new(id, String::new(), String::new(), -1, 0);
            client.watch.store(1, Relaxed);
            core.clients.insert(id, Arc::new(client));
        };
        (0..COUNTED_BY_INFO_MAX as u64).for_each(connect);
        assert_eq!(core.client_totals().watching, COUNTED_BY_INFO_MAX);
        connect(u64::MAX);
        assert_eq!(core.client_totals().watching, COUNTED_BY_INFO_MAX);
        core.count_clients();
        assert_eq!(core.client_totals().watching, COUNTED_BY_INFO_MAX + 1);
    }
}
