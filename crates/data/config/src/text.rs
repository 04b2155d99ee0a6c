//! The text of configuration files, whatever encoding and line ends an editor or a shell gave them.

pub(super) use redoubt_acl::text_lines as lines;

/// Bytes of a file as text: UTF-8, or UTF-16 as Windows writes it, with or without a byte-order mark. What is neither
/// becomes U+FFFD, which no value may hold.
pub fn decode_text(bytes: &[u8]) -> String {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
        char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        // Without a mark the zero bytes beside ASCII letters tell.
        [first, 0, ..] if *first != 0 => wide(bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => wide(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).into_owned(),
    }
}

/// Returns the line ending that a text uses, so that a rewrite keeps it.
pub(super) fn line_end(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

/// The words of a line: blanks separate, `"..."` with escapes (`\n \r \t \b \a \xff \"`), `'...'` with `\'`.
/// `None` if a quote is not closed or something follows it directly.
pub fn split_words(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut rest = line.as_bytes();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(words);
        }
        let (word, after) = one_word(rest)?;
        words.push(String::from_utf8_lossy(&word).into_owned());
        rest = after;
    }
}

fn one_word(mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut word = Vec::new();
    loop {
        match rest.first() {
            None => return Some((word, rest)),
            Some(byte) if byte.is_ascii_whitespace() => return Some((word, rest)),
            Some(quote @ (b'"' | b'\'')) => {
                rest = quoted(&rest[1..], *quote, &mut word)?;
                let ends = rest.first().is_none_or(u8::is_ascii_whitespace);
                return ends.then_some((word, rest));
            }
            Some(byte) => {
                word.push(*byte);
                rest = &rest[1..];
            }
        }
    }
}

/// Appends the unescaped text up to the closing `quote` to `word`, and returns the rest; `None` if the quote is not closed.
fn quoted<'l>(mut rest: &'l [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'l [u8]> {
    loop {
        match *rest {
            [] => return None,
            [byte, ..] if byte == quote => return Some(&rest[1..]),
            [b'\\', b'x', high, low, ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                word.push(hex(high) << 4 | hex(low));
                rest = &rest[4..];
            }
            [b'\\', byte, ..] if quote == b'"' => {
                word.push(match byte {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => other,
                });
                rest = &rest[2..];
            }
            [b'\\', b'\'', ..] => {
                word.push(b'\'');
                rest = &rest[2..];
            }
            [byte, ..] => {
                word.push(byte);
                rest = &rest[1..];
            }
        }
    }
}

fn hex(digit: u8) -> u8 {
    (digit as char).to_digit(16).expect("callers pass hexadecimal digits") as u8
}
