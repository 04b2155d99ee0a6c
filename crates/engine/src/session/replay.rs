//! The calls that a script has made, with their replies. A script that takes long begins again on a thread of its own: there these
//! calls are answered as before, and so it goes on where it was.

use foldhash::fast::FixedState;
use std::hash::{BuildHasher, Hasher};

/// Record of the commands that a script has called and their replies, so that it can be restarted on another thread.
#[derive(Default)]
pub(super) struct CallJournal {
    /// Hash of each call's words, and where its reply ends in `replies`.
    calls: Vec<(u64, usize)>,
    replies: Vec<u8>,
    /// Values of `os.clock()`.
    times: Vec<f64>,
}

/// Gives a restarted script the recorded replies to the commands that it has already run.
pub(super) struct Replay {
    journal: CallJournal,
    next: usize,
    next_time: usize,
}

/// Error: a restarted script has called a different command than in its first run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Diverged;

fn hash_of(words: &[&[u8]]) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    for word in words {
        hasher.write_usize(word.len());
        hasher.write(word);
    }
    hasher.finish()
}

/// Memory for replies that is kept from one script to the next, bytes.
const KEPT_BYTES: usize = 4096;

impl CallJournal {
    /// Clears the journal and reuses its memory.
    pub(super) fn begin_anew(mut self: Box<Self>) -> Box<CallJournal> {
        self.calls.clear();
        self.replies.clear();
        self.times.clear();
        self.replies.shrink_to(KEPT_BYTES);
        self.calls.shrink_to(KEPT_BYTES / size_of::<(u64, usize)>());
        self.times.shrink_to(KEPT_BYTES / size_of::<f64>());
        self
    }

    pub(super) fn add(&mut self, words: &[&[u8]], reply: &[u8]) {
        self.replies.extend_from_slice(reply);
        self.calls.push((hash_of(words), self.replies.len()));
    }

    pub(super) fn add_time(&mut self, time: f64) {
        self.times.push(time);
    }
}

impl Replay {
    pub(super) fn new(journal: CallJournal) -> Replay {
        Replay { journal, next: 0, next_time: 0 }
    }

    /// True when every call of the journal was made again.
    pub(super) fn is_over(&self) -> bool {
        self.next == self.journal.calls.len()
    }

    /// Returns the next recorded value of `os.clock()`, or `None` if all have been replayed.
    pub(super) fn time(&mut self) -> Option<f64> {
        let time = self.journal.times.get(self.next_time).copied()?;
        self.next_time += 1;
        Some(time)
    }

    /// Returns the recorded reply to the script's next call, or `Diverged` if `words` differ from the recorded call.
    pub(super) fn answer(&mut self, words: &[&[u8]]) -> Result<&[u8], Diverged> {
        let calls = &self.journal.calls;
        let (hash, end) = calls[self.next];
        if hash != hash_of(words) {
            return Err(Diverged);
        }
        let start = self.next.checked_sub(1).map_or(0, |before| calls[before].1);
        self.next += 1;
        Ok(&self.journal.replies[start..end])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_answered_as_before_as_long_as_they_are_the_same() {
        let mut journal = CallJournal::default();
        journal.add(&[b"GET", b"a"], b"$1\r\nx\r\n");
        journal.add(&[b"INCR", b"b"], b":1\r\n");
        journal.add_time(0.5);
        let mut replay = Replay::new(journal);
        assert_eq!(replay.answer(&[b"GET", b"a"]), Ok(&b"$1\r\nx\r\n"[..]));
        assert!(!replay.is_over());
        assert_eq!(replay.answer(&[b"INCR", b"c"]), Err(Diverged));
        assert_eq!(
            replay.answer(&[b"INC", b"Rb"]),
            Err(Diverged),
            "the words count, not their bytes together"
        );
        assert_eq!(replay.answer(&[b"INCR", b"b"]), Ok(&b":1\r\n"[..]));
        assert!(replay.is_over());
        assert_eq!([replay.time(), replay.time()], [Some(0.5), None]);
    }
}
