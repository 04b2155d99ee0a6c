//! A scan over keys, which goes on in the next shard until it has found what COUNT asks for. No sockets, no clock.

use crate::multi_shard::merge::{elements, is_error, payload};
use crate::queue::RequestTraits;
use redoubt_commands::Args;
use redoubt_commands::number::parse_i64;
use redoubt_commands::table::Command;
use redoubt_ha::topology::Topology;
use redoubt_resp::{Reply, write_request};

const COUNT_DEFAULT: usize = 10;
/// Ranges of slots that a call visits for each key that COUNT asks for, at most. Moves can leave thousands of them.
const RANGES_PER_KEY: usize = 10;

/// A SCAN, and the keys that it has found so far.
pub(crate) struct ScanCall {
    command: &'static Command,
    /// The words of the next request, with the cursor that the last one has returned.
    words: Vec<Vec<u8>>,
    traits: RequestTraits,
    count: usize,
    requests: usize,
    found: usize,
    /// The frames of those keys.
    keys: Vec<u8>,
    error: Option<Vec<u8>>,
}

impl ScanCall {
    pub(crate) fn new(command: &'static Command, words: &[&[u8]], traits: RequestTraits) -> ScanCall {
        // The first shard refuses a bad option.
        let counts = words.windows(2).filter(|pair| pair[0].eq_ignore_ascii_case(b"COUNT"));
        let count = counts.filter_map(|pair| usize::try_from(parse_i64(pair[1])?).ok()).next_back();
        let (words, count) =
            (words.iter().map(|word| word.to_vec()).collect(), count.unwrap_or(COUNT_DEFAULT));
        ScanCall { command, words, traits, count, requests: 0, found: 0, keys: Vec::new(), error: None }
    }

    fn cursor_index(&self) -> usize {
        1 + usize::from(self.command.parent.is_some())
    }

    /// Takes the reply to the last request, if there was one, and returns the next; `None` once the call can be answered.
    pub(crate) fn next_request(
        &mut self,
        reply: &[u8],
        topology: &Topology,
    ) -> Option<(Vec<u8>, RequestTraits)> {
        let at = self.cursor_index();
        if self.requests > 0 {
            let Some(&[cursor, keys]) = elements(reply).as_array().filter(|_| !is_error(reply)) else {
                self.error = Some(reply.to_vec());
                return None;
            };
            let keys = elements(keys);
            self.found += keys.len();
            keys.into_iter().for_each(|key| self.keys.extend_from_slice(key));
            self.words[at] = payload(cursor).to_vec();
        }
        let words = Vec::from_iter(self.words.iter().map(Vec::as_slice));
        let slot = self.command.scanned_slot(&Args::new(&words));
        let owner = |slot: Option<u16>| slot.and_then(|slot| topology.owner_of(slot));
        // A shard that stops within its own slots has done the work that COUNT allows.
        let goes_on = words[at] != b"0"
            && owner(slot) != owner(self.traits.slot)
            && self.found < self.count
            && self.requests < self.count.saturating_mul(RANGES_PER_KEY);
        if self.requests > 0 && !goes_on {
            return None;
        }
        let mut request = Vec::new();
        write_request(&mut request, &words);
        (self.traits.slot, self.requests) = (slot, self.requests + 1);
        Some((request, self.traits))
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn answer(&self, reply: &mut Reply<'_>) {
        if let Some(error) = &self.error {
            return reply.raw(error);
        }
        reply.array(2);
        reply.bulk(&self.words[self.cursor_index()]);
        reply.array(self.found);
        reply.raw(&self.keys);
    }
}
