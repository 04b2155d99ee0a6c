//! Reads JSON text into the packed form. What it refuses, and with which words, is as in serde_json, whose errors Redis passes on.

use crate::float::Float;
use crate::number::Number;
use crate::packer::Packer;
use crate::{BYTES_MAX, Document, NESTING_MAX};

/// Error in parsing JSON text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text is no valid JSON.
    #[error("{what} at line {line} column {column}")]
    Syntax {
        /// Description of the error.
        what: &'static str,
        /// Number of the line, from 1.
        line: usize,
        /// Bytes up to the place.
        column: usize,
    },
    /// The text is no valid UTF-8.
    #[error("Couldn't parse as UTF-8 string")]
    NotUtf8,
    /// A number is too large for the type of float that was asked for.
    #[error("value out of range for {}", .0.name())]
    OutOfRange(Float),
    /// The packed document would exceed `BYTES_MAX`.
    #[error("the document is too large")]
    TooLarge,
}

/// Result of a step of the JSON parser, with a `RawParseError` on failure.
type JsonResult<T> = std::result::Result<T, RawParseError>;

/// The JSON parser's internal error, before its byte offset is converted to the line and column of a `ParseError`.
enum RawParseError {
    /// Description and byte offset of a syntax error.
    Syntax(&'static str, usize),
    OutOfRange,
    TooLarge,
}

const END_IN_VALUE: &str = "EOF while parsing a value";
const END_IN_STRING: &str = "EOF while parsing a string";
const BAD_NUMBER: &str = "invalid number";

/// Parses a text. With `whole`, only blanks may follow the value.
pub(crate) fn read(
    text: &[u8],
    float: Option<Float>,
    whole: bool,
) -> std::result::Result<Document, ParseError> {
    if std::str::from_utf8(text).is_err() {
        return Err(ParseError::NotUtf8);
    }
    let mut parser = JsonParser::new(text, float);
    let outcome = parser.value().and_then(|()| match parser.token() {
        Some(_) if whole => parser.fail("trailing characters"),
        _ => Ok(()),
    });
    match outcome {
        Ok(()) if parser.packer.out.len() <= BYTES_MAX => Ok(Document { bytes: parser.packer.out }),
        Ok(()) | Err(RawParseError::TooLarge) => Err(ParseError::TooLarge),
        Err(RawParseError::OutOfRange) => Err(ParseError::OutOfRange(float.unwrap_or(Float::Fp64))),
        Err(RawParseError::Syntax(what, end)) => {
            let before = &text[..end.min(text.len())];
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            let column = before.iter().rev().take_while(|byte| **byte != b'\n').count();
            Err(ParseError::Syntax { what, line, column })
        }
    }
}

/// Parses the JSON value at the beginning of a text. Returns it with the number of bytes that it took; `None` if it is
/// invalid.
pub(crate) fn parse_first(text: &[u8]) -> Option<(Document, usize)> {
    std::str::from_utf8(text).ok()?;
    let mut parser = JsonParser::new(text, None);
    parser.value().ok()?;
    Some((Document { bytes: parser.packer.out }, parser.at))
}

/// Parses the JSON value at the beginning of a text that comes in windows. Returns `None` if it is invalid.
pub(crate) fn read_windows(text: impl JsonText) -> Option<Document> {
    let mut parser = JsonParser::new(text, None);
    parser.value().ok().filter(|()| parser.packer.out.len() <= BYTES_MAX)?;
    Some(Document { bytes: parser.packer.out })
}

/// The text that a parser reads: all of it, or one window after the other. It is valid UTF-8.
pub(crate) trait JsonText {
    /// Returns the text, or its present window. That ends between two tokens.
    fn bytes(&self) -> &[u8];

    /// Goes on to the next window, and makes room for it in `packed`. Returns false at the end of the text.
    #[inline]
    fn next_window(&mut self, _packed: &mut Vec<u8>) -> bool {
        false
    }
}

impl JsonText for &[u8] {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self
    }
}

/// Parser that converts JSON text to the packed form: the text, the position in it, and the output so far.
struct JsonParser<S> {
    text: S,
    at: usize,
    /// Arrays and objects that are open.
    nesting: usize,
    packer: Packer,
    /// A string with escapes, without them.
    unescaped: Vec<u8>,
}

impl<S: JsonText> JsonParser<S> {
    fn new(text: S, float: Option<Float>) -> JsonParser<S> {
        // Most documents take fewer bytes than their text.
        let packer = Packer::new(text.bytes().len().min(BYTES_MAX), float);
        JsonParser { text, at: 0, nesting: 0, packer, unescaped: Vec::new() }
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.bytes().get(self.at).copied()
    }

