//! INFO: facts about the server, in sections of `name:value` lines.
//!
//! Fields and their meaning: <https://redis.io/docs/latest/commands/info/>. A field the reference prints is absent here
//! only where there is nothing true to say; the sections' files name those.

mod activity;
mod ha;
mod jobs;
mod memory;
mod node;
mod sentinel;
mod sums;

pub(crate) use memory::{AllocatorStats, ratio, resident_bytes};
pub(crate) use node::{mode, shows_cluster};
use redoubt_engine::monitoring::rates::PerSecond;
pub(crate) use sums::{is_summed, sum_parts};

use crate::state::Shared;
use redoubt_config::Values;
use redoubt_engine::client::{Client, flag};
use redoubt_os::page::InfoPage;

/// Numbers of keys in one database, for INFO keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyCount {
    /// All.
    pub(crate) keys: usize,
    /// Those that expire.
    pub(crate) expires: usize,
    /// Hashes with fields that expire.
    pub(crate) expiring_hashes: usize,
}

/// Inputs for printing the sections of INFO: the server's state and settings, key counts, a clock, and whether a
/// Sentinel is asked.
pub(crate) struct InfoContext<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) values: &'a Values,
    /// By database; read before, because it needs the keyspace's locks.
    pub(crate) keys: Vec<KeyCount>,
    /// For the time commands took.
    pub(crate) clock: &'a quanta::Clock,
    /// The client that asks.
    pub(crate) client: &'a Client,
    /// Asked of a Sentinel.
    pub(crate) sentinel: bool,
    /// True if the figures are added to those of the other nodes, so that traffic between nodes must not count.
    pub(crate) is_part: bool,
}

impl InfoContext<'_> {
    /// Returns the pub/sub registry of the server, or of the Sentinel API if that is asked.
    fn hub(&self) -> &redoubt_engine::pubsub::Hub {
        match &self.shared.sentinel {
            Some(sentinel) if self.sentinel => &sentinel.hub,
            _ => &self.shared.hub,
        }
    }
}

/// A section of the INFO reply: its title, the requests and kinds of server that include it, and the function that
/// prints it.
struct Section {
    title: &'static str,
    /// Printed by INFO without arguments.
    by_default: bool,
    /// Printed by INFO ALL. Modules are in EVERYTHING only.
    in_all: bool,
    whose: SectionScope,
    print: fn(&InfoContext<'_>, &mut InfoPage),
}

/// The kinds of server that have an INFO section.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SectionScope {
    /// Servers.
    Servers,
    /// Servers and Sentinels.
    All,
    /// Sentinels, and the ordinary port of a node if a group of sections is requested.
    Sentinels,
}

const fn section(title: &'static str, print: fn(&InfoContext<'_>, &mut InfoPage)) -> Section {
    Section { title, by_default: true, in_all: true, whose: SectionScope::Servers, print }
}

const SECTIONS: &[Section] = &[
    Section { whose: SectionScope::All, ..section("Server", node::server) },
    Section { whose: SectionScope::All, ..section("Clients", activity::clients) },
    section("Memory", memory::memory),
    section("Persistence", node::persistence),
    Section { whose: SectionScope::All, ..section("Stats", activity::stats) },
    section("Replication", node::replication),
    // Scripts look for the one `role` in what INFO prints by itself.
    Section { by_default: false, ..section("Ha", node::ha) },
    Section { whose: SectionScope::All, ..section("CPU", node::cpu) },
    Section { in_all: false, ..section("Modules", node::modules) },
    Section { by_default: false, ..section("Commandstats", activity::command_stats) },
    section("Errorstats", activity::error_stats),
    Section { by_default: false, ..section("Latencystats", activity::latency_stats) },
    section("Cluster", node::cluster),
    section("Keyspace", node::keyspace),
    Section { by_default: false, in_all: false, ..section("Search", node::search) },
    Section { whose: SectionScope::Sentinels, ..section("Sentinel", sentinel::sentinel) },
];

/// True if `words` (the arguments of INFO) request this section.
fn is_wanted(section: &Section, words: &[&[u8]]) -> bool {
    is_in_group(section, words)
        || words.iter().any(|word| word.eq_ignore_ascii_case(section.title.as_bytes()))
}

/// True if `words` request a group that has this section: the default one, ALL or EVERYTHING.
fn is_in_group(section: &Section, words: &[&[u8]]) -> bool {
    if words.is_empty() {
        return section.by_default;
    }
    words.iter().any(|word| {
        let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        is("everything") || (is("all") && section.in_all) || (is("default") && section.by_default)
    })
}

/// True if `words` request the Keyspace section, for which keys must be counted.
pub(crate) fn counts_keys(words: &[&[u8]]) -> bool {
    SECTIONS.iter().any(|section| section.title == "Keyspace" && is_wanted(section, words))
}

/// The text of the sections that `words` ask for; unknown names ask for nothing.
pub(crate) fn report(context: &InfoContext<'_>, words: &[&[u8]]) -> String {
    let mut page = InfoPage::default();
    let has = |section: &&Section| match section.whose {
        SectionScope::Servers => !context.sentinel,
        SectionScope::All => true,
        SectionScope::Sentinels if context.sentinel => true,
        // Clients take a server that answers `INFO sentinel` for a Sentinel.
        SectionScope::Sentinels => {
            context.shared.ha.is_some() && !context.client.has(flag::SERVICE) && is_in_group(section, words)
        }
    };
    for section in SECTIONS.iter().filter(has).filter(|section| is_wanted(section, words)) {
        page.heading(section.title);
        (section.print)(context, &mut page);
    }
    page.text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn titles(words: &[&[u8]]) -> Vec<&'static str> {
        SECTIONS.iter().filter(|section| is_wanted(section, words)).map(|section| section.title).collect()
    }

    #[test]
    fn sections_by_name_and_by_group() {
        assert_eq!(titles(&[b"MEMORY", b"cpu", b"nothing"]), ["Memory", "CPU"]);
        assert!(!titles(&[]).contains(&"Commandstats"));
        assert_eq!(titles(&[]), titles(&[b"default"]));
        assert_eq!(titles(&[b"everything"]).len(), SECTIONS.len());
        assert_eq!(titles(&[b"all"]).len(), SECTIONS.len() - 2);
        assert_eq!(titles(&[b"default", b"commandstats"]).len(), titles(&[]).len() + 1);
    }

    #[test]
    fn a_page_has_headings_apart() {
        let mut page = InfoPage::default();
        page.heading("A");
        page.field("x", 1);
        page.heading("B");
        assert_eq!(page.text, "# A\r\nx:1\r\n\r\n# B\r\n");
    }
}
