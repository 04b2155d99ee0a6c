//! The users and settings in a node's files, on its command line and in its environment. One rule holds for all: what was edited since
//! the node last read them applies to the deployment, what is unchanged undoes no command, and what differs is named
//! (docs/decisions/0052-files-and-commands.md).

mod passwords;
mod record;
mod saved;

pub use passwords::PasswordHistory;
pub use saved::{FollowedFiles, note_users_saved};

use crate::FailoverContext;
use crate::settings::{FOLLOW, FOLLOWED_NODES};
use crate::standby::COPIED_USERS;
use crate::users::{self, commit};
use record::{ByName, FileValues, parse_record, rules_by_name, rules_of};
use redoubt_acl::{User, Users};
use redoubt_config::Config;
use redoubt_engine::core::Core;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::{ACKS, MIN_REPLICAS, Topology};
use redoubt_ha::{ControlFormat, Fact};
use redoubt_locks::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

/// The records in `dir`: of the settings, of `user` lines or the `aclfile`, and of the users file.
const SETTINGS_READ: &str = "settings-read";
const ACL_READ: &str = "acl-read";
const USERS_READ: &str = "users-read";

/// The settings that decide what is on the disk. They change only once the data are loaded, and never because a line is gone.
pub(crate) const DURABILITY: [&str; 5] =
    ["appendonly", "appendfsync", "no-appendfsync-on-rewrite", "save", "rdb-version"];
const DEFAULT: &str = "default";
const REQUIREPASS: &str = "requirepass";
const MASTERAUTH: &str = "masterauth";
/// Most names in one list of the log or of INFO.
const NAMES_MAX: usize = 20;

/// The contents of a node's files.
#[derive(Clone, Default)]
pub struct FileContents {
    settings: FileValues,
    /// From `user` lines or the `aclfile`.
    users: FileValues,
    /// From the users file, once that could be read. They count more than `users`.
    followed: Option<FileValues>,
}

/// The contents of this node's files, and how far the deployment knows them.
#[derive(Default)]
pub(crate) struct NodeFiles {
    /// Locked while a record is written, so the control thread does not take it.
    contents: Mutex<FileContents>,
    /// True once the edits are committed.
    is_settled: AtomicBool,
    /// The control format in which the edits were committed. They are proposed again in a later format, which records more.
    settled_in: AtomicU8,
    /// Locked by the job that proposes.
    turn: Mutex<()>,
    /// The users and settings that are not as the files say.
    differences: Mutex<String>,
}

fn settings_of(config: &Config) -> ByName {
    let given = config
        .deployment_values()
        .filter(|(name, _, is_given)| *is_given && ![FOLLOWED_NODES, COPIED_USERS].contains(name));
    given.map(|(name, value, _)| (name.to_owned(), value)).collect()
}

/// Returns the value that a setting of a file means to a deployment.
fn as_agreed<'v>(name: &str, value: &'v str) -> &'v str {
    if name == MIN_REPLICAS && value == "0" { "auto" } else { value }
}

fn set_entry(name: &str, value: &str) -> TopologyEntry {
    TopologyEntry::Set { name: name.into(), value: Some(value.into()) }
}

fn user_entry(name: &str, rules: &str) -> TopologyEntry {
    TopologyEntry::User { name: name.into(), rules: Some(rules.into()) }
}

/// True for the rules of a default user who is only what `requirepass` says.
fn is_plain(rules: &str, requirepass: &str) -> bool {
    rules == rules_of(Users::new(requirepass).default_user())
}

impl FileContents {
    /// Takes the settings of a start and the users that have a line there, and reads their records.
    pub fn open(config: &Config, users: &[User]) -> FileContents {
        let dir = config.values().dir;
        let mut users = FileValues::open_deferred(dir.join(ACL_READ), rules_by_name(users));
        // The configuration may include the users file, whose removals have been applied once already.
        let outdated = saved::outdated(&dir);
        if let Some(read) = &mut users.read {
            read.retain(|name, digest| users.values.contains_key(name) || outdated.get(name) != Some(digest));
        }
        FileContents {
            settings: FileValues::open_deferred(dir.join(SETTINGS_READ), settings_of(config)),
            users,
            followed: None,
        }
    }

    /// Returns the rules that the files give a user.
    fn rules(&self, name: &str) -> Option<&String> {
        self.followed.iter().chain([&self.users]).find_map(|file| file.values.get(name))
    }

    fn user_names(&self) -> BTreeSet<&String> {
        self.followed.iter().chain([&self.users]).flat_map(|file| file.values.keys()).collect()
    }

