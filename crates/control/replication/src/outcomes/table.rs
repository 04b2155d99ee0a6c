//! The recorded replies of forwarded calls, as each node collects them from its stream.

use super::inquiry::OutcomeInquiry;
use super::record::{ForwardedSessionId, OutcomeRecord};
use super::replies::{ReplyRun, recorded_replies};
use crate::{StreamEffect, StreamPosition};
use std::collections::BTreeMap;

/// Growth that ends a turn, bytes.
const TURN_BYTES: usize = 2 << 20;
/// Turns of one generation.
const TURNS: u64 = 8;
/// Memory of a session in a generation, besides its replies.
const SESSION_BYTES: usize = 128;

/// The replies that were recorded during `TURNS` turns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct OutcomeGeneration {
    /// The index in `runs` of each session, and of the one that had the last record. A pipeline has many in a row.
    sessions: BTreeMap<ForwardedSessionId, usize>,
    last: Option<(ForwardedSessionId, usize)>,
    runs: Vec<ReplyRun>,
    bytes: usize,
    /// The epoch and offset behind its last record.
    end: (u64, u64),
}

impl OutcomeGeneration {
    /// Returns the index of a session's replies, and adds the session if it is new.
    #[inline]
    fn index_of(&mut self, session: ForwardedSessionId) -> usize {
        if let Some((_, index)) = self.last.filter(|(last, _)| *last == session) {
            return index;
        }
        let index = *self.sessions.entry(session).or_insert(self.runs.len());
        if index == self.runs.len() {
            self.runs.push(ReplyRun::default());
            self.bytes += SESSION_BYTES;
        }
        self.last = Some((session, index));
        index
    }

    fn run_of(&self, session: ForwardedSessionId) -> Option<&ReplyRun> {
        Some(&self.runs[*self.sessions.get(&session)?])
    }
}

/// The replies in the records of a stream, until they are confirmed or too old. A function of that stream and of `end_turn`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct OutcomeTable {
    /// The epoch and offset from which on no record was missed or forgotten.
    complete_from: (u64, u64),
    /// The record whose effects have not passed yet, if there is one.
    waiting: Vec<u8>,
    is_in_multi: bool,
    young: OutcomeGeneration,
    old: OutcomeGeneration,
    turns: u64,
    /// The bytes of `young` when the turn began.
    turn_began_at: usize,
}

impl OutcomeTable {
    /// Forgets everything, because the stream goes on at another position.
    pub fn restart(&mut self, at: StreamPosition) {
        *self = OutcomeTable { complete_from: (at.epoch, at.offset), ..OutcomeTable::default() };
    }

    /// Moves past one command, which ends at `end`.
    #[inline]
    pub fn pass(&mut self, command: &[u8], effect: StreamEffect, end: impl FnOnce() -> StreamPosition) {
        match effect {
            StreamEffect::Outcome => {
                self.is_in_multi = false;
                command.clone_into(&mut self.waiting);
            }
            _ if self.waiting.is_empty() => {}
            // The primary that wrote the record was lost before the effects came.
            StreamEffect::Epoch(_) => self.waiting.clear(),
            StreamEffect::Multi => self.is_in_multi = true,
            StreamEffect::Select(_) => {}
            StreamEffect::Data | StreamEffect::Transient if self.is_in_multi => {}
            StreamEffect::Data | StreamEffect::Transient | StreamEffect::Exec => self.store(end()),
        }
    }

    #[inline(never)]
    fn store(&mut self, end: StreamPosition) {
        let young = &mut self.young;
        if let Some(record) = OutcomeRecord::parse(&self.waiting) {
            let index = young.index_of(record.session);
            let run = &mut young.runs[index];
            young.bytes -= run.bytes.capacity();
            // Replies between two records are confirmed, or in the old generation.
            run.drop_before(if run.end == record.first { record.confirmed } else { record.first });
            run.bytes.reserve(record.replies.len());
            recorded_replies(record.replies).for_each(|reply| run.push(reply));
            young.bytes += run.bytes.capacity();
            young.end = (end.epoch, end.offset);
        }
        self.waiting.clear();
        self.waiting.shrink_to(64 * 1024);
        if young.bytes >= self.turn_began_at + TURN_BYTES {
            self.end_turn();
        }
    }

