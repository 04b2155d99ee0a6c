//! Writing a long string a part at a time.

use super::KEPT_COMPRESSED_MAX;
use super::output::RdbOutput;
use crate::error::Error;
use crate::part_cursor::{PartPlace, TextCursor};

/// Bytes of a long string that are compressed in a part, and that are copied in one.
const COMPRESSED_AT_ONCE: usize = 64 * 1024;
const COPIED_AT_ONCE: usize = 256 * 1024;

/// Compresses or writes the next piece of a long string, and returns true if there is more. Nothing compressed is
/// written before the whole string is compressed, since that may not be worth it.
pub(super) fn text_part(
    out: &mut RdbOutput<Vec<u8>>,
    text: &[u8],
    progress: &mut PartPlace,
) -> Result<bool, Error> {
    let from = progress.at as usize;
    match &mut progress.text {
        TextCursor::Compress(done) => {
            let piece = &text[from..text.len().min(from + COMPRESSED_AT_ONCE)];
            let upto = from + piece.len();
            let worth = out.compress_piece(piece, done)
                && done.len() <= KEPT_COMPRESSED_MAX
                && done.len() < upto - upto / 32;
            progress.at = upto as u64;
            if !worth {
                out.length(text.len() as u64);
                (progress.text, progress.at) = (TextCursor::Plain, 0);
            } else if upto == text.len() {
                out.compressed_head(done.len(), text.len());
                let done = std::mem::take(done);
                progress.text = TextCursor::Compressed(done, 0);
            }
            Ok(true)
        }
        TextCursor::Compressed(done, at) => {
            let upto = done.len().min(*at + COPIED_AT_ONCE);
            out.raw(&done[*at..upto])?;
            *at = upto;
            Ok(upto < done.len())
        }
        TextCursor::Plain => {
            let upto = text.len().min(from + COPIED_AT_ONCE);
            out.raw(&text[from..upto])?;
            progress.at = upto as u64;
            Ok(upto < text.len())
        }
    }
}
