//! The functions with which a server told failover of its files. `ServerFiles` has taken their place.
#![allow(deprecated)]

pub use super::passwords::PasswordHistory;

use crate::FailoverContext;
use crate::agreement::earlier::ACL_OUTDATED;
use crate::agreement::lines::rules_of;
use crate::agreement::records::{self, ByName, USERS_READ};
use crate::agreement::{FileContents, ListedUsers, ServerFiles};
use crate::users::{commit, edit_default};
use redoubt_acl::{DEFAULT, User, Users};
use redoubt_agreement::passwords::digest;
use redoubt_config::Config;
use redoubt_engine::core::Core;
use redoubt_ha::entry::TopologyEntry;
use std::path::Path;

impl FileContents {
    /// Takes the settings of a start and the users that have a line there, and reads their records.
    #[deprecated(note = "use `FileContents::read`")]
    pub fn open(config: &Config, users: &[User]) -> FileContents {
        FileContents::of(config, ListedUsers::as_shown(users), [None, None], false).unwrap_or_default()
    }
}

/// The files with logins whose changes a server follows.
#[deprecated(note = "use `ServerFiles`")]
#[derive(Clone, Default)]
pub struct FollowedFiles {
    /// The passwords of the password file, if there is one.
    pub passwords: Option<PasswordHistory>,
    /// True if there is a users file.
    pub users: bool,
}

impl FollowedFiles {
    /// Returns the users of a file without the lines and passwords that the records of df047ffd call outdated.
    pub fn current_lines(&self, dir: &Path, mut listed: Vec<User>) -> Vec<User> {
        let outdated = records::read(&dir.join(ACL_OUTDATED)).unwrap_or_default();
        listed.retain(|user| {
            !outdated
                .get(&*String::from_utf8_lossy(user.name()))
                .is_some_and(|ids| ids.contains(&digest(&rules_of(user))))
        });
        if let Some((user, passwords)) =
            listed.iter_mut().find(|user| user.name() == DEFAULT).zip(self.passwords.as_ref())
        {
            passwords.renew(user);
        }
        listed
    }

    /// Returns the names in the users file.
    pub fn user_names(&self, dir: &Path) -> Vec<String> {
        records::read(&dir.join(USERS_READ)).filter(|_| self.users).unwrap_or_default().into_keys().collect()
    }
}

/// Records that a command has saved all users, so that the lines of deleted ones in the users file are outdated.
#[deprecated(note = "use `ServerFiles::save_acl_file`")]
pub fn note_users_saved(core: &Core) {
    let (dir, running) = (&core.values().dir, core.acl.users());
    if let Some(listed) = records::read(&dir.join(USERS_READ)) {
        let deleted = listed.into_iter().filter(|(name, _)| running.get(name.as_bytes()).is_none());
        records::write(&dir.join(ACL_OUTDATED), &ByName::from_iter(deleted));
    }
}

/// Finds what differs from the files.
#[deprecated(note = "use `ServerFiles::reconcile`")]
pub fn compare(context: &FailoverContext) {
    crate::agreement::agreed_state::apply(context);
}

/// Sets the contents of the files. Call it before the node starts.
#[deprecated(note = "use `ServerFiles::start`")]
pub fn declare(context: &FailoverContext, contents: FileContents) {
    *context.files.contents.lock() = contents;
}

fn with_files(context: &FailoverContext, act: impl FnOnce(ServerFiles)) {
    act(ServerFiles::new(&context.server, context.own.upgrade().as_ref()));
}

/// Records that CONFIG REWRITE has written this configuration.
#[deprecated(note = "use `ServerFiles::rewrite_config`")]
pub fn note_rewritten(context: &FailoverContext, config: &Config) {
    with_files(context, |files| files.note_rewritten(&mut context.files.contents.lock(), config));
}

/// Records that a command has written these users to their file, or has loaded them from it.
#[deprecated(note = "use `ServerFiles::save_acl_file`")]
pub fn note_acl_file(context: &FailoverContext, users: &[User]) {
    with_files(context, |files| files.note_acl_file(&mut context.files.contents.lock(), users));
}

/// Commits a new password for those of these settings that the deployment has agreed on. `rotate` gives it to the default user.
#[deprecated(note = "use `ServerFiles::set_password`")]
pub fn share_password(
    context: &FailoverContext,
    settings: &[(&str, &str)],
    rotate: Option<&dyn Fn(&mut Users)>,
) -> Result<(), String> {
    rotate.map_or(Ok(()), |rotate| edit_default(&context.server, &context.ha, rotate))?;
    let agreed = settings.iter().filter(|(name, _)| context.ha.view().topology.settings.contains_key(*name));
    commit(
        &context.ha,
        agreed
            .map(|(name, value)| TopologyEntry::Set { name: (*name).into(), value: Some((*value).into()) })
            .collect(),
    )
}

/// Takes the present users of the users file.
#[deprecated(note = "use `ServerFiles::set_users_file`")]
pub fn follow_users_file(core: &Core, node: Option<&FailoverContext>, users: &[User]) {
    let listed = ListedUsers::as_shown(users);
    let Some(context) = node else {
        let mut contents = FileContents::default();
        contents.set_users_file(&core.values().dir, listed);
        return crate::agreement::single::reconcile(core, &mut contents);
    };
    with_files(context, |files| files.set_users_file(listed));
}
