//! Changes of users. In a deployment all nodes agree on them; what it has agreed on of a user counts more than the files of its nodes.

use super::Shared;
use parking_lot::Mutex;
use redoubt_acl::{DEFAULT, User, Users};
use redoubt_commands::CommandError;
use redoubt_ha::entry::Entry;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long this node may take to live by what was agreed on.
const TAKE_OVER: Duration = Duration::from_secs(5);

/// Between two times that the others are told of a user.
const TELL_AGAIN: Duration = Duration::from_secs(1);

/// A change of one user.
pub enum Change {
    /// He is there, and may do this.
    Set(User),
    /// There is none of this name.
    Remove(Vec<u8>),
}

impl Change {
    /// Applies the change to `users`.
    pub fn apply(self, users: &mut Users) {
        match self {
            Change::Set(user) => users.set(user),
            Change::Remove(name) => drop(users.remove(&name)),
        }
    }

    /// What the nodes agree on. A user that was removed stays known as such: files of nodes may still name him.
    pub fn entry(&self) -> Result<Entry, CommandError> {
        const NOT_TEXT: CommandError =
            CommandError::text("ERR in a deployment, names and rules of users have to be UTF-8 text");
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| NOT_TEXT);
        Ok(match self {
            Change::Set(user) => {
                Entry::User { name: text(user.name())?, rules: Some(text(&user.describe())?) }
            }
            Change::Remove(name) => Entry::User { name: text(name)?, rules: Some(String::new()) },
        })
    }
}

/// Has all nodes agree on changes of users. Returns when they hold here.
///
/// # Errors
/// Why they do not.
pub fn agree(shared: &Shared, entries: Vec<Entry>) -> Result<(), String> {
    let Some(ha) = &shared.ha else { return Ok(()) };
    let mut last = 0;
    for entry in entries {
        last = ha.agreed_blocking(entry)?;
    }
    // Whoever asks this node next is to find it done.
    let end = Instant::now() + TAKE_OVER;
    while ha.applied() < last {
        if Instant::now() > end {
            return Err("agreed on, but not taken over by this node yet".into());
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// What a node of a deployment knows of its users.
#[derive(Default)]
pub(crate) struct AgreedUsers(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// By name, with their rules; without rules: removed.
    facts: BTreeMap<String, String>,
    /// Users of this node's files that the others may not know yet; nothing before that was looked at.
    own: Option<Vec<User>>,
    /// When the others were told last.
    told: Option<Instant>,
}

impl AgreedUsers {
    /// Takes over what the deployment has agreed on.
    pub(crate) fn take_over(&self, shared: &Shared, facts: &BTreeMap<String, String>) {
        let mut known = self.0.lock();
        if known.facts == *facts {
            return;
        }
        let changed = facts.iter().filter(|(name, rules)| known.facts.get(*name) != Some(rules));
        let changes: Vec<Change> = changed.filter_map(|(name, rules)| read(name, rules)).collect();
        shared.change_users(None, |users| changes.into_iter().for_each(|change| change.apply(users)));
        known.facts.clone_from(facts);
    }

    /// Users of this node's files that the deployment has never heard of: it is to know them. They are told again until it does.
    pub(crate) fn unknown(&self, shared: &Shared) -> Vec<Entry> {
        let mut known = self.0.lock();
        let Known { facts, own, told } = &mut *known;
        let own = own.get_or_insert_with(|| of_files(shared));
        own.retain(|user| !facts.contains_key(&*String::from_utf8_lossy(user.name())));
        if own.is_empty() || told.is_some_and(|told| told.elapsed() < TELL_AGAIN) {
            return Vec::new();
        }
        *told = Some(Instant::now());
        own.iter().filter_map(|user| Change::Set(user.clone()).entry().ok()).collect()
    }
}

/// The users that this node started with, but for a default user who is only what `requirepass` says.
fn of_files(shared: &Shared) -> Vec<User> {
    let plain = Users::new(&shared.values().requirepass);
    let is_plain = |user: &User| user.name() == DEFAULT && user.describe() == plain.default_user().describe();
    let users = shared.acl.users();
    users.iter().filter(|user| !is_plain(user)).map(|user| User::clone(user)).collect()
}

fn read(name: &str, rules: &str) -> Option<Change> {
    if rules.is_empty() {
        return Some(Change::Remove(name.into()));
    }
    let words: Vec<&str> = rules.split(' ').collect();
    match Users::made_of(name.as_bytes(), &words, false) {
        Ok(user) => Some(Change::Set(user)),
        Err(why) => {
            // A newer node may know more commands. He may do nothing here rather than too much.
            tracing::warn!("The user {name} may do nothing through this node: {why}");
            Some(Change::Set(User::new(name.as_bytes(), false)))
        }
    }
}
