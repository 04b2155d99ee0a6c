//! Users: `user` lines, `aclfile`, and the default user's password, which is `requirepass`.
//!
//! Format: <https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>

use super::value::os_reason;
use super::{Config, Value, text};
use redoubt_acl::{DEFAULT, User, Users, parse_users, split_at_blanks};
use std::path::PathBuf;
use std::sync::Arc;

/// The user of a line without and with all channels by default, since `acl-pubsub-default` may come after the line.
pub(super) type UserLine = [Arc<User>; 2];

/// Parses the arguments of a `user` line. Returns the user and its plaintext password, if the line has one.
pub(super) fn parse(words: &[&str], all_channels: bool) -> Result<(User, Option<String>), String> {
    let Some((name, rules)) = words.split_first() else {
        return Err("wrong number of arguments".into());
    };
    let user = Users::of_line(name, rules, all_channels)?;
    let mut passwords = rules.iter().filter_map(|rule| rule.strip_prefix('>'));
    Ok((user, passwords.next().map(str::to_owned).filter(|_| passwords.next().is_none())))
}

/// Returns an error text if `requirepass` contradicts the default user's line.
pub(super) fn contradiction(user: &User, requirepass: &str) -> Option<&'static str> {
    if requirepass.is_empty() || !user.is_on() {
        return None;
    }
    if user.needs_no_password() {
        return Some(
            "this line lets everybody in without a password, but requirepass asks for one: remove one of the two",
        );
    }
    let agrees = user.accepts(requirepass.as_bytes());
    (!agrees).then_some("requirepass is not the password of this line: remove one of the two")
}

impl Config {
    /// True if new users may use all channels.
    #[doc(hidden)]
    pub fn all_channels_by_default(&self) -> bool {
        matches!(self.value("acl-pubsub-default"), Value::Choice("allchannels"))
    }

    /// Returns the users of the `user` lines.
    pub(super) fn user_lines(&self) -> impl Iterator<Item = &Arc<User>> {
        let all_channels = self.all_channels_by_default();
        self.users.iter().map(move |line| &line[usize::from(all_channels)])
    }

    /// The file that users are kept in.
    #[doc(hidden)]
    pub fn acl_file(&self) -> Option<PathBuf> {
        let name = self.text("aclfile");
        let folder = self.path("dir").unwrap_or_default();
        (!name.is_empty()).then(|| folder.join(name))
    }

    /// The users as they are configured. Where there is an `aclfile`, it is read.
    ///
    /// # Errors
    /// Returns why that file cannot be used.
    #[doc(hidden)]
    pub fn users(&self) -> Result<Users, String> {
        let mut users = Users::new(&self.text("requirepass"));
        self.listed_users()?.into_iter().for_each(|user| users.set(user));
        Ok(users)
    }

    /// Returns the users that have a line in the configuration or in its `aclfile`.
    ///
    /// # Errors
    /// Returns why that file cannot be used.
    #[doc(hidden)]
    pub fn listed_users(&self) -> Result<Vec<User>, String> {
        let Some(path) = self.acl_file() else {
            return Ok(self.user_lines().map(|user| User::clone(user)).collect());
        };
        if !self.users.is_empty() {
            return Err("users are defined by 'user' lines and by 'aclfile': choose one of the two".into());
        }
        let bytes = std::fs::read(&path).map_err(|error| {
            format!("the aclfile {} cannot be read: {}", path.display(), os_reason(&error))
        })?;
        let users = parse_users(&text::decode_text(&bytes), split_at_blanks, self.all_channels_by_default());
        users.map_err(|errors| {
            let lines = errors.iter().map(|error| format!("{}:{error}", path.display()));
            lines.collect::<Vec<_>>().join("; ")
        })
    }

    /// Parses a file that has only `user` lines, written as in a configuration file.
    ///
    /// # Errors
    /// All lines that make no sense, or that the default user's line contradicts `requirepass`.
    #[doc(hidden)]
    pub fn parse_user_lines(&self, bytes: &[u8]) -> Result<Vec<User>, String> {
        let users = parse_users(&text::decode_text(bytes), text::split_words, self.all_channels_by_default());
        let users = users.map_err(|errors| {
            Vec::from_iter(errors.iter().map(|error| format!("line {error}"))).join("; ")
        })?;
        let default = users.iter().find(|user| user.name() == DEFAULT);
        match default.and_then(|user| contradiction(user, &self.text("requirepass"))) {
            Some(reason) => Err(format!("user default: {reason}")),
            None => Ok(users),
        }
    }

