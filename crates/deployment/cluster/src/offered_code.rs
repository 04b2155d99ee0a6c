//! Gives function libraries and loaded scripts to a shard that gets slots. They travel as the commands with which a client would
//! load them, so any version takes them, and the shard's replicas and files get them as usual.

use crate::ClusterContext;
use crate::slot_stream::SlotStream;
use redoubt_engine::scripting::functions::library_name;
use std::collections::{HashMap, HashSet};
use std::io;

/// The libraries and scripts that one move of slots has offered to its target.
#[derive(Default)]
pub(super) struct OfferedCode {
    /// The version of this node's libraries at the last offer.
    version: u64,
    /// The code of each library, by name.
    libraries: HashMap<Vec<u8>, Vec<u8>>,
    /// Hashes of scripts.
    scripts: HashSet<String>,
}

impl OfferedCode {
    /// Sends the changes of libraries since the last offer. A target that `has_slots` keeps its own version of a
    /// library, which may be newer; one without slots may have missed updates.
    pub(super) fn offer_libraries(
        &mut self,
        context: &ClusterContext,
        link: &mut SlotStream,
        has_slots: bool,
    ) -> io::Result<()> {
        let functions = context.core.loading.functions();
        let version = functions.version();
        if version == self.version {
            return Ok(());
        }
        // An error of an earlier command must not be taken for that of a library.
        link.settle()?;
        let all = functions.all();
        for (name, _) in
            self.libraries.extract_if(|name, _| all.iter().all(|code| library_name(code) != *name))
        {
            if !has_slots {
                link.call_despite("not found", &[b"FUNCTION", b"DELETE", &name])?;
            }
        }
        for code in all {
            if self.libraries.get(&library_name(&code)) != Some(&code) {
                load_library(link, &code, !has_slots)?;
                self.libraries.insert(library_name(&code), code);
            }
        }
        self.version = version;
        Ok(())
    }

    /// Sends the scripts that SCRIPT LOAD has brought since the last offer.
    pub(super) fn offer_scripts(
        &mut self,
        context: &ClusterContext,
        link: &mut SlotStream,
    ) -> io::Result<()> {
        for (sha, script) in context.core.scripts.loaded(|sha| !self.scripts.contains(sha)) {
            link.add(0, &[b"SCRIPT", b"LOAD", &script.body]);
            link.flow()?;
            self.scripts.insert(sha);
        }
        Ok(())
    }
}

/// Loads a library on the node at the end of `link`, unless its name or that of one of its functions is taken there.
pub(super) fn load_library(link: &mut SlotStream, code: &[u8], replaces: bool) -> io::Result<()> {
    let words: &[&[u8]] =
        if replaces { &[b"FUNCTION", b"LOAD", b"REPLACE", code] } else { &[b"FUNCTION", b"LOAD", code] };
    link.call_despite("already exists", words)
}
