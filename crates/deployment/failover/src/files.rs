//! The exports of `agreement`, for the server.

pub use crate::agreement::{
    FileContents, ListedUsers, ServerFiles, differences, has_read_users_file, unapplied,
};
