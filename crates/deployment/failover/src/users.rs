//! Changes of users. In a deployment all nodes agree on them; what it has agreed on of a user counts more than the files of its nodes.

use redoubt_acl::{DEFAULT, User, Users};
use redoubt_commands::CommandError;
use redoubt_engine::core::Core;
use redoubt_ha::entry::TopologyEntry;
use redoubt_locks::Mutex;
use redoubt_node::Ha;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Between two times that the others are told of a user.
const TELL_AGAIN: Duration = Duration::from_secs(1);

/// A change of one ACL user: set or remove.
pub enum UserChange {
    /// Creates or replaces the user.
    Set(User),
    /// Removes the user of this name.
    Remove(Vec<u8>),
}

impl UserChange {
    /// Applies the change to `users`.
    pub fn apply(self, users: &mut Users) {
        match self {
            UserChange::Set(user) => users.set(user),
            UserChange::Remove(name) => drop(users.remove(&name)),
        }
    }

    /// Returns the Raft entry for the change. A removed user leaves a tombstone, since the files of nodes may still
    /// define it.
    pub fn entry(&self) -> Result<TopologyEntry, CommandError> {
        const NOT_TEXT: CommandError =
            CommandError::text("ERR in a deployment, names and rules of users have to be UTF-8 text");
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| NOT_TEXT);
        Ok(match self {
            UserChange::Set(user) => {
                TopologyEntry::User { name: text(user.name())?, rules: Some(text(&user.describe())?) }
            }
            UserChange::Remove(name) => TopologyEntry::User { name: text(name)?, rules: Some(String::new()) },
        })
    }
}

/// Commits changes of users through Raft. Returns when they hold on all nodes that answer.
///
/// # Errors
/// Returns why they do not hold here.
pub fn agree(ha: &Ha, entries: Vec<TopologyEntry>) -> Result<(), String> {
    commit(ha, entries).map(|()| ha.await_decisions())
}

/// Commits changes of users through Raft. Returns when they hold here.
pub fn commit(ha: &Ha, entries: Vec<TopologyEntry>) -> Result<(), String> {
    let mut last = 0;
    for entry in entries {
        last = ha.agreed_blocking(entry)?;
    }
    // Whoever asks this node next is to find it done.
    ha.await_applied(|| ha.applied() >= last)
}

/// Commits this default user, if the deployment has agreed on one before. Those rules count more than `requirepass`, so a
/// restart would bring the former password back otherwise.
pub fn renew_default(ha: &Ha, user: &User) -> Result<(), String> {
    if !ha.view().topology.users.contains_key(&*String::from_utf8_lossy(DEFAULT)) {
        return Ok(());
    }
    commit(ha, vec![UserChange::Set(user.clone()).entry().map_err(|error| error.to_string())?])
}

/// Makes this the only password in the agreed rules of the default user, if there are any.
///
/// # Errors
/// As `agree`.
pub fn agree_on_password(core: &Core, ha: &Ha, password: &str) -> Result<(), String> {
    let mut users = Users::clone(&core.acl.users());
    users.set_password(password);
    renew_default(ha, users.default_user())
}

/// The ACL users replicated through Raft, as this node knows them.
#[derive(Default)]
pub(crate) struct AgreedUsers(Mutex<AgreedUsersState>);

/// The locked contents of `AgreedUsers`: the rules of the agreed ACL users, and the users from this node's files that
/// it may still have to propose.
#[derive(Default)]
struct AgreedUsersState {
    /// By name, with their rules; without rules: removed.
    facts: BTreeMap<String, String>,
    /// Users of this node's files that the others may not know yet; nothing before that was looked at.
    own: Option<Vec<User>>,
    /// Time at which this node last proposed its own users.
    told: Option<Instant>,
}

impl AgreedUsers {
    /// Takes over what the deployment has agreed on.
    pub(crate) fn take_over(&self, core: &Core, facts: &BTreeMap<String, String>) {
        let mut known = self.0.lock();
        if known.facts == *facts {
            return;
        }
        let changed = facts.iter().filter(|(name, rules)| known.facts.get(*name) != Some(rules));
        let changes: Vec<UserChange> = changed.filter_map(|(name, rules)| read(name, rules)).collect();
        core.change_users(None, |users| changes.into_iter().for_each(|change| change.apply(users)));
        known.facts.clone_from(facts);
    }

    /// Returns Raft entries that add the users of this node's files that the deployment does not know yet. They are returned
    /// again at intervals until it does.
    pub(crate) fn unknown(&self, core: &Core) -> Vec<TopologyEntry> {
        let mut known = self.0.lock();
        let AgreedUsersState { facts, own, told } = &mut *known;
        let own = own.get_or_insert_with(|| of_files(core));
        own.retain(|user| !facts.contains_key(&*String::from_utf8_lossy(user.name())));
        if own.is_empty() || told.is_some_and(|told| told.elapsed() < TELL_AGAIN) {
            return Vec::new();
        }
        *told = Some(Instant::now());
        own.iter().filter_map(|user| UserChange::Set(user.clone()).entry().ok()).collect()
    }
}

/// The users that this node started with, but for a default user who is only what `requirepass` says.
fn of_files(core: &Core) -> Vec<User> {
    let plain = Users::new(&core.values().requirepass);
    let is_plain = |user: &User| user.name() == DEFAULT && user.describe() == plain.default_user().describe();
    let users = core.acl.users();
    users.iter().filter(|user| !is_plain(user)).map(|user| User::clone(user)).collect()
}

fn read(name: &str, rules: &str) -> Option<UserChange> {
    if rules.is_empty() {
        return Some(UserChange::Remove(name.into()));
    }
    let words: Vec<&str> = rules.split(' ').collect();
    match Users::made_of(name.as_bytes(), &words, false) {
        Ok(user) => Some(UserChange::Set(user)),
        Err(why) => {
            // A newer node may know more commands. He may do nothing here rather than too much.
            tracing::warn!("The user {name} may do nothing through this node: {why}");
            Some(UserChange::Set(User::new(name.as_bytes(), false)))
        }
    }
}
