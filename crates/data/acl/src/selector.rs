//! ACL selectors: the allowed commands, keys and channels.

use crate::RuleError;
use crate::databases::Databases;
use crate::denial::Denial;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::{EngineOp, PubsubOp, ServerOp};
use redoubt_commands::spec::{CATEGORY_NAMES, Categories, Flags, KeyFlags, Run};
use redoubt_commands::table::{Audience, Command, table};
use redoubt_store::glob;
use std::collections::BTreeMap;

/// A pair of read and write flags: the access that an ACL key pattern grants, or that a command needs for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyPermission {
    reads: bool,
    writes: bool,
}

impl KeyPermission {
    const ALL: KeyPermission = KeyPermission { reads: true, writes: true };

    /// Returns the permission that a command needs for a key with these flags.
    fn of(flags: KeyFlags) -> KeyPermission {
        let writes = KeyFlags::INSERT.with(KeyFlags::DELETE).with(KeyFlags::UPDATE);
        KeyPermission { reads: flags.has(KeyFlags::ACCESS), writes: flags.any(writes) }
    }

    fn covers(self, wanted: KeyPermission) -> bool {
        (self.reads || !wanted.reads) && (self.writes || !wanted.writes)
    }
}

/// A glob pattern for keys in an ACL selector, with the read and write access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyPattern {
    pattern: Vec<u8>,
    access: KeyPermission,
    /// Length of the prefix, if the pattern is a literal prefix followed by `*`, as most are.
    prefix: Option<usize>,
}

impl KeyPattern {
    fn new(pattern: &[u8], access: KeyPermission) -> KeyPattern {
        let is_plain = |bytes: &[u8]| !bytes.iter().any(|byte| b"*?[\\".contains(byte));
        let prefix = pattern.strip_suffix(b"*").filter(|prefix| is_plain(prefix)).map(<[u8]>::len);
        KeyPattern { pattern: pattern.to_vec(), access, prefix }
    }

    #[inline]
    fn fits(&self, name: &[u8]) -> bool {
        match self.prefix {
            Some(length) => name.starts_with(&self.pattern[..length]),
            None => glob::matches(&self.pattern, name),
        }
    }
}

/// An ACL selector: a set of allowed commands, keys, channels and databases. A call is allowed if one selector of the
/// user allows all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// Commands that may be called, by id.
    commands: Vec<u64>,
    /// True if the rules begin with `+@all`, which includes commands of later versions.
    begins_with_all: bool,
    /// True if no command was removed after `+@all`.
    all_commands: bool,
    /// Rules for commands, as they were given, without those that later ones replaced.
    rules: Vec<(bool, String)>,
    /// Commands that are allowed with these first arguments only, by id.
    first_arguments: BTreeMap<usize, Vec<Vec<u8>>>,
    all_keys: bool,
    keys: Vec<KeyPattern>,
    all_channels: bool,
    channels: Vec<Vec<u8>>,
    databases: Databases,
}

impl Selector {
    /// Creates a selector that allows nothing, except optionally all channels (`acl-pubsub-default`).
    #[must_use]
    pub fn new(all_channels: bool) -> Selector {
        Selector {
            commands: vec![0; table().len().div_ceil(64)],
            begins_with_all: false,
            all_commands: false,
            rules: Vec::new(),
            first_arguments: BTreeMap::new(),
            all_keys: false,
            keys: Vec::new(),
            all_channels,
            channels: Vec::new(),
            databases: Databases::All,
        }
    }

    /// True if all commands, keys, channels and databases are allowed.
    pub(crate) fn allows_all(&self) -> bool {
        self.all_commands && self.all_keys && self.all_channels && !self.binds_databases()
    }

