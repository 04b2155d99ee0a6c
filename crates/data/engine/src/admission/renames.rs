//! `rename-command`: the table as this server's configuration names it.

use hashbrown::HashMap;
use redoubt_commands::table::{self, Command, Index};
use redoubt_config::Rename;
use redoubt_resp::{ParseStatus, RequestLimits, RequestParser, write_request};

/// The effect of `rename-command`: a map from each changed command name to its command, or to none if the name was removed.
#[derive(Clone)]
pub struct Renames {
    names: HashMap<Vec<u8>, Option<&'static Command>, foldhash::fast::RandomState>,
}

impl Renames {
    /// Builds the table of `rename-command` settings, or returns `None` if there are none. The configuration has
    /// checked the names.
    pub fn new(renames: &[Rename]) -> Option<Renames> {
        if renames.is_empty() {
            return None;
        }
        let mut names: HashMap<_, Option<&'static Command>, _> = HashMap::default();
        for rename in renames {
            let command = names
                .insert(rename.from.to_ascii_lowercase().into_bytes(), None)
                .unwrap_or_else(|| table::lookup(rename.from.as_bytes()));
            if !rename.to.is_empty() {
                names.insert(rename.to.to_ascii_lowercase().into_bytes(), command);
            }
        }
        Some(Renames { names })
    }

    /// Returns the name by which clients call the command originally named `name`, or `None` if it was disabled.
    pub fn name_of<'n>(&'n self, name: &'n [u8]) -> Option<&'n [u8]> {
        if !self.names.contains_key(&name.to_ascii_lowercase()) {
            return Some(name);
        }
        let is_it = |command: &Command| command.spec.name.as_bytes().eq_ignore_ascii_case(name);
        self.names.iter().find(|(_, command)| command.is_some_and(is_it)).map(|(name, _)| name.as_slice())
    }

    /// Gives the whole requests in `out`, from `start` on, the names that another node with the same settings knows.
    pub fn apply(&self, out: &mut Vec<u8>, start: usize) {
        let (mut requests, mut parser, mut spans) = (out.split_off(start), RequestParser::new(), Vec::new());
        let limits =
            RequestLimits { bulk_len_max: usize::MAX / 2, authenticated: true, ..RequestLimits::default() };
        while let Ok(ParseStatus::Complete { .. }) = parser.parse(&mut requests, &mut spans, &limits) {
            let mut words: Vec<&[u8]> = spans.drain(..).map(|span| span.of(&requests)).collect();
            words.iter_mut().take(1).for_each(|name| *name = self.name_of(name).unwrap_or(name));
            write_request(out, &words);
        }
        out.extend_from_slice(&requests[parser.consumed()..]);
    }

    /// Returns the command that `name` calls after renaming, if it is among the commands in `seen`.
    pub fn lookup(&self, name: &[u8], seen: &Index) -> Option<&'static Command> {
        match self.names.get(&name.to_ascii_lowercase()) {
            Some(renamed) => renamed.filter(|command| seen.lookup(command.spec.name.as_bytes()).is_some()),
            None => seen.lookup(name),
        }
    }
}