    /// Returns the entries for the edits that `topology` lacks.
    fn edits(&self, topology: &Topology) -> Vec<TopologyEntry> {
        let settings = self.setting_edits(topology);
        let mut users = self.user_edits(topology);
        let password = [&settings, &topology.settings, &self.settings.values]
            .into_iter()
            .find_map(|all| all.get(REQUIREPASS));
        let password = password.map_or("", |password| password);
        let is_edited =
            self.settings.edits().iter().any(|(name, value)| *name == REQUIREPASS && value.is_some());
        match topology.users.get(DEFAULT).filter(|rules| !rules.is_empty()) {
            Some(rules) if is_edited && self.rules(DEFAULT).is_none() => {
                let mut all = Users::new("");
                users::read(DEFAULT, rules).apply(&mut all);
                all.set_password(password);
                users.insert(DEFAULT.into(), rules_of(all.default_user()));
            }
            Some(_) => {}
            None => users.retain(|name, rules| name != DEFAULT || !is_plain(rules, password)),
        }
        let users = users.iter().filter(|(name, rules)| topology.users.get(*name) != Some(rules));
        let settings = settings.iter().filter(|(name, value)| topology.settings.get(*name) != Some(value));
        users
            .map(|(name, rules)| user_entry(name, rules))
            .chain(settings.map(|(name, value)| set_entry(name, value)))
            .collect()
    }

    /// Returns the edited settings that the deployment has agreed on. Any other is each node's own, and holds already.
    fn setting_edits(&self, topology: &Topology) -> ByName {
        let mut edits = ByName::new();
        // An edit may be older than the end of a standby, and following again would replace the data.
        for (name, value) in self.settings.edits().into_iter().filter(|(name, _)| *name != FOLLOW) {
            let value = match (value, topology.settings.get(name)) {
                (Some(value), agreed) if agreed.is_some() || name == ACKS => Some(value.to_owned()),
                // A value of CONFIG SET stays when the line that it overrides is removed.
                (None, Some(agreed)) if self.settings.had(name, agreed) && !is_kept_without_line(name) => {
                    Config::new()
                        .deployment_values()
                        .find(|(known, ..)| *known == name)
                        .map(|(_, default, _)| default)
                }
                _ => None,
            };
            edits.extend(value.map(|value| (name.to_owned(), as_agreed(name, &value).to_owned())));
        }
        // As with CONFIG SET, or the former password would go on admitting nodes.
        if let Some(password) = edits.get(REQUIREPASS)
            && !self.settings.values.contains_key(MASTERAUTH)
            && topology.settings.get(MASTERAUTH) == topology.settings.get(REQUIREPASS)
        {
            edits.insert(MASTERAUTH.into(), password.clone());
        }
        edits
    }

    /// Returns the edited users with their rules, which are empty for those that are gone.
    fn user_edits(&self, topology: &Topology) -> ByName {
        let mut followed = self.followed.clone().unwrap_or_default();
        if self.followed.is_some() && followed.read.is_none() {
            // The nodes that have read the former file may all be gone, with their folders.
            followed.read = Some(parse_record(topology.file_users.iter().map(String::as_str)));
            followed.covers_default = topology.format >= ControlFormat::V3
                || topology.file_users.iter().any(|line| line.contains(' '));
        }
        // A line without a recorded digest is no edit, so it does not overwrite an agreed user.
        let is_agreed = topology.users.contains_key(DEFAULT) || topology.settings.contains_key(REQUIREPASS);
        let is_unknown = |name: &str| match followed.read.as_ref().and_then(|read| read.get(name)) {
            Some(digests) if digests.is_empty() => {
                followed.values.contains_key(name) && topology.users.contains_key(name)
            }
            _ => name == DEFAULT && is_agreed && !followed.covers_default,
        };
        let own = self.users.edits().into_iter().filter(|(name, _)| !followed.values.contains_key(*name));
        // The default user stays as it is without a line, as with ACL LOAD.
        let edits = followed
            .edits()
            .into_iter()
            .filter(|(name, _)| !is_unknown(name))
            .chain(own)
            .filter(|edit| *edit != (DEFAULT, None));
        edits.map(|(name, rules)| (name.to_owned(), rules.unwrap_or_default().to_owned())).collect()
    }

    /// Returns the names of the users and settings that are not as the files say.
    fn differences(&self, core: &Core) -> Vec<String> {
        let (running, config) = (core.acl.users(), core.config.read());
        let mut names = Vec::new();
        for (name, value) in &self.settings.values {
            let is_replaced = name == REQUIREPASS
                && self.rules(DEFAULT).is_none()
                && !running.default_user().accepts(value.as_bytes());
            if is_replaced || !(config.holds(name, value) || config.holds(name, as_agreed(name, value))) {
                names.push(name.clone());
            }
        }
        let mut users = BTreeSet::from_iter(self.user_names().into_iter().cloned());
        if !users.is_empty() || config.acl_file().is_some() {
            let others = running.iter().map(|user| String::from_utf8_lossy(user.name()).into_owned());
            users.extend(others.filter(|name| name != DEFAULT));
        }
        users.retain(|name| {
            running.get(name.as_bytes()).map(|user| rules_of(user)).as_ref() != self.rules(name)
        });
        names.extend(users.iter().map(|name| format!("user {name}")));
        names
    }

