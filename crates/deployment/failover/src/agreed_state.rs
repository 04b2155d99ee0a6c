//! Puts the agreed users and settings into effect. The driver offers only states that are not known to be outdated, so a node that
//! starts, joins or catches up never passes through a password that was withdrawn.

use crate::FailoverContext;
use crate::files::{self, DURABILITY};
use crate::peers::HaRaftGroup;
use crate::users::read;
use redoubt_acl::{User, Users};
use redoubt_config::Values;
use redoubt_engine::client::flag;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::{SHARDS, Topology};
use redoubt_locks::Mutex;
use redoubt_node::settings::change;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The kind of the background job that proposes the edits of files.
const PROPOSER: &str = "file-edits";

/// A state of the deployment that this node is to act on.
#[derive(Clone, Default)]
struct OfferedState {
    /// The index of its last Raft entry.
    index: u64,
    topology: Arc<Topology>,
    /// True if it lists this process, and so has all that was committed before the start.
    is_current: bool,
}

/// The agreed users and settings that this node has applied.
#[derive(Default)]
struct AppliedValues {
    users: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    /// True once the data are loaded, so that the settings of `DURABILITY` may change.
    has_data: bool,
}

/// The last offered state, and how far this node has followed it.
#[derive(Default)]
pub(crate) struct AgreedState {
    offered: watch::Sender<OfferedState>,
    /// Locked while a state is applied.
    applied: Mutex<AppliedValues>,
    /// True once a current state has been in effect.
    has_caught_up: watch::Sender<bool>,
    admits_logins: watch::Sender<bool>,
    /// The last index that was offered after a loss of contact with the leader. The changes up to there may not have waited for this node.
    late_index: AtomicU64,
}

impl AgreedState {
    /// Sets the state to act on.
    pub(crate) fn offer(&self, index: u64, topology: &Arc<Topology>, is_current: bool) {
        self.offered.send_if_modified(|offered| {
            let is_new = (offered.index, offered.is_current) != (index, is_current)
                || !Arc::ptr_eq(&offered.topology, topology);
            if is_new {
                *offered = OfferedState { index, topology: Arc::clone(topology), is_current };
            }
            is_new
        });
    }

    /// Notes that the state with this index, which is offered next, may be late.
    pub(crate) fn note_late(&self, index: u64) {
        self.late_index.store(index, Release);
    }

    /// Waits until all users and settings hold that were committed before this process started.
    pub(crate) async fn caught_up(&self) {
        drop(self.has_caught_up.subscribe().wait_for(|has| *has).await);
    }

    /// Ends the wait of `logins_admitted`.
    pub(crate) fn admit_logins(&self) {
        self.admits_logins.send_replace(true);
    }
}

/// Waits until the client ports are served. For other ways to log in.
pub async fn logins_admitted(context: &FailoverContext) {
    drop(context.agreed.admits_logins.subscribe().wait_for(|admits| *admits).await);
}

/// Starts the task that follows the states that are offered from now on.
pub(crate) fn start_following(context: &Arc<FailoverContext>, group: &HaRaftGroup) -> JoinHandle<()> {
    context.files.unsettle();
    // Resets the Raft index of late entries: the node may have joined another deployment, with another Raft log.
    context.agreed.note_late(0);
    let offers = context.agreed.offered.subscribe();
    let last = OfferedState { is_current: false, ..offers.borrow().clone() };
    tokio::spawn(follow(Arc::clone(context), group.clone(), offers, last))
}

async fn follow(
    context: Arc<FailoverContext>,
    group: HaRaftGroup,
    mut offers: watch::Receiver<OfferedState>,
    mut last: OfferedState,
) {
    while offers.changed().await.is_ok() {
        let next = offers.borrow_and_update().clone();
        let differs =
            next.topology.users != last.topology.users || next.topology.settings != last.topology.settings;
        if differs || (next.is_current && !last.is_current) {
            let own = Arc::clone(&context);
            if context.server.in_background("settings", move || apply(&own)).await.is_err() {
                apply(&context);
            }
            propose_edits_if_due(&context);
        }
        if differs {
            // A disk that hangs must not hold up the next change.
            drop(tokio::time::timeout(context.ha.view().timing.lease.into(), group.flush()).await);
        }
        context.ha.configured.store(next.index, Release);
        context.ha.changed.notify();
        last = next;
    }
}

/// Returns the users and the settings of a state, with the edits of this node's files.
fn with_edits(context: &FailoverContext, topology: &Topology) -> [BTreeMap<String, String>; 2] {
    let (mut users, mut settings) = (topology.users.clone(), topology.settings.clone());
    for edit in context.files.edits(topology) {
        match edit {
            TopologyEntry::User { name, rules: Some(rules) } => drop(users.insert(name, rules)),
            TopologyEntry::Set { name, value: Some(value) } => drop(settings.insert(name, value)),
            _ => {}
        }
    }
    [users, settings]
}

/// Like `apply`, for the stored state before the load. The load then continues an append-only file that the nodes have agreed on.
/// Switched on afterwards, that file would keep no write until the end of a rewrite.
pub(crate) fn apply_before_load(context: &FailoverContext, stored: &Topology) {
    apply(context);
    let [_, settings] = with_edits(context, stored);
    if settings.get("appendonly").is_some_and(|value| value == "yes")
        && !context.server.values().ha.is_witness
    {
        context.server.note("appendonly", "yes");
    }
}