    /// Returns the users that lines would give with the other value of `acl-pubsub-default`, without those that would be an error.
    /// They are the lines of `users_file`, or else those of `listed_users`.
    #[doc(hidden)]
    pub fn users_by_other_default(&self, users_file: Option<&[u8]>) -> Vec<User> {
        let all_channels = !self.all_channels_by_default();
        let (text, split) = match (users_file, self.acl_file()) {
            (Some(bytes), _) => (text::decode_text(bytes), text::split_words as fn(&str) -> _),
            (None, Some(path)) => {
                (text::decode_text(&std::fs::read(path).unwrap_or_default()), split_at_blanks as _)
            }
            (None, None) => {
                return self.users.iter().map(|line| User::clone(&line[usize::from(all_channels)])).collect();
            }
        };
        text::lines(&text)
            .flat_map(|line| parse_users(line, split, all_channels).unwrap_or_default())
            .collect()
    }

    /// Makes `requirepass` the only password of the default user, if a `user` line defines that user.
    pub(super) fn set_default_password(&mut self) {
        let mut users = Users::new("");
        let password = self.text("requirepass");
        for user in self.users.iter_mut().flatten().filter(|user| user.name() == DEFAULT) {
            users.set(User::clone(user));
            users.set_password(&password);
            *user = Arc::clone(users.default_user());
        }
    }

    /// Records the current users for CONFIG REWRITE. A default user that `requirepass` fully describes needs no line.
    #[doc(hidden)]
    pub fn set_users(&mut self, users: &Users) {
        self.users.clear();
        if self.acl_file().is_none() {
            let plain = Users::new(&self.text("requirepass"));
            let is_plain = |user: &User| user.describe() == plain.default_user().describe();
            let told = users.iter().filter(|user| user.name() != DEFAULT || !is_plain(user));
            self.users = told.map(|user| [user, user].map(Arc::clone)).collect();
        }
    }

    /// Empties a `requirepass` that the line of the default user contradicts, since a start would refuse a file with both.
    #[doc(hidden)]
    #[must_use]
    pub fn without_replaced_password(mut self) -> Config {
        let line = self.user_lines().find(|user| user.name() == DEFAULT);
        if line.and_then(|user| contradiction(user, &self.text("requirepass"))).is_some() {
            // Clears an equal `masterauth` too, or the replaced password would go on admitting nodes.
            if self.values().ha.enabled && self.text("masterauth") == self.text("requirepass") {
                self.note("masterauth", "");
            }
            self.note("requirepass", "");
        }
        self
    }
}

/// The name of the user that a line of a file defines.
fn name_in(line: &str) -> Option<Vec<u8>> {
    let words = text::split_words(line)?;
    let [first, name, ..] = &words[..] else { return None };
    first.eq_ignore_ascii_case("user").then(|| name.clone().into_bytes())
}

/// Returns the users defined in the files that this file includes.
fn included(text: &str) -> Vec<Arc<User>> {
    let lines = text::lines(text).filter(|line| name_in(line).is_none());
    let mut read = Config::new();
    // Up to the first bad line, if somebody has broken a file meanwhile.
    let _ = read.reader().stdin(&lines.collect::<Vec<_>>().join("\n"));
    read.user_lines().cloned().collect()
}

/// Returns the name of a user whom a file included by `text` defines differently from now, so that a rewrite cannot save it.
pub(super) fn changed_elsewhere(config: &Config, text: &str) -> Option<String> {
    let present = config.acl_file().is_none().then(|| config.users().ok()).flatten()?;
    let differs = |user: &&Arc<User>| {
        present.get(user.name()).is_none_or(|present| present.describe() != user.describe())
    };
    let all = included(text);
    all.iter().find(differs).map(|user| String::from_utf8_lossy(user.name()).into_owned())
}

/// Brings the `user` lines of a file in line with the users: those that still say the right thing stay.
pub(super) fn rewrite(config: &Config, lines: &mut Vec<String>) -> Vec<String> {
    let elsewhere = included(&lines.join("\n"));
    let mut missing = Vec::from_iter(config.user_lines().cloned());
    missing.retain(|user| elsewhere.iter().all(|other| other.name() != user.name()));
    let users = if config.acl_file().is_some() { None } else { config.users().ok() };
    lines.retain(|line| {
        let words = text::split_words(line).unwrap_or_default();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let Some((_, rules)) = words.split_first().filter(|(name, _)| name.eq_ignore_ascii_case("user"))
        else {
            return true;
        };
        let Ok((said, _)) = parse(rules, config.all_channels_by_default()) else { return false };
        let is_right = |known: &Arc<User>| known.describe() == said.describe();
        let is_kept = users.as_ref().and_then(|users| users.get(said.name())).is_some_and(is_right);
        missing.retain(|user| !is_kept || user.name() != said.name());
        is_kept
    });
    let line = |user: &Arc<User>| [b"user ", user.name(), b" ", &user.describe()].concat();
    missing.iter().map(|user| String::from_utf8_lossy(&line(user)).into_owned()).collect()
}
