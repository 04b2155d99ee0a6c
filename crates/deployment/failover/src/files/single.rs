//! The users file of a single server. CONFIG REWRITE and ACL SAVE copy its users, and at a start those lines count more than the file,
//! because they may hold a command's change. So the server records which of them an edit of the file has outdated.

use super::record::{FileValues, read, rules_by_name, rules_of, write};
use super::{FileContents, USERS_READ, listed};
use crate::users;
use redoubt_acl::User;
use redoubt_engine::core::Core;
use redoubt_ha::topology::Topology;
use std::path::Path;

const ACL_OUTDATED: &str = "acl-outdated";

/// Applies the edits of the users file, which now has these users.
pub(super) fn follow(core: &Core, users: &[User]) {
    let dir = &core.values().dir;
    let mut file = FileValues::open(dir.join(USERS_READ), rules_by_name(users));
    let contents = FileContents { followed: Some(file.clone()), ..FileContents::default() };
    let edits = contents.user_edits(&Topology::default());
    if !edits.is_empty() {
        let mut saved = rules_by_name(&core.config.read().listed_users().unwrap_or_default());
        saved.retain(|name, _| edits.contains_key(name));
        if !saved.is_empty() {
            let (path, added) = (dir.join(ACL_OUTDATED), FileValues::digests(&saved));
            write(&path, &read(&path).into_iter().flatten().chain(added).collect());
        }
        core.change_users(None, |all| {
            edits.iter().for_each(|(name, rules)| users::read(name, rules).apply(all))
        });
        tracing::info!(
            "Users have changed as their file has: {}",
            listed(&Vec::from_iter(edits.into_keys()))
        );
    }
    file.mark_read(&file.values.clone(), |_| false);
}

/// Removes the users whose lines in the configuration or the `aclfile` are older than an edit of the users file.
pub fn drop_outdated_lines(dir: &Path, listed: &mut Vec<User>) {
    let outdated = FileValues::open(dir.join(ACL_OUTDATED), Default::default());
    listed.retain(|user| !outdated.had(&String::from_utf8_lossy(user.name()), &rules_of(user)));
}

/// Records that a command has written the lines of all users anew.
pub fn note_users_saved(dir: &Path) {
    let path = dir.join(ACL_OUTDATED);
    if path.exists() {
        write(&path, &Default::default());
    }
}
