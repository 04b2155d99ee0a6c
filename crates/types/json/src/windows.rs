//! Reads a long JSON text from a file without ever having all of it, as windows that each end between two tokens.

use crate::as_utf8;
use crate::parse::JsonText;
use redoubt_datatype::alloc_size::reserve_announced;
use std::borrow::Cow;

/// The factor by which the room for a document exceeds its estimated size. Pages that stay untouched take no memory.
const MARGIN: f64 = 1.03;

/// A JSON text that arrives in pieces. Each window ends behind a comma outside of strings, or at the end of the text, so no token is cut.
pub(crate) struct TextWindows<'n> {
    /// Appends the next piece. Returns false if there is none.
    next_piece: &'n mut dyn FnMut(&mut Vec<u8>) -> bool,
    window: Vec<u8>,
    /// The bytes that have arrived behind the window.
    rest: Vec<u8>,
    /// True if the last of those bytes is in a string, and if it is a backslash that escapes the next one.
    is_in_string: bool,
    is_escaping: bool,
    /// The announced length of the text.
    len: usize,
    /// The bytes of the windows before this one.
    read: usize,
    /// True if a window had bytes that are not UTF-8, which were read as Latin-1.
    pub(crate) is_repaired: bool,
}

impl<'n> TextWindows<'n> {
    pub(crate) fn new(len: usize, next_piece: &'n mut dyn FnMut(&mut Vec<u8>) -> bool) -> TextWindows<'n> {
        let (window, rest) = (Vec::new(), Vec::new());
        TextWindows {
            next_piece,
            window,
            rest,
            is_in_string: false,
            is_escaping: false,
            len,
            read: 0,
            is_repaired: false,
        }
    }

    /// Estimates the bytes of the packed document, of which the text so far has given `packed`. Most documents take fewer bytes than their
    /// text. One of long strings takes a few more, and without a margin its buffer would be copied when it is almost full.
    fn packed_len(&self, packed: usize) -> usize {
        let ratio = (packed as f64 / self.read.max(1) as f64).max(1.0);
        (self.len as f64 * ratio * MARGIN) as usize
    }

    /// Reads pieces until one has a comma between two tokens. Returns the length of `rest` up to the last such comma.
    fn read_to_comma(&mut self) -> Option<usize> {
        let mut end = None;
        while end.is_none() {
            let from = self.rest.len();
            if !(self.next_piece)(&mut self.rest) {
                return None;
            }
            for (at, byte) in self.rest.iter().enumerate().skip(from) {
                match byte {
                    _ if self.is_escaping => self.is_escaping = false,
                    b'\\' => self.is_escaping = self.is_in_string,
                    b'"' => self.is_in_string = !self.is_in_string,
                    b',' if !self.is_in_string => end = Some(at + 1),
                    _ => {}
                }
            }
        }
        end
    }
}

impl JsonText for &mut TextWindows<'_> {
    fn bytes(&self) -> &[u8] {
        &self.window
    }

    fn next_window(&mut self, packed: &mut Vec<u8>) -> bool {
        let end = self.read_to_comma().unwrap_or(self.rest.len());
        if end == 0 {
            return false;
        }
        self.read += self.window.len();
        let rest = self.rest.split_off(end);
        self.window = std::mem::replace(&mut self.rest, rest);
        if let Cow::Owned(repaired) = as_utf8(&self.window) {
            (self.window, self.is_repaired) = (repaired, true);
        }
        reserve_announced(packed, self.window.len(), self.packed_len(packed.len()));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Document;
    use crate::parse::read_windows;

    fn in_pieces(text: &[u8], piece: usize) -> Option<(Vec<u8>, bool)> {
        let mut pieces = text.chunks(piece);
        let mut next =
            |out: &mut Vec<u8>| pieces.next().inspect(|piece| out.extend_from_slice(piece)).is_some();
        let mut windows = TextWindows::new(text.len(), &mut next);
        Some((read_windows(&mut windows)?.into_bytes(), windows.is_repaired))
    }

    #[test]
    fn a_large_document_keeps_room_for_the_first_writes_after_a_load() {
        let member = |number: usize| format!(r#""{number}":"{}""#, "x".repeat(8000));
        let text = format!("{{{}}}", Vec::from_iter((0..1000).map(member)).join(","));
        let mut document = Document::from_bytes(in_pieces(text.as_bytes(), 1 << 16).unwrap().0);
        redoubt_datatype::DataType::shrink_to_fit(&mut document);
        let spare = document.capacity() - document.bytes.len();
        assert!((80_000..160_000).contains(&spare), "{spare}");
    }

    #[test]
    fn a_text_reads_the_same_however_it_is_cut() {
        let texts: [&[u8]; 7] = [
            r#" {"a,": [1, -2.5e3 , "x\",\\", "\ud83d\ude00,é"], "b" : {"c":null,"c":true}, "": [[],{}]} "#
                .as_bytes(),
            b"[1,2,3] , what follows is ignored",
            b"{\"caf\xe9\":1,\"b\":\"\xff,\"}",
            b"12345",
            b"[1,2,",
            b"[1,,2]",
            b"",
        ];
        for text in texts {
            let whole = Document::parse(&as_utf8(text)).ok();
            let expected = whole.map(|document| (document.into_bytes(), str::from_utf8(text).is_err()));
            for piece in 1..=text.len() + 1 {
                assert_eq!(in_pieces(text, piece), expected, "{} in pieces of {piece}", text.escape_ascii());
            }
        }
    }
}
