//! The table of settings: one row each, in groups. Nothing else knows a setting's name, kind, default or effect.
//!
//! Names, kinds, bounds and defaults are those of the reference's `CONFIG GET *`; `log-format` is our own.

mod clients;
mod cluster;
mod encoding;
mod filters;
mod ha;
mod http;
mod logging;
mod memory;
mod network;
mod persistence;
mod process;
mod replication;
mod scripting;
mod search;
mod security;
mod time_series;
mod tls;
mod valkey;

use super::value::{Value, ValueKind};
use std::collections::HashMap;
use std::sync::LazyLock;

/// Definition of one setting, a row of the table: its name, aliases, type, default, mutability and effect.
#[derive(Debug)]
pub struct Setting {
    /// The name CONFIG GET prints and files use, lower case.
    pub name: &'static str,
    /// Older names of the same setting.
    pub aliases: &'static [&'static str],
    /// Type and range of the value.
    pub kind: ValueKind,
    /// The value without configuration, as CONFIG SET would take it ("cores": one fewer than the machine offers; "with
    /// maxmemory": on while that is set).
    pub default: &'static str,
    /// Mutability: at runtime, only at startup, or protected.
    pub change: Change,
    /// True if the setting decides where or how data are stored. It cannot change while they are being loaded.
    pub of_data: bool,
    /// Holds a password: never logged.
    pub secret: bool,
    /// CONFIG GET prints it only when asked for by its full name (settings of test suites).
    pub hidden: bool,
    /// CONFIG REWRITE adds no line for it: it is for the way back to Redis, which does not know it.
    pub passing: bool,
    /// Effect of the setting in this server.
    pub effect: Effect,
    /// Values that hold without anything that reads them.
    pub held: &'static [&'static str],
    /// Scope in a deployment: all nodes, or one.
    pub scope: Scope,
    /// Further validation of a value, beyond what its kind demands.
    pub verify: Option<Verify>,
    /// Description with the unit; empty where Redis's or Valkey's manual has one.
    pub about: &'static str,
}

/// A function that validates the text of a setting's value, and returns the reason if it is invalid.
pub type Verify = fn(&str) -> Result<(), String>;

/// Scope of a CONFIG SET in a deployment: all nodes, or one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One value for all nodes: changed on one, it is agreed on, reaches all and outlives restarts.
    Deployment,
    /// Each node has its own.
    Node,
}

/// Mutability of a setting: changeable by CONFIG SET, only at the start, or protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// By CONFIG SET.
    Runtime,
    /// By configuration file and command line only.
    AtStart,
    /// By CONFIG SET only if `enable-protected-configs` allows.
    Protected,
}

