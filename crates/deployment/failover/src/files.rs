//! The exports of `agreement`, for the server.

pub use crate::agreement::{
    FileContents, ListedUsers, ServerFiles, differences, has_read_users_file, unapplied,
};
#[allow(deprecated)]
pub use crate::compat::files::{
    FollowedFiles, PasswordHistory, compare, declare, follow_users_file, note_acl_file, note_rewritten,
    note_users_saved, share_password,
};
