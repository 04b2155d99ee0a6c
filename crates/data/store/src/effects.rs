//! The deterministic commands that a transaction appends to the replication log, in order.

use crate::entry::EMBED_BYTES_MAX;
use bytes::Bytes;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// Memory that is kept for what comes next, bytes.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// A transaction's commands for the replication log, as RESP arrays in one buffer. Empty and free of cost while
/// recording is off.
#[derive(Debug, Default)]
pub struct Effects {
    enabled: bool,
    /// True if the commands are independent, so a replica may see one without the next.
    apart: bool,
    /// The first command, if it is long enough to be shared instead of copied.
    shared: Option<Bytes>,
    /// Database of each command and where it ends in `frames`; 0 for the shared one.
    commands: SmallVec<(usize, usize), 4>,
    frames: Vec<u8>,
}

impl Effects {
    /// Lengths of the commands that the readers of the log share. A longer one would outlast its key in a small backlog.
    pub const SHARED_BYTES: RangeInclusive<usize> = EMBED_BYTES_MAX..=1 << 20;

    /// True if effects are recorded.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Starts or stops recording.
    #[inline]
    pub fn enable(&mut self, on: bool) {
        self.enabled = on;
    }

    /// Sets whether the commands recorded until the next `clear` may be applied non-atomically.
    pub fn set_apart(&mut self, apart: bool) {
        self.apart = apart;
    }

    /// True if there are several commands that must be applied atomically.
    pub fn is_whole(&self) -> bool {
        self.commands.len() > 1 && !self.apart
    }

    /// Number of recorded commands.
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// True if no command is recorded.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Records a command on a database.
    #[inline]
    pub fn push(&mut self, db: usize, words: &[&[u8]]) {
        if self.enabled {
            self.record(db, words);
        }
    }

    fn record(&mut self, db: usize, words: &[&[u8]]) {
        let bytes = frame_bytes(words);
        if bytes > EMBED_BYTES_MAX
            && let Some(frame) = self.long_frame(words)
        {
            return self.push_frame(db, frame);
        }
        // Room for the next few commands of a script too.
        self.frames.reserve(if self.frames.is_empty() { bytes.max(1024) } else { bytes });
        write_frame(&mut self.frames, words);
        self.commands.push((db, self.frames.len()));
    }

    /// Returns the frame of a command in a buffer of its own, if `push_frame` would share that.
    #[cold]
    pub(crate) fn long_frame(&self, words: &[&[u8]]) -> Option<Bytes> {
        let bytes = frame_bytes(words);
        (self.enabled && self.is_empty() && Effects::SHARED_BYTES.contains(&bytes)).then(|| {
            let mut frame = Vec::with_capacity(bytes + 4 * words.len());
            write_frame(&mut frame, words);
            frame.into_boxed_slice().into()
        })
    }

    /// Records the result of `long_frame`.
    pub(crate) fn push_frame(&mut self, db: usize, frame: Bytes) {
        if self.is_empty() {
            self.shared = Some(frame);
        } else {
            self.frames.extend_from_slice(&frame);
        }
        self.commands.push((db, self.frames.len()));
    }

    /// Returns the frame of the first command, if it can be shared.
    #[inline]
    pub fn shared(&self) -> Option<&Bytes> {
        self.shared.as_ref()
    }

    /// Forgets everything, and keeps the memory unless it is uncommonly much.
    pub fn clear(&mut self) {
        (self.apart, self.shared) = (false, None);
        self.commands.clear();
        self.frames.clear();
        if self.frames.capacity() > KEPT_BYTES_MAX {
            self.frames = Vec::new();
        }
    }

    /// Database and frame of each command, in order.
    pub fn frames(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let mut from = 0;
        self.commands.iter().map(move |(db, end)| {
            let frame = self.shared.as_deref().filter(|_| *end == 0).unwrap_or(&self.frames[from..*end]);
            from = *end;
            (*db, frame)
        })
    }

    /// Database and words of each command, in order.
    pub fn iter(&self) -> impl Iterator<Item = (usize, Vec<&[u8]>)> {
        self.frames().map(|(db, frame)| (db, words_of(frame)))
    }
}

/// Returns about the length of a command's frame: its words, their count lines if they are short, and the line ends.
#[inline]
fn frame_bytes(words: &[&[u8]]) -> usize {
    words.iter().map(|word| word.len()).sum::<usize>() + 8 * words.len() + 16
}

#[inline]
fn write_frame(out: &mut Vec<u8>, words: &[&[u8]]) {
    count(out, b'*', words.len());
    for word in words {
        count(out, b'$', word.len());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Returns the words in the output of `write_frame`.
pub(crate) fn words_of(mut rest: &[u8]) -> Vec<&[u8]> {
    let count = number(&mut rest);
    let word = |_| {
        let len = number(&mut rest);
        let word = &rest[..len];
        rest = &rest[len + 2..];
        word
    };
    (0..count).map(word).collect()
}

/// Appends a RESP length line such as `*12\r\n` or `$12\r\n`.
fn count(out: &mut Vec<u8>, mark: u8, number: usize) {
    if number < 10 {
        out.extend_from_slice(&[mark, b'0' + number as u8, b'\r', b'\n']);
        return;
    }
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Consumes a RESP length line such as `$12\r\n` from the front of `rest` and returns its number.
fn number(rest: &mut &[u8]) -> usize {
    let end = rest.iter().position(|byte| *byte == b'\r').expect("written by `count`");
    let number = rest[1..end].iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
    *rest = &rest[end + 2..];
    number
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_frames_and_words() {
        let mut effects = Effects::default();
        effects.push(0, &[b"GET"]);
        assert!(effects.is_empty());
        effects.enable(true);
        let long = [b'x'; 1234];
        effects.push(3, &[b"SET", b"k", b""]);
        effects.push(0, &[b"DEL", &long]);
        let words: Vec<_> = effects.iter().collect();
        assert_eq!(words, [(3, vec![&b"SET"[..], b"k", b""]), (0, vec![b"DEL", &long])]);
        let (db, frame) = effects.frames().next().expect("two");
        assert_eq!((db, frame), (3, &b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n"[..]));
        assert_eq!((effects.len(), effects.frames().count()), (2, 2));
        assert!(effects.is_whole());
        effects.set_apart(true);
        assert!(!effects.is_whole());
        effects.clear();
        assert!(effects.is_empty() && effects.iter().next().is_none());
    }
}
