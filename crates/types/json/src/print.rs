//! Writes documents as text, all at once or a part at a time.

use crate::node::{Node, Place, View};
use smallvec::SmallVec;

/// INDENT, NEWLINE and SPACE strings of JSON.GET. All are empty by default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Format<'f> {
    /// Before each value, once for every level it is in.
    pub indent: &'f [u8],
    /// Before each element and member, and before the end of what has any.
    pub newline: &'f [u8],
    /// Between the name and the value of a member.
    pub space: &'f [u8],
}

impl Format<'_> {
    /// Begins a line at this level.
    pub fn line(&self, level: usize, out: &mut Vec<u8>) {
        out.extend_from_slice(self.newline);
        if !self.indent.is_empty() {
            (0..level).for_each(|_| out.extend_from_slice(self.indent));
        }
    }
}

/// Longest piece of a string that is written at once.
const PIECE: usize = 16 * 1024;

/// Writer of a document's text that can pause between two values. The document must not change meanwhile.
#[derive(Clone, Debug)]
pub struct Printer {
    /// First value to write; `None` once it is written.
    first: Option<Place>,
    levels: SmallVec<PrintFrame, 6>,
    /// The rest of a long string: where it begins and ends.
    text: Option<(usize, usize)>,
    /// Levels that the value itself is in.
    outer: usize,
}

/// An array or object that is partly printed: one level of the printer's stack.
#[derive(Clone, Copy, Debug)]
struct PrintFrame {
    /// The next element, or where the next member begins.
    next: Place,
    left: usize,
    object: bool,
    empty: bool,
}

impl Default for Printer {
    fn default() -> Printer {
        Printer::new(Place::ROOT, 0)
    }
}

impl Printer {
    /// Creates a printer for the value at `place`, nested in `outer` enclosing levels.
    pub fn new(place: Place, outer: usize) -> Printer {
        Printer { first: Some(place), levels: SmallVec::new(), text: None, outer }
    }

    /// Continues printing until `out` has about `limit` bytes. Returns true if there is more to print. `document` is
    /// any value of the document being printed.
    pub fn write(
        &mut self,
        document: Node<'_>,
        format: &Format<'_>,
        out: &mut Vec<u8>,
        limit: usize,
    ) -> bool {
        if let Some(place) = self.first.take() {
            self.begin(document.other(place), out);
        }
        while out.len() < limit {
            if let Some((at, end)) = self.text {
                let piece = end.min(at + PIECE);
                escape(&document.bytes[at..piece], out);
                self.text = (piece < end).then_some((piece, end));
                if piece == end {
                    out.push(b'"');
                }
                continue;
            }
            let depth = self.outer + self.levels.len();
            let Some(level) = self.levels.last_mut() else { return false };
            if level.left == 0 {
                if !level.empty {
                    format.line(depth - 1, out);
                }
                out.push(if level.object { b'}' } else { b']' });
                self.levels.pop();
                continue;
            }
            if !level.empty {
                out.push(b',');
            }
            format.line(depth, out);
            let mut node = document.other(level.next);
            if level.object {
                let (name, len) = crate::form::name(document.bytes, level.next.at());
                write_string(&document.bytes[name..name + len], out);
                out.push(b':');
                out.extend_from_slice(format.space);
                node = node.at(name + len);
            }
            (level.left, level.empty) = (level.left - 1, false);
            level.next.at = node.place.at + node.size() as u32;
            self.begin(node, out);
        }
        !self.levels.is_empty() || self.text.is_some()
    }

    fn begin(&mut self, node: Node<'_>, out: &mut Vec<u8>) {
        match node.view() {
            View::Null => out.extend_from_slice(b"null"),
            View::Bool(true) => out.extend_from_slice(b"true"),
            View::Bool(false) => out.extend_from_slice(b"false"),
            View::Number(number) => number.write(out),
            View::String(text) if text.len() > PIECE => {
                let (at, len) = crate::form::string(node.bytes, node.place.at()).expect("it is a string");
                self.text = Some((at, at + len));
                out.push(b'"');
            }
            View::String(text) => write_string(text, out),
            View::Array(array) => {
                let next = Place { at: array.at as u32, lane: array.lane };
                self.levels.push(PrintFrame { next, left: array.len(), object: false, empty: true });
                out.push(b'[');
            }
            View::Object(object) => {
                let next = Place { at: object.iter().at as u32, lane: None };
                self.levels.push(PrintFrame { next, left: object.len(), object: true, empty: true });
                out.push(b'{');
            }
        }
    }
}

impl Node<'_> {
    /// Appends its plain text.
    pub fn write(self, out: &mut Vec<u8>) {
        Printer::new(self.place, 0).write(self, &Format::default(), out, usize::MAX);
    }

    /// Returns the value as compact JSON text.
    pub fn to_text(self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }
}

/// Appends a text as a JSON string.
pub fn write_string(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    escape(text, out);
    out.push(b'"');
}

/// Letters behind a backslash for bytes that cannot stand for themselves: `u` has digits behind it.
const ESCAPES: [u8; 256] = {
    let mut escapes = [0; 256];
    let mut byte = 0;
    while byte < 0x20 {
        escapes[byte] = b'u';
        byte += 1;
    }
    escapes[0x08] = b'b';
    escapes[0x09] = b't';
    escapes[0x0A] = b'n';
    escapes[0x0C] = b'f';
    escapes[0x0D] = b'r';
    escapes[b'"' as usize] = b'"';
    escapes[b'\\' as usize] = b'\\';
    escapes
};

fn escape(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(plain) = text.iter().position(|byte| ESCAPES[usize::from(*byte)] != 0) {
        let (byte, letter) = (text[plain], ESCAPES[usize::from(text[plain])]);
        out.extend_from_slice(&text[..plain]);
        out.extend_from_slice(&[b'\\', letter]);
        if letter == b'u' {
            const DIGITS: &[u8; 16] = b"0123456789abcdef";
            out.extend_from_slice(&[
                b'0',
                b'0',
                DIGITS[usize::from(byte >> 4)],
                DIGITS[usize::from(byte & 15)],
            ]);
        }
        text = &text[plain + 1..];
    }
    out.extend_from_slice(text);
}