    /// Ends a turn, unless the table is empty. Returns the replies that it forgets, so that the caller can free them outside of a lock.
    pub fn end_turn(&mut self) -> impl Sized + use<> {
        let mut forgotten = OutcomeGeneration::default();
        if self.memory() > 0 {
            // One record can be larger than a turn.
            let is_full = self.young.bytes >= TURNS as usize * TURN_BYTES;
            self.turns = (self.turns + 1).next_multiple_of(if is_full { TURNS } else { 1 });
            if self.turns.is_multiple_of(TURNS) {
                forgotten = std::mem::replace(&mut self.old, std::mem::take(&mut self.young));
                self.complete_from = self.complete_from.max(forgotten.end);
            }
            self.turn_began_at = self.young.bytes;
        }
        forgotten
    }

    /// Returns a number that changes with each turn. A forwarder that hears an offset in each is never behind the table's memory.
    pub fn turns(&self) -> u64 {
        self.turns
    }

    /// Returns the memory of the replies, bytes.
    #[inline]
    pub fn memory(&self) -> usize {
        self.young.bytes + self.old.bytes
    }

    /// Returns the replies that the inquirer lacks, for `recorded_replies`. The requests behind them have no effects in this stream.
    /// `None` if the table may have missed a record.
    pub fn answer(&self, inquiry: &OutcomeInquiry) -> Option<Vec<u8>> {
        let mut is_complete = self.complete_from <= (inquiry.epoch, inquiry.since);
        let (mut replies, mut next) = (Vec::new(), inquiry.first);
        for run in [&self.old, &self.young].into_iter().filter_map(|it| it.run_of(inquiry.session)) {
            if run.first > next {
                return None;
            }
            // A table that has one record of a session has all later ones.
            is_complete = true;
            replies.extend_from_slice(run.starting_at(next));
            next = next.max(run.end);
        }
        is_complete.then_some(replies)
    }
}

#[cfg(test)]
mod tests {
    use super::super::replies::REPLY_BYTES_MAX;
    use super::*;
    use crate::commands::OUTCOME_MARK;
    use crate::{CallRecorder, stream_commands};
    use proptest::prelude::*;

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    #[derive(Default)]
    struct Node {
        table: OutcomeTable,
        position: StreamPosition,
    }

    impl Node {
        fn append(&mut self, frames: &[u8]) {
            for (command, effect) in stream_commands(frames) {
                self.position.pass(command, effect);
                self.table.pass(command, effect, || self.position);
            }
        }

        fn write(&mut self, recorder: &mut CallRecorder, number: u64, reply: &[u8]) {
            let mut frames = Vec::new();
            recorder.note(number, reply);
            recorder.record(&mut frames);
            self.append(&[&frames, SET].concat());
        }

        fn lengths(&self, inquiry: OutcomeInquiry) -> Option<Vec<Option<usize>>> {
            assert_eq!(OutcomeInquiry::parse(inquiry.encode().as_bytes()), Some(inquiry));
            let answer = self.table.answer(&inquiry)?;
            Some(recorded_replies(&answer).map(|reply| reply.map(<[u8]>::len)).collect())
        }
    }

    fn session(number: u32) -> ForwardedSessionId {
        ForwardedSessionId { link: u64::MAX, number }
    }

