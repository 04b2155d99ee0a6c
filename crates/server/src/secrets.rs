//! Files with secrets that somebody else writes, as Kubernetes does: read again when they change.
//!
//! - The password: the settings that have it get the new one, and clients may use the former one for a while. Files of several
//!   nodes do not change at the same moment.
//! - Users: what has changed in the file since this node last read it, changes in the deployment. So whatever else was changed
//!   by ACL SETUSER stays.

use crate::state::Shared;
use redoubt_acl::{DEFAULT, User, Users};
use redoubt_config::{Config, decode_text, split_words};
use redoubt_failover::hex;
use redoubt_failover::users::{UserChange, commit, renew_default};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::{ControlFormat, Fact};
use redoubt_node::settings::change;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Between two looks at the files.
const EVERY: Duration = Duration::from_secs(1);
/// Grace period during which the previous password is still accepted.
const FORMER_FOR: Duration = Duration::from_secs(600);
/// The settings that have a password which others use, too.
const PASSWORDS: [&str; 2] = ["requirepass", "masterauth"];
/// The file in `dir` that tells which users this node has read: a name and a digest of his rules in each line.
const KNOWN: &str = "users-read";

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
struct SecretsWatcher {
    files: SecretFiles,
    /// The last text of each.
    password: String,
    users: Option<String>,
    /// The names in the file, until the deployment has them.
    unshared: Option<BTreeSet<String>>,
    /// The settings that have the file's password.
    settings: Vec<&'static str>,
    /// The password before, and since when it is another.
    former: Option<(String, Instant)>,
}

/// Fails if the server would start without the users of its file. A node that has read the file before has them from its deployment.
pub(crate) fn check_users(config: &Config, files: &SecretFiles) -> Result<(), String> {
    let values = config.values();
    let Some(path) = files.users.as_ref().filter(|_| !(values.ha.enabled && values.dir.join(KNOWN).exists()))
    else {
        return Ok(());
    };
    let checked = match std::fs::read(path) {
        Ok(bytes) => parse(&decode_text(&bytes), config.all_channels_by_default()).map(drop),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error.to_string()),
    };
    checked.map_err(|why| format!("{}: {why}", path.display()))
}

/// Starts the thread that looks at the files. It ends with the server.
pub(crate) fn follow(shared: &Arc<Shared>, files: SecretFiles) -> std::io::Result<()> {
    if files == SecretFiles::default() {
        return Ok(());
    }
    let password = files.password.as_deref().and_then(read_password).unwrap_or_default();
    let config = shared.config.read();
    let has_it = |name: &&str| config.get(&[*name]).iter().any(|(_, value)| *value == password);
    let settings = PASSWORDS.into_iter().filter(has_it).collect();
    drop(config);
    let mut follower =
        SecretsWatcher { files, password, users: None, unshared: None, settings, former: None };
    let shared = Arc::clone(shared);
    redoubt_threads::spawn("secrets", move || {
        while !*shared.stop.borrow() {
            follower.poll_password(&shared);
            follower.poll_users(&shared);
            follower.share_names(&shared);
            std::thread::sleep(EVERY);
        }
    })?;
    Ok(())
}

/// The password in a file; nothing while somebody writes it.
fn read_password(path: &Path) -> Option<String> {
    let text = decode_text(&std::fs::read(path).ok()?);
    Some(text.trim_end_matches(['\r', '\n']).to_owned()).filter(|text| !text.is_empty())
}

impl SecretsWatcher {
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
        let (former, is_for_clients) =
            (shared.values().requirepass.clone(), self.settings.contains(&"requirepass"));
        if is_for_clients {
            shared.acl.prepare_rotation(&password);
        }
        if let Err(error) = change(shared, &shared.control, &pairs, true) {
            tracing::warn!("The password in the file cannot be used: {error}");
        } else if is_for_clients && former != password {
            share_default(shared);
            self.former = Some((former, Instant::now()));
            let minutes = FORMER_FOR.as_secs() / 60;
            tracing::info!(
                "The password has changed as its file has. The former one is accepted for {minutes} minutes"
            );
        }
        self.password = password;
    }

    /// Tells the deployment which users the file has, once its format can hold that.
    fn share_names(&mut self, shared: &Shared) {
        let Some(ha) = shared.ha.as_ref().filter(|ha| ha.view().topology.format > ControlFormat::V1) else {
            return;
        };
        self.unshared.take_if(|names| {
            *names == ha.view().topology.file_users
                || commit(ha, vec![TopologyEntry::Fact(Fact::FileUsers(names.clone()))]).is_ok()
        });
    }

    fn poll_users(&mut self, shared: &Shared) {
        let Some(path) = &self.files.users else { return };
        let Some(text) = std::fs::read(path).ok().map(|bytes| decode_text(&bytes)) else { return };
        if self.users.as_ref() == Some(&text) {
            return;
        }
        match take_over(shared, &text) {
            Ok((changed, names)) => {
                self.unshared = Some(names);
                if !changed.is_empty() {
                    tracing::info!("Users have changed as their file has: {}", changed.join(", "));
                }
                self.users = Some(text);
            }
            Err(UsersReloadError::Later) => {}
            Err(UsersReloadError::File(why)) => {
                tracing::warn!("{}: {why}. The users are unchanged", path.display());
                self.users = Some(text);
            }
        }
    }
}

