//! Reads a long string of an RDB file a piece at a time, so that neither its compressed form nor a second copy is in memory.

use super::{RdbInput, RdbResult};
use crate::lzf;
use crate::{Error, ErrorKind};
use redoubt_store::datatype::alloc_size::reserve_announced;
use std::io::Read;

/// Bytes from which on a string is read in pieces.
pub(in crate::rdb) const LONG_FROM: u64 = 256 * 1024;
/// Bytes of the file that make one piece. Compressed ones stand for up to 88 times as many.
const PLAIN_PIECE: u64 = 64 * 1024;
const COMPRESSED_PIECE: u64 = 2 * 1024;

/// The progress of reading a string whose header has been read.
pub(in crate::rdb) struct LongString {
    /// The bytes of the string, and those that are still to come.
    pub(in crate::rdb) len: u64,
    left: u64,
    compressed: Option<Decompression>,
}

/// The progress of reading a compressed string.
struct Decompression {
    /// The offset of the string in the file, and the bytes of the file that are still to come.
    offset: u64,
    left: u64,
    /// The start of an instruction whose end has not been read.
    unused: Vec<u8>,
    /// The end of the text so far, from which the next instructions may copy.
    window: Vec<u8>,
}

impl LongString {
    pub(in crate::rdb) fn plain(len: u64) -> LongString {
        LongString { len, left: len, compressed: None }
    }

    /// Begins a string at `offset` that takes `packed` bytes of the file.
    pub(in crate::rdb) fn compressed(len: u64, packed: u64, offset: u64) -> LongString {
        let compressed = Decompression { offset, left: packed, unused: Vec::new(), window: Vec::new() };
        LongString { len, left: len, compressed: Some(compressed) }
    }

    /// Appends the next piece to `out`. Returns false if the string has ended.
    pub(in crate::rdb) fn next_piece<R: Read>(
        &mut self,
        input: &mut RdbInput<R>,
        out: &mut Vec<u8>,
    ) -> RdbResult<bool> {
        let Some(Decompression { offset, left, unused, window }) = &mut self.compressed else {
            let count = self.left.min(PLAIN_PIECE);
            self.left -= count;
            return input.append_bytes(count, out).map(|()| count > 0);
        };
        let damaged = Err(Error { offset: *offset, kind: ErrorKind::Corrupt(lzf::DAMAGED) });
        let count = COMPRESSED_PIECE.min(*left);
        if count == 0 {
            return if self.left == 0 && unused.is_empty() { Ok(false) } else { damaged };
        }
        *left -= count;
        input.append_bytes(count, unused)?;
        window.drain(..window.len().saturating_sub(lzf::DISTANCE_MAX));
        let from = window.len();
        let Some(used) = lzf::decompress_into(unused, window, from + self.left as usize) else {
            return damaged;
        };
        unused.drain(..used);
        out.extend_from_slice(&window[from..]);
        self.left -= (window.len() - from) as u64;
        Ok(true)
    }

    /// Reads the whole string.
    pub(in crate::rdb) fn read<R: Read>(mut self, input: &mut RdbInput<R>) -> RdbResult<Vec<u8>> {
        let (mut text, mut piece) = (Vec::new(), Vec::new());
        while self.next_piece(input, &mut piece)? {
            reserve_announced(&mut text, piece.len(), self.len as usize);
            text.append(&mut piece);
        }
        Ok(text)
    }

    /// Reads the rest of the string, and keeps nothing of it.
    pub(in crate::rdb) fn skip<R: Read>(mut self, input: &mut RdbInput<R>) -> RdbResult<()> {
        let mut piece = Vec::new();
        while self.next_piece(input, &mut piece)? {
            piece.clear();
        }
        Ok(())
    }
}
