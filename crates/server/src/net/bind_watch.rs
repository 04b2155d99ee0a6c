//! Makes a node listen anew when a name of `bind` gets another address, or an optional address comes or goes.

use crate::state::Shared;
use redoubt_os::listen;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;

/// Time between two looks, and the most that a change of the sockets may take.
const EVERY: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(5);

/// True if the addresses that an entry of `bind` stands for may change.
fn may_change(entry: &str) -> bool {
    !entry.ends_with('*') && entry.parse::<IpAddr>().is_err()
}

/// Runs until it is dropped. `listening` has the sorted addresses of the client ports.
pub(crate) async fn follow_bind(shared: Arc<Shared>, listening: watch::Receiver<Vec<IpAddr>>) {
    let mut seen_before = None;
    loop {
        tokio::time::sleep(EVERY).await;
        let values = shared.values();
        if !values.bind.iter().any(|entry| may_change(entry)) {
            continue;
        }
        let found = shared.in_background("bind", move || listen::available(&values).ok()).await;
        let seen = found.ok().flatten().filter(|ips| !ips.is_empty() && *ips != *listening.borrow());
        // Seen twice, it is no CONFIG SET that is under way.
        if seen.is_some() && seen == seen_before {
            let server = Arc::clone(&shared);
            // The job has logged its outcome.
            let _ = shared.in_background("bind", move || listen_anew(&server)).await;
        }
        seen_before = seen;
    }
}

fn listen_anew(shared: &Shared) {
    let Some(control) = shared.control.get().filter(|_| !shared.snapshots.ending.is_final.load(Relaxed))
    else {
        return;
    };
    match listen::listen_again(&control, &shared.values(), LIMIT) {
        Ok(()) => {
            tracing::info!("The addresses of 'bind' have changed, and this node listens on the new ones")
        }
        Err(error) => tracing::warn!("This node does not listen on the new addresses of 'bind': {error}"),
    }
}
