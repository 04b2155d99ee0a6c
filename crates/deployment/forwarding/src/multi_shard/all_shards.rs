//! A call without keys that every shard runs, such as KEYS or FLUSHALL. No sockets, no clock.
//!
//! Slots may move meanwhile, and this node may not know yet. So each shard says before and after the call which slots it shows, and
//! the call is answered only when these cover all slots.

use crate::link::session_state::own_request;
use crate::multi_shard::merge::{merge, next_frame, payload};
use crate::queue::RequestTraits;
use redoubt_commands::spec::Run;
use redoubt_commands::table::Command;
use redoubt_engine::admission::renames::Renames;
use redoubt_ha::ShardId;
use redoubt_ha::topology::Topology;
use redoubt_replication::NodeCommand;
use redoubt_resp::Reply;
use redoubt_store::SLOTS;
use std::time::{Duration, Instant};

/// Time for which a call is sent again because slots move.
const REPEAT_FOR: Duration = Duration::from_secs(10);
const UNCOVERED: &[u8] = b"-CLUSTERDOWN The shards have not covered all slots in time\r\n";

/// Returns the answer to `NodeCommand::ShownSlots`: the shard, and a byte for each eight slots. One more byte follows if the shard
/// `hands_over` a slot, which it does not show although KEYS and DBSIZE still see its keys.
pub fn shown_slots(
    shard: ShardId,
    is_shown: impl Fn(u16) -> bool,
    hands_over: impl Fn(u16) -> bool,
) -> Vec<u8> {
    let byte = |first: u16| (0..8).fold(0, |byte, bit| byte | u8::from(is_shown(first + bit)) << bit);
    let mut answer =
        Vec::from_iter(shard.0.to_be_bytes().into_iter().chain((0..SLOTS as u16).step_by(8).map(byte)));
    answer.extend((0..SLOTS as u16).any(hands_over).then_some(1));
    answer
}

/// One shard's reply, and the slots that it has shown all the while.
struct ShardPart {
    shard: ShardId,
    slots: Vec<u8>,
    reply: Vec<u8>,
}

impl ShardPart {
    fn shows(&self, slot: u16) -> bool {
        self.slots.get(usize::from(slot / 8)).is_some_and(|byte| byte >> (slot % 8) & 1 == 1)
    }
}

/// A call for all shards, and their replies so far.
pub(crate) struct AllShardsCall {
    command: &'static Command,
    request: Vec<u8>,
    traits: RequestTraits,
    /// The request for a shard's slots.
    question: Vec<u8>,
    parts: Vec<ShardPart>,
    /// For each shard of the last round, true if it was sent the call, and not only asked for its slots.
    called: Vec<bool>,
    error: Option<Vec<u8>>,
    /// Set once the call was sent: the time of its first repetition, if there was one.
    repeated_at: Option<Option<Instant>>,
}

impl AllShardsCall {
    pub(crate) fn new(
        command: &'static Command,
        (request, traits): (Vec<u8>, RequestTraits),
        renames: Option<&Renames>,
    ) -> AllShardsCall {
        let question = own_request(renames, &NodeCommand::ShownSlots.request(&[]));
        AllShardsCall {
            command,
            request,
            traits,
            question,
            parts: Vec::new(),
            called: Vec::new(),
            error: None,
            repeated_at: None,
        }
    }

    /// True if the reply is about keys, and not about the shard as a whole, such as its functions.
    fn is_about_keys(&self) -> bool {
        matches!(self.command.spec.run, Run::Data(_))
    }

    /// Takes the replies to the last requests, and returns the next ones; none once the call can be answered.
    pub(crate) fn next_requests(
        &mut self,
        replies: &[u8],
        topology: &Topology,
        now: Instant,
    ) -> Vec<(Vec<u8>, RequestTraits)> {
        let is_steady = self.take_replies(replies);
        let reads_keys = self.is_about_keys() && self.traits.reads;
        let mut missing = self.missing(topology);
        // The parts of a read must fit together, since a key would count twice otherwise.
        if reads_keys && !(is_steady && missing.is_empty() && self.are_parts_disjoint()) {
            self.parts.clear();
            missing = self.missing(topology);
        }
        let is_late = match &mut self.repeated_at {
            Some(since) => !missing.is_empty() && now - *since.get_or_insert(now) > REPEAT_FOR,
            first => first.insert(None).is_some(),
        };
        if is_late || (missing.is_empty() && self.parts.is_empty()) {
            self.error.get_or_insert_with(|| UNCOVERED.into());
        }
        self.called = missing.iter().map(|(shard, _)| self.only_part(*shard).is_none()).collect();
        let asks = |((_, slot), is_called): ((ShardId, u16), &bool)| {
            let slot = Some(slot);
            let question =
                (self.question.clone(), RequestTraits { reads: true, slot, ..RequestTraits::default() });
            let call = is_called.then(|| (self.request.clone(), RequestTraits { slot, ..self.traits }));
            [question.clone(), call.unwrap_or_else(|| question.clone()), question]
        };
        missing.into_iter().zip(&self.called).filter(|_| self.error.is_none()).flat_map(asks).collect()
    }