/// Shares a change of the default user, if all nodes have agreed on that user. Otherwise they have files of their own.
fn share_default(shared: &Shared) {
    if let Some(ha) = &shared.ha
        && let Err(why) = renew_default(ha, shared.acl.users().default_user())
    {
        tracing::warn!("The password in the file cannot be used after a restart: {why}");
    }
}

/// The reason why a changed users file was not applied: it is invalid, or the deployment cannot agree on anything yet.
enum UsersReloadError {
    /// The file is wrong.
    File(String),
    /// The deployment cannot agree on anything yet.
    Later,
}

/// Applies the users in `text` whose lines differ from those that this node read last. Returns their names, and all in the file.
fn take_over(shared: &Shared, text: &str) -> Result<(Vec<String>, BTreeSet<String>), UsersReloadError> {
    let all_channels = shared.config.read().all_channels_by_default();
    let wanted = parse(text, all_channels).map_err(UsersReloadError::File)?;
    let record = shared.place().join(KNOWN);
    let known = match (std::fs::read_to_string(&record), shared.ha.as_ref().map(|ha| ha.view())) {
        (Err(_), Some(view)) if !view.topology.is_current(view.me) => return Err(UsersReloadError::Later),
        // The nodes that have read the former file may all be gone, with their folders.
        (Err(_), Some(view)) => view.topology.file_users.iter().map(|name| format!("{name} -\n")).collect(),
        (known, _) => known.unwrap_or_default(),
    };
    let known: BTreeMap<&str, &str> = known.lines().filter_map(|line| line.split_once(' ')).collect();
    let digests: BTreeMap<String, String> =
        wanted.iter().map(|(name, user)| (name.clone(), digest(user))).collect();
    let gone = known.keys().filter(|name| !digests.contains_key(**name));
    let mut changes: Vec<UserChange> =
        gone.map(|name| UserChange::Remove(name.as_bytes().to_vec())).collect();
    let mut changed: Vec<String> =
        known.keys().filter(|name| !digests.contains_key(**name)).map(ToString::to_string).collect();
    for (name, user) in wanted {
        // A single server forgets its users when it stops.
        let is_missing = shared.ha.is_none() && shared.acl.users().get(name.as_bytes()).is_none();
        if is_missing || known.get(&*name) != Some(&&*digests[&name]) {
            changes.push(UserChange::Set(user));
            changed.push(name);
        }
    }
    if changes.is_empty() {
        return Ok((changed, digests.into_keys().collect()));
    }
    if let Some(ha) = &shared.ha {
        let entries = changes.iter().map(UserChange::entry).collect::<Result<Vec<_>, _>>();
        let entries = entries.map_err(|error| UsersReloadError::File(error.to_string()))?;
        commit(ha, entries).map_err(|_| UsersReloadError::Later)?;
    } else {
        shared.change_users(None, |users| changes.into_iter().for_each(|change| change.apply(users)));
    }
    let lines: String = digests.iter().map(|(name, digest)| format!("{name} {digest}\n")).collect();
    if let Err(error) = std::fs::write(&record, lines) {
        tracing::warn!("{} cannot be written: {error}", record.display());
    }
    Ok((changed, digests.into_keys().collect()))
}

fn digest(user: &User) -> String {
    hex(&Sha256::digest(user.describe()))
}

/// The users of a file by name, without the default user: he has the password of another file.
fn parse(text: &str, all_channels: bool) -> Result<BTreeMap<String, User>, String> {
    let mut users = BTreeMap::new();
    for (at, line) in text.lines().enumerate() {
        let fail = |why: &str| format!("line {}: {why}", at + 1);
        let words = split_words(line).ok_or_else(|| fail("unbalanced quotes"))?;
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match &words[..] {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            [user, name, rules @ ..] if user.eq_ignore_ascii_case("user") => {
                let user = Users::made_of(name.as_bytes(), rules, all_channels).map_err(|why| fail(&why))?;
                if user.name() != DEFAULT {
                    users.insert((*name).to_owned(), user);
                }
            }
            _ => return Err(fail("expected 'user <name> <rules>'")),
        }
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_those_of_the_configuration_file() {
        let text = "# people\nuser app on >a ~* +@all\n\nUSER default off\n";
        let users = parse(text, false).unwrap();
        assert_eq!(users.keys().collect::<Vec<_>>(), ["app"]);
        assert!(users["app"].accepts(b"a"));
        for (bad, line) in [("user app +nosuch", 1), ("\nport 1", 2), ("user a \"", 1)] {
            assert!(parse(bad, false).unwrap_err().starts_with(&format!("line {line}: ")), "{bad}");
        }
    }
}
