//! Position of a request's word in the read buffer.

/// Place of one word of a request: absolute position in the read buffer and length, both in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WordSpan {
    /// Position of the first byte.
    pub start: usize,
    /// Number of bytes.
    pub len: usize,
}

impl WordSpan {
    /// The bytes of the word, in the buffer it was found in.
    #[inline]
    pub fn of(self, buf: &[u8]) -> &[u8] {
        &buf[self.start..self.start + self.len]
    }
}
