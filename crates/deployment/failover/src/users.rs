//! Changes of users. In a deployment all nodes agree on them.

use redoubt_acl::{User, Users};
use redoubt_commands::CommandError;
use redoubt_engine::core::Core;
use redoubt_ha::Fact;
use redoubt_ha::entry::{TopologyEntry, VoidReason};
use redoubt_node::Ha;
use std::sync::Arc;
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

    /// Returns the Raft entry for the change. Empty rules remove a user.
    pub fn entry(&self) -> Result<TopologyEntry, CommandError> {
        self.texts().map(|(name, rules)| TopologyEntry::User { name, rules: Some(rules) })
    }

    /// Returns the name, and the rules from which each node makes the user.
    fn texts(&self) -> Result<(String, String), CommandError> {
        const NOT_TEXT: CommandError =
            CommandError::text("ERR in a deployment, names and rules of users have to be UTF-8 text");
        const AMBIGUOUS: CommandError = CommandError::text(
            "ERR in a deployment, the rules that ACL LIST shows have to give the same user again: look for a blank or a parenthesis \
             within a rule, or a pattern after one for all keys",
        );
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| NOT_TEXT);
        match self {
            UserChange::Remove(name) => Ok((text(name)?, String::new())),
            UserChange::Set(user) => {
                let (name, rules) = (text(user.name())?, text(&user.describe())?);
                let is_same = parse(&name, &rules).is_ok_and(|again| again.describe() == rules.as_bytes());
                if is_same { Ok((name, rules)) } else { Err(AMBIGUOUS) }
            }
        }
    }
}

/// Commits the changes that `plan` makes of the latest users. If one of them has changed meanwhile, `plan` is asked again, so that no
/// change undoes another. Returns when they hold here.
///
/// # Errors
/// Returns the error of `plan`, or why the changes do not hold.
pub fn edit(
    core: &Core,
    ha: &Ha,
    plan: impl Fn(&Users) -> Result<Vec<UserChange>, CommandError>,
) -> Result<(), CommandError> {
    let failed = |why| CommandError::owned(format!("ERR {why}"));
    loop {
        // This node may have been away. The users that it runs with afterwards are no older than `topology`.
        commit(ha, vec![TopologyEntry::Fact(Fact::Nothing)]).map_err(failed)?;
        let (topology, index) = (Arc::clone(&ha.view().topology), ha.received());
        ha.await_applied(|| ha.configured.load(Acquire) >= index).map_err(failed)?;
        let entry = |change: &UserChange| {
            let (name, rules) = change.texts()?;
            Ok(TopologyEntry::EditUser { former: topology.users.get(&name).cloned(), name, rules })
        };
        let entries = plan(&core.acl.users())?.iter().map(entry).collect::<Result<_, CommandError>>()?;
        match commit(ha, entries) {
            Err(why) if why == VoidReason::UserChanged.to_string() => {}
            outcome => return outcome.map_err(failed),
        }
    }
}

/// Like `edit`, for a change of the default user.
///
/// # Errors
/// Returns why the change does not hold.
pub fn edit_default(core: &Core, ha: &Ha, change: impl Fn(&mut Users)) -> Result<(), String> {
    let plan = |users: &Users| {
        let mut users = users.clone();
        change(&mut users);
        Ok(vec![UserChange::Set(User::clone(users.default_user()))])
    };
    edit(core, ha, plan).map_err(|error| error.to_string().trim_start_matches("ERR ").to_owned())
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
        last = ha.commit_blocking(entry)?;
    }
    // Whoever asks this node next is to find it done.
    ha.await_applied(|| ha.configured.load(Acquire) >= last)
}

/// Makes this the only password in the agreed rules of the default user. Those count more than a line that ACL SAVE has written.
///
/// # Errors
/// As `agree`.
pub fn agree_on_password(core: &Core, ha: &Ha, password: &str) -> Result<(), String> {
    edit_default(core, ha, |users| users.set_password(password))
}

fn parse(name: &str, rules: &str) -> Result<User, String> {
    Users::made_of(name.as_bytes(), &Vec::from_iter(rules.split(' ')), false)
}

/// Returns the change that gives a user these agreed rules. Without rules the user is removed.
pub(crate) fn read(name: &str, rules: &str) -> UserChange {
    if rules.is_empty() {
        return UserChange::Remove(name.into());
    }
    match parse(name, rules) {
        Ok(user) => UserChange::Set(user),
        Err(why) => {
            // A newer node may know more commands. The user gets no rights here rather than too many.
            tracing::warn!("The user {name} may do nothing through this node: {why}");
            UserChange::Set(User::new(name.as_bytes(), false))
        }
    }
}