    /// Returns the index of a shard's part if the shard need not run the call again, because that is not about keys.
    fn only_part(&self, shard: ShardId) -> Option<usize> {
        self.parts.iter().position(|part| part.shard == shard && !self.is_about_keys())
    }

    /// Stores the replies to a round of requests. False if a shard's slots have changed or were being handed over while it ran the call.
    fn take_replies(&mut self, mut replies: &[u8]) -> bool {
        let (mut is_steady, mut called) = (true, std::mem::take(&mut self.called).into_iter());
        while let [Some(before), Some(reply), Some(after)] = [(); 3].map(|()| next_frame(&mut replies)) {
            let is_called = called.next().unwrap_or(true);
            let shown = |frame| {
                Some(frame)
                    .filter(|frame: &&[u8]| frame[0] == b'$')
                    .and_then(|frame| payload(frame).split_first_chunk())
            };
            let (Some((shard, first)), Some((same, last))) = (shown(before), shown(after)) else {
                let failed = [reply, before, after].into_iter().find(|frame| frame[0] == b'-');
                self.error.get_or_insert_with(|| failed.unwrap_or(UNCOVERED).into());
                continue;
            };
            is_steady &= before == after && first.len() == SLOTS / 8;
            let (id, reply) = (ShardId(u64::from_be_bytes(*shard)), reply.to_vec());
            // A request follows its slot, so it may come to a shard that has run the call already.
            if let Some(at) = self.only_part(id) {
                self.parts[at].slots.iter_mut().zip(first).for_each(|(known, more)| *known |= more);
            } else if shard == same && is_called {
                if reply[0] == b'-' && self.command.tip("response_policy") != Some("one_succeeded") {
                    self.error.get_or_insert_with(|| reply.clone());
                }
                self.parts.push(ShardPart {
                    shard: id,
                    slots: first.iter().zip(last).map(|(a, b)| a & b).collect(),
                    reply,
                });
            }
        }
        is_steady
    }

    /// Returns the shards with a slot that no part covers, each with one such slot.
    fn missing(&self, topology: &Topology) -> Vec<(ShardId, u16)> {
        let mut missing: Vec<(ShardId, u16)> = Vec::new();
        for range in &topology.slots {
            let uncovered =
                (range.first..=range.last).find(|slot| !self.parts.iter().any(|part| part.shows(*slot)));
            let lacks_call = !self.is_about_keys() && self.only_part(range.shard).is_none();
            let is_new = missing.iter().all(|(shard, _)| *shard != range.shard);
            let slot = uncovered.or(lacks_call.then_some(range.first)).filter(|_| is_new);
            missing.extend(slot.map(|slot| (range.shard, slot)));
        }
        missing
    }

