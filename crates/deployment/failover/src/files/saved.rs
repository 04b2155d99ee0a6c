//! The lines of users that CONFIG REWRITE and ACL SAVE write. They copy what the users file and the password file have said, and may
//! also hold a command's change. So the server records what an edit of those files has outdated, for a start and for ACL LOAD.

use super::record::{ByName, FileValues, read, rules_by_name, rules_of, write};
use super::{PasswordHistory, USERS_READ};
use redoubt_acl::{DEFAULT, User};
use redoubt_engine::core::Core;
use std::path::Path;

const ACL_OUTDATED: &str = "acl-outdated";

/// The files with logins whose changes a server follows.
#[derive(Clone, Default)]
pub struct FollowedFiles {
    /// The passwords of the password file, if there is one. Its record on the disk may be older, if that could not be written.
    pub passwords: Option<PasswordHistory>,
    /// True if there is a users file.
    pub users: bool,
}

impl FollowedFiles {
    /// Returns the users of a file without the lines and passwords that are outdated.
    pub fn current_lines(&self, dir: &Path, mut listed: Vec<User>) -> Vec<User> {
        let outdated = FileValues::open(dir.join(ACL_OUTDATED), Default::default());
        listed.retain(|user| !outdated.had(&String::from_utf8_lossy(user.name()), &rules_of(user)));
        if let Some((user, passwords)) =
            listed.iter_mut().find(|user| user.name() == DEFAULT).zip(self.passwords.as_ref())
        {
            passwords.renew(user);
        }
        listed
    }

    /// Returns the names in the users file.
    pub fn user_names(&self, dir: &Path) -> Vec<String> {
        read(&dir.join(USERS_READ)).filter(|_| self.users).unwrap_or_default().into_keys().collect()
    }
}

/// Returns the digests of the outdated lines, by user.
pub(super) fn outdated(dir: &Path) -> ByName {
    read(&dir.join(ACL_OUTDATED)).unwrap_or_default()
}

fn set_outdated(dir: &Path, lines: &ByName) {
    if *lines != outdated(dir) {
        write(&dir.join(ACL_OUTDATED), lines);
    }
}

/// Records that these edits of the users file outdate the saved lines that say something else of the same users.
pub(super) fn note_outdated(core: &Core, edits: &ByName) {
    let mut saved = rules_by_name(&core.config.read().listed_users().unwrap_or_default());
    saved.retain(|name, _| edits.contains_key(name));
    let (dir, edited) = (&core.values().dir, FileValues::digests(edits));
    let mut lines = outdated(dir);
    lines.extend(FileValues::digests(&saved));
    lines.retain(|name, digest| edited.get(name) != Some(digest));
    set_outdated(dir, &lines);
}

/// Records that a command has written the lines of all users anew. No line can say that a user of the users file was deleted, so that
/// file's line is outdated from now on.
pub fn note_users_saved(core: &Core) {
    let (dir, running) = (&core.values().dir, core.acl.users());
    let mut deleted = read(&dir.join(USERS_READ)).unwrap_or_default();
    deleted.retain(|name, _| running.get(name.as_bytes()).is_none());
    set_outdated(dir, &deleted);
}
