//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

pub(crate) mod files;
mod passwords;

use crate::users::{UserChange, commit};
use redoubt_acl::{DEFAULT, User};
use redoubt_node::Ha;

/// Commits this default user, if the deployment has agreed on one before. Those rules count more than `requirepass`, so a
/// restart would bring the former password back otherwise.
#[deprecated(note = "it may undo a concurrent change of the user")]
pub fn renew_default(ha: &Ha, user: &User) -> Result<(), String> {
    if !ha.view().topology.users.contains_key(&*String::from_utf8_lossy(DEFAULT)) {
        return Ok(());
    }
    commit(ha, vec![UserChange::Set(user.clone()).entry().map_err(|error| error.to_string())?])
}