    fn are_parts_disjoint(&self) -> bool {
        let mut seen = vec![0; SLOTS / 8];
        let mut is_new = |part: &ShardPart| {
            seen.iter_mut()
                .zip(&part.slots)
                .all(|(seen, byte)| std::mem::replace(seen, *seen | byte) & byte == 0)
        };
        self.parts.iter().all(&mut is_new)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.reply.len()).sum()
    }

    pub(crate) fn answer(&self, reply: &mut Reply<'_>) {
        match &self.error {
            Some(error) => reply.raw(error),
            None => {
                merge(self.command, &Vec::from_iter(self.parts.iter().map(|part| &part.reply[..])), reply)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_commands::table::lookup;
    use redoubt_ha::topology::SlotAssignment;

    /// Two shards, whose slots meet at `border`.
    fn topology(border: u16) -> Topology {
        let range = |first, last, shard| SlotAssignment { first, last, shard: ShardId(shard) };
        Topology {
            slots: vec![range(0, border - 1, 0), range(border, SLOTS as u16 - 1, 1)],
            ..Topology::default()
        }
    }

    /// Runs a call on two shards with one key in each slot. `borders`: the true border before each request, and for ever the last. This
    /// node knows it only at the start of a round. Returns the reply, and the slots whose keys a shard has had while it ran the call.
    fn run(name: &str, borders: &[u16]) -> (String, Vec<bool>) {
        let command = lookup(name.as_bytes()).unwrap();
        let mut call = AllShardsCall::new(command, (b"call".to_vec(), crate::traits_of(command)), None);
        let (mut step, mut replies, mut reached, now) = (0, Vec::new(), vec![false; SLOTS], Instant::now());
        let border = |step: usize| borders[step.min(borders.len() - 1)];
        loop {
            let known = border(step);
            let requests = call.next_requests(&std::mem::take(&mut replies), &topology(known), now);
            let mut reply = Reply::new(&mut replies, false);
            if requests.is_empty() {
                call.answer(&mut reply);
                return (String::from_utf8(replies).unwrap(), reached);
            }
            for (request, traits) in requests {
                step += 1;
                let shard = u64::from(traits.slot.unwrap() >= known);
                let has = |slot: u16| u64::from(slot >= border(step)) == shard;
                // The source hears of the new owner some requests after the target.
                let hands_over =
                    |slot: u16| !has(slot) && u64::from(slot >= border(step.saturating_sub(8))) == shard;
                if request != b"call" {
                    reply.bulk(&shown_slots(ShardId(shard), has, hands_over));
                    continue;
                }
                let own = Vec::from_iter((0..SLOTS as u16).filter(|slot| has(*slot)));
                own.iter().for_each(|slot| reached[usize::from(*slot)] = true);
                let count = own.len() + (0..SLOTS as u16).filter(|slot| hands_over(*slot)).count();
                if name == "dbsize" { reply.int(count as i64) } else { reply.ok() }
            }
        }
    }

    #[test]
    fn each_slot_counts_once_whenever_it_moves() {
        for (moved_at, to) in (0..9).flat_map(|at| [(at, 100), (at, 9000)]) {
            let borders = [vec![5000; moved_at], vec![to]].concat();
            assert_eq!(run("dbsize", &borders).0, ":16384\r\n", "{borders:?}");
            let (reply, reached) = run("flushall", &borders);
            assert!(reply == "+OK\r\n" && !reached.contains(&false), "{borders:?}: {reply}");
        }
    }

    /// The second shard has got its first slots, and this node hears of that only in the third round.
    #[test]
    fn a_call_without_keys_runs_once_on_each_shard_also_on_a_new_one() {
        let command = lookup(b"wait").unwrap();
        let mut call = AllShardsCall::new(command, (b"call".to_vec(), crate::traits_of(command)), None);
        let (mut replies, mut calls) = (Vec::new(), [0, 0]);
        for round in 0..4 {
            let mut known = topology(5000);
            known.slots[1].shard = ShardId(u64::from(round >= 2));
            for (request, traits) in call.next_requests(&std::mem::take(&mut replies), &known, Instant::now())
            {
                let shard = known.owner_of(traits.slot.unwrap()).unwrap();
                calls[shard.0 as usize] += usize::from(request == b"call");
                Reply::new(&mut replies, false).bulk(&shown_slots(
                    shard,
                    |slot| u64::from(slot >= 5000) == shard.0,
                    |_| false,
                ));
            }
        }
        assert_eq!((calls, replies, call.error), ([1, 1], Vec::new(), None));
    }

    #[test]
    fn slots_that_nobody_shows_end_in_an_error() {
        let command = lookup(b"dbsize").unwrap();
        let mut call = AllShardsCall::new(command, (b"call".to_vec(), crate::traits_of(command)), None);
        let (mut replies, start) = (Vec::new(), Instant::now());
        let rounds = (0..20).take_while(|second| {
            let now = start + Duration::from_secs(*second);
            let requests = call.next_requests(&std::mem::take(&mut replies), &topology(5000), now);
            requests.iter().for_each(|_| {
                Reply::new(&mut replies, false).bulk(&shown_slots(ShardId(0), |_| false, |_| false))
            });
            !requests.is_empty()
        });
        assert_eq!(rounds.count(), 12);
        call.answer(&mut Reply::new(&mut replies, false));
        assert_eq!(replies, UNCOVERED);
    }
}
