//! Files with secrets that somebody else writes, as Kubernetes does: read again when they change.
//!
//! `redoubt_failover::files` applies what was edited in the users file, as for all other files.

mod password;

pub(crate) use password::FollowedPassword;

use crate::state::Shared;
use redoubt_acl::User;
use redoubt_failover::files;
use std::path::PathBuf;
use std::sync::Arc;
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
    password: Option<FollowedPassword>,
    /// The last contents of the users file, or why it could not be used.
    users: Option<Result<Vec<u8>, String>>,
}

impl SecretsWatcher {
    /// Reads the files, and gives a server that has not started the users of its configuration, `listed`, and those of the users file.
    ///
    /// # Errors
    /// If the server would start without the users of that file. A node that has read it before has them from its deployment.
    pub(crate) fn load(
        shared: &Shared,
        files: SecretFiles,
        password: Option<FollowedPassword>,
        listed: Vec<User>,
    ) -> Result<SecretsWatcher, String> {
        let values = shared.values();
        let passwords = password.as_ref().map(|password| password.history.clone());
        let kinds = files::FollowedFiles { passwords, users: files.users.is_some() };
        *shared.followed_files.lock() = kinds.clone();
        let mut watcher = SecretsWatcher { files, password, users: None };
        let followed = match watcher.read_users(shared) {
            Err(why) if values.ha.enabled && files::has_read_users_file(&values.dir) => {
                tracing::warn!("{why}. The users are unchanged");
                None
            }
            read => read?,
        };
        let all = [followed.clone().unwrap_or_default(), listed];
        let all = all.into_iter().flat_map(|lines| kinds.current_lines(&values.dir, lines));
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
                self.password.iter_mut().for_each(|password| password.poll(&shared));
                match self.read_users(&shared) {
                    Ok(users) => users.iter().for_each(|users| follow_users(&shared, users)),
                    Err(why) => tracing::warn!("{why}. The users are unchanged"),
                }
                std::thread::sleep(EVERY);
            }
        };
        redoubt_threads::spawn("secrets", poll).map(drop)
    }

    /// Returns the users of the users file, unless it is missing or has not changed since the last call.
    fn read_users(&mut self, shared: &Shared) -> Result<Option<Vec<User>>, String> {
        let Some(path) = &self.files.users else { return Ok(None) };
        let read = match std::fs::read(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.to_string()),
            Ok(bytes) if matches!(&self.users, Some(Ok(last)) if *last == bytes) => return Ok(None),
            // A file that was refused may fit once the password has changed too.
            Ok(bytes) => shared.config.read().parse_user_lines(&bytes).map(|users| (bytes, users)),
        };
        let last = self.users.replace(read.clone().map(|(bytes, _)| bytes));
        match read {
            Ok((_, users)) => Ok(Some(users)),
            Err(_) if last == self.users => Ok(None),
            Err(why) => Err(format!("{}: {why}", path.display())),
        }
    }
}

fn follow_users(shared: &Shared, users: &[User]) {
    files::follow_users_file(shared, shared.node.as_ref().map(|node| &*node.failover), users);
}
