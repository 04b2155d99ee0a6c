//! A call on keys of several hash slots, done slot by slot, and its parts' replies made into one. No sockets.

use crate::multi_shard::merge::{elements, integer, next_frame, payload};
use crate::queue::RequestTraits;
use crate::routing::commands::traits_of;
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::Flags;
use redoubt_commands::table::Command;
use redoubt_resp::Reply;
use redoubt_store::slot_of;
use std::collections::HashMap;

/// Rule for merging the replies of the parts, as Redis gives it in COMMAND INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponsePolicy {
    /// One value for each key, in the order of the keys.
    Values,
    Sum,
    /// All have succeeded.
    Ok,
}

/// The part of a `SplitCall` for one hash slot: its encoded arguments, the positions of its keys, and whether it is done.
struct SlotRequest {
    slot: u16,
    words: Vec<u8>,
    count: usize,
    /// Indices of this part's keys among the call's keys.
    keys: Vec<usize>,
    is_done: bool,
}

/// A call on keys of several slots, split into one request per slot, with the result merged from their replies so far.
pub(crate) struct SplitCall {
    join: ResponsePolicy,
    traits: RequestTraits,
    name: Vec<u8>,
    parts: Vec<SlotRequest>,
    /// The parts whose replies come next.
    in_flight: Vec<usize>,
    values: Vec<Vec<u8>>,
    /// The bytes in `values`.
    held_bytes: usize,
    sum: i64,
    error: Option<String>,
}

/// True if a call can be split by slot.
pub fn may_split(command: &Command, args: &Args<'_>) -> bool {
    let mut keys = KeyList::new();
    let are_found = keys_of(command.spec, args, &mut keys).is_ok() && !keys.is_empty();
    // One that lacks a value fails as a whole.
    join_of(command).is_some() && are_found && (args.len() - 1).is_multiple_of(keys.len())
}

/// True for a command that removes each of its keys, and counts them.
pub(crate) fn deletes_keys(command: &Command) -> bool {
    command.spec.is_write() && join_of(command) == Some(ResponsePolicy::Sum)
}

fn join_of(command: &Command) -> Option<ResponsePolicy> {
    let tips = command.spec.tips;
    // Where keys are counted, something follows them that holds for all.
    let counts = command.spec.flags.has(Flags::MOVABLEKEYS);
    let is_plain = tips.contains(&"request_policy:multi_shard") && !counts;
    let join = match () {
        () if tips.contains(&"response_policy:agg_sum") => ResponsePolicy::Sum,
        () if tips.contains(&"response_policy:all_succeeded") => ResponsePolicy::Ok,
        () => ResponsePolicy::Values,
    };
    is_plain.then_some(join)
}

impl SplitCall {
    /// Splits a call by slot; `None` if it cannot be split.
    pub(crate) fn new(command: &Command, words: &[&[u8]]) -> Option<SplitCall> {
        let join = join_of(command)?;
        let mut keys = KeyList::new();
        keys_of(command.spec, &Args::new(words), &mut keys).ok()?;
        let mut parts: Vec<SlotRequest> = Vec::new();
        let mut part_of_slot: HashMap<u16, usize> = HashMap::new();
        for (number, key) in keys.iter().enumerate() {
            let slot = slot_of(words[key.index]);
            let end = keys.get(number + 1).map_or(words.len(), |next| next.index);
            let at = *part_of_slot.entry(slot).or_insert(parts.len());
            if at == parts.len() {
                parts.push(SlotRequest {
                    slot,
                    words: Vec::new(),
                    count: 0,
                    keys: Vec::new(),
                    is_done: false,
                });
            }
            let part = &mut parts[at];
            words[key.index..end].iter().for_each(|word| Reply::new(&mut part.words, false).bulk(word));
            part.count += end - key.index;
            part.keys.push(number);
        }
        Some(SplitCall {
            join,
            traits: traits_of(command),
            name: words[0].to_vec(),
            parts,
            in_flight: Vec::new(),
            values: vec![Vec::new(); keys.len()],
            held_bytes: 0,
            sum: 0,
            error: None,
        })
    }

    /// A slot that has a part to be done; nothing once there is no more to do.
    pub(crate) fn next_slot(&self) -> Option<u16> {
        let next = self.parts.iter().find(|part| !part.is_done)?;
        self.error.is_none().then_some(next.slot)
    }

    /// The requests for the slots that are `together`, which one connection takes.
    pub(crate) fn requests(&mut self, together: impl Fn(u16) -> bool) -> Vec<(Vec<u8>, RequestTraits)> {
        let mut requests = Vec::new();
        for (number, part) in self.parts.iter_mut().enumerate() {
            if part.is_done || !together(part.slot) {
                continue;
            }
            part.is_done = true;
            self.in_flight.push(number);
            let mut request = Vec::new();
            Reply::new(&mut request, false).array(1 + part.count);
            Reply::new(&mut request, false).bulk(&self.name);
            request.append(&mut part.words);
            requests.push((request, RequestTraits { slot: Some(part.slot), ..self.traits }));
        }
        requests
    }

