//! Asks a primary of an earlier release for its memory limit, which its heartbeats do not tell. Only a replica whose own limit is lower
//! may exceed that when it takes over.

use crate::FailoverContext;
use redoubt_ha::Process;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time after which the question is repeated, while it has no answer or this replica is above its limit.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// The last question to a primary.
#[derive(Clone, Copy)]
pub(crate) struct LimitQuestion {
    /// The primary, its epoch, and this node's own limit. The answer holds for these.
    subject: (Process, u64, u64),
    at: Instant,
    is_answered: bool,
}

/// Asks the primary, if this node has a limit and lacks a present answer.
pub(crate) fn ask_if_due(context: &Arc<FailoverContext>) {
    let (server, view) = (&context.server, context.ha.view());
    let limit = server.values().maxmemory;
    let Some(shard) = view.shard().filter(|shard| limit != 0 && shard.primary.node != view.me.node) else {
        return;
    };
    let subject = (shard.primary, shard.epoch.0, limit);
    let is_fresh = |last: LimitQuestion| {
        last.subject == subject
            && (last.at.elapsed() < ASK_AGAIN || (last.is_answered && !server.memory.is_over()))
    };
    if view.is_witness()
        || context.ha.agreed().facts().is_typed()
        || server.background.is_busy("primary-limit")
    {
        return;
    }
    let last = *context.limit_question.lock();
    if last.is_some_and(is_fresh) {
        return;
    }
    let own = Arc::clone(context);
    server.in_background("primary-limit", move || {
        let (at, request) = (Instant::now(), own.ha.peers.request(&[b"INFO", b"memory", b"replication"]));
        let answers = own.ha.ask_some(|node| node == subject.0.node, &request);
        let limit = answers.first().and_then(|info| limit_in(str::from_utf8(info).ok()?));
        limit.into_iter().for_each(|limit| own.server.memory.note_primary_limit(limit));
        *own.limit_question.lock() = Some(LimitQuestion { subject, at, is_answered: limit.is_some() });
    });
}

/// Returns the limit that holds on a node, if it has taken over already.
fn limit_in(info: &str) -> Option<u64> {
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    field("role").filter(|role| *role == "master")?;
    field("redoubt_maxmemory_taken_over").or_else(|| field("maxmemory"))?.parse().ok()
}