    /// Skips white space, and returns the next byte without consuming it.
    #[inline]
    fn token(&mut self) -> Option<u8> {
        loop {
            match self.peek() {
                Some(b' ' | b'\n' | b'\t' | b'\r') => self.at += 1,
                None if self.text.next_window(&mut self.packer.out) => self.at = 0,
                other => return other,
            }
        }
    }

    /// Returns a syntax error located at the next byte.
    fn fail<T>(&self, what: &'static str) -> JsonResult<T> {
        Err(RawParseError::Syntax(what, self.at + 1))
    }

    fn value(&mut self) -> JsonResult<()> {
        match self.token() {
            None => self.fail(END_IN_VALUE),
            Some(b'"') => {
                let (from, to, escaped) = self.string()?;
                let text = if escaped { &self.unescaped } else { &self.text.bytes()[from..to] };
                self.packer.string(text);
                Ok(())
            }
            Some(b'{') => self.nested(JsonParser::object),
            Some(b'[') => self.nested(JsonParser::array),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b'n') => self.word(b"null").map(|()| self.packer.null()),
            Some(b't') => self.word(b"true").map(|()| self.packer.bool(true)),
            Some(b'f') => self.word(b"false").map(|()| self.packer.bool(false)),
            Some(_) => self.fail("expected value"),
        }
    }

    fn word(&mut self, word: &[u8]) -> JsonResult<()> {
        for expected in word {
            match self.peek() {
                None => return self.fail(END_IN_VALUE),
                Some(byte) if byte != *expected => return self.fail("expected ident"),
                Some(_) => self.at += 1,
            }
        }
        Ok(())
    }

    fn nested(&mut self, read: fn(&mut Self) -> JsonResult<()>) -> JsonResult<()> {
        if self.nesting == NESTING_MAX {
            return self.fail("recursion limit exceeded");
        }
        if self.packer.out.len() > BYTES_MAX {
            return Err(RawParseError::TooLarge);
        }
        self.at += 1;
        self.nesting += 1;
        read(self)?;
        self.nesting -= 1;
        Ok(())
    }

    fn array(&mut self) -> JsonResult<()> {
        let mut open = self.packer.open();
        loop {
            match self.token() {
                None => return self.fail("EOF while parsing a list"),
                Some(b']') => break,
                Some(b',') if open.count > 0 => {
                    self.at += 1;
                    match self.token() {
                        Some(b']') => return self.fail("trailing comma"),
                        None => return self.fail(END_IN_VALUE),
                        Some(_) => {}
                    }
                }
                Some(_) if open.count > 0 => return self.fail("expected `,` or `]`"),
                Some(_) => {}
            }
            self.value()?;
            open.count += 1;
        }
        self.at += 1;
        self.packer.close_array(open).ok_or(RawParseError::OutOfRange)
    }

    fn object(&mut self) -> JsonResult<()> {
        let mut open = self.packer.open();
        loop {
            match self.token() {
                None => return self.fail("EOF while parsing an object"),
                Some(b'}') => break,
                Some(b',') if open.count > 0 => {
                    self.at += 1;
                    match self.token() {
                        Some(b'"') => {}
                        Some(b'}') => return self.fail("trailing comma"),
                        None => return self.fail(END_IN_VALUE),
                        Some(_) => return self.fail("key must be a string"),
                    }
                }
                Some(_) if open.count > 0 => return self.fail("expected `,` or `}`"),
                Some(b'"') => {}
                Some(_) => return self.fail("key must be a string"),
            }
            let (from, to, escaped) = self.string()?;
            let name = if escaped { &self.unescaped } else { &self.text.bytes()[from..to] };
            self.packer.name(&mut open, name);
            match self.token() {
                None => return self.fail("EOF while parsing an object"),
                Some(b':') => self.at += 1,
                Some(_) => return self.fail("expected `:`"),
            }
            self.value()?;
            open.count += 1;
        }
        self.at += 1;
        self.packer.close_object(open);
        Ok(())
    }

    /// Reads a string. Returns its start and length, and true if it had escapes: its text is then in `unescaped`.
    fn string(&mut self) -> JsonResult<(usize, usize, bool)> {
        self.at += 1;
        let from = self.at;
        let mut copied = from;
        let mut escaped = false;
        loop {
            let rest = &self.text.bytes()[self.at..];
            let Some(len) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20)) else {
                self.at = self.text.bytes().len();
                return self.fail(END_IN_STRING);
            };
            self.at += len;
            match self.text.bytes()[self.at] {
                b'"' => {
                    let to = self.at;
                    if escaped {
                        self.unescaped.extend_from_slice(&self.text.bytes()[copied..to]);
                    }
                    self.at += 1;
                    return Ok((from, to, escaped));
                }
                b'\\' => {
                    if !escaped {
                        self.unescaped.clear();
                    }
                    escaped = true;
                    self.unescaped.extend_from_slice(&self.text.bytes()[copied..self.at]);
                    self.at += 1;
                    self.escape()?;
                    copied = self.at;
                }
                _ => return self.fail("control character (\\u0000-\\u001F) found while parsing a string"),
            }
        }
    }

    /// Reads an escape sequence behind its backslash.
    fn escape(&mut self) -> JsonResult<()> {
        let Some(byte) = self.peek() else { return self.fail(END_IN_STRING) };
        self.unescaped.push(match byte {
            b'"' | b'\\' | b'/' => byte,
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                self.at += 1;
                let letter = self.letter()?;
                self.unescaped.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                return Ok(());
            }
            _ => return self.fail("invalid escape"),
        });
        self.at += 1;
        Ok(())
    }

    /// Parses the four hexadecimal digits of a `\u` escape into a character, and a second escape for a surrogate pair.
    fn letter(&mut self) -> JsonResult<char> {
        const LONE: &str = "lone leading surrogate in hex escape";
        let first = self.digits()?;
        if let Some(letter) = char::from_u32(first) {
            return Ok(letter);
        }
        if first >= 0xDC00 {
            self.at -= 1;
            return self.fail(LONE);
        }
        for expected in *b"\\u" {
            match self.peek() {
                None => return self.fail(END_IN_STRING),
                Some(byte) if byte != expected => return self.fail("unexpected end of hex escape"),
                Some(_) => self.at += 1,
            }
        }
        let second = self.digits()?;
        let letter = (0xDC00..0xE000)
            .contains(&second)
            .then(|| char::from_u32(0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00)));
        match letter.flatten() {
            Some(letter) => Ok(letter),
            None => {
                self.at -= 1;
                self.fail(LONE)
            }
        }
    }

    fn digits(&mut self) -> JsonResult<u32> {
        let Some(digits) = self.text.bytes().get(self.at..self.at + 4) else {
            self.at = self.text.bytes().len();
            return self.fail(END_IN_STRING);
        };
        self.at += 4;
        let mut number = 0;
        for digit in digits {
            match char::from(*digit).to_digit(16) {
                Some(digit) => number = number << 4 | digit,
                None => {
                    self.at -= 1;
                    return self.fail("invalid escape");
                }
            }
        }
        Ok(number)
    }

    fn number(&mut self) -> JsonResult<()> {
        let from = self.at;
        let negative = self.peek() == Some(b'-');
        self.at += usize::from(negative);
        let mut magnitude = Some(0u64);
        match self.peek() {
            None => return self.fail(END_IN_VALUE),
            Some(b'0') => {
                self.at += 1;
                if let Some(b'0'..=b'9') = self.peek() {
                    return self.fail(BAD_NUMBER);
                }
            }
            Some(b'1'..=b'9') => {
                while let Some(digit @ b'0'..=b'9') = self.peek() {
                    let shifted = magnitude.and_then(|number| number.checked_mul(10));
                    magnitude = shifted.and_then(|number| number.checked_add((digit - b'0').into()));
                    self.at += 1;
                }
            }
            Some(_) => return self.fail(BAD_NUMBER),
        }
        let whole = !matches!(self.peek(), Some(b'.' | b'e' | b'E'));
        if let (true, Some(magnitude)) = (whole, magnitude)
            && let Some(number) = integer(negative, magnitude)
        {
            self.packer.number(number);
            return Ok(());
        }
        self.fraction()?;
        let text = std::str::from_utf8(&self.text.bytes()[from..self.at]).expect("they are digits and signs");
        match text.parse::<f64>() {
            Ok(value) if value.is_finite() => {
                self.packer.number(Number::Float(value));
                Ok(())
            }
            _ => Err(RawParseError::Syntax("number out of range", self.at)),
        }
    }

    /// Reads the fraction and the exponent of a number, if it has them.
    fn fraction(&mut self) -> JsonResult<()> {
        if self.peek() == Some(b'.') {
            self.at += 1;
            self.some_digits()?;
        }
        if let Some(b'e' | b'E') = self.peek() {
            self.at += 1;
            if let Some(b'+' | b'-') = self.peek() {
                self.at += 1;
            }
            self.some_digits()?;
        }
        Ok(())
    }

    fn some_digits(&mut self) -> JsonResult<()> {
        match self.peek() {
            None => self.fail(END_IN_VALUE),
            Some(b'0'..=b'9') => {
                while let Some(b'0'..=b'9') = self.peek() {
                    self.at += 1;
                }
                Ok(())
            }
            Some(_) => self.fail(BAD_NUMBER),
        }
    }
}

/// Returns the integer with this sign and magnitude; `None` for negative zero, or if it does not fit 64 bits.
fn integer(negative: bool, magnitude: u64) -> Option<Number> {
    if negative {
        (1..=1 << 63).contains(&magnitude).then(|| Number::Int((magnitude as i64).wrapping_neg()))
    } else {
        Some(i64::try_from(magnitude).map_or(Number::Large(magnitude), Number::Int))
    }
}
