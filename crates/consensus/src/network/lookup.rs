//! Name lookups of a link. They run beside its attempts to connect, and less and less often while these fail.

use futures_util::FutureExt;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The first and the longest time between two lookups. One lookup is up to eight queries in a pod of Kubernetes.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The last answer for a name, and the lookup that is under way.
#[derive(Debug, Default)]
pub(super) struct NameLookup {
    found: Vec<SocketAddr>,
    error: Option<String>,
    running: Option<JoinHandle<io::Result<Vec<SocketAddr>>>>,
    /// The start of the last lookup, and the pause after it.
    last: Option<(Instant, Duration)>,
}

impl NameLookup {
    /// Starts a lookup, unless one runs or the last was too recent.
    pub(super) fn start_if_due(&mut self, address: &str) {
        if self.running.is_some() || self.last.is_some_and(|(began, pause)| began.elapsed() < pause) {
            return;
        }
        let pause = self.last.map_or(PAUSE_FIRST, |(_, pause)| (pause * 2).min(PAUSE_MAX));
        self.last = Some((Instant::now(), pause));
        let address = address.to_owned();
        self.running =
            Some(tokio::spawn(async move { Ok(tokio::net::lookup_host(address).await?.collect()) }));
    }

    /// Lets the next failure be followed by a lookup at once.
    pub(super) fn reset(&mut self) {
        self.last = None;
    }

    /// Returns the newest answer, after waiting up to `limit` for a lookup that runs. A lookup that fails leaves the one before.
    pub(super) async fn found(&mut self, limit: Duration) -> &[SocketAddr] {
        let ended = match &mut self.running {
            Some(running) if limit.is_zero() => running.now_or_never(),
            Some(running) => tokio::time::timeout(limit, running).await.ok(),
            None => None,
        };
        if let Some(ended) = ended {
            self.running = None;
            match ended.map_err(io::Error::other).flatten() {
                Ok(found) => (self.found, self.error) = (found, None),
                Err(error) => self.error = Some(error.to_string()),
            }
        }
        &self.found
    }

    /// Returns the reason why there is no address.
    pub(super) fn error(&self) -> io::Error {
        io::Error::new(
            io::ErrorKind::NotFound,
            self.error.as_deref().unwrap_or("its name has no address yet"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn lookups_get_rare_while_connections_fail() {
        let (mut lookup, mut pauses) = (NameLookup::default(), Vec::new());
        for _ in 0..8 {
            lookup.start_if_due("127.0.0.1:1");
            assert_eq!(lookup.found(Duration::from_secs(60)).await.len(), 1);
            let (began, pause) = lookup.last.unwrap();
            pauses.push(pause.as_millis());
            lookup.last = Some((Instant::now() + PAUSE_MAX, pause));
            lookup.start_if_due("127.0.0.1:1");
            assert!(lookup.running.is_none(), "the pause is not over");
            lookup.last = Some((began - pause, pause));
        }
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 4000, 4000]);
    }
}
