//! The agreed state: a value for each user and setting, and the facts that tell an edit from a line that the deployment has had.

use crate::{MASTERAUTH, REQUIREPASS};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

/// The id of a line that is not there.
pub const ABSENT: &str = "-";
/// Most lines that are known of one item from one source. A file that is further behind counts as edited.
const LINES_MAX: usize = 32;

/// A setting or a user, by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AgreedItem {
    /// A setting of the whole deployment. Its value is as CONFIG GET shows it.
    Setting(String),
    /// A user. Its value has the rules as ACL LIST shows them, and is empty once the user is deleted.
    User(String),
}

impl AgreedItem {
    /// Returns the default user.
    #[must_use]
    pub fn default_user() -> AgreedItem {
        AgreedItem::User("default".into())
    }

    /// Returns the setting `requirepass`.
    #[must_use]
    pub fn requirepass() -> AgreedItem {
        AgreedItem::Setting(REQUIREPASS.into())
    }

    /// Returns the setting `masterauth`.
    #[must_use]
    pub fn masterauth() -> AgreedItem {
        AgreedItem::Setting(MASTERAUTH.into())
    }

    /// Parses what `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> AgreedItem {
        text.strip_prefix("user ")
            .map_or_else(|| AgreedItem::Setting(text.into()), |name| AgreedItem::User(name.into()))
    }

    /// Returns the name of the setting or the user.
    #[must_use]
    pub fn name(&self) -> &str {
        let (AgreedItem::Setting(name) | AgreedItem::User(name)) = self;
        name
    }

    /// True for a user.
    #[must_use]
    pub fn is_user(&self) -> bool {
        matches!(self, AgreedItem::User(_))
    }

    pub(crate) fn is_default_user(&self) -> bool {
        self.is_user() && self.name() == "default"
    }

    pub(crate) fn is_setting(&self, name: &str) -> bool {
        !self.is_user() && self.name() == name
    }
}

impl Display for AgreedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_user() { "user " } else { "" }, self.name())
    }
}

/// The origin of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LineSource {
    /// The password file.
    PasswordFile,
    /// The users file.
    UsersFile,
    /// The configuration file, the `aclfile`, the command line or the environment.
    Configuration,
    /// CONFIG REWRITE or ACL SAVE.
    Saved,
}

/// A line that a file of some node has had.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KnownLine {
    /// Its place among the changes of all items. 0 if no change has brought it.
    pub version: u64,
    /// Its origin.
    pub source: LineSource,
    /// The node that has saved it, or else 0.
    pub saver: u64,
    /// Its `FileLine::id`, or `ABSENT`.
    pub id: String,
}

/// The values that the nodes have agreed on, and the facts beside them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Agreement {
    /// The agreed values.
    pub values: BTreeMap<AgreedItem, String>,
    /// The known lines of each item.
    pub lines: BTreeMap<AgreedItem, BTreeSet<KnownLine>>,
    /// The lines with which nodes have joined: node, item and id.
    pub offers: BTreeSet<(u64, AgreedItem, String)>,
    /// The default user of each node that has one of its own.
    pub own_defaults: BTreeMap<u64, String>,
    /// The digest of each former password, with the end of its grace in Unix milliseconds. Several nodes may each have stored one.
    pub graces: BTreeSet<(String, i64)>,
}

/// One step from an agreed state to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AgreementChange {
    /// The item gets this value.
    Set(AgreedItem, String),
    /// Adds the fact with this note.
    Note(String),
    /// Removes the fact with this note.
    Forget(String),
}

impl Agreement {
    /// True if the password with this digest is a former one whose grace runs.
    #[must_use]
    pub fn has_grace(&self, digest: &str) -> bool {
        self.graces.iter().any(|(former, _)| former == digest)
    }

    /// Returns the known lines of an item that a line in a file of this source can be a copy of. No server writes the password file
    /// or the users file, but the configuration may have lines from anywhere.
    pub(crate) fn known(&self, item: &AgreedItem, source: LineSource) -> impl Iterator<Item = &KnownLine> {
        let all = self.lines.get(item).into_iter().flatten();
        all.filter(move |line| line.source == source || source == LineSource::Configuration)
    }

    /// Returns the latest version of the known lines whose id `is_wanted`.
    pub(crate) fn version(
        &self,
        item: &AgreedItem,
        source: LineSource,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Option<u64> {
        self.known(item, source).filter(|line| is_wanted(&line.id)).map(|line| line.version).max()
    }

    /// Makes a line known, as the latest of all.
    pub(crate) fn add_latest(&mut self, item: &AgreedItem, (source, saver): (LineSource, u64), id: &str) {
        let version =
            self.lines.values().filter_map(BTreeSet::last).map(|line| line.version).max().unwrap_or(0) + 1;
        let lines = self.lines.entry(item.clone()).or_default();
        lines.retain(|line| (line.source, line.saver, &*line.id) != (source, saver, id));
        lines.insert(KnownLine { version, source, saver, id: id.into() });
        // A line of version 0 would be made known again by each node that still has it.
        let oldest = Vec::from_iter(
            lines
                .iter()
                .filter(|line| line.source == source && line.version > 0)
                .rev()
                .skip(LINES_MAX)
                .cloned(),
        );
        lines.retain(|line| !oldest.contains(line));
    }

    /// Makes a line known that no change has brought.
    pub(crate) fn add_first(&mut self, item: &AgreedItem, source: LineSource, id: &str) {
        self.lines.entry(item.clone()).or_default().insert(KnownLine {
            version: 0,
            source,
            saver: 0,
            id: id.into(),
        });
    }
}
