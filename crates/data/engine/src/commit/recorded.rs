//! The state of a forwarded session whose outcomes go into the log (docs/decisions/0053-exactly-once.md).

use crate::core::Core;
use redoubt_locks::Mutex;
use redoubt_replication::{CallRecorder, ForwardedSessionId};
use std::sync::Arc;

/// A session's recorder, and the epoch in which alone its calls may run. A parked call shares it, because another thread commits that.
pub(crate) struct RecordedSession {
    pub(crate) recorder: Mutex<CallRecorder>,
    epoch: u64,
    /// The run of the log. Another may belong to another shard, with the same number of its epoch.
    run: u64,
}

/// A request of a recorded session.
#[derive(Clone)]
pub(crate) struct RecordedCall {
    pub(crate) session: Arc<RecordedSession>,
    pub(crate) number: u64,
}

impl RecordedCall {
    /// Returns the first request of a new session.
    pub(crate) fn first(id: ForwardedSessionId, epoch: u64, core: &Core) -> RecordedCall {
        let recorder = Mutex::new(CallRecorder::new(id));
        RecordedCall {
            session: Arc::new(RecordedSession { recorder, epoch, run: core.log.run() }),
            number: 0,
        }
    }

    /// Notes the reply, unless there is none yet.
    #[inline]
    pub(crate) fn note(&self, reply: &[u8]) {
        if !reply.is_empty() {
            self.session.recorder.lock().note(self.number, reply);
        }
    }

    /// True if the call must not run, because the primary of another epoch may have said that it has not.
    #[inline]
    pub(crate) fn is_outdated(&self, core: &Core) -> bool {
        let (epoch, own) = (core.log.position().0, &self.session);
        let leads = || core.gate.as_ref().is_some_and(|gate| gate.leads());
        // A node that is about to lead lets the call wait.
        epoch > own.epoch || (epoch < own.epoch && leads()) || core.log.run() != own.run
    }
}