    /// Applies one ACL rule to the selector.
    pub(crate) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let lower = rule.to_ascii_lowercase();
        match (lower.as_slice(), rule) {
            (b"allkeys" | b"~*", _) => (self.all_keys, self.keys) = (true, Vec::new()),
            (b"resetkeys", _) => (self.all_keys, self.keys) = (false, Vec::new()),
            (b"allchannels" | b"&*", _) => (self.all_channels, self.channels) = (true, Vec::new()),
            (b"resetchannels", _) => (self.all_channels, self.channels) = (false, Vec::new()),
            (b"alldbs", _) => self.databases = Databases::All,
            (b"resetdbs", _) => self.databases = Databases::Only(Vec::new()),
            ([b'd', b'b', b'=', list @ ..], _) => self.databases = Databases::parse(list)?,
            (b"allcommands" | b"+@all", _) => self.begin_with(true),
            (b"nocommands" | b"-@all", _) => self.begin_with(false),
            (_, [b'~' | b'%', ..]) => self.add_keys(rule)?,
            (_, [b'&', pattern @ ..]) => self.add_channels(pattern)?,
            ([sign @ (b'+' | b'-'), b'@', name @ ..], _) => self.change_category(name, *sign == b'+')?,
            ([b'+', name @ ..], _) => self.allow(name)?,
            ([b'-', name @ ..], _) => {
                let command = find(name).ok_or(RuleError::Unknown)?;
                self.set(command, false);
                self.note(command.full_name, false);
            }
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    fn begin_with(&mut self, all: bool) {
        self.commands.fill(if all { u64::MAX } else { 0 });
        (self.begins_with_all, self.all_commands) = (all, all);
        self.rules.clear();
        self.first_arguments.clear();
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::AllKeys);
        }
        let (access, pattern) = match rule {
            [b'~', pattern @ ..] => (KeyPermission::ALL, pattern),
            _ => {
                let end = rule.iter().position(|byte| *byte == b'~').ok_or(RuleError::Syntax)?;
                let access = match rule[1..end].to_ascii_uppercase().as_slice() {
                    b"R" => KeyPermission { writes: false, ..KeyPermission::ALL },
                    b"W" => KeyPermission { reads: false, ..KeyPermission::ALL },
                    b"RW" | b"WR" => KeyPermission::ALL,
                    _ => return Err(RuleError::Syntax),
                };
                (access, &rule[end + 1..])
            }
        };
        check_pattern(pattern)?;
        match self.keys.iter_mut().find(|known| known.pattern == pattern) {
            Some(known) => {
                known.access.reads |= access.reads;
                known.access.writes |= access.writes;
            }
            None => self.keys.push(KeyPattern::new(pattern, access)),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_channels {
            return Err(RuleError::AllChannels);
        }
        check_pattern(pattern)?;
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.to_vec());
        }
        Ok(())
    }

    fn change_category(&mut self, name: &[u8], allow: bool) -> Result<(), RuleError> {
        let (category, name) = category(name).ok_or(RuleError::Unknown)?;
        self.note(&format!("@{name}"), allow);
        // A container comes with its subcommands, and they may be of the category without it.
        for command in table().seen_by(Audience::Deployment).all() {
            if command.categories.has(category) {
                self.set(command, allow);
            }
        }
        Ok(())
    }

    /// Allows a command, a subcommand, or a command with a given first argument. `name` is in lower case.
    fn allow(&mut self, name: &[u8]) -> Result<(), RuleError> {
        if let Some(command) = find(name) {
            self.set(command, true);
            self.note(command.full_name, true);
            return Ok(());
        }
        let bar = name.iter().rposition(|byte| *byte == b'|').ok_or(RuleError::Unknown)?;
        let command = find(&name[..bar]).ok_or(RuleError::Unknown)?;
        let argument = &name[bar + 1..];
        if command.parent.is_some() {
            return Err(RuleError::FirstArgument);
        }
        if argument.is_empty() {
            return Err(RuleError::Syntax);
        }
        if !command.subcommands.is_empty() {
            return Err(RuleError::Unknown);
        }
        let arguments = self.first_arguments.entry(command.id).or_default();
        if !arguments.iter().any(|known| known == argument) {
            arguments.push(argument.to_vec());
        }
        self.note(&String::from_utf8_lossy(name), true);
        Ok(())
    }

    fn set(&mut self, command: &Command, allow: bool) {
        self.all_commands &= allow;
        for command in std::iter::once(command).chain(&command.subcommands) {
            let bit = 1 << (command.id % 64);
            match allow {
                true => self.commands[command.id / 64] |= bit,
                false => self.commands[command.id / 64] &= !bit,
            }
        }
        self.first_arguments.remove(&command.id);
    }

    /// Records a command rule for the selector's description, replacing earlier rules for that command or its
    /// subcommands.
    fn note(&mut self, name: &str, allow: bool) {
        let is_replaced = |known: &str| {
            known.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
        };
        self.rules.retain(|(_, known)| !is_replaced(known));
        self.rules.push((allow, name.to_owned()));
    }

    /// Returns the command permissions as ACL rules.
    #[must_use]
    pub fn command_rules(&self) -> String {
        let mut text = if self.begins_with_all { "+@all".to_owned() } else { "-@all".to_owned() };
        for (allow, name) in &self.rules {
            text.push_str(if *allow { " +" } else { " -" });
            text.push_str(name);
        }
        text
    }

    /// The patterns of keys, as rules.
    #[must_use]
    pub fn key_rules(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let rule = |key: &KeyPattern| {
            let sign: &[u8] = match key.access {
                KeyPermission { reads: true, writes: true } => b"~",
                KeyPermission { reads: true, .. } => b"%R~",
                _ => b"%W~",
            };
            [sign, &key.pattern].concat()
        };
        self.keys.iter().map(rule).collect::<Vec<_>>().join(&b' ')
    }

    /// The patterns of channels, as rules.
    #[must_use]
    pub fn channel_rules(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        self.channels.iter().map(|pattern| [b"&", &pattern[..]].concat()).collect::<Vec<_>>().join(&b' ')
    }

    /// The databases, as a rule; empty if all are allowed.
    #[must_use]
    pub fn database_rules(&self) -> String {
        self.databases.describe()
    }

    /// True if only some databases may be used.
    #[must_use]
    pub fn binds_databases(&self) -> bool {
        self.databases != Databases::All
    }

    /// Returns the ACL rules that recreate this selector.
    #[must_use]
    pub fn describe(&self) -> Vec<u8> {
        let mut parts = vec![self.key_rules()];
        if !self.all_channels {
            parts.push(b"resetchannels".to_vec());
        }
        parts.extend([
            self.channel_rules(),
            self.database_rules().into_bytes(),
            self.command_rules().into_bytes(),
        ]);
        parts.retain(|part| !part.is_empty());
        parts.join(&b' ')
    }

    /// Checks a call against this selector. `db` is the selected database.
    pub(crate) fn check(&self, command: &Command, args: &Args<'_>, db: usize) -> Result<(), Denial> {
        self.databases.check(command, args, db)?;
        if !self.all_commands && !self.allows(command, args) {
            return Err(Denial::Command);
        }
        if !self.all_keys && !command.spec.keys.is_empty() {
            self.check_keys(command, args)?;
        }
        if !self.all_channels
            && let Some((at, is_pattern)) = channels_of(command)
        {
            let last = if matches!(command.spec.run, Run::Engine(_)) { at + 1 } else { args.len() };
            let denied = (at..last).find(|at| !self.allows_channel(args.get(*at), is_pattern));
            return denied.map_or(Ok(()), |at| Err(Denial::Channel(at)));
        }
        Ok(())
    }

    fn allows(&self, command: &Command, args: &Args<'_>) -> bool {
        if self.commands[command.id / 64] >> (command.id % 64) & 1 != 0
            || command.spec.flags.has(Flags::NO_AUTH)
        {
            return true;
        }
        self.first_arguments.get(&command.id).is_some_and(|known| {
            args.words().get(1).is_some_and(|word| known.iter().any(|known| known.eq_ignore_ascii_case(word)))
        })
    }

    #[inline]
    fn check_keys(&self, command: &Command, args: &Args<'_>) -> Result<(), Denial> {
        let (at, flags) = (command.single_key, command.spec.keys[0].flags);
        let is_plain_key = !flags.has(KeyFlags::VARIABLE_FLAGS) && !flags.has(KeyFlags::NOT_KEY);
        if is_plain_key && at > 0 && at < args.len() {
            let is_allowed = self.allows_key(args.get(at), KeyPermission::of(flags));
            return if is_allowed { Ok(()) } else { Err(Denial::Key(at)) };
        }
        let mut keys = KeyList::new();
        // Arguments that contradict the key specs make the handler answer with its own error.
        let _ = keys_of(command.spec, args, &mut keys);
        let denied = keys.iter().find(|key| {
            !key.flags.has(KeyFlags::NOT_KEY)
                && !self.allows_key(args.get(key.index), KeyPermission::of(key.flags))
        });
        denied.map_or(Ok(()), |key| Err(Denial::Key(key.index)))
    }

    /// True if every key with this prefix may be read, or with `writes` also changed.
    pub(crate) fn allows_prefix(&self, prefix: &[u8], writes: bool) -> bool {
        let is_open = |key: &&KeyPattern| key.pattern.ends_with(b"*") && !key.pattern.ends_with(b"\\*");
        self.all_keys
            || self
                .keys
                .iter()
                .filter(is_open)
                .any(|key| key.access.covers(KeyPermission { reads: true, writes }) && key.fits(prefix))
    }

    pub(crate) fn reads(&self, name: &[u8]) -> bool {
        self.all_keys || self.allows_key(name, KeyPermission { reads: true, writes: false })
    }

    fn allows_key(&self, name: &[u8], wanted: KeyPermission) -> bool {
        self.keys.iter().any(|key| key.access.covers(wanted) && key.fits(name))
    }

    /// True if all keys may be read.
    pub(crate) fn reads_all(&self) -> bool {
        self.all_keys || self.keys.iter().any(|key| key.access.reads && key.pattern == b"*")
    }

    /// True if a channel may be published and subscribed to. A pattern must equal an allowed pattern literally.
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        let fits =
            |allowed: &Vec<u8>| if is_pattern { allowed == name } else { glob::matches(allowed, name) };
        self.all_channels || self.channels.iter().any(fits)
    }
}

/// Rejects a pattern that contains NUL or whitespace, which separates rules.
fn check_pattern(pattern: &[u8]) -> Result<(), RuleError> {
    let is_bad = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0 || *byte == 0x0b;
    if pattern.iter().any(is_bad) { Err(RuleError::Syntax) } else { Ok(()) }
}

fn find(name: &[u8]) -> Option<&'static Command> {
    table().seen_by(Audience::Deployment).lookup_full(name)
}

/// The category of this name, in lower case.
pub(crate) fn category(name: &[u8]) -> Option<(Categories, &'static str)> {
    CATEGORY_NAMES.iter().find(|(_, known)| known.as_bytes() == name).copied()
}

/// The position of the first channel in calls of this command, and whether channels are patterns there.
fn channels_of(command: &Command) -> Option<(usize, bool)> {
    match command.spec.run {
        Run::Engine(EngineOp::Publish | EngineOp::Spublish) => Some((1, false)),
        Run::Server(ServerOp::Pubsub(PubsubOp::Subscribe | PubsubOp::Ssubscribe)) => Some((1, false)),
        Run::Server(ServerOp::Pubsub(PubsubOp::Psubscribe)) => Some((1, true)),
        _ => None,
    }
}
