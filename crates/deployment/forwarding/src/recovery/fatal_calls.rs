//! Keeps a call that has crashed or hung one primary from the next (docs/decisions/0059-open-calls.md).
//!
//! The thread of such a call writes nothing more to its link, so its node names the session to the others on a separate connection.

use crate::ForwardingContext;
use crate::routing::outage::max_wait;
use redoubt_locks::Mutex;
use redoubt_node::View;
use redoubt_replication::{ForwardedSessionId, NodeCommand};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A call hangs if it lasts through so many checks. One more fits into `ha-stall-timeout`, so it is named before its node is replaced.
const CHECKS: u32 = 3;

fn check_interval(view: &View) -> Duration {
    view.timing.stall_timeout.part(1, u64::from(CHECKS) + 1).max(view.timing.heartbeat).into()
}

/// The sessions that primaries have named. A call may end after all, so a notice is only about the calls that were sent before it.
#[derive(Default)]
pub(crate) struct FatalSessions {
    count: AtomicU64,
    /// The number of each session's last notice, and the time until which it is kept.
    notices: Mutex<BTreeMap<ForwardedSessionId, (u64, Instant)>>,
}

impl FatalSessions {
    /// Returns the number of notices so far.
    #[inline]
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// True if the session has been named since there were `count` notices.
    pub(crate) fn has_since(&self, session: ForwardedSessionId, count: u64) -> bool {
        let notices = self.notices.lock();
        notices.get(&session).is_some_and(|(number, until)| *number >= count && Instant::now() < *until)
    }

    fn add(&self, session: ForwardedSessionId, view: &View) {
        let (now, mut notices) = (Instant::now(), self.notices.lock());
        notices.retain(|_, (_, until)| now < *until);
        // A forwarder waits for the former primary, and then for the inquiry.
        let until = now + check_interval(view) + 2 * max_wait(view);
        notices.insert(session, (self.count.fetch_add(1, Relaxed), until));
    }
}

impl ForwardingContext {
    /// Takes another node's notice that a call of this session crashes or hangs it. `None` unless both words are numbers.
    pub fn note_fatal(&self, link: &[u8], number: &[u8]) -> Option<()> {
        let (link, number) =
            (str::from_utf8(link).ok()?.parse().ok()?, str::from_utf8(number).ok()?.parse().ok()?);
        self.fatal.add(ForwardedSessionId { link, number }, &self.ha.view());
        Some(())
    }
}

/// Names a client's session to all nodes, if it is a forwarded one. Blocks until the others have answered or count as silent.
fn report(context: &ForwardingContext, client: u64) {
    let Some(session) = context.served.session_of(client) else { return };
    // A lane of this node's own client is a session too.
    context.fatal.add(session, &context.ha.view());
    let (link, number) = (session.link.to_string(), session.number.to_string());
    context.ha.ask_others(NodeCommand::Client, &[b"FATAL", link.as_bytes(), number.as_bytes()]);
    tracing::warn!("A forwarded call crashes or hangs this node, and will not be sent to the next primary");
}

/// Reports the calls that crash or hang this node. Never returns.
pub(crate) async fn watch(context: &Arc<ForwardingContext>) {
    let weak = Arc::downgrade(context);
    context.core.on_crash(move |client| weak.upgrade().iter().for_each(|context| report(context, client)));
    loop {
        tokio::time::sleep(check_interval(&context.ha.view())).await;
        for client in context.core.hung_clients(CHECKS) {
            let own = Arc::clone(context);
            context.core.in_background("fatal-calls", move || report(&own, client));
        }
    }
}
