//! The keys that a caching client reads in requests that are under way, so that its pipelines need not wait for each reply.

use redoubt_engine::core::Core;
use redoubt_engine::session::ForwardedRead;
use std::collections::VecDeque;

/// The tracked reads among a client's unanswered requests, oldest first.
#[derive(Default)]
pub(super) struct TrackedReads {
    /// Each with the number of its request.
    reads: VecDeque<(u64, ForwardedRead)>,
    /// The number of the next request.
    next: u64,
}

impl TrackedReads {
    /// Notes a run of `count` requests, and its reads with the index of the request that has each.
    #[inline]
    pub(super) fn add(&mut self, count: usize, reads: impl Iterator<Item = (usize, ForwardedRead)>) {
        self.reads.extend(reads.map(|(index, read)| (self.next + index as u64, read)));
        self.next += count as u64;
    }

    /// Ends the reads of all but the last `unanswered` requests.
    #[inline]
    pub(super) fn end_answered(&mut self, unanswered: usize, core: &Core) {
        let next = self.next;
        while let Some((_, read)) =
            self.reads.pop_front_if(|(number, _)| *number + (unanswered as u64) < next)
        {
            read.end(core);
        }
    }
}