    /// Logs the edits that apply to the whole deployment, and those that do not apply.
    fn log_edits(&self, topology: &Topology) {
        let applied = self.edits(topology).into_iter().filter_map(|entry| match entry {
            TopologyEntry::User { name, .. } => Some(format!("user {name}")),
            TopologyEntry::Set { name, .. } => Some(name),
            _ => None,
        });
        let applied = listed(&Vec::from_iter(applied));
        if !applied.is_empty() {
            tracing::info!("Edits of this node's files now hold on all nodes: {applied}");
        }
        for (name, value) in self.settings.edits() {
            let agreed = topology.settings.get(name).map_or("", |agreed| agreed);
            let is_kept = value.is_none() && is_kept_without_line(name) && !agreed.is_empty();
            if is_kept || (name == FOLLOW && value.unwrap_or_default() != agreed) {
                tracing::warn!(
                    "{name} keeps the deployment's value although its line has changed: use CONFIG SET"
                );
            }
        }
        if self.followed.iter().chain([&self.users]).any(|file| file.edits().contains(&(DEFAULT, None))) {
            tracing::warn!("The default user keeps its rules although its line is gone: use ACL SETUSER");
        }
    }
}

/// True for a setting whose default would open the deployment or cost it data.
fn is_kept_without_line(name: &str) -> bool {
    Config::is_secret(name) || DURABILITY.contains(&name)
}

fn listed(names: &[String]) -> String {
    let more = names.len().saturating_sub(NAMES_MAX);
    let text = names[..names.len() - more].join(", ").replace(char::is_control, " ");
    if more == 0 { text } else { format!("{text} and {more} more") }
}

impl NodeFiles {
    /// Returns the entries for the edits that `topology` lacks.
    pub(crate) fn edits(&self, topology: &Topology) -> Vec<TopologyEntry> {
        self.contents.lock().edits(topology)
    }

    /// True if `propose` has work.
    pub(crate) fn has_news(&self, topology: &Topology) -> bool {
        !self.is_settled.load(Relaxed) || self.settled_in.load(Relaxed) < topology.format.0
    }

    /// Has the files proposed again, for a node that may have come to another deployment.
    pub(crate) fn unsettle(&self) {
        self.is_settled.store(false, Relaxed);
    }
}

/// Commits the edits of the files and the users that the deployment does not know, and records that the files were read.
pub(crate) fn propose(context: &FailoverContext, topology: &Topology) -> Result<(), String> {
    let files = &context.files;
    let Some(_turn) = files.turn.try_lock().filter(|_| files.has_news(topology)) else {
        return Err("another job has them".into());
    };
    let (contents, running) = (files.contents.lock().clone(), context.server.acl.users());
    let mut entries = contents.edits(topology);
    let edited = contents.user_edits(topology);
    for name in contents
        .user_names()
        .into_iter()
        .filter(|name| !topology.users.contains_key(*name) && !edited.contains_key(*name))
    {
        // The default user may have got another password by CONFIG SET.
        let rules = running.get(name.as_bytes()).map(|user| rules_of(user));
        let rules =
            rules.filter(|rules| name != DEFAULT || !is_plain(rules, &context.server.values().requirepass));
        entries.extend(rules.map(|rules| user_entry(name, &rules)));
    }
    let is_shared = topology.format > ControlFormat::V1;
    let lines = contents.followed.as_ref().map(|file| file.lines().collect());
    let lines = lines.filter(|lines| is_shared && *lines != topology.file_users);
    entries.extend(lines.map(|lines| TopologyEntry::Fact(Fact::FileUsers(lines))));
    commit(&context.ha, entries)?;
    contents.log_edits(topology);
    let now = &mut *files.contents.lock();
    for file in [&mut now.settings, &mut now.users].into_iter().filter(|file| !file.is_recorded) {
        file.mark_read(&file.values.clone(), |_| false);
    }
    // Before format 3 a rollback to bfea3006 is possible. That build does not update these records, so its CONFIG REWRITE would pass for an edit.
    if topology.format >= ControlFormat::V3 {
        [&mut now.settings, &mut now.users].into_iter().for_each(FileValues::begin_record);
    }
    // The users file may have changed again meanwhile.
    let proposed = contents.followed.as_ref().map(|file| &file.values);
    if let Some((file, values)) = now.followed.as_mut().zip(proposed) {
        file.mark_read(values, |_| false);
    }
    files.is_settled.store(now.followed.as_ref().map(|file| &file.values) == proposed, Relaxed);
    files.settled_in.store(topology.format.0, Relaxed);
    Ok(())
}

