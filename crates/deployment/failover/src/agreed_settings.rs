//! Changes of the settings that all nodes of a deployment have in common. They block the thread of their caller.

use crate::FOLLOW;
use crate::FailoverContext;
use crate::settings::FOLLOWED_NODES;
use crate::standby::{COPIED_USERS, check_login};
use crate::users::agree_on_password;
use redoubt_ha::Fact;
use redoubt_ha::entry::TopologyEntry;
use redoubt_node::Request;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

/// Commits these settings through Raft. Returns when they hold on all nodes that answer.
///
/// # Errors
/// Returns why they do not.
pub fn agree(context: &Arc<FailoverContext>, mut settings: Vec<(String, String)>) -> Result<(), String> {
    let ha = &context.ha;
    let source = settings.iter().find(|(name, _)| name == FOLLOW).map(|(_, source)| source.clone());
    if source.as_ref().is_some_and(|source| !source.is_empty()) && context.server.slots.is_some() {
        return Err("a cluster follows no other server, because each of its shards has a part of the keys: \
                    'redoubt-server migrate --copy' writes those of another server into it"
            .into());
    }
    if let Some(source) = source.as_ref().and_then(|source| source.parse().ok()) {
        check_login(context, &source)?;
    }
    if source.as_ref().is_some_and(String::is_empty) {
        let recorded = [FOLLOWED_NODES, COPIED_USERS]
            .into_iter()
            .filter(|name| !context.server.config.read().holds(name, ""));
        settings.extend(recorded.map(|name| (name.to_owned(), String::new())));
        await_copies(context);
    } else if source.is_some() && source.as_ref() == ha.view().topology.settings.get(FOLLOW) {
        ha.decide(&TopologyEntry::Fact(Fact::FollowRepeated(redoubt_clock::unix_ms())))?;
    }
    if let Some((_, password)) = settings.iter().find(|(name, _)| name == "requirepass") {
        agree_on_password(&context.server, ha, password)?;
    }
    for (name, value) in &settings {
        let (name, value) = (name.clone(), Some(value.clone()));
        ha.request_blocking(|done| Request::Set { name, value, done })?;
    }
    let is_applied = || settings.iter().all(|(name, value)| context.server.config.read().holds(name, value));
    ha.await_applied(is_applied)?;
    let index = ha.received();
    ha.wait_for(ha.apply_timeout(), || ha.configured.load(Acquire) >= index);
    if let Some(source) = source {
        // Replication learns of the source after the setting has changed.
        ha.wait_for(ha.apply_timeout(), || ha.in_effect() >= index);
        await_primary(context, || context.server.follows() != source.is_empty());
        // The primary says so in the log once the other nodes have everything.
        let is_left = || context.server.replication.outside_stream().is_none();
        ha.wait_for(ha.apply_timeout(), || !source.is_empty() || is_left());
    }
    ha.await_decisions();
    Ok(())
}

/// On the primary, waits for a limited time until the other nodes have everything that an external primary has sent. It is
/// not fetched again once the deployment stops following.
fn await_copies(context: &FailoverContext) {
    let held = context.server.log.held(context.server.log.end());
    await_primary(context, || context.server.log.released().frees(held));
}

/// Blocks until `done` is true, for a limited time and only while this node is the serving primary.
fn await_primary(context: &FailoverContext, done: impl Fn() -> bool) {
    let ha = &context.ha;
    ha.wait_for(ha.apply_timeout(), || !ha.gate.is_serving() || done());
}
