//! A client's question for the outcomes of its lost session, from the loss until the forwarder has taken the answer.

use redoubt_replication::ForwardedSessionId;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The recorded replies, or `None` if no primary could tell.
pub(crate) type InquiryAnswer = Option<Vec<u8>>;

/// The stage of an inquiry.
#[derive(Default)]
enum InquiryStage {
    #[default]
    Idle,
    /// The requests of the lost session count as in flight meanwhile.
    Asking(Pin<Box<dyn Future<Output = InquiryAnswer>>>),
    Answered(InquiryAnswer),
}

/// A client's inquiry, and the facts for matching a notice of a fatal call to its lost requests.
#[derive(Default)]
pub(super) struct PendingInquiry {
    stage: InquiryStage,
    /// The session of the last inquiry.
    session: Option<ForwardedSessionId>,
    /// The number of notices that had come before the requests in flight were sent.
    earlier_notices: u64,
}

impl PendingInquiry {
    #[inline]
    pub(super) fn is_asking(&self) -> bool {
        matches!(self.stage, InquiryStage::Asking(_))
    }

    pub(super) fn session(&self) -> Option<ForwardedSessionId> {
        self.session
    }

    pub(super) fn earlier_notices(&self) -> u64 {
        self.earlier_notices
    }

    #[inline]
    pub(super) fn note_notices(&mut self, count: u64) {
        self.earlier_notices = count;
    }

    pub(super) fn begin(
        &mut self,
        session: ForwardedSessionId,
        ask: impl Future<Output = InquiryAnswer> + 'static,
    ) {
        assert!(matches!(self.stage, InquiryStage::Idle), "a client has one session to lose");
        (self.stage, self.session) = (InquiryStage::Asking(Box::pin(ask)), Some(session));
    }

    /// Waits for the answer, and keeps it for `take_answer`.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let InquiryStage::Asking(ask) = &mut self.stage else { unreachable!("only a question is awaited") };
        self.stage = InquiryStage::Answered(ready!(ask.as_mut().poll(cx)));
        Poll::Ready(())
    }

    #[inline]
    pub(super) fn take_answer(&mut self) -> Option<InquiryAnswer> {
        let InquiryStage::Answered(answer) = &mut self.stage else { return None };
        let answer = answer.take();
        self.stage = InquiryStage::Idle;
        Some(answer)
    }

    pub(super) fn give_up(&mut self) {
        self.stage = InquiryStage::Idle;
    }
}
