//! Database permissions, an ACL rule of Valkey 9. <https://valkey.io/topics/acl/>

use crate::RuleError;
use crate::denial::Denial;
use redoubt_commands::Args;
use redoubt_commands::spec::{DatabaseUse, Flags};
use redoubt_commands::table::Command;
use std::fmt::Write;

/// The databases that a selector allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Databases {
    #[default]
    All,
    /// These, in ascending order.
    Only(Vec<usize>),
}

impl Databases {
    /// Reads what follows `db=`: numbers with commas between them.
    pub(crate) fn parse(list: &[u8]) -> Result<Databases, RuleError> {
        let number = |word: &[u8]| {
            let digits = word.strip_prefix(b"-").unwrap_or(word);
            if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
                return Err(RuleError::Syntax);
            }
            let number = std::str::from_utf8(word).ok().and_then(|word| word.parse::<i32>().ok());
            number.and_then(|number| usize::try_from(number).ok()).ok_or(RuleError::Database)
        };
        let mut all = list.split(|byte| *byte == b',').map(number).collect::<Result<Vec<_>, _>>()?;
        all.sort_unstable();
        all.dedup();
        Ok(Databases::Only(all))
    }

    /// Returns these permissions as an ACL rule; empty if all databases are allowed.
    pub(crate) fn describe(&self) -> String {
        match self {
            Databases::All => String::new(),
            Databases::Only(all) if all.is_empty() => "resetdbs".into(),
            Databases::Only(all) => all.iter().enumerate().fold("db=".into(), |mut text, (at, db)| {
                let _ = write!(text, "{}{db}", if at == 0 { "" } else { "," });
                text
            }),
        }
    }

    fn has(&self, db: usize) -> bool {
        match self {
            Databases::All => true,
            Databases::Only(all) => all.binary_search(&db).is_ok(),
        }
    }

    /// Checks that a call uses only allowed databases. `db` is the selected database.
    pub(crate) fn check(&self, command: &Command, args: &Args<'_>, db: usize) -> Result<(), Denial> {
        if *self == Databases::All {
            return Ok(());
        }
        let spec = command.spec;
        let option = |from: usize| (from..args.len()).filter(|at| args.is(*at, "DB")).map(|at| at + 1);
        let (named, selected) = match spec.databases {
            DatabaseUse::All => return Err(Denial::Database(0)),
            DatabaseUse::Selected => (Vec::new(), true),
            DatabaseUse::Named(positions) => (positions.to_vec(), false),
            DatabaseUse::SelectedAnd(position) => (vec![position], true),
            DatabaseUse::SelectedAndOption(from) => (option(from).collect(), true),
        };
        // A number that is none gets the command's own error.
        let is_denied = |at: &usize| {
            let word = args.words().get(*at).and_then(|word| std::str::from_utf8(word).ok());
            word.and_then(|word| word.parse().ok()).is_some_and(|db| !self.has(db))
        };
        if let Some(at) = named.into_iter().rev().find(is_denied) {
            return Err(Denial::Database(at));
        }
        let uses_keys = spec.flags.any(Flags::READONLY.with(Flags::WRITE)) || !spec.keys.is_empty();
        if selected && uses_keys && !self.has(db) { Err(Denial::Database(0)) } else { Ok(()) }
    }
}
