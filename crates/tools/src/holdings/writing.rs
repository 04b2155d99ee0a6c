//! Checks whether a target can take what a server holds besides keys, and gives it to the target.

use super::libraries;
use super::{HoldingKind, HoldingName, ServerHoldings};
use crate::connection::{RefusalKind, RemoteError, RemoteServer, probe_key};
use redoubt_client::remote::{Frame, slot_of};
use redoubt_store::search::{OwnedCall, shown_call};
use std::collections::BTreeMap;

/// Things that an error names, of those that a target cannot take.
const NAMED_MAX: usize = 20;

/// Returns a call that changes nothing, and that a server refuses in the way in which it would refuse `call`. Each fails for another
/// reason too: it is malformed, or names something that does not exist.
fn trial_of(kind: HoldingKind, call: &OwnedCall) -> OwnedCall {
    let absent = b"redoubt:probe:absent".as_slice();
    match kind {
        HoldingKind::Library => kind.call(["LOAD", ""]),
        HoldingKind::Index => kind.call([absent, b"SCHEMA", absent, absent]),
        HoldingKind::Alias => kind.call([absent, absent]),
        HoldingKind::Synonyms => kind.call([absent, absent, absent]),
        HoldingKind::Dictionary => vec![b"FT.DICTDEL".to_vec(), absent.to_vec(), absent.to_vec()],
        // A cluster takes a rule only if both keys are in one slot.
        HoldingKind::Rules => {
            let is_one_slot = slot_of(&call[1]) == slot_of(&call[2]);
            let slots = [0, u16::from(!is_one_slot)];
            let keys = [0, 1].map(|at| probe_key(format!("redoubt{at}").as_bytes(), slots[at]));
            kind.call(keys.into_iter().chain(call[3..].iter().cloned()))
        }
        HoldingKind::User => kind.call(["LIST"]),
    }
}

impl ServerHoldings {
    /// Fails with the names of the things that a target cannot take. With `skips_unknown` it prints these names instead, and drops the
    /// things, unless one is a library: applications would fail without it.
    pub(crate) fn check_target(
        &mut self,
        target: &mut RemoteServer,
        skips_unknown: bool,
    ) -> Result<(), String> {
        let (mut refusals, mut lacking) = (BTreeMap::new(), Vec::new());
        for (name, calls) in &self.0 {
            for call in calls {
                let is_one_slot = name.0 == HoldingKind::Rules && slot_of(&call[1]) == slot_of(&call[2]);
                let refusal = match refusals.entry((name.0, is_one_slot)) {
                    std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
                    std::collections::btree_map::Entry::Vacant(new) => {
                        new.insert(refusal_of(target, &trial_of(name.0, call))?)
                    }
                };
                if let Some(why) = refusal {
                    lacking.push((name.clone(), format!("{name} ({why})")));
                    break;
                }
            }
        }
        if lacking.is_empty() {
            return Ok(());
        }
        let has_library = lacking.iter().any(|(name, _)| name.0 == HoldingKind::Library);
        let named = Vec::from_iter(lacking.iter().take(NAMED_MAX).map(|(_, text)| &**text)).join(", ");
        let more = if lacking.len() > NAMED_MAX {
            format!(" and {} more", lacking.len() - NAMED_MAX)
        } else {
            String::new()
        };
        let text = format!("{} cannot take {named}{more}", target.shown());
        match (has_library, skips_unknown) {
            (true, _) => return Err(text),
            (false, false) => return Err(format!("{text}. --skip-unknown leaves them out")),
            (false, true) => super::indexes::say_once(format!("{text}. They are left out.")),
        }
        lacking.iter().for_each(|(name, _)| drop(self.0.remove(name)));
        Ok(())
    }

    /// Returns the names of the libraries that a target has with other code.
    fn differing_libraries(&self, target: &mut RemoteServer) -> Result<Vec<HoldingName>, String> {
        let mut own = ServerHoldings::default();
        if self.0.keys().any(|name| name.0 == HoldingKind::Library) {
            libraries::read(target)?.into_values().for_each(|code| own.add_library(code));
        }
        own.0.retain(|name, calls| self.0.get(name).is_some_and(|wanted| wanted != calls));
        Ok(own.0.into_keys().collect())
    }

    /// Fails if `give_to` would overwrite other code on the target.
    pub(crate) fn refuse_overwriting(&self, target: &mut RemoteServer) -> Result<(), String> {
        match self.differing_libraries(target)?.first() {
            Some(name) => Err(libraries::would_be_lost(target, &String::from_utf8_lossy(&name.1))),
            None => Ok(()),
        }
    }

