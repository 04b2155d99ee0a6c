//! Writing a long string a part at a time.

use crate::rdb::{RdbResult, RdbWrite};
use std::borrow::Cow;
use std::ops::Range;

/// Longest compressed form that is kept in any case while a string is compressed a piece at a time.
pub const KEPT_COMPRESSED_MAX: usize = 4 << 20;
/// Bytes of a long string that are compressed in a part, and that are copied in one.
const COMPRESSED_AT_ONCE: usize = 64 * 1024;
const COPIED_AT_ONCE: usize = 256 * 1024;

/// True if the compressed pieces so far, which stand for `done` bytes of a value of `len` bytes, are worth keeping. They wait in memory
/// until the last one is made, since their length comes first in the file. So beyond `KEPT_COMPRESSED_MAX`, only a value that shrinks
/// to a 32nd is compressed, such as a sparse bitmap.
pub fn is_worth_keeping(pieces: &[u8], done: usize, len: usize) -> bool {
    pieces.len() <= KEPT_COMPRESSED_MAX.max(len / 32) && pieces.len() < done - done / 32
}

/// Progress of writing a long string in parts. The default is the start.
#[derive(Debug, Default)]
pub struct TextProgress {
    /// Bytes of the string that are compressed or written.
    at: usize,
    stage: TextStage,
}

impl TextProgress {
    /// True before the first part.
    pub fn is_at_start(&self) -> bool {
        self.at == 0 && matches!(self.stage, TextStage::Compress(_))
    }
}

/// The stage of writing a long string.
#[derive(Debug)]
enum TextStage {
    /// The compressed bytes so far. Nothing is written yet, because their length comes first.
    Compress(Vec<u8>),
    /// This much of what is compressed is written.
    Compressed(Vec<u8>, usize),
    /// As it is.
    Plain,
}

impl Default for TextStage {
    fn default() -> TextStage {
        TextStage::Compress(Vec::new())
    }
}

/// Compresses or writes the next piece of a long string, and returns true if there is more. Nothing compressed is
/// written before the whole string is compressed, since that may not be worth it.
pub fn text_part(out: &mut impl RdbWrite, text: &[u8], progress: &mut TextProgress) -> RdbResult<bool> {
    text_part_from(out, text.len(), progress, |range, _| Cow::Borrowed(&text[range]))
}

/// Like `text_part`, for a string of `len` bytes whose pieces `read` returns. Its second argument is true if no byte before the end of
/// the piece is read again.
pub fn text_part_from<'t>(
    out: &mut impl RdbWrite,
    len: usize,
    progress: &mut TextProgress,
    read: impl FnOnce(Range<usize>, bool) -> Cow<'t, [u8]>,
) -> RdbResult<bool> {
    let from = progress.at;
    match &mut progress.stage {
        TextStage::Compress(done) => {
            let upto = len.min(from + COMPRESSED_AT_ONCE);
            let worth =
                out.compress_piece(&read(from..upto, false), done) && is_worth_keeping(done, upto, len);
            progress.at = upto;
            if !worth {
                out.length(len as u64);
                (progress.stage, progress.at) = (TextStage::Plain, 0);
            } else if upto == len {
                out.compressed_head(done.len(), len);
                let done = std::mem::take(done);
                progress.stage = TextStage::Compressed(done, 0);
            }
            Ok(true)
        }
        TextStage::Compressed(done, at) => {
            let upto = done.len().min(*at + COPIED_AT_ONCE);
            out.raw(&done[*at..upto])?;
            *at = upto;
            Ok(upto < done.len())
        }
        TextStage::Plain => {
            let upto = len.min(from + COPIED_AT_ONCE);
            out.raw(&read(from..upto, true))?;
            progress.at = upto;
            Ok(upto < len)
        }
    }
}
