//! The list of everything that a server holds besides its keys. Backups, restores, copies and their checks all go through it, so a new
//! kind is added here, and the compiler asks how it is read, tried and removed.

pub(crate) mod indexes;
pub(crate) mod libraries;
mod reading;
mod writing;

pub(crate) use reading::rules_of;

use redoubt_store::search::OwnedCall;
use std::collections::BTreeMap;
use std::fmt;

/// A kind of thing that is no key. A target gets them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HoldingKind {
    Library,
    Index,
    Alias,
    /// All groups of synonyms of one index.
    Synonyms,
    Dictionary,
    /// The compaction rules of one time series. DUMP leaves them out, and they can be made only when both keys are there.
    Rules,
    /// Users have secrets, so they are carried only on request: by `--users` of a backup, and by `ha-follow-users` of a standby. A
    /// migration names those that the new server lacks.
    User,
}

/// Each kind, with its name in messages and the command that makes one.
const KINDS: [(HoldingKind, &str, &str); 7] = [
    (HoldingKind::Library, "function library", "FUNCTION"),
    (HoldingKind::Index, "search index", "FT._CREATEIFNX"),
    (HoldingKind::Alias, "alias", "FT._ALIASADDIFNX"),
    (HoldingKind::Synonyms, "synonyms of the index", "FT.SYNUPDATE"),
    (HoldingKind::Dictionary, "dictionary", "FT.DICTADD"),
    (HoldingKind::Rules, "compaction rules of", "TS.CREATERULE"),
    (HoldingKind::User, "user", "ACL"),
];

impl HoldingKind {
    /// Returns a call of the command that makes a thing of this kind.
    fn call<W: AsRef<[u8]>>(self, arguments: impl IntoIterator<Item = W>) -> OwnedCall {
        let command = KINDS[self as usize].2.as_bytes().to_vec();
        [command].into_iter().chain(arguments.into_iter().map(|word| word.as_ref().to_vec())).collect()
    }

    fn of_call(call: &OwnedCall) -> Option<HoldingKind> {
        let command = call.first()?;
        KINDS
            .iter()
            .find(|(_, _, known)| command.eq_ignore_ascii_case(known.as_bytes()))
            .map(|(kind, ..)| *kind)
    }
}

/// The kind and the name of one thing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HoldingName(HoldingKind, Vec<u8>);

impl fmt::Display for HoldingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} '{}'", KINDS[self.0 as usize].1, self.1.escape_ascii())
    }
}

/// Things that a server or a backup holds besides keys, each with the calls that make it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerHoldings(BTreeMap<HoldingName, Vec<OwnedCall>>);

impl ServerHoldings {
    pub(crate) fn add_library(&mut self, code: Vec<u8>) {
        let name = HoldingName(HoldingKind::Library, libraries::name_of(&code).into());
        self.0.insert(name, vec![HoldingKind::Library.call([b"LOAD".as_slice(), b"REPLACE", &code])]);
    }

    /// Adds calls whose first argument names what they make. The files of a cluster all have the same ones.
    pub(crate) fn add_calls(&mut self, calls: impl IntoIterator<Item = OwnedCall>) {
        for call in calls {
            // Any other command that a file has changes an index, as FT._ALTERIFNX does.
            let kind = HoldingKind::of_call(&call).unwrap_or(HoldingKind::Index);
            let known =
                self.0.entry(HoldingName(kind, call.get(1).cloned().unwrap_or_default())).or_default();
            if !known.contains(&call) {
                known.push(call);
            }
        }
    }

    /// Removes the things of one kind, and returns them.
    pub(crate) fn take(&mut self, kind: HoldingKind) -> ServerHoldings {
        ServerHoldings(self.0.extract_if(.., |name, _| name.0 == kind).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_row() {
        for (at, (kind, ..)) in KINDS.iter().enumerate() {
            assert_eq!((*kind as usize, HoldingKind::of_call(&kind.call(["name"]))), (at, Some(*kind)));
        }
    }
}
