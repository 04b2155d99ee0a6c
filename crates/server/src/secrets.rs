//! Files with secrets that somebody else writes, as Kubernetes does: read again when they change.
//!
//! `redoubt_failover::files` applies what was edited in them, as for all other files.

use crate::state::Shared;
use redoubt_clock::unix_ms;
use redoubt_config::{Config, decode_text};
use redoubt_failover::files::{self, FileContents, ListedUsers};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Between two looks at the files.
const EVERY: Duration = Duration::from_secs(1);

/// Paths of the files with the password and the ACL users. The server reloads them when they change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretFiles {
    /// The password of clients and nodes. The settings `requirepass` and `masterauth` follow it if they have it at the start.
    pub password: Option<PathBuf>,
    /// Users: lines as in `redis.conf`, `user name rules`.
    pub users: Option<PathBuf>,
}

/// State of the thread that reloads the secret files.
pub(crate) struct SecretsWatcher {
    files: SecretFiles,
    /// The last password in its file.
    password: Option<String>,
    /// The last contents of the users file, or why it could not be used.
    users: Option<Result<Vec<u8>, String>>,
}

/// Returns the time for which the former password is still accepted, in milliseconds.
fn grace_ms() -> i64 {
    let of_tests = std::env::var("REDOUBT_PASSWORD_GRACE_MS").ok().filter(|_| cfg!(debug_assertions));
    of_tests.and_then(|text| text.parse().ok()).unwrap_or(600_000)
}

impl SecretsWatcher {
    /// Reads all files of a server that starts with this configuration.
    ///
    /// # Errors
    /// If the server would start without the users of a file. A node that has read the users file before has them from its deployment.
    pub(crate) fn read(
        files: SecretFiles,
        external_password: Option<String>,
        config: &Config,
    ) -> Result<(SecretsWatcher, FileContents), String> {
        let (mut watcher, values) = (SecretsWatcher { files, password: None, users: None }, config.values());
        let password = watcher.files.password.is_some().then(|| watcher.read_password().unwrap_or_default());
        // It counts as a password file that changes only between two starts. Without a file to save it in, it needs no record.
        let password =
            password.or(external_password.filter(|_| config.file().is_some() || config.acl_file().is_some()));
        let mut contents = FileContents::read(config, password.as_deref(), watcher.files.users.is_some())?;
        match watcher.read_users(config) {
            Err(why) if values.ha.enabled && files::has_read_users_file(&values.dir) => {
                tracing::warn!("{why}. The users are unchanged");
            }
            read => read?.into_iter().for_each(|users| contents.set_users_file(&values.dir, users)),
        }
        Ok((watcher, contents))
    }

    /// Starts the thread that looks at the files. It ends with the server.
    pub(crate) fn follow(mut self, shared: &Arc<Shared>) -> std::io::Result<()> {
        if self.files == SecretFiles::default() {
            return Ok(());
        }
        let shared = Arc::clone(shared);
        let poll = move || {
            while !*shared.stop.borrow() {
                self.poll(&shared);
                std::thread::sleep(EVERY);
            }
        };
        redoubt_threads::spawn("secrets", poll).map(drop)
    }

    fn poll(&mut self, shared: &Shared) {
        if let Some(password) = self.read_password() {
            shared.files.set_password(&password, unix_ms() + grace_ms());
            let minutes = grace_ms() / 60_000;
            tracing::info!(
                "The password has changed in its file. The former one is accepted for up to {minutes} minutes"
            );
        }
        let has_password =
            |path| std::fs::read(path).is_ok_and(|bytes| !decode_text(&bytes).trim().is_empty());
        shared.lacks_password_file.store(!self.files.password.iter().all(has_password), Relaxed);
        shared.files.end_grace_if_due();
        let config = shared.config.read().clone();
        match self.read_users(&config) {
            Ok(users) => users.into_iter().for_each(|users| shared.files.set_users_file(users)),
            Err(why) => tracing::warn!("{why}. The users are unchanged"),
        }
        shared.has_refused_users_file.store(matches!(self.users, Some(Err(_))), Relaxed);
    }

    /// Returns the password in its file, unless somebody is writing that or it has not changed since the last call.
    fn read_password(&mut self) -> Option<String> {
        let path: &Path = self.files.password.as_ref()?;
        let text = decode_text(&std::fs::read(path).ok()?);
        let password = text.trim_end_matches(['\r', '\n']);
        if password.trim().is_empty() || self.password.as_deref() == Some(password) {
            return None;
        }
        if password.trim() != password || password.contains(['\r', '\n']) {
            tracing::warn!(
                "The password in {} has spaces around it or line breaks within: they count as part of it",
                path.display()
            );
        }
        Some(self.password.insert(password.into()).clone())
    }

    /// Returns the users of the users file, unless it is missing or has not changed since the last call.
    fn read_users(&mut self, config: &Config) -> Result<Option<ListedUsers>, String> {
        let Some(path) = &self.files.users else { return Ok(None) };
        let read = match std::fs::read(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.users.take_if(|last| last.is_err());
                return Ok(None);
            }
            Err(error) => Err(error.to_string()),
            Ok(bytes) if matches!(&self.users, Some(Ok(last)) if *last == bytes) => return Ok(None),
            // A file that was refused may fit once the password has changed too.
            Ok(bytes) => ListedUsers::parse(config, &bytes).map(|users| (bytes, users)),
        };
        let last = self.users.replace(read.clone().map(|(bytes, _)| bytes));
        match read {
            Ok((_, users)) => Ok(Some(users)),
            Err(_) if last == self.users => Ok(None),
            Err(why) => Err(format!("{}: {why}", path.display())),
        }
    }
}
