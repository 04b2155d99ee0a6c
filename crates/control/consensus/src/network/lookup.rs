//! Name lookups. They run in the background, so no timeout limits them, and less and less often while the answer stays the same.

use redoubt_locks::Mutex;
use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The first and the longest time between two lookups. One lookup is up to eight queries in a pod of Kubernetes.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Number of names from which on those that were not looked up lately are dropped.
const NAMES_MAX: usize = 4096;

/// The outcome of the lookups of one name.
#[derive(Debug, Clone, Default)]
pub struct NameAnswer {
    /// The addresses of the last lookup that succeeded.
    pub ips: Vec<IpAddr>,
    /// The error of the last lookup.
    pub error: Option<String>,
    /// The duration of the last lookup; `None` until the first has ended.
    took: Option<Duration>,
    began: Option<Instant>,
    is_running: bool,
    /// The time from the start of the last lookup until the next may start.
    pause: Duration,
}

impl NameAnswer {
    /// True once a lookup has ended.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.took.is_some()
    }

    /// Returns the duration of the last lookup, or of the running one if that is longer.
    #[must_use]
    pub fn duration(&self) -> Duration {
        let running = self.began.filter(|_| self.is_running).map(|began| began.elapsed());
        running.max(self.took).unwrap_or_default()
    }

    /// Returns true, and notes the start, if a lookup is due, or the last is older than `age_max`.
    fn start(&mut self, now: Instant, age_max: Duration) -> bool {
        if self.is_running || self.began.is_some_and(|began| now < began + self.pause.min(age_max)) {
            return false;
        }
        (self.began, self.is_running) = (Some(now), true);
        self.pause = (self.pause * 2).clamp(PAUSE_FIRST, PAUSE_MAX);
        true
    }

    fn end(&mut self, outcome: Result<Vec<IpAddr>, String>) {
        (self.took, self.is_running) = (self.began.map(|began| began.elapsed()), false);
        self.error = outcome.as_ref().err().cloned();
        if let Ok(ips) = outcome
            && (ips.len() != self.ips.len() || ips.iter().any(|ip| !self.ips.contains(ip)))
        {
            (self.ips, self.pause) = (ips, PAUSE_FIRST);
        }
    }
}

/// The answers for the host names of other nodes.
#[derive(Debug, Default)]
pub struct NameCache {
    names: Mutex<HashMap<String, NameAnswer>>,
    /// Notified at the end of each lookup.
    pub(super) answered: Notify,
    threads: redoubt_threads::JobPool<16>,
}

impl NameCache {
    /// Returns what is known of a host. An IP address is its own answer.
    #[must_use]
    pub fn answer(&self, host: &str) -> NameAnswer {
        match host.parse() {
            Ok(ip) => NameAnswer { ips: vec![ip], took: Some(Duration::ZERO), ..NameAnswer::default() },
            Err(_) => self.names.lock().get(host).cloned().unwrap_or_default(),
        }
    }

    /// Starts a lookup, unless one runs or the last was too recent.
    pub fn refresh(self: &Arc<NameCache>, host: &str) {
        self.refresh_within(host, PAUSE_MAX);
    }

    /// As `refresh`, for a caller that cannot wait for longer than `age_max` between two lookups.
    pub fn refresh_within(self: &Arc<NameCache>, host: &str, age_max: Duration) {
        let (mut names, now) = (self.names.lock(), Instant::now());
        if names.len() >= NAMES_MAX {
            names.retain(|_, name| name.began.is_some_and(|began| now < began + PAUSE_MAX));
        }
        if host.parse::<IpAddr>().is_ok() || !names.entry(host.to_owned()).or_default().start(now, age_max) {
            return;
        }
        drop(names);
        let (cache, name) = (Arc::clone(self), host.to_owned());
        // Not in the runtime's pool, whose end would wait for the lookup.
        let started = self.threads.run("lookup", move || {
            let found = (name.as_str(), 0).to_socket_addrs();
            cache.end(&name, found.map(|all| all.map(|address| address.ip()).collect()));
        });
        if let Err(error) = started {
            self.end(host, Err(error));
        }
    }

    fn end(&self, host: &str, outcome: std::io::Result<Vec<IpAddr>>) {
        if let Some(name) = self.names.lock().get_mut(host) {
            name.end(outcome.map_err(|error| error.to_string()));
        }
        self.answered.notify_waiters();
    }

    /// Lets the next `refresh` of this host start a lookup at once.
    pub(super) fn reset(&self, host: &str) {
        if let Some(name) = self.names.lock().get_mut(host) {
            name.pause = Duration::ZERO;
        }
    }

    /// Returns the name whose lookup took longest, among those of the last minute.
    #[must_use]
    pub fn slowest(&self) -> Option<(String, Duration)> {
        let is_recent =
            |name: &NameAnswer| name.is_running || name.began.is_some_and(|at| at.elapsed().as_secs() < 60);
        let names = self.names.lock();
        let slowest =
            names.iter().filter(|(_, name)| is_recent(name)).max_by_key(|(_, name)| name.duration());
        slowest.map(|(host, name)| (host.clone(), name.duration()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_get_rare_until_the_answer_changes() {
        let (mut name, mut now, mut pauses) = (NameAnswer::default(), Instant::now(), Vec::new());
        for round in 0..10 {
            assert!(
                name.start(now, PAUSE_MAX) && !name.start(now + PAUSE_MAX, PAUSE_MAX),
                "one runs at a time"
            );
            name.end(if round == 8 { Ok(vec![[10, 0, 0, 1].into()]) } else { Err("no such name".into()) });
            assert!(!name.start(now + name.pause / 2, PAUSE_MAX), "the pause is not over");
            pauses.push(name.pause.as_millis());
            now += name.pause;
        }
        assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 4000, 4000, 100, 200]);
        assert_eq!(name.ips.len(), 1, "a lookup that fails leaves the answer before");
    }
}
