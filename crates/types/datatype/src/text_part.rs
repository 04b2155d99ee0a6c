//! Writing a long string a part at a time.

use crate::rdb::{RdbResult, RdbWrite};

/// Longest compressed form of a string that is kept while the string is compressed a piece at a time. A longer one is
/// written as it is.
pub const KEPT_COMPRESSED_MAX: usize = 64 << 20;
/// Bytes of a long string that are compressed in a part, and that are copied in one.
const COMPRESSED_AT_ONCE: usize = 64 * 1024;
const COPIED_AT_ONCE: usize = 256 * 1024;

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
    let from = progress.at;
    match &mut progress.stage {
        TextStage::Compress(done) => {
            let piece = &text[from..text.len().min(from + COMPRESSED_AT_ONCE)];
            let upto = from + piece.len();
            let worth = out.compress_piece(piece, done)
                && done.len() <= KEPT_COMPRESSED_MAX
                && done.len() < upto - upto / 32;
            progress.at = upto;
            if !worth {
                out.length(text.len() as u64);
                (progress.stage, progress.at) = (TextStage::Plain, 0);
            } else if upto == text.len() {
                out.compressed_head(done.len(), text.len());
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
            let upto = text.len().min(from + COPIED_AT_ONCE);
            out.raw(&text[from..upto])?;
            progress.at = upto;
            Ok(upto < text.len())
        }
    }
}
