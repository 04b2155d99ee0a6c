//! Members of the JSON objects that elements have as attributes, found without reading the rest. As in Redis, a text that is no JSON is as good as
//! its beginning.

use crate::value::FilterValue;
use redoubt_json::{Document, Node, View};
use std::borrow::Cow;

/// Deepest nesting that is passed over.
const NESTING_MAX: usize = 128;

/// Scans the JSON text of an element's attributes.
struct Scanner<'a>(&'a [u8]);

impl<'a> Scanner<'a> {
    fn skip_blanks(&mut self) {
        self.0 = self.0.trim_ascii_start();
    }

    /// Skips white space and consumes the byte `wanted`; `None` if another one comes next.
    fn take(&mut self, wanted: u8) -> Option<()> {
        self.skip_blanks();
        self.0 = self.0.strip_prefix(&[wanted])?;
        Some(())
    }

    /// Consumes the next JSON value and returns its raw text; `None` if it is malformed.
    fn value(&mut self) -> Option<&'a [u8]> {
        self.skip_blanks();
        let (whole, mut depth) = (self.0, 0);
        loop {
            self.skip_blanks();
            match self.0.first()? {
                b'"' => self.string()?,
                b'{' | b'[' if depth < NESTING_MAX => {
                    depth += 1;
                    self.0 = &self.0[1..];
                }
                b'}' | b']' if depth > 0 => {
                    depth -= 1;
                    self.0 = &self.0[1..];
                }
                b',' | b':' if depth > 0 => self.0 = &self.0[1..],
                b'-' | b'a'..=b'z' | b'0'..=b'9' => {
                    let is_end =
                        |byte: &u8| !matches!(byte, b'-' | b'+' | b'.' | b'0'..=b'9' | b'a'..=b'z' | b'E');
                    self.0 = &self.0[self.0.iter().position(is_end).unwrap_or(self.0.len())..];
                }
                _ => return None,
            }
            if depth == 0 {
                return Some(&whole[..whole.len() - self.0.len()]);
            }
        }
    }

    /// Skips a quoted JSON string; `None` if it is not closed.
    fn string(&mut self) -> Option<()> {
        let mut at = 1;
        loop {
            match self.0.get(at)? {
                b'"' => break,
                b'\\' => at += 2,
                _ => at += 1,
            }
        }
        self.0 = &self.0[at + 1..];
        Some(())
    }
}

/// The member of an object that has this name, if it is a number, a string, a boolean, null, or an array of these.
pub(crate) fn member<'a>(text: &'a [u8], name: &[u8]) -> Option<FilterValue<'a>> {
    let mut scanner = Scanner(text);
    scanner.take(b'{')?;
    loop {
        scanner.skip_blanks();
        let key = scanner.value().filter(|key| key.starts_with(b"\""))?;
        scanner.take(b':')?;
        let value = scanner.value()?;
        if unquoted(key)? == name {
            return read(value);
        }
        scanner.take(b',')?;
    }
}

/// The text of a string.
fn unquoted(string: &[u8]) -> Option<Cow<'_, [u8]>> {
    let inner = string.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    if !inner.contains(&b'\\') {
        return Some(inner.into());
    }
    Some(Document::parse(string).ok()?.root().string()?.to_vec().into())
}

fn read(value: &[u8]) -> Option<FilterValue<'_>> {
    match value.first()? {
        b'"' => unquoted(value).map(FilterValue::Text),
        b'-' | b'0'..=b'9' => str::from_utf8(value).ok()?.parse().ok().map(FilterValue::Number),
        b'[' => {
            let document = Document::parse(value).ok()?;
            let elements = document.root().array()?.iter().map(scalar);
            elements.collect::<Option<Vec<_>>>().map(|elements| FilterValue::List(elements.into()))
        }
        _ => scalar(Document::parse(value).ok()?.root()),
    }
}

fn scalar(node: Node<'_>) -> Option<FilterValue<'static>> {
    match node.view() {
        View::Null => Some(FilterValue::Null),
        View::Bool(is_true) => Some(FilterValue::Number(f64::from(u8::from(is_true)))),
        _ => match (node.number(), node.string()) {
            (Some(number), _) => Some(FilterValue::Number(number.as_f64())),
            (_, Some(text)) => Some(FilterValue::Text(text.to_vec().into())),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_wherever_they_are() {
        let text = br#" { "o":{"y":[1,{"y":2}]}, "y" : 7 , "l":["q",true,null,-1.5e1], "t":false,"na\u006de":"a\nb", "n":[[1]], "y":8 } "#;
        let number = |number| Some(FilterValue::Number(number));
        assert_eq!(member(text, b"y"), number(7.0));
        assert_eq!(member(text, b"t"), number(0.0));
        assert_eq!(member(text, b"name"), Some(FilterValue::Text(b"a\nb".into())));
        let list = vec![
            FilterValue::Text(b"q".into()),
            FilterValue::Number(1.0),
            FilterValue::Null,
            FilterValue::Number(-15.0),
        ];
        assert_eq!(member(text, b"l"), Some(FilterValue::List(list.into())));
        for name in ["o", "n", "missing", ""] {
            assert_eq!(member(text, name.as_bytes()), None, "{name}");
        }
    }

    #[test]
    fn what_is_no_json_counts_up_to_the_fault() {
        assert_eq!(member(br#"{"a":1, bad, "b":2}"#, b"a"), Some(FilterValue::Number(1.0)));
        assert_eq!(member(br#"{"a":1, bad, "b":2}"#, b"b"), None);
        assert_eq!(member(br#"{"a":5"#, b"a"), Some(FilterValue::Number(5.0)));
        let deep = "[".repeat(1000);
        for text in ["", "bad", "[1]", "{", r#"{"a"#, r#"{"a":"#, r#"{"a":"x"#, r#"{"a":"\"#, "{1:2}", &deep]
        {
            assert_eq!(member(text.as_bytes(), b"a"), None, "{text}");
        }
    }
}
