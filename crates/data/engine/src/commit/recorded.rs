//! The state of a forwarded session whose outcomes go into the log (docs/decisions/0053-exactly-once.md).

use crate::core::Core;
use redoubt_locks::{Mutex, MutexGuard};
use redoubt_replication::{CallRecorder, ForwardedSessionId};
use std::sync::Arc;

/// A session's recorder, and the epoch in which alone its calls may run. A parked call shares it, because another thread commits that.
struct RecordedSession {
    recorder: Mutex<CallRecorder>,
    epoch: u64,
    /// The restarts of the log so far. After another it may belong to another shard, with the same number of its epoch.
    restarts: u64,
}

/// A request of a recorded session.
#[derive(Clone)]
pub(crate) struct RecordedCall {
    session: Arc<RecordedSession>,
    number: u64,
}

impl RecordedCall {
    /// Returns the first request of a new session.
    pub(crate) fn first(id: ForwardedSessionId, epoch: u64, core: &Core) -> RecordedCall {
        let recorder = Mutex::new(CallRecorder::new(id));
        RecordedCall {
            session: Arc::new(RecordedSession { recorder, epoch, restarts: core.log.restarts() }),
            number: 0,
        }
    }

    /// Goes on to the session's next request.
    #[inline]
    pub(crate) fn advance(&mut self) {
        self.number += 1;
    }

    #[inline]
    pub(crate) fn recorder(&self) -> MutexGuard<'_, CallRecorder> {
        self.session.recorder.lock()
    }

    /// Notes the reply, unless there is none yet, and returns the recorder.
    #[inline]
    pub(crate) fn note(&self, reply: &[u8]) -> MutexGuard<'_, CallRecorder> {
        let mut recorder = self.recorder();
        if !reply.is_empty() {
            recorder.note(self.number, reply);
        }
        recorder
    }

    /// Like `note`, for a reply in parts.
    pub(crate) fn note_parts(&self, parts: Vec<bytes::Bytes>) {
        self.recorder().note_parts(self.number, parts);
    }

    /// True if the call must not run, because the primary of another epoch may have said that it has not.
    #[inline]
    pub(crate) fn is_outdated(&self, core: &Core) -> bool {
        let (epoch, own) = (core.log.position().0, &self.session);
        let leads = || core.gate.as_ref().is_some_and(|gate| gate.leads());
        // A node that is about to lead lets the call wait.
        epoch > own.epoch || (epoch < own.epoch && leads()) || core.log.restarts() != own.restarts
    }
}
