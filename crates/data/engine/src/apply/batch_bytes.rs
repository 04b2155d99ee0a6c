//! Tracks how much of a stream has been applied, and relays the applied bytes.

use crate::session::StreamProgress;
use bytes::Bytes;
use redoubt_store::Effects;

/// Receives the bytes of a stream, in order and without gaps, after their commands have been applied.
///
/// This is what appends a primary's stream to the log of its replica: the bytes are the primary's, so the offsets are
/// too. A transaction comes as one piece, so a cut of the data lies before or after it.
pub trait Relay: Send {
    /// Receives `bytes`, complete requests that have just been applied, to pass them on. Must only queue them. `db` is the
    /// database selected after them, and the partitions they touched are still held. Returns the end of the log after them.
    fn applied(&mut self, bytes: &[u8], db: usize) -> u64;

    /// Like `applied`, for bytes that may be kept instead of a copy.
    fn applied_shared(&mut self, bytes: &Bytes, db: usize) -> u64 {
        self.applied(bytes, db)
    }
}

/// A `StreamProgress` that only counts the requests of a batch that have run, and relays no bytes.
#[derive(Default)]
pub(super) struct RequestCounter {
    pub(super) ran: usize,
}

impl StreamProgress for RequestCounter {
    fn applied(&mut self, _db: usize) -> Option<u64> {
        None
    }

    fn done(&mut self) {
        self.ran += 1;
    }
}

/// The raw bytes of a batch of replicated commands, and how many of them have been passed on.
pub(super) struct BatchBytes<'b> {
    bytes: &'b [u8],
    /// The same bytes, if they are in a buffer of their own.
    shared: Option<&'b Bytes>,
    /// Positions after each request.
    ends: &'b [usize],
    /// The request that runs.
    running: usize,
    /// Bytes handed on, withheld ones included.
    handed: usize,
    withheld: &'b mut Vec<u8>,
    relay: Option<&'b mut dyn Relay>,
}

impl<'b> BatchBytes<'b> {
    pub(super) fn new(
        (bytes, shared): (&'b [u8], Option<&'b Bytes>),
        ends: &'b [usize],
        withheld: &'b mut Vec<u8>,
        relay: Option<&'b mut (dyn Relay + 'static)>,
    ) -> BatchBytes<'b> {
        let relay = relay.map(|relay| relay as &mut dyn Relay);
        BatchBytes { bytes, shared, ends, running: 0, handed: 0, withheld, relay }
    }

    /// Returns the total length in bytes of the batch's requests that have run.
    pub(super) fn ran(&self) -> usize {
        self.running.checked_sub(1).map_or(0, |last| self.ends[last])
    }

    /// Ends the batch: passes its remaining bytes to the relay, or keeps them back if a transaction is still open.
    pub(super) fn finish(mut self, db: usize, in_transaction: bool) {
        if !in_transaction {
            self.hand_on(self.bytes.len(), db);
        } else if self.relay.is_some() {
            self.withheld.extend_from_slice(&self.bytes[self.handed..]);
        }
    }

    fn hand_on(&mut self, end: usize, db: usize) -> Option<u64> {
        let bytes = &self.bytes[self.handed.min(end)..end];
        let relay = self.relay.as_deref_mut().filter(|_| !bytes.is_empty())?;
        self.handed = end;
        if self.withheld.is_empty() {
            return Some(match self.shared.filter(|_| Effects::SHARED_BYTES.contains(&bytes.len())) {
                Some(shared) => relay.applied_shared(&shared.slice_ref(bytes), db),
                None => relay.applied(bytes, db),
            });
        }
        self.withheld.extend_from_slice(bytes);
        let end = relay.applied(self.withheld, db);
        self.withheld.clear();
        self.withheld.shrink_to(64 * 1024);
        Some(end)
    }
}

impl StreamProgress for BatchBytes<'_> {
    fn applied(&mut self, db: usize) -> Option<u64> {
        self.hand_on(self.ends[self.running], db)
    }

    fn done(&mut self) {
        self.running += 1;
    }
}