/// Like `apply`, for the thread that leads and follows, which starts once the data are loaded.
pub(crate) fn apply_with_data(context: &FailoverContext) {
    context.agreed.applied.lock().has_data = true;
    apply(context);
}

/// Applies the last offered state, with the edits of this node's files that it does not have yet. It may block.
pub(crate) fn apply(context: &FailoverContext) {
    let (server, mut applied) = (&context.server, context.agreed.applied.lock());
    let OfferedState { topology, is_current, .. } = context.agreed.offered.borrow().clone();
    let [users, mut settings] = with_edits(context, &topology);
    settings.retain(|name, _| applied.has_data || !DURABILITY.contains(&name.as_str()));
    let is_late = !*context.agreed.has_caught_up.borrow()
        || context.ha.configured.load(Acquire) < context.agreed.late_index.load(Acquire);
    let unverified = is_late.then(|| (server.acl.users(), server.values()));
    server.acl.set_default_agreed(users.get("default").is_some_and(|rules| !rules.is_empty()));
    if users != applied.users {
        let changed = users.iter().filter(|(name, rules)| applied.users.get(*name) != Some(rules));
        let changes = Vec::from_iter(changed.map(|(name, rules)| read(name, rules)));
        server.change_users(None, |users| changes.into_iter().for_each(|change| change.apply(users)));
    }
    if settings != applied.settings {
        settings.iter().for_each(|(name, value)| apply_setting(context, name, value));
    }
    (applied.users, applied.settings) = (users, settings);
    if let Some((users, values)) = unverified {
        close_clients(context, &withdrawn((&users, &values), (&server.acl.users(), &server.values())));
    }
    context.agreed.has_caught_up.send_if_modified(|has| is_current && !std::mem::replace(has, true));
    files::compare(context);
}

fn apply_setting(context: &FailoverContext, name: &str, value: &str) {
    if context.server.config.read().holds(name, value) {
        return;
    }
    if name == SHARDS {
        // The agreed number of shards is only recorded, so that CONFIG GET shows it instead of the value in this node's file.
        return context.server.note(name, value);
    }
    match change(&context.server, &context.server.control, &[(name, value)], true) {
        Ok(()) => tracing::info!("Applied the deployment's value of {name}"),
        Err(error) => tracing::warn!("A setting of the deployment could not be applied: {error}"),
    }
}

/// Returns the users for whom a way to log in that worked `before` may not work `now`.
fn withdrawn(before: (&Users, &Values), now: (&Users, &Values)) -> BTreeSet<Vec<u8>> {
    let has_same_logins = |old: &User, new: &User| {
        let has_passwords =
            !old.needs_no_password() && old.passwords().iter().all(|one| new.passwords().contains(one));
        new.is_on() && (new.needs_no_password() || has_passwords)
    };
    let ways =
        |values: &Values| (values.ha.sentinel_auth, values.tls.auth_clients, values.tls.auth_clients_user);
    let is_withdrawn =
        |old: &Arc<User>| old.is_on() && !now.0.get(old.name()).is_some_and(|new| has_same_logins(old, new));
    let users = before.0.iter().filter(|user| ways(before.1) != ways(now.1) || is_withdrawn(user));
    users.map(|user| user.name().to_vec()).collect()
}

/// Closes the clients of these users. They may have logged in with a password that was withdrawn, or as a user who was deleted, before
/// this node heard of it.
fn close_clients(context: &FailoverContext, users: &BTreeSet<Vec<u8>>) {
    let exempt = flag::NODE | flag::EMBEDDING | flag::PRIMARY | flag::INTERNAL;
    let clients = context.server.clients.iter().filter(|client| !client.has(exempt));
    let mut clients = Vec::from_iter(clients.map(|client| Arc::clone(client.value())));
    clients.retain(|client| users.contains(&client.user.lock()[..]));
    if clients.is_empty() {
        return;
    }
    tracing::warn!("Logins have changed while this node was away: closing its {} clients", clients.len());
    // Calls that have begun get their replies: one of them may have made the change.
    let ids = BTreeSet::from_iter(clients.iter().map(|client| client.id));
    context.server.send_away(|client| ids.contains(&client.id));
    clients
        .iter()
        .filter(|client| !client.has(flag::DRAINING))
        .for_each(|client| context.server.kill(client));
}

/// Commits what this node's files have to tell the deployment. A job that fails is started again by the next call.
pub(crate) fn propose_edits_if_due(context: &Arc<FailoverContext>) {
    let OfferedState { topology, is_current, .. } = context.agreed.offered.borrow().clone();
    let is_ready = is_current && *context.agreed.has_caught_up.borrow() && !context.ha.view().is_cut_off;
    if !is_ready || !context.files.has_news(&topology) || context.server.background.is_busy(PROPOSER) {
        return;
    }
    let own = Arc::clone(context);
    context.server.in_background(PROPOSER, move || {
        if let Err(why) = files::propose(&own, &topology) {
            return tracing::debug!("The edits of this node's files are not committed yet: {why}");
        }
        apply(&own);
        let names = files::differences(&own);
        if !names.is_empty() {
            tracing::warn!("The deployment differs from this node's files in: {names}");
        }
    });
}
