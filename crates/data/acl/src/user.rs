//! An ACL user: credentials and permissions.

use crate::RuleError;
use crate::denial::Denial;
use crate::selector::Selector;
use redoubt_commands::Args;
use redoubt_commands::table::Command;
use sha2::{Digest, Sha256};
use std::fmt::Write;
use subtle::ConstantTimeEq;

/// SHA-256 of a password.
pub type Sha256Hash = [u8; 32];

/// An ACL user with its passwords and selectors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: Vec<u8>,
    is_on: bool,
    needs_no_password: bool,
    /// A payload of RESTORE is checked in any case.
    skips_sanitizing: bool,
    passwords: Vec<Sha256Hash>,
    /// The first has the rules without parentheses.
    selectors: Vec<Selector>,
    /// True if the rule `reset`, and each new selector, allow all channels (`acl-pubsub-default`).
    channels_by_default: bool,
}

impl User {
    /// Sets whether later rules begin with all channels allowed, or with none (`acl-pubsub-default`).
    pub fn set_channels_by_default(&mut self, all: bool) {
        self.channels_by_default = all;
    }

    /// Creates a disabled user without permissions, except optionally for all channels.
    #[must_use]
    pub fn new(name: &[u8], channels_by_default: bool) -> User {
        User {
            name: name.to_vec(),
            is_on: false,
            needs_no_password: false,
            skips_sanitizing: false,
            passwords: Vec::new(),
            selectors: vec![Selector::new(channels_by_default)],
            channels_by_default,
        }
    }

