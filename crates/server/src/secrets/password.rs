//! The password file. The settings that have its password get each new one, and clients may use the former one for a while, because
//! the files of several nodes do not change at the same moment.

use super::SecretFiles;
use crate::state::Shared;
use redoubt_acl::{User, Users};
use redoubt_clock::unix_ms;
use redoubt_config::{Config, decode_text};
use redoubt_failover::files::{self, PasswordHistory};
use redoubt_failover::users::{UserChange, commit, edit};
use redoubt_node::settings::change;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The settings that have a password which others use, too.
const PASSWORDS: [&str; 2] = ["requirepass", "masterauth"];

/// Returns the time for which the former password is still accepted, in milliseconds.
fn grace_ms() -> i64 {
    let of_tests = std::env::var("REDOUBT_PASSWORD_GRACE_MS").ok().filter(|_| cfg!(debug_assertions));
    of_tests.and_then(|text| text.parse().ok()).unwrap_or(600_000)
}

/// Returns the password in a file; nothing while somebody writes it.
fn read_password(path: &Path) -> Option<String> {
    let text = decode_text(&std::fs::read(path).ok()?);
    Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.trim().is_empty())
}

/// A password file with its last contents, and the settings that follow it.
pub(crate) struct FollowedPassword {
    path: PathBuf,
    password: String,
    settings: Vec<&'static str>,
    pub(super) history: PasswordHistory,
}

impl FollowedPassword {
    /// Reads the file before the start, and gives its password to the settings in which CONFIG REWRITE has left a former one.
    ///
    /// # Errors
    /// If a setting refuses the password.
    pub(crate) fn open(files: &SecretFiles, config: &mut Config) -> Result<Option<FollowedPassword>, String> {
        let Some(path) = files.password.clone() else { return Ok(None) };
        let (password, now_ms) = (read_password(&path).unwrap_or_default(), unix_ms());
        let history = PasswordHistory::open(&config.values().dir, &password, (now_ms, now_ms + grace_ms()));
        for name in PASSWORDS.into_iter().filter(|_| !password.is_empty()) {
            if config.get(&[name]).iter().any(|(_, value)| history.has_replaced(value)) {
                *config = config.clone().with(name, &password).map_err(|error| error.to_string())?;
            }
        }
        let settings = PASSWORDS.into_iter().filter(|name| config.holds(name, &password)).collect();
        let followed = FollowedPassword { path, password, settings, history };
        followed.warn_of_spaces();
        Ok(Some(followed))
    }

    /// Ends a grace that is over, and applies a change of the file.
    pub(super) fn poll(&mut self, shared: &Arc<Shared>) {
        let now_ms = unix_ms();
        if self.history.has_expired(now_ms) && !self.password.is_empty() {
            match self.drop_expired(shared, now_ms) {
                Ok(()) => {
                    self.history.note_dropped(now_ms);
                    tracing::info!("The former password is not accepted any more");
                }
                Err(why) => tracing::debug!("The end of the former password is not committed yet: {why}"),
            }
        }
        if let Some(password) = read_password(&self.path).filter(|password| *password != self.password) {
            self.rotate(shared, password);
        }
        // The agreed rules of the default user outlast this node's folder, so the end of a grace must too.
        if let Some(ha) = &shared.ha {
            let view = ha.view();
            self.history.adopt(&view.topology);
            if let Err(why) = commit(ha, self.history.news(&view.topology, now_ms)) {
                tracing::debug!("The grace of the former password is not committed yet: {why}");
            }
        }
    }

    fn drop_expired(&self, shared: &Shared, now_ms: i64) -> Result<(), String> {
        let without_expired = |users: &Users| {
            let mut user = User::clone(users.default_user());
            self.history.drop_expired(&mut user, now_ms, (&shared.values().requirepass, &self.password));
            user
        };
        // Also without a majority.
        shared.change_users(None, |users| users.set(without_expired(users)));
        let Some(ha) = &shared.ha else { return Ok(()) };
        // A default user that the nodes have not agreed on follows each node's own file.
        let plan = |users: &Users| {
            let is_agreed = ha.view().topology.users.contains_key("default");
            Ok(Vec::from_iter(is_agreed.then(|| UserChange::Set(without_expired(users)))))
        };
        edit(shared, ha, plan).map_err(|error| error.to_string())
    }

    fn rotate(&mut self, shared: &Arc<Shared>, password: String) {
        let pairs = Vec::from_iter(self.settings.iter().map(|name| (*name, &*password)));
        let is_followed = self.settings.contains(&"requirepass");
        let former = if is_followed { shared.values().requirepass.clone() } else { String::new() };
        let rotates = is_followed && former != password;
        // A command may have withdrawn the former password.
        let gives_grace =
            |users: &Users| !former.is_empty() && users.default_user().accepts(former.as_bytes());
        let rotate = |users: &mut Users| {
            let gives_grace = gives_grace(users);
            users.set_password(&password);
            if gives_grace {
                users.change_default(&format!(">{former}"));
            }
        };
        // First, so that the grace ends even if the server stops right after it has begun.
        self.history.replace(&password, &former, unix_ms() + grace_ms());
        shared.followed_files.lock().passwords = Some(self.history.clone());
        if rotates && gives_grace(&shared.acl.users()) {
            shared.acl.prepare_rotation(&password);
        }
        if let Some(node) = &shared.node
            && let Err(why) = files::share_password(&node.failover, &pairs, rotates.then_some(&rotate))
        {
            return tracing::debug!("The password in the file is not committed yet: {why}");
        }
        if let Err(error) = change(shared, &shared.control, &pairs, true) {
            tracing::warn!("The password in the file cannot be used: {error}");
        } else if rotates {
            let minutes = grace_ms() / 60_000;
            tracing::info!(
                "The password has changed as its file has. The former one is accepted for {minutes} minutes"
            );
        }
        shared.node.iter().for_each(|node| files::compare(&node.failover));
        self.password = password;
        self.warn_of_spaces();
    }

    fn warn_of_spaces(&self) {
        if self.password.trim() != self.password || self.password.contains(['\r', '\n']) {
            tracing::warn!(
                "The password in {} has spaces around it or line breaks within: they count as part of it",
                self.path.display()
            );
        }
    }
}
