//! Brings back a node that runs from an older copy of its file (`network::file_age`). Once a leader has committed a new entry
//! without this node, no vote that it has forgotten can elect anybody. Once it has that entry, it has all that it ever acknowledged.

use super::network::{FileState, RaftRequest, RaftResponse, RaftTransport};
use super::storage::{IdentityStore, OUTDATED, StateMachine};
use super::types::{Proposal, Types};
use openraft::Raft;
use openraft::type_config::async_runtime::WatchReceiver;
use std::io;
use std::sync::Arc;

/// Waits until the file turns out to be outdated, and then has the node catch up. `nothing` is an entry without effect.
pub(super) async fn run(
    raft: Raft<Types, StateMachine>,
    net: Arc<RaftTransport>,
    identities: Arc<IdentityStore>,
    nothing: Proposal,
) -> io::Result<()> {
    let age = &net.file_age;
    // The sender lives as long as the transport.
    let _ = age.state.subscribe().wait_for(|state| *state != FileState::Trusted).await;
    tracing::warn!(
        "This node runs from an older copy of its folder, and may have forgotten a vote. It has none until a majority of the \
         other nodes has brought it up to date"
    );
    identities.change(|identity| drop(identity.notes.insert(OUTDATED.into(), Vec::new()))).await?;
    let mut committed: Option<(u64, u64)> = None;
    let applied = || raft.metrics().borrow_watched().last_applied.map(|id| id.index);
    while committed.is_none_or(|(_, index)| applied() < Some(index)) {
        tokio::time::sleep(net.times.pause).await;
        let caller = *age.caller.lock();
        let Some(leader) = caller.filter(|caller| committed.is_none_or(|(leader, _)| leader != *caller))
        else {
            continue;
        };
        // A former leader's entries must not be acknowledged while this one commits.
        committed = None;
        age.state.send_replace(FileState::Outdated { leader: None });
        let answer = net.call(leader, RaftRequest::Propose(nothing.clone()), net.times.durable).await;
        if let Ok(RaftResponse::Proposed { index, .. }) = answer {
            committed = Some((leader, index));
            age.state.send_replace(FileState::Outdated { leader: Some(leader) });
        }
    }
    net.disk.count_from(*age.highest.lock());
    // This write comes after those of the entries.
    identities.change(|identity| drop(identity.notes.remove(OUTDATED))).await?;
    age.state.send_replace(FileState::Recovered);
    tracing::info!("This node is up to date, and votes again");
    // A node that connects later may remember a higher count.
    let mut told = age.state.subscribe();
    while told.changed().await.is_ok() {
        net.disk.count_from(*age.highest.lock());
    }
    Ok(())
}