    /// Returns the user's name.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// True if the user is enabled and may log in.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// True if any password, or none, is accepted (`nopass`).
    #[must_use]
    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    /// Applies one ACL rule to the user.
    ///
    /// # Errors
    /// Returns why it makes no sense; then nothing has changed.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match (rule.to_ascii_lowercase().as_slice(), rule) {
            (b"", _) => {}
            (b"on", _) => self.is_on = true,
            (b"off", _) => self.is_on = false,
            (b"nopass", _) => (self.needs_no_password, self.passwords) = (true, Vec::new()),
            (b"resetpass", _) => (self.needs_no_password, self.passwords) = (false, Vec::new()),
            (b"sanitize-payload", _) => self.skips_sanitizing = false,
            (b"skip-sanitize-payload", _) => self.skips_sanitizing = true,
            (b"clearselectors", _) => self.selectors.truncate(1),
            (b"reset", _) => *self = User::new(&self.name, self.channels_by_default),
            (_, [b'>', password @ ..]) => self.add_password(Sha256::digest(password).into()),
            (_, [b'#', digits @ ..]) => self.add_password(hash_of(digits)?),
            (_, [b'<', password @ ..]) => self.remove_password(&Sha256::digest(password).into())?,
            (_, [b'!', digits @ ..]) => self.remove_password(&hash_of(digits)?)?,
            (_, [b'(', rules @ .., b')']) => {
                let mut selector = Selector::new(self.channels_by_default);
                let rules = rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty());
                for rule in rules {
                    selector.apply(rule)?;
                }
                self.selectors.push(selector);
            }
            _ => self.selectors[0].apply(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: Sha256Hash) {
        self.needs_no_password = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: &Sha256Hash) -> Result<(), RuleError> {
        let known = self.passwords.iter().position(|known| known == hash).ok_or(RuleError::NoSuchPassword)?;
        self.passwords.remove(known);
        Ok(())
    }

    /// True if the user is enabled and this password is accepted.
    #[must_use]
    pub fn accepts(&self, password: &[u8]) -> bool {
        let hash: Sha256Hash = Sha256::digest(password).into();
        let is_right =
            self.passwords.iter().fold(false, |right, known| right | bool::from(known.ct_eq(&hash)));
        self.is_on && (self.needs_no_password || is_right)
    }

    /// True if the user has all permissions.
    #[must_use]
    pub fn may_do_all(&self) -> bool {
        self.selectors.iter().any(Selector::allows_all)
    }

    /// True if one of the user's selectors allows only some databases.
    #[must_use]
    pub fn binds_databases(&self) -> bool {
        self.selectors.iter().any(Selector::binds_databases)
    }

    /// Checks that the user may make this call while `db` is selected. If all selectors deny it, the one that passed
    /// the most checks gives the reason.
    ///
    /// # Errors
    /// What he lacks.
    pub fn check(&self, command: &Command, args: &Args<'_>, db: usize) -> Result<(), Denial> {
        let mut reason = Denial::Database(0);
        for selector in &self.selectors {
            match selector.check(command, args, db) {
                Ok(()) => return Ok(()),
                Err(denial) => reason = reason.max(denial),
            }
        }
        Err(reason)
    }

    /// True if one selector allows both the call and reading all keys. For calls that read keys they do not name.
    #[must_use]
    pub fn may_read_all(&self, command: &Command, args: &Args<'_>, db: usize) -> bool {
        self.selectors
            .iter()
            .any(|selector| selector.reads_all() && selector.check(command, args, db).is_ok())
    }

    /// True if a selector allows a call in database 0, and also reading, or with `writes` changing, every key with this prefix.
    #[must_use]
    pub fn may_access_prefix(&self, command: &Command, args: &Args<'_>, prefix: &[u8], writes: bool) -> bool {
        self.selectors.iter().any(|selector| {
            selector.allows_prefix(prefix, writes) && selector.check(command, args, 0).is_ok()
        })
    }

    /// True if a selector allows both a call and reading a key that it does not name.
    #[must_use]
    pub fn may_read_key(&self, command: &Command, args: &Args<'_>, db: usize, key: &[u8]) -> bool {
        self.selectors.iter().any(|selector| selector.reads(key) && selector.check(command, args, db).is_ok())
    }

    /// True if the user may subscribe to a channel or a channel pattern.
    #[must_use]
    pub fn may_listen(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }

    /// Returns the flags shown by ACL GETUSER.
    #[must_use]
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        if self.needs_no_password {
            flags.push("nopass");
        }
        flags.push(if self.skips_sanitizing { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }

    /// Returns the password hashes in hexadecimal.
    #[must_use]
    pub fn passwords(&self) -> Vec<String> {
        let digits = |hash: &Sha256Hash| {
            hash.iter().fold(String::with_capacity(64), |mut text, byte| {
                let _ = write!(text, "{byte:02x}");
                text
            })
        };
        self.passwords.iter().map(digits).collect()
    }

    /// Returns the selectors. The first has the rules without parentheses.
    #[must_use]
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Returns the ACL rules that recreate this user.
    #[must_use]
    pub fn describe(&self) -> Vec<u8> {
        let mut text = self.flags().join(" ").into_bytes();
        for hash in self.passwords() {
            text.extend_from_slice(b" #");
            text.extend_from_slice(hash.as_bytes());
        }
        for (at, selector) in self.selectors.iter().enumerate() {
            let [open, close]: [&[u8]; 2] = if at == 0 { [b" ", b""] } else { [b" (", b")"] };
            text.extend([open, &selector.describe(), close].concat());
        }
        text
    }
}

fn hash_of(digits: &[u8]) -> Result<Sha256Hash, RuleError> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    if digits.len() != 64 {
        return Err(RuleError::BadHash);
    }
    let mut hash = [0; 32];
    for (byte, pair) in hash.iter_mut().zip(digits.chunks(2)) {
        *byte = digit(pair[0])
            .zip(digit(pair[1]))
            .map(|(high, low)| high << 4 | low)
            .ok_or(RuleError::BadHash)?;
    }
    Ok(hash)
}

/// Returns the rules with the words of each parenthesized selector, such as `(+get` and `~a*)`, joined into one.
///
/// # Errors
/// The word whose parenthesis is never closed.
pub fn merge_selectors<W: AsRef<[u8]>>(words: &[W]) -> Result<Vec<Vec<u8>>, &[u8]> {
    let mut merged: Vec<Vec<u8>> = Vec::with_capacity(words.len());
    let mut open: Option<&[u8]> = None;
    for word in words.iter().map(AsRef::as_ref) {
        if open.is_some() {
            if let Some(selector) = merged.last_mut() {
                selector.push(b' ');
                selector.extend_from_slice(word);
            }
            open = open.filter(|_| !word.ends_with(b")"));
        } else {
            merged.push(word.to_vec());
            open = (word.starts_with(b"(") && !word.ends_with(b")")).then_some(word);
        }
    }
    open.map_or(Ok(merged), Err)
}