    /// Takes the replies to the last requests off the front of `replies`.
    pub(crate) fn take_replies(&mut self, replies: &mut &[u8]) {
        for number in std::mem::take(&mut self.in_flight) {
            let Some(frame) = next_frame(replies) else {
                self.error.get_or_insert_with(|| "ERR a part of the call was not answered".into());
                return;
            };
            self.take_reply(number, frame);
        }
    }

    fn take_reply(&mut self, part: usize, frame: &[u8]) {
        match (self.join, frame[0]) {
            (_, b'-') => {
                self.error.get_or_insert_with(|| String::from_utf8_lossy(payload(frame)).into_owned());
            }
            (ResponsePolicy::Sum, _) => self.sum += integer(frame),
            (ResponsePolicy::Ok, _) => {}
            (ResponsePolicy::Values, _) => {
                self.held_bytes += frame.len();
                self.parts[part]
                    .keys
                    .iter()
                    .zip(elements(frame))
                    .for_each(|(key, value)| self.values[*key] = value.to_vec());
            }
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Writes the combined reply of all parts, or their error.
    #[inline]
    pub(crate) fn answer(&self, reply: &mut Reply<'_>) {
        match (&self.error, self.join) {
            (Some(error), _) => reply.error(error),
            (None, ResponsePolicy::Sum) => reply.int(self.sum),
            (None, ResponsePolicy::Ok) => reply.ok(),
            (None, ResponsePolicy::Values) => {
                reply.array(self.values.len());
                self.values.iter().for_each(|value| reply.raw(value));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_commands::table::lookup;

    fn split(call: &str) -> SplitCall {
        let words: Vec<&[u8]> = call.split(' ').map(str::as_bytes).collect();
        let command = lookup(words[0]).unwrap();
        assert!(may_split(command, &Args::new(&words)));
        SplitCall::new(command, &words).unwrap()
    }

    /// Has each part answered by `answer`, shard by shard: slots below `border` are in one, the others in another.
    fn run(split: &mut SplitCall, border: u16, mut answer: impl FnMut(&str) -> String) -> String {
        while let Some(slot) = split.next_slot() {
            let requests = split.requests(|other| (other < border) == (slot < border));
            assert!(!requests.is_empty());
            let mut replies = Vec::new();
            for (request, _) in requests {
                let text = String::from_utf8(request).unwrap();
                let words: Vec<&str> = text.split("\r\n").skip(2).step_by(2).collect();
                replies.extend(answer(&words.join(" ")).bytes());
            }
            split.take_replies(&mut &replies[..]);
        }
        let mut out = Vec::new();
        split.answer(&mut Reply::new(&mut out, false));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn replies_become_one() {
        let get = |request: &str| {
            let keys: Vec<&str> = request.split(' ').skip(1).collect();
            let values = keys.iter().map(|key| match *key {
                "none" => "$-1\r\n".to_owned(),
                key => format!("${}\r\n{key}\r\n", key.len()),
            });
            format!("*{}\r\n{}", keys.len(), values.collect::<String>())
        };
        for border in [0, 5000, 16384] {
            let values = run(&mut split("MGET a{x} none b a{y} c{x}"), border, get);
            assert_eq!(values, "*5\r\n$4\r\na{x}\r\n$-1\r\n$1\r\nb\r\n$4\r\na{y}\r\n$4\r\nc{x}\r\n");
            let count = |request: &str| format!(":{}\r\n", request.split(' ').count() - 1);
            assert_eq!(run(&mut split("DEL a b c d{a} e"), border, count), ":5\r\n");
            let mut seen = Vec::new();
            let set = |request: &str| {
                seen.push(request.to_owned());
                "+OK\r\n".into()
            };
            assert_eq!(run(&mut split("MSET a 1 b 2 c{a} 3"), border, set), "+OK\r\n");
            seen.sort();
            assert_eq!(seen, ["MSET a 1 c{a} 3", "MSET b 2"]);
        }
    }

    #[test]
    fn the_first_error_ends_it() {
        let mut parts = 0;
        let fail = |_: &str| {
            parts += 1;
            "-OOM no\r\n".into()
        };
        assert_eq!(run(&mut split("MSET a 1 b 2"), 5000, fail), "-OOM no\r\n");
        assert_eq!(parts, 1, "a and b are on either side of the border");
    }

    #[test]
    fn what_depends_on_all_keys_is_not_split() {
        for call in ["MSETNX a 1 b 2", "MSETEX 2 a 1 b 2", "SINTER a b", "RENAME a b", "MSET a 1 b"] {
            let words: Vec<&[u8]> = call.split(' ').map(str::as_bytes).collect();
            assert!(!may_split(lookup(words[0]).unwrap(), &Args::new(&words)), "{call}");
        }
    }
}
