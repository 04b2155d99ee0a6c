//! The facts that decide whether requests are sent again after the loss of a session.

use super::requests::RequestTraits;

/// Most repeats of requests without any reply. A request that ends its connection would otherwise be repeated for ever.
pub(super) const REPEATS_MAX: u32 = 3;

/// The losses that the oldest request has been through, and the writes before it in its pipeline.
#[derive(Default)]
pub(super) struct LossHistory {
    /// The number of sessions that were lost with requests in flight since the last reply.
    losses: u32,
    /// Set if the primary has said that a request in flight would harm the next one too: the error that all get after a loss.
    fatal: Option<&'static str>,
    /// True if a write of the client's present pipeline may have run.
    has_written: bool,
}

impl LossHistory {
    /// True if the requests in flight may be sent again after one more loss.
    pub(super) fn allows_repeat(&self) -> bool {
        self.losses < REPEATS_MAX && self.fatal.is_none()
    }

    #[cfg(debug_assertions)]
    pub(super) fn has_losses(&self) -> bool {
        self.losses > 0
    }

    pub(super) fn fatal(&self) -> Option<&'static str> {
        self.fatal
    }

    pub(super) fn has_written(&self) -> bool {
        self.has_written
    }

    pub(super) fn note_loss(&mut self) {
        self.losses += 1;
    }

    /// Notes that a request would harm the next primary. The first cause stays.
    pub(super) fn note_fatal(&mut self, error: &'static str) {
        self.fatal.get_or_insert(error);
    }

    /// Notes that the oldest request has done its session no harm: it is answered, or blocked.
    #[inline]
    pub(super) fn forgive(&mut self) {
        self.losses = 0;
    }

    /// Notes that a request has left the queue, with its reply or with an error.
    #[inline]
    pub(super) fn note_end(&mut self, traits: RequestTraits) {
        self.has_written |= traits.is_plain_write();
        self.fatal = None;
    }

    #[inline]
    pub(super) fn begin_pipeline(&mut self) {
        self.has_written = false;
    }
}