/// The server's support for a setting: applied, accepted but ignored, or refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The server acts on it.
    Applied,
    /// Accepted, kept and printed, nothing more; holds why.
    NoEffect(&'static str),
    /// Any other value than the default is refused, because somebody would rely on it; holds why.
    Refused(&'static str),
}

/// A titled section of the table of settings.
#[derive(Debug)]
pub struct Group {
    /// Heading in the documentation.
    pub title: &'static str,
    /// The rows, in the order CONFIG GET prints them.
    pub rows: &'static [Setting],
}

/// All groups, in the order of the documentation.
pub static GROUPS: &[Group] = &[
    network::GROUP,
    clients::GROUP,
    memory::GROUP,
    encoding::GROUP,
    process::GROUP,
    logging::GROUP,
    security::GROUP,
    scripting::GROUP,
    search::GROUP,
    time_series::GROUP,
    filters::GROUP,
    persistence::GROUP,
    replication::GROUP,
    ha::GROUP,
    cluster::GROUP,
    tls::GROUP,
    http::GROUP,
    valkey::GROUP,
];

/// Every setting; a setting's index here is its place in `Config`.
pub static SETTINGS: LazyLock<Vec<&'static Setting>> =
    LazyLock::new(|| GROUPS.iter().flat_map(|group| group.rows).collect());

/// Lines the reference accepts in a file and ignores.
pub(super) const IGNORED: &[&str] =
    &["list-max-ziplist-entries", "list-max-ziplist-value", "lua-replicate-commands"];

/// Checks the length of an address that nodes tell each other.
fn address(text: &str) -> Result<(), String> {
    const BYTES_MAX: usize = 255 + ":65535".len();
    if text.len() > BYTES_MAX { Err("Hostnames must be less than 256 characters".into()) } else { Ok(()) }
}

impl Setting {
    const fn new(name: &'static str, kind: ValueKind, default: &'static str) -> Setting {
        let (change, effect) = (Change::Runtime, Effect::Applied);
        let scope = Scope::Deployment;
        let (of_data, secret, hidden, passing) = (false, false, false, false);
        let (aliases, held) = (&[], &[]);
        Setting {
            name,
            aliases,
            kind,
            default,
            change,
            of_data,
            secret,
            hidden,
            passing,
            effect,
            held,
            scope,
            verify: None,
            about: "",
        }
    }

    const fn about(mut self, about: &'static str) -> Setting {
        self.about = about;
        self
    }

    const fn aliases(mut self, aliases: &'static [&'static str]) -> Setting {
        self.aliases = aliases;
        self
    }

    const fn at_start(mut self) -> Setting {
        (self.change, self.scope) = (Change::AtStart, Scope::Node);
        self
    }

    const fn protected(mut self) -> Setting {
        (self.change, self.scope) = (Change::Protected, Scope::Node);
        self
    }

    const fn of_node(mut self) -> Setting {
        self.scope = Scope::Node;
        self
    }

    const fn of_data(mut self) -> Setting {
        self.of_data = true;
        self
    }

    const fn secret(mut self) -> Setting {
        self.secret = true;
        self
    }

    const fn verified(mut self, verify: Verify) -> Setting {
        self.verify = Some(verify);
        self
    }

    const fn hidden(mut self) -> Setting {
        self.hidden = true;
        self
    }

    const fn passing(mut self) -> Setting {
        self.passing = true;
        self
    }

    const fn no_effect(mut self, why: &'static str) -> Setting {
        self.effect = Effect::NoEffect(why);
        self
    }

    const fn refused(mut self, why: &'static str) -> Setting {
        self.effect = Effect::Refused(why);
        self
    }

    const fn holds(mut self, values: &'static [&'static str]) -> Setting {
        self.held = values;
        self
    }

    /// Checks that the server supports this value.
    ///
    /// # Errors
    /// Returns the reason if accepting the value would mislead.
    pub(super) fn check(&self, value: &Value) -> Result<(), String> {
        self.verify.map_or(Ok(()), |verify| verify(&value.print(&self.kind)))?;
        match self.effect {
            Effect::Refused(why) if value.print(&self.kind) != self.default => {
                Err(format!("{} cannot be anything but '{}': {why}", self.name, self.default))
            }
            _ => Ok(()),
        }
    }

    /// True if this value asks for behavior that the server does not implement.
    pub(super) fn has_no_effect(&self, value: &Value) -> bool {
        let text = value.print(&self.kind);
        matches!(self.effect, Effect::NoEffect(_)) && text != self.default && !self.held.contains(&&*text)
    }

    /// Returns the name of the setting, then its aliases.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }
}

/// The index in `SETTINGS` of the setting called `name` (any case, old names too), and the name that matched.
pub(super) fn find(name: &str) -> Option<(usize, &'static str)> {
    // Each reading of all values asks for hundreds of names.
    static BY_NAME: LazyLock<HashMap<String, (usize, &str)>> = LazyLock::new(|| {
        let mut all = HashMap::new();
        for (index, setting) in SETTINGS.iter().enumerate() {
            for known in setting.names() {
                all.entry(known.to_ascii_lowercase()).or_insert((index, known));
            }
        }
        all
    });
    BY_NAME.get(&name.to_ascii_lowercase()).copied()
}

const I32: i64 = i32::MAX as i64;
const I64: u64 = i64::MAX as u64;

const SHUTDOWN_FLAGS: &[&str] = &["default", "save", "nosave", "now", "force", "failover"];

const TLS: &str = "TLS works without it";
const DATABASES: i64 = redoubt_store::DATABASES_MAX as i64;
/// The default of a flag that is on while `maxmemory` is set.
pub(crate) const WITH_MAXMEMORY: &str = "with maxmemory";
const CPU_LISTS: &str = "threads are placed by the operating system; use taskset or a cpuset";
const TITLE: &str = "the process keeps its command line as title, without the passwords";

const fn int(min: i64, max: i64) -> ValueKind {
    ValueKind::Int { min, max }
}

const fn memory(min: u64, max: u64) -> ValueKind {
    ValueKind::Memory { min, max }
}
