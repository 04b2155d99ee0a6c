//! Changes of users. In a deployment all nodes agree on them.

use redoubt_acl::{DEFAULT, User, Users};
use redoubt_commands::CommandError;
use redoubt_engine::core::Core;
use redoubt_ha::entry::TopologyEntry;
use redoubt_node::Ha;
use std::sync::atomic::Ordering::Acquire;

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
    ha.await_applied(|| ha.configured.load(Acquire) >= last)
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

/// Returns the change that gives a user these agreed rules. Without rules the user is removed.
pub(crate) fn read(name: &str, rules: &str) -> UserChange {
    if rules.is_empty() {
        return UserChange::Remove(name.into());
    }
    let words: Vec<&str> = rules.split(' ').collect();
    match Users::made_of(name.as_bytes(), &words, false) {
        Ok(user) => UserChange::Set(user),
        Err(why) => {
            // A newer node may know more commands. He may do nothing here rather than too much.
            tracing::warn!("The user {name} may do nothing through this node: {why}");
            UserChange::Set(User::new(name.as_bytes(), false))
        }
    }
}