/// Finds what differs from the files, once their edits are committed.
pub fn compare(context: &FailoverContext) {
    let contents = context.files.contents.lock();
    if context.files.is_settled.load(Relaxed) {
        let names = listed(&contents.differences(&context.server));
        *context.files.differences.lock() = names;
    }
}

/// Returns the names of the users and settings that are not as this node's files say, separated by commas.
pub fn differences(context: &FailoverContext) -> String {
    context.files.differences.lock().clone()
}

/// Sets the contents of the files. Call it before the node starts.
pub fn declare(context: &FailoverContext, contents: FileContents) {
    *context.files.contents.lock() = contents;
}

/// Records that CONFIG REWRITE has written this configuration, which is therefore no edit.
pub fn note_rewritten(context: &FailoverContext, config: &Config) {
    let mut contents = context.files.contents.lock();
    let settings = settings_of(config);
    contents.settings.mark_read(&settings, |name| config.is_overridden(name));
    contents.settings.values = settings;
    drop(contents);
    match config.acl_file() {
        Some(_) => compare(context),
        None => note_acl_file(context, &config.listed_users().unwrap_or_default()),
    }
}

/// Records that a command has written these users to their file, or has loaded them from it.
pub fn note_acl_file(context: &FailoverContext, users: &[User]) {
    let (mut contents, users) = (context.files.contents.lock(), rules_by_name(users));
    contents.users.mark_read(&users, |_| false);
    contents.users.values = users;
    drop(contents);
    compare(context);
}

/// Commits a new password of the password file for those of these settings that the deployment has agreed on. `rotate` gives it to
/// the default user. Returns why the deployment cannot agree now.
pub fn share_password(
    context: &FailoverContext,
    settings: &[(&str, &str)],
    rotate: Option<&dyn Fn(&mut Users)>,
) -> Result<(), String> {
    let topology = &context.ha.view().topology;
    let is_agreed = topology.users.contains_key(DEFAULT) || topology.settings.contains_key(REQUIREPASS);
    if let Some(rotate) = rotate.filter(|_| is_agreed) {
        users::edit_default(&context.server, &context.ha, rotate)?;
    }
    let agreed = settings
        .iter()
        .filter(|(name, value)| topology.settings.get(*name).is_some_and(|agreed| agreed != value));
    commit(&context.ha, agreed.map(|(name, value)| set_entry(name, value)).collect())?;
    let mut contents = context.files.contents.lock();
    settings.iter().for_each(|(name, value)| contents.settings.note(name, value));
    Ok(())
}

/// True if the server with this folder has read its users file before.
pub fn has_read_users_file(dir: &Path) -> bool {
    dir.join(USERS_READ).exists()
}

/// Takes the present users of the users file. A node proposes the edits, and a single server applies them at once.
pub fn follow_users_file(core: &Core, node: Option<&FailoverContext>, users: &[User]) {
    let mut file = FileValues::open(core.values().dir.join(USERS_READ), rules_by_name(users));
    let alone = FileContents { followed: Some(file.clone()), ..FileContents::default() };
    let edits = alone.user_edits(&Topology::default());
    saved::note_outdated(core, &edits);
    if let Some(context) = node {
        // `propose` may have replaced the record meanwhile.
        let mut contents = context.files.contents.lock();
        let mut file = FileValues::open(core.values().dir.join(USERS_READ), file.values);
        contents.followed.iter().for_each(|former| file.note_gone(former));
        contents.followed = Some(file);
        return context.files.unsettle();
    }
    if !edits.is_empty() {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of bfea3006 have told the deployment only the names in the users file.
    #[test]
    fn a_node_with_an_empty_folder_undoes_no_command_during_an_upgrade() {
        let by_name =
            |pairs: [(&str, &str); 2]| ByName::from(pairs.map(|(name, rules)| (name.into(), rules.into())));
        let users = by_name([("deleted", ""), ("gone", "on")]);
        let topology = Topology { file_users: users.keys().cloned().collect(), users, ..Topology::default() };
        let followed = FileValues::open(Default::default(), by_name([("deleted", "on"), ("new", "on")]));
        let contents = FileContents { followed: Some(followed), ..FileContents::default() };
        assert_eq!(contents.user_edits(&topology), by_name([("gone", ""), ("new", "on")]));
    }
}
