//! Facts about a server, read from its reply to INFO. No I/O.

use redoubt_status::{ServerInfo, parts};

/// The questions that the tools put to a parsed reply.
pub(crate) trait InfoFacts {
    /// Returns the names and values of all sections.
    fn fields(&self) -> impl Iterator<Item = (&str, &str)>;

    /// Returns a field; `None` if the server does not report it.
    fn field(&self, name: &str) -> Option<&str> {
        self.fields().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    fn has(&self, name: &str) -> bool {
        self.field(name).is_some()
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.field(name) == Some(value)
    }

    /// Returns a number; `None` if the server does not report it.
    fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// True for a node of a deployment other than the primary.
    fn is_other_node(&self) -> bool {
        self.is("ha_enabled", "1") && !self.is("ha_role", "primary")
    }

    /// True for a node which may lack acknowledged writes.
    fn lacks_current_copy(&self) -> bool {
        self.is_other_node() && !(self.is("ha_role", "replica") && self.is("ha_ready", "1"))
    }

    /// Returns the first number of the server's version. An unknown version is taken to be current.
    fn major(&self) -> u32 {
        self.field("redis_version")
            .and_then(|version| version.split('.').next()?.parse().ok())
            .unwrap_or(u32::MAX)
    }

    /// Returns the databases that have keys, and how many.
    fn databases(&self) -> impl Iterator<Item = (u32, u64)> {
        self.fields().filter_map(|(name, value)| {
            Some((name.strip_prefix("db")?.parse().ok()?, parts(value).get("keys")?.parse().ok()?))
        })
    }

    /// Returns the number of keys in all databases.
    fn keys(&self) -> u64 {
        self.databases().map(|(_, keys)| keys).sum()
    }
}

impl InfoFacts for ServerInfo {
    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.sections.iter().flat_map(|(_, fields)| fields).map(|(name, value)| (&**name, &**value))
    }
}
