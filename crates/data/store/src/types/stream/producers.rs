//! Remembered messages of idempotent producers (XADD IDMP): a message that is sent again within a time is not added again.
//! <https://redis.io/docs/latest/develop/data-types/streams/idempotency/>

use super::id::StreamId;
use redoubt_datatype::alloc_size::alloc_size;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

/// The idempotency IDs that one producer has used in XADD, the oldest first.
#[derive(Clone, Debug, Default)]
struct ProducerHistory {
    ids: HashMap<Arc<[u8]>, StreamId, foldhash::quality::RandomState>,
    order: VecDeque<(Arc<[u8]>, StreamId)>,
}

impl ProducerHistory {
    fn forget_oldest(&mut self) {
        if let Some((message, id)) = self.order.pop_front()
            && self.ids.get(&message) == Some(&id)
        {
            self.ids.remove(&message);
        }
    }

    /// Forgets messages whose entries were added before `since_ms`.
    fn forget_before(&mut self, since_ms: u64) {
        while self.order.front().is_some_and(|(_, id)| id.ms < since_ms) {
            self.forget_oldest();
        }
    }
}

/// Deduplication table of idempotent XADD: entry IDs by producer ID and idempotency ID.
#[derive(Clone, Debug)]
pub struct Producers {
    /// Time for which a message is remembered, seconds.
    pub duration_s: u64,
    /// Number of messages that are remembered for each producer.
    pub max: usize,
    /// Messages ever added.
    pub added: u64,
    /// Messages that came again.
    pub repeated: u64,
    sent: BTreeMap<Box<[u8]>, ProducerHistory>,
    /// Messages since those of all producers were looked through for what is too old.
    unswept: usize,
}

impl Default for Producers {
    fn default() -> Producers {
        Producers::new(100, 100)
    }
}

impl Producers {
    /// Longest that messages can be remembered, seconds, and how many of a producer at most.
    pub const DURATION_MAX_S: u64 = 86_400;
    /// See `DURATION_MAX_S`.
    pub const COUNT_MAX: usize = 10_000;

    /// Creates an empty history, with these limits clamped to the allowed range.
    pub fn new(duration_s: u64, max: usize) -> Producers {
        Producers {
            duration_s: duration_s.clamp(1, Producers::DURATION_MAX_S),
            max: max.clamp(1, Producers::COUNT_MAX),
            added: 0,
            repeated: 0,
            sent: BTreeMap::new(),
            unswept: 0,
        }
    }

    /// Returns the start of the deduplication window, in Unix milliseconds. Messages added before it are forgotten.
    fn since_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.duration_s.saturating_mul(1000))
    }

    /// Returns the id of the entry that a producer's message was added as, if that is still remembered.
    pub fn find(&self, producer: &[u8], message: &[u8], now_ms: i64) -> Option<StreamId> {
        let id = *self.sent.get(producer)?.ids.get(message)?;
        (id.ms >= self.since_ms(now_ms as u64)).then_some(id)
    }

    /// Remembers that a producer's message was added as entry `id`, which is newer than those before. Forgets messages
    /// beyond the limits of age and number.
    pub fn note(&mut self, producer: &[u8], message: &[u8], id: StreamId) {
        let since_ms = self.since_ms(id.ms);
        self.unswept += 1;
        if self.unswept > self.sent.len() {
            self.unswept = 0;
            self.sent.retain(|_, sent| {
                sent.forget_before(since_ms);
                !sent.order.is_empty()
            });
        }
        let sent = self.sent.entry(producer.into()).or_default();
        let message: Arc<[u8]> = message.into();
        sent.ids.insert(Arc::clone(&message), id);
        sent.order.push_back((message, id));
        while sent.order.len() > self.max {
            sent.forget_oldest();
        }
    }

    /// Number of producers.
    pub fn len(&self) -> usize {
        self.sent.len()
    }

    /// True if no message is remembered.
    pub fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Number of messages that are remembered.
    pub fn messages(&self) -> usize {
        self.sent.values().map(|sent| sent.order.len()).sum()
    }

    /// Returns the numbers of producers and of messages that are within the duration. Older ones are dropped only by later messages.
    pub fn remembered(&self, now_ms: i64) -> (usize, usize) {
        let since_ms = self.since_ms(now_ms as u64);
        let counts = self
            .sent
            .values()
            .map(|sent| sent.order.len() - sent.order.partition_point(|(_, id)| id.ms < since_ms));
        (counts.clone().filter(|count| *count > 0).count(), counts.sum())
    }

    /// Returns `duration_s` and `max`.
    pub fn limits(&self) -> (u64, usize) {
        (self.duration_s, self.max)
    }

    /// Producers with their messages, the oldest first.
    pub fn iter(
        &self,
    ) -> impl ExactSizeIterator<Item = (&[u8], impl ExactSizeIterator<Item = (&[u8], StreamId)>)> {
        self.sent
            .iter()
            .map(|(name, sent)| (&**name, sent.order.iter().map(|(message, id)| (&**message, *id))))
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        // Behind an Arc stand its counts; a message is known to the map and to the queue.
        const MESSAGE: usize = 2 * size_of::<(Arc<[u8]>, StreamId)>() + 16;
        let texts = |sent: &ProducerHistory| {
            sent.order.iter().map(|(message, _)| alloc_size(message.len() + MESSAGE)).sum::<usize>()
        };
        self.sent
            .iter()
            .map(|(name, sent)| alloc_size(name.len()) + size_of::<ProducerHistory>() + texts(sent))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: u64) -> StreamId {
        StreamId::new(ms, 0)
    }

    #[test]
    fn messages_are_remembered_for_a_time_and_up_to_a_number() {
        let mut producers = Producers::new(10, 3);
        for at in 1..=5u64 {
            producers.note(b"p", format!("m{at}").as_bytes(), id(at * 1000));
        }
        producers.note(b"q", b"m5", id(6000));
        assert_eq!(producers.find(b"p", b"m2", 5000), None);
        assert_eq!(producers.find(b"p", b"m3", 5000), Some(id(3000)));
        assert_eq!(producers.find(b"q", b"m5", 16_000), Some(id(6000)));
        assert_eq!(producers.find(b"q", b"m5", 16_001), None);
        assert_eq!((producers.len(), producers.messages()), (2, 4));
        // Who has sent nothing for long is forgotten while others go on.
        (0..5).for_each(|at| producers.note(b"r", b"m", id(60_000 + at)));
        assert_eq!((producers.len(), producers.messages()), (1, 3));
        assert_eq!(producers.find(b"r", b"m", 60_004), Some(id(60_004)));
        assert!(producers.mem_usage() > 0);
    }
}
