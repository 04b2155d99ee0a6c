//! Files with secrets that somebody else writes, as Kubernetes does: read again when they change.
//!
//! - The password: the settings that have it get the new one, and clients may use the former one for a while. Files of several
//!   nodes do not change at the same moment.
//! - Users: `redoubt_failover::files` applies what was edited, as for all other files.

use crate::state::Shared;
use redoubt_acl::{User, Users};
use redoubt_config::decode_text;
use redoubt_failover::files;
use redoubt_failover::users::renew_default;
use redoubt_node::settings::change;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Between two looks at the files.
const EVERY: Duration = Duration::from_secs(1);
/// Grace period during which the previous password is still accepted.
const FORMER_FOR: Duration = Duration::from_secs(600);
/// The settings that have a password which others use, too.
const PASSWORDS: [&str; 2] = ["requirepass", "masterauth"];

/// Paths of the files with the password and the ACL users. The server reloads them when they change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretFiles {
    /// The password of clients and nodes. The settings `requirepass` and `masterauth` follow it if they have it at the start.
    pub password: Option<PathBuf>,
    /// Users: lines as in `redis.conf`, `user name rules`.
    pub users: Option<PathBuf>,
}

/// State of the thread that reloads the secret files: their paths and last contents, the settings that follow the
/// password, and the previous password.
pub(crate) struct SecretsWatcher {
    files: SecretFiles,
    /// The last contents of each, or why the users could not be read.
    password: String,
    users: Option<Result<Vec<u8>, String>>,
    /// The settings that have the file's password.
    settings: Vec<&'static str>,
    /// The password before, and since when it is another.
    former: Option<(String, Instant)>,
}

/// The password in a file; nothing while somebody writes it.
fn read_password(path: &Path) -> Option<String> {
    let text = decode_text(&std::fs::read(path).ok()?);
    Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.trim().is_empty())
}

impl SecretsWatcher {
    /// Reads the files, and gives a server that has not started the users of its configuration, `listed`, and those of the users file.
    ///
    /// # Errors
    /// If the server would start without the users of that file. A node that has read it before has them from its deployment.
    pub(crate) fn load(
        shared: &Shared,
        files: SecretFiles,
        listed: Vec<User>,
    ) -> Result<SecretsWatcher, String> {
        let values = shared.values();
        let password = files.password.as_deref().and_then(read_password).unwrap_or_default();
        let settings =
            PASSWORDS.into_iter().filter(|name| shared.config.read().holds(name, &password)).collect();
        let mut watcher = SecretsWatcher { files, password, users: None, settings, former: None };
        watcher.warn_of_spaces();
        let followed = match watcher.read_users(shared) {
            Err(why) if values.ha.enabled && files::has_read_users_file(&values.dir) => {
                tracing::warn!("{why}. The users are unchanged");
                None
            }
            read => read?,
        };
        let all = followed.iter().flatten().cloned().chain(listed);
        shared.change_users(None, |users| all.for_each(|user| users.set(user)));
        followed.iter().for_each(|users| follow_users(shared, users));
        Ok(watcher)
    }

    /// Starts the thread that looks at the files. It ends with the server.
    pub(crate) fn follow(mut self, shared: &Arc<Shared>) -> std::io::Result<()> {
        if self.files == SecretFiles::default() {
            return Ok(());
        }
        let shared = Arc::clone(shared);
        let poll = move || {
            while !*shared.stop.borrow() {
                self.poll_password(&shared);
                match self.read_users(&shared) {
                    Ok(users) => users.iter().for_each(|users| follow_users(&shared, users)),
                    Err(why) => tracing::warn!("{why}. The users are unchanged"),
                }
                std::thread::sleep(EVERY);
            }
        };
        redoubt_threads::spawn("secrets", poll).map(drop)
    }

    fn warn_of_spaces(&self) {
        let is_odd = self.password.trim() != self.password || self.password.contains(['\r', '\n']);
        if let Some(path) = self.files.password.as_ref().filter(|_| is_odd) {
            tracing::warn!(
                "The password in {} has spaces around it or line breaks within: they count as part of it",
                path.display()
            );
        }
    }

    fn poll_password(&mut self, shared: &Arc<Shared>) {
        if let Some((former, _)) = self.former.take_if(|(_, since)| since.elapsed() > FORMER_FOR) {
            shared.change_users(None, |users| users.change_default(&format!("<{former}")));
            share_default(shared);
            tracing::info!("The former password is not accepted any more");
        }
        let Some(password) = self.files.password.as_deref().and_then(read_password) else { return };
        if password == self.password {
            return;
        }
        let pairs: Vec<(&str, &str)> = self.settings.iter().map(|name| (*name, &*password)).collect();
        let former = shared.values().requirepass.clone();
        let rotated = (self.settings.contains(&"requirepass") && former != password).then(|| {
            let mut users = Users::clone(&shared.acl.users());
            users.set_password(&password);
            if !former.is_empty() {
                users.change_default(&format!(">{former}"));
            }
            shared.acl.prepare_rotation(&password);
            users
        });
        let default = rotated.as_ref().map(|users| &**users.default_user());
        if let Some(Err(why)) =
            shared.node.as_ref().map(|node| files::share_password(&node.failover, &pairs, default))
        {
            return tracing::debug!("The password in the file is not committed yet: {why}");
        }
        if let Err(error) = change(shared, &shared.control, &pairs, true) {
            tracing::warn!("The password in the file cannot be used: {error}");
        } else if rotated.is_some() {
            self.former = Some((former, Instant::now()));
            let minutes = FORMER_FOR.as_secs() / 60;
            tracing::info!(
                "The password has changed as its file has. The former one is accepted for {minutes} minutes"
            );
        }
        shared.node.iter().for_each(|node| files::compare(&node.failover));
        self.password = password;
        self.warn_of_spaces();
    }

    /// Returns the users of the users file, unless it is missing or has not changed since the last call.
    fn read_users(&mut self, shared: &Shared) -> Result<Option<Vec<User>>, String> {
        let Some(path) = &self.files.users else { return Ok(None) };
        let contents = match std::fs::read(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            contents => contents.map_err(|error| error.to_string()),
        };
        if self.users.as_ref() == Some(&contents) {
            return Ok(None);
        }
        let read = self
            .users
            .insert(contents)
            .clone()
            .and_then(|bytes| shared.config.read().parse_user_lines(&bytes));
        read.map(Some).map_err(|why| format!("{}: {why}", path.display()))
    }
}

fn follow_users(shared: &Shared, users: &[User]) {
    files::follow_users_file(shared, shared.node.as_ref().map(|node| &*node.failover), users);
}

/// Shares a change of the default user, if all nodes have agreed on that user. Otherwise they have files of their own.
fn share_default(shared: &Shared) {
    if let Some(ha) = &shared.ha
        && let Err(why) = renew_default(ha, shared.acl.users().default_user())
    {
        tracing::warn!("The password in the file cannot be used after a restart: {why}");
    }
}
