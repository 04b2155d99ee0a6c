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

impl PrimaryLink {
    /// Begins to follow.
    pub(crate) fn start(shared: &Arc<Replicated>, address: PrimaryAddress) -> std::io::Result<PrimaryLink> {
        let state = Arc::new(PrimaryLinkState::new(address, shared.log.end()));
        let vital = VitalThread::new(shared, "the thread that follows the primary");
        let (shared, own) = (Arc::downgrade(shared), Arc::clone(&state));
        redoubt_threads::spawn("replica-link", move || {
            let _vital = vital;
            let (mut retry, mut refused) = (RETRY_FIRST, REFUSED_FIRST);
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
                let outcome = session::run(&shared, &own);
                if own.phase() == PrimaryLinkPhase::Connected && begun.elapsed() >= retry {
                    retry = RETRY_FIRST;
                }
                own.set_phase(PrimaryLinkPhase::Connect);
                shared.replication.link_lost(&own);
                if let Err(error) = outcome
                    && !own.is_over()
                {
                    own.log_failure(&error);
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
