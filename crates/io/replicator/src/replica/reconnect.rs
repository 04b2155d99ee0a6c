//! The thread that follows a primary, in one session after another.

use super::session;
use crate::Replicated;
use crate::link::{PrimaryAddress, PrimaryLink, PrimaryLinkPhase, PrimaryLinkState};
use crate::outside::import;
use redoubt_engine::core::vital::VitalThread;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Times between two attempts to reach the primary: the first, and the longest. Each failure doubles it, and a stream that
/// was followed for as long as the last pause sets it back.
const RETRY_FIRST: Duration = Duration::from_millis(20);
const RETRY_MOST: Duration = Duration::from_secs(1);
/// The same after the primary did what cannot be done here: only a full sync brings its data then, and the next such
/// command may be near. A stream that was followed for longer than the longest sets it back.
const REFUSED_FIRST: Duration = Duration::from_secs(1);
const REFUSED_MOST: Duration = Duration::from_secs(60);

/// The subjects of the lines that attempts have logged lately. Quick attempts that go alike are logged once in `RETRY_MOST`.
#[derive(Default)]
pub(super) struct RecentLines(Vec<(String, Instant)>);

impl RecentLines {
    /// True if a line about this subject is due, which then counts as logged.
    pub(super) fn is_new(&mut self, subject: String, now: Instant) -> bool {
        self.0.retain(|(_, logged)| now - *logged < RETRY_MOST);
        let is_new = self.0.iter().all(|(known, _)| *known != subject);
        self.0.extend(is_new.then_some((subject, now)));
        is_new
    }
}

impl PrimaryLink {
    /// Begins to follow.
    pub(crate) fn start(shared: &Arc<Replicated>, address: PrimaryAddress) -> std::io::Result<PrimaryLink> {
        let state = Arc::new(PrimaryLinkState::new(address, shared.log.end()));
        let vital = VitalThread::new(shared, "the thread that follows the primary");
        let (shared, own) = (Arc::downgrade(shared), Arc::clone(&state));
        redoubt_threads::spawn("replica-link", move || {
            let _vital = vital;
            let (mut retry, mut refused, mut lines) = (RETRY_FIRST, REFUSED_FIRST, RecentLines::default());
            if let Some(shared) = shared.upgrade() {
                shared.replication.take_foreign(&shared, &own);
                if own.outside().is_some() {
                    import::repeat_interrupted(&shared, &own);
                }
            }
            while !own.is_stopped() {
                let Some(shared) = shared.upgrade() else { return };
                if *shared.stop.borrow() {
                    return;
                }
                if shared.replication.refusal().is_some() || shared.replication.follow_stopped().is_some() {
                    drop(shared);
                    own.pause(RETRY_MOST);
                    continue;
                }
                let begun = Instant::now();
                let outcome = session::run(&shared, &own, &mut lines);
                if own.phase() == PrimaryLinkPhase::Connected && begun.elapsed() >= retry {
                    retry = RETRY_FIRST;
                }
                own.set_phase(PrimaryLinkPhase::Connect);
                shared.replication.link_lost(&shared, &own);
                if let Err(error) = outcome
                    && !own.is_over()
                {
                    let (host, port) = own.address();
                    if lines.is_new(format!("{host}:{port} {error}"), Instant::now()) {
                        tracing::warn!("The link to the primary {host}:{port} is down: {error}");
                    }
                    *own.down_reason.lock() = error.to_string().replace(['\r', '\n'], " ");
                    if error.is_lasting() {
                        if begun.elapsed() > REFUSED_MOST {
                            refused = REFUSED_FIRST;
                        }
                        retry = refused;
                        refused = (refused * 2).min(REFUSED_MOST);
                    }
                }
                drop(shared);
                own.pause(retry);
                retry = (retry * 2).min(RETRY_MOST);
            }
        })?;
        Ok(PrimaryLink { state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_that_go_alike_are_logged_once_a_second() {
        let (mut lines, start) = (RecentLines::default(), Instant::now());
        let attempts = [(0, "a"), (20, "a"), (60, "b"), (999, "a"), (1000, "a"), (1020, "b")];
        let logged =
            attempts.map(|(ms, subject)| lines.is_new(subject.into(), start + Duration::from_millis(ms)));
        assert_eq!(logged, [true, false, true, false, true, false]);
    }
}
