//! The question with which a forwarder asks a primary about the requests of a lost session.

use super::record::ForwardedSessionId;

/// The facts about a session that its forwarder keeps current, and sends to the shard's primary when the session is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct OutcomeInquiry {
    /// The session.
    pub session: ForwardedSessionId,
    /// The shard that its requests were sent to.
    pub shard: u64,
    /// The epoch of that shard in which alone they may run.
    pub epoch: u64,
    /// The number of the shard's recoveries until then.
    pub recoveries: u64,
    /// The number of the first request without a reply.
    pub first: u64,
    /// An offset of the epoch before which no record has a reply that the forwarder lacks.
    pub since: u64,
}

impl OutcomeInquiry {
    /// Returns the argument of `NodeCommand::Outcomes`.
    pub fn encode(&self) -> String {
        let OutcomeInquiry { session, shard, epoch, recoveries, first, since } = self;
        format!("{}:{}:{shard}:{epoch}:{recoveries}:{first}:{since}", session.link, session.number)
    }

    /// Parses the text that `encode` writes.
    pub fn parse(text: &[u8]) -> Option<OutcomeInquiry> {
        let numbers: Option<Vec<u64>> =
            str::from_utf8(text).ok()?.split(':').map(|it| it.parse().ok()).collect();
        let [link, number, shard, epoch, recoveries, first, since] = numbers?[..] else { return None };
        let session = ForwardedSessionId { link, number: number.try_into().ok()? };
        Some(OutcomeInquiry { session, shard, epoch, recoveries, first, since })
    }
}
