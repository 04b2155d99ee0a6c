//! Keeps a call that has crashed or hung one primary from the next (docs/decisions/0059-open-calls.md).
//!
//! The thread of such a call writes nothing more to its link, so its node names the session to the others on a separate connection.

use crate::ForwardingContext;
use crate::outage::max_wait;
use redoubt_locks::Mutex;
use redoubt_node::View;
use redoubt_replication::{ForwardedSessionId, NodeCommand};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A call hangs if it lasts through so many checks. One more fits into `ha-stall-timeout`, so it is named before its node is replaced.
const CHECKS: u32 = 3;

fn check_interval(view: &View) -> Duration {
    view.timing.stall_timeout.part(1, u64::from(CHECKS) + 1).max(view.timing.heartbeat).into()
}

/// The sessions that other nodes have named, each with the end of that notice. A call may end after all, and its session go on.
#[derive(Default)]
pub(crate) struct FatalSessions(Mutex<BTreeMap<ForwardedSessionId, Instant>>);

impl FatalSessions {
    pub(crate) fn has(&self, session: ForwardedSessionId) -> bool {
        self.0.lock().get(&session).is_some_and(|until| Instant::now() < *until)
    }
}

impl ForwardingContext {
    /// Takes another node's notice that a call of this session crashes or hangs it. `None` unless both words are numbers.
    #[doc(hidden)]
    pub fn note_fatal(&self, link: &[u8], number: &[u8]) -> Option<()> {
        let (link, number) =
            (str::from_utf8(link).ok()?.parse().ok()?, str::from_utf8(number).ok()?.parse().ok()?);
        let (view, now, mut all) = (self.ha.view(), Instant::now(), self.fatal.0.lock());
        all.retain(|_, until| now < *until);
        // A forwarder waits for the former primary, and then for the inquiry.
        all.insert(ForwardedSessionId { link, number }, now + check_interval(&view) + 2 * max_wait(&view));
        Some(())
    }
}

/// Names a client's session to the other nodes, if it is a forwarded one. Blocks until they have answered or count as silent.
fn report(context: &ForwardingContext, client: u64) {
    let Some(ForwardedSessionId { link, number }) = context.served.session_of(client) else { return };
    let (link, number) = (link.to_string(), number.to_string());
    context.ha.ask_others(NodeCommand::Client, &[b"FATAL", link.as_bytes(), number.as_bytes()]);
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