    #[test]
    fn large_and_unnoted_replies_leave_gaps() {
        let (mut node, mut recorder) = (Node::default(), CallRecorder::new(session(1)));
        recorder.note(0, &vec![0; REPLY_BYTES_MAX]);
        recorder.note(2, &vec![0; REPLY_BYTES_MAX + 1]);
        node.write(&mut recorder, 3, b"+OK\r\n");
        let inquiry = OutcomeInquiry { session: session(1), ..OutcomeInquiry::default() };
        assert_eq!(node.lengths(inquiry), Some(vec![Some(REPLY_BYTES_MAX), None, None, Some(5)]));
    }

    #[test]
    fn memory_is_bounded_and_a_forgotten_call_is_unknown() {
        let (mut node, mut most) = (Node::default(), 0);
        let inquiry =
            |number, since| OutcomeInquiry { session: session(number), since, ..Default::default() };
        for number in 0..1000 {
            let since = node.position.offset;
            node.write(&mut CallRecorder::new(session(number)), 0, &vec![0; 100_000]);
            assert_eq!(node.lengths(inquiry(number + 1, since)), Some(vec![]));
            most = most.max(node.table.memory());
        }
        assert!((16 << 20..36 << 20).contains(&most), "{most}");
        assert_eq!(node.lengths(inquiry(0, 0)), None);
        assert_eq!(node.lengths(inquiry(999, 0)), Some(vec![Some(100_000)]));
        (0..2 * TURNS).for_each(|_| drop(node.table.end_turn()));
        assert_eq!((node.table.memory(), node.lengths(inquiry(999, 0))), (0, None));
        assert_eq!(node.lengths(inquiry(1000, node.position.offset)), Some(vec![]));
    }

    #[test]
    fn replies_that_are_never_confirmed_take_bounded_memory() {
        let (mut node, reply) = (Node::default(), vec![0; 200_000]);
        for number in 0..20 {
            let mut recorder = CallRecorder::new(session(number));
            (0..50).for_each(|number| recorder.note(number, &reply));
            assert!(recorder.memory() <= 8 << 20);
            node.write(&mut recorder, 50, b"+OK\r\n");
            assert!(node.table.memory() < 40 << 20);
        }
        let lengths = node.lengths(OutcomeInquiry { session: session(19), ..Default::default() }).unwrap();
        assert_eq!((lengths[0], &lengths[49..]), (Some(200_000), &[None, Some(5)][..]));
    }

    proptest! {
        /// A step is a read, a write, a confirmation, or half a generation.
        #[test]
        fn an_answer_has_each_unconfirmed_reply_up_to_the_last_write(steps in prop::collection::vec(0..4, 0..60)) {
            let (mut node, mut recorder) = (Node::default(), CallRecorder::new(session(1)));
            let (mut next, mut written, mut first) = (0, 0, 0);
            for step in steps {
                match step {
                    0 => recorder.note(next, &vec![0; next as usize]),
                    1 => node.write(&mut recorder, next, &vec![0; next as usize]),
                    2 if first < next => recorder.confirm(1),
                    2 => continue,
                    _ => (0..TURNS / 2).for_each(|_| drop(node.table.end_turn())),
                }
                (next, first) = (next + u64::from(step < 2), first + u64::from(step == 2));
                written = if step == 1 { next } else { written };
                let wanted = Vec::from_iter((first..written).map(|number| Some(number as usize)));
                match node.lengths(OutcomeInquiry { session: session(1), first, ..Default::default() }) {
                    Some(lengths) => prop_assert_eq!(lengths, wanted),
                    None => prop_assert!(node.table.complete_from > (0, 0)),
                }
            }
        }

        #[test]
        fn any_message_is_harmless(bytes in prop::collection::vec(prop::sample::select(vec![0, 1, 4, 127, 255]), 0..60)) {
            let (mut node, mut frames) = (Node::default(), Vec::new());
            redoubt_resp::write_request(&mut frames, &[b"PING", &[OUTCOME_MARK, &bytes].concat()]);
            node.append(&[&frames, SET].concat().repeat(2));
            prop_assert!(node.table.memory() < 1000);
        }
    }
}
