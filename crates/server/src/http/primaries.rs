//! Asks the other primaries for their INFO, because only they know whether they take writes.

use crate::state::Shared;
use redoubt_client::PeerError;
use redoubt_status::{MemberAnswer, NodeStatus, ServerInfo};
use std::time::Instant;

/// Another primary, and its reply to INFO or the reason why there is none.
pub(super) struct AskedPrimary {
    member: NodeStatus,
    info: ServerInfo,
    /// The error, and true if the primary has got the question.
    error: Option<(String, bool)>,
}

impl AskedPrimary {
    pub(super) fn answer(&self) -> (&NodeStatus, MemberAnswer<'_>) {
        let answer = match &self.error {
            None => MemberAnswer::Info(&self.info),
            Some((why, true)) => MemberAnswer::Failed(why),
            Some((why, false)) => MemberAnswer::NotAsked(why),
        };
        (&self.member, answer)
    }
}

/// Asks the other primaries among these members that are up. It blocks for at most `View::answer_time`.
pub(super) fn ask(shared: &Shared, members: &[NodeStatus]) -> Vec<AskedPrimary> {
    let Some(ha) = &shared.ha else { return Vec::new() };
    let (view, request) = (ha.view(), ha.peers.request(&[b"INFO", b"everything"]));
    let end = Instant::now() + view.answer_time();
    let (asked, requests): (Vec<_>, Vec<_>) = view
        .others()
        .filter_map(|to| {
            let id = format!("{:016x}", to.node.0);
            Some((
                members.iter().find(|node| node.id == id && node.leads && !node.down)?.clone(),
                (to, request.clone()),
            ))
        })
        .unzip();
    let answers = ha.ask_each(requests, |_| Instant::now() < end);
    let read = |(member, answer): (NodeStatus, Result<Vec<u8>, PeerError>)| {
        let info =
            answer.as_ref().map(|text| ServerInfo::parse(&String::from_utf8_lossy(text))).unwrap_or_default();
        let error = answer.err().map(|error| match error {
            PeerError::TimedOut | PeerError::Reply(_) => (error.to_string(), true),
            PeerError::Io(_) | PeerError::Login(_) => (format!("{}: {error}", member.address), false),
        });
        AskedPrimary { member, info, error }
    };
    asked.into_iter().zip(answers).map(read).collect()
}
