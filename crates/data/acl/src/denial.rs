//! Reasons for ACL denials, with Redis's error texts.

/// The permission that a user lacks for a call: the command, or a database, key or channel by its argument position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The database that the word at this position names; 0: the one that is selected.
    Database(usize),
    /// The command, or its subcommand.
    Command,
    /// The key at this position of the call.
    Key(usize),
    /// The channel at this position.
    Channel(usize),
}

impl Denial {
    /// Returns the `reason` field of ACL LOG.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Denial::Database(_) => "database",
            Denial::Command => "command",
            Denial::Key(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// Returns the denied argument of the call, or the command's name.
    #[must_use]
    pub fn object<'w>(self, command: &'w str, words: &[&'w [u8]]) -> &'w [u8] {
        match self {
            Denial::Command => command.as_bytes(),
            Denial::Database(at) | Denial::Key(at) | Denial::Channel(at) => {
                words.get(at).copied().unwrap_or_default()
            }
        }
    }

    /// The error's text without its code.
    #[must_use]
    pub fn text(self, user: &[u8], command: &str) -> String {
        match self {
            Denial::Command => {
                let user = String::from_utf8_lossy(user);
                format!("User {user} has no permissions to run the '{command}' command")
            }
            Denial::Database(_) => "No permissions to access database".into(),
            Denial::Key(_) => "No permissions to access a key".into(),
            Denial::Channel(_) => "No permissions to access a channel".into(),
        }
    }

    /// Like `text`, but also names the denied argument.
    #[must_use]
    pub fn full_text(self, user: &[u8], command: &str, words: &[&[u8]]) -> String {
        let (user_name, object) =
            (String::from_utf8_lossy(user), String::from_utf8_lossy(self.object(command, words)));
        let what = match self {
            Denial::Command => return self.text(user, command),
            Denial::Database(_) => {
                return format!("User {user_name} has no permissions to access database {object}");
            }
            Denial::Key(_) => "key",
            Denial::Channel(_) => "channel",
        };
        format!("User {user_name} has no permissions to access the '{object}' {what}")
    }
}

/// The context in which a call was denied, as shown by ACL LOG: top level, MULTI or Lua.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialContext {
    /// On a connection.
    Toplevel,
    /// In a transaction.
    Multi,
    /// In a script.
    Lua,
}

impl DenialContext {
    /// Returns the `context` field of ACL LOG.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            DenialContext::Toplevel => "toplevel",
            DenialContext::Multi => "multi",
            DenialContext::Lua => "lua",
        }
    }
}
