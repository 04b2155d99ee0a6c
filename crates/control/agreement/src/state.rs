//! The agreed state: a value for each user and setting, and the facts that tell an edit from a line that the deployment has had.
//!
//! Each fact is stored as one text, its *note*:
//!
//! | Note | Fact |
//! |---|---|
//! | `line <version> <source> <saver> <id> <item>` | A file has had this line. The highest version is the latest. |
//! | `offer <node> <id> <item>` | A node has joined with this line, which does not apply until all members have it. |
//! | `default <node> <rules>` | The node has this default user, and the nodes have not agreed on one. |
//! | `grace <digest> <Unix ms>` | The password file has replaced this password, which is valid until then. |

use crate::{MASTERAUTH, REQUIREPASS};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

/// The id of a line that is not there.
pub const ABSENT: &str = "-";
/// Most lines that are known of one item from one source. A file that is further behind counts as edited.
const LINES_MAX: usize = 32;

/// A setting or a user, by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

const SOURCES: [(LineSource, &str); 4] = [
    (LineSource::PasswordFile, "password-file"),
    (LineSource::UsersFile, "users-file"),
    (LineSource::Configuration, "configuration"),
    (LineSource::Saved, "saved"),
];

/// A line that a file of some node has had.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

    /// Returns the note of each fact. Each has a blank, which no name of a user has.
    #[must_use]
    pub fn notes(&self) -> BTreeSet<String> {
        let lines = self.lines.iter().flat_map(|(item, all)| {
            all.iter().map(move |line| {
                let KnownLine { version, source, saver, id } = line;
                format!("line {version} {} {saver} {id} {item}", SOURCES[*source as usize].1)
            })
        });
        let offers = self.offers.iter().map(|(node, item, id)| format!("offer {node} {id} {item}"));
        let defaults = self.own_defaults.iter().map(|(node, rules)| format!("default {node} {rules}"));
        let graces = self.graces.iter().map(|(digest, until_ms)| format!("grace {digest} {until_ms}"));
        lines.chain(offers).chain(defaults).chain(graces).collect()
    }

    /// Adds the fact that has this note. Returns `None` for a note that this version does not know.
    pub fn add_note(&mut self, note: &str) -> Option<()> {
        let (kind, rest) = note.split_once(' ')?;
        let (first, rest) = rest.split_once(' ')?;
        match kind {
            "line" => {
                let (source, rest) = rest.split_once(' ')?;
                let (saver, rest) = rest.split_once(' ')?;
                let ((source, _), (id, item)) =
                    (SOURCES.into_iter().find(|(_, name)| *name == source)?, rest.split_once(' ')?);
                let line = KnownLine {
                    version: first.parse().ok()?,
                    source,
                    saver: saver.parse().ok()?,
                    id: id.into(),
                };
                self.lines.entry(AgreedItem::parse(item)).or_default().insert(line);
            }
            "offer" => {
                let (id, item) = rest.split_once(' ')?;
                self.offers.insert((first.parse().ok()?, AgreedItem::parse(item), id.into()));
            }
            "default" => _ = self.own_defaults.insert(first.parse().ok()?, rest.into()),
            "grace" => _ = self.graces.insert((first.into(), rest.parse().ok()?)),
            _ => return None,
        }
        Some(())
    }

    /// Returns the steps to another state, in an order in which a node may stop after any of them. A grace comes before its
    /// password, or that might never end. A line comes after its value, or its edit might never apply.
    pub(crate) fn changes_to(&self, next: &Agreement) -> Vec<AgreementChange> {
        let (old, new) = (self.notes(), next.notes());
        let (graces, others): (Vec<_>, Vec<_>) =
            new.difference(&old).cloned().partition(|note| note.starts_with("grace "));
        let values = next.values.iter().filter(|(item, value)| self.values.get(item) != Some(value));
        let values = values.map(|(item, value)| AgreementChange::Set(item.clone(), value.clone()));
        let added = graces
            .into_iter()
            .map(AgreementChange::Note)
            .chain(values)
            .chain(others.into_iter().map(AgreementChange::Note));
        added.chain(old.difference(&new).cloned().map(AgreementChange::Forget)).collect()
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