    /// Drops the libraries that the target has with other code, and says so.
    pub(crate) fn spare_libraries(&mut self, target: &mut RemoteServer) -> Result<(), String> {
        for name in self.differing_libraries(target)? {
            eprintln!(
                "The function library '{}' is there already and stays as it is.",
                name.1.escape_ascii()
            );
            self.0.remove(&name);
        }
        Ok(())
    }

    /// Names the indexes and aliases that a target has already, since `give_to` leaves them as they are.
    pub(crate) fn name_existing(&self, target: &mut RemoteServer) -> Result<(), RemoteError> {
        for (name, calls) in &self.0 {
            let kind = match name.0 {
                HoldingKind::Index => "search index",
                HoldingKind::Alias => "alias",
                _ => continue,
            };
            if let Frame::Array(_) = target.call(&[b"FT.INFO".as_slice(), &name.1])? {
                let (name, call) = (name.1.escape_ascii(), shown_call(&calls[0]));
                eprintln!("The {kind} '{name}' is there already and stays as it is. Skipped: {call}");
            }
        }
        Ok(())
    }

    /// Makes all things on one primary. A library that it refuses is an error. Other refusals are printed and counted, and the work
    /// goes on, because the keys matter more.
    pub(crate) fn give_to(&self, target: &mut RemoteServer) -> Result<usize, String> {
        let mut refused = 0;
        for (name, calls) in &self.0 {
            for call in calls {
                let Frame::Error(error) = target.call(call)? else { continue };
                if name.0 == HoldingKind::Library {
                    return Err(format!(
                        "{} refuses the library '{}': {error}",
                        target.shown(),
                        name.1.escape_ascii()
                    ));
                }
                eprintln!("A search index is missing ({error}): {}", shown_call(call));
                refused += 1;
            }
        }
        Ok(refused)
    }

    /// Returns the calls that make all things, in their order.
    pub(crate) fn calls(&self) -> impl Iterator<Item = &OwnedCall> {
        self.0.values().flatten()
    }

    /// Returns the calls that remove from a target what it has got from `self` and `later` lacks, and the things that it needs then.
    pub(crate) fn changes_to(&self, later: &ServerHoldings) -> (Vec<OwnedCall>, ServerHoldings) {
        let (mut removals, mut has_dropped_index) = (Vec::new(), false);
        // An alias goes before its index.
        for (name, calls) in self.0.iter().rev().filter(|(name, calls)| later.0.get(name) != Some(calls)) {
            let remove = |command: &[&str]| {
                Vec::from_iter(command.iter().map(|word| word.as_bytes().to_vec()).chain([name.1.clone()]))
            };
            has_dropped_index |= name.0 == HoldingKind::Index;
            removals.extend(match name.0 {
                HoldingKind::Library => {
                    (!later.0.contains_key(name)).then(|| remove(&["FUNCTION", "DELETE"]))
                }
                HoldingKind::Index => Some(remove(&["FT.DROPINDEX"])),
                HoldingKind::Alias => Some(remove(&["FT.ALIASDEL"])),
                HoldingKind::Dictionary => Some([remove(&["FT.DICTDEL"]), calls[0][2..].to_vec()].concat()),
                // Synonyms end only with their index, and rules with their keys. A copy takes no users.
                HoldingKind::Synonyms | HoldingKind::Rules | HoldingKind::User => None,
            });
        }
        let mut needed = later.clone();
        needed.0.retain(|name, calls| {
            let goes_with_index = matches!(name.0, HoldingKind::Alias | HoldingKind::Synonyms);
            self.0.get(name) != Some(calls) || (has_dropped_index && goes_with_index)
        });
        (removals, needed)
    }
}

/// Returns the reply to a trial call, if it shows that the server lacks or forbids the command, or cannot run it on these keys.
fn refusal_of(target: &mut RemoteServer, trial: &OwnedCall) -> Result<Option<String>, RemoteError> {
    Ok(match target.call(trial)? {
        Frame::Error(error) if RefusalKind::of(&error) == RefusalKind::UnknownCommand => {
            Some(format!("it has no {}", trial[0].escape_ascii()))
        }
        Frame::Error(error)
            if matches!(RefusalKind::of(&error), RefusalKind::Forbidden | RefusalKind::CrossSlot) =>
        {
            Some(error)
        }
        _ => None,
    })
}
