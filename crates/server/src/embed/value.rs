//! Replies as values.

use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use std::fmt;

/// The reply to a command.
///
/// Texts can be compared with `&str`, numbers with `i64`:
///
/// ```
/// use redoubt_server::Value;
///
/// assert_eq!(Value::Text(b"hello".to_vec()), "hello");
/// assert_eq!(Value::Int(3), 3);
/// // A test that fails shows what people read.
/// assert_eq!(format!("{:?}", Value::Text(b"hello".to_vec())), r#"Text("hello")"#);
/// ```
#[derive(Clone, PartialEq)]
pub enum Value {
    /// Nothing: no such key, no such member.
    Null,
    /// A number.
    Int(i64),
    /// Bytes, mostly text. Fractions are texts too.
    Text(Vec<u8>),
    /// Several values. Maps are their keys and values, one after the other.
    Array(Vec<Value>),
    /// An error among the replies of a pipeline or of EXEC.
    Error(String),
}

impl Value {
    /// The text, if it is one and it is UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        self.as_bytes().and_then(|bytes| std::str::from_utf8(bytes).ok())
    }

    /// The bytes of the text, if it is one.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Value::Text(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The number, if it is one, or a text that is one.
    #[must_use]
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(value) => Some(*value),
            other => other.as_str()?.parse().ok(),
        }
    }

    /// The values, if there are several.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Value]> {
        match self {
            Value::Array(values) => Some(values),
            _ => None,
        }
    }

    /// Decodes one complete reply. It uses no recursion, because a script's reply can be nested deeper than the program's stack allows.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Value> {
        let mut open: Vec<(Vec<Value>, usize)> = Vec::new();
        loop {
            if let Some((count @ 1.., rest)) = split_array_header(bytes) {
                open.push((Vec::with_capacity(count), count));
                bytes = rest;
                continue;
            }
            let (mut value, length) = Value::decode_scalar(bytes)?;
            bytes = &bytes[length..];
            loop {
                let Some((elements, count)) = open.last_mut() else { return Some(value) };
                elements.push(value);
                if elements.len() < *count {
                    break;
                }
                value = Value::Array(open.pop()?.0);
            }
        }
    }

    /// Decodes a reply that has no elements, and returns it with its length.
    fn decode_scalar(bytes: &[u8]) -> Option<(Value, usize)> {
        // The library takes only UTF-8 for an error, and a script can return any bytes.
        if let Some(rest) = bytes.strip_prefix(b"-") {
            let text = &rest[..rest.windows(2).position(|pair| pair == b"\r\n")?];
            return Some((Value::Error(String::from_utf8_lossy(text).into()), text.len() + 3));
        }
        decode(bytes).ok()?.map(|(frame, length)| (Value::of(frame), length))
    }

    fn of(frame: OwnedFrame) -> Value {
        match frame {
            OwnedFrame::Null => Value::Null,
            OwnedFrame::Integer(value) => Value::Int(value),
            OwnedFrame::SimpleString(text) | OwnedFrame::BulkString(text) => Value::Text(text),
            OwnedFrame::Error(text) => Value::Error(text),
            OwnedFrame::Array(frames) => Value::Array(frames.into_iter().map(Value::of).collect()),
        }
    }
}

/// Returns the number of elements of an array, and the bytes behind its first line.
fn split_array_header(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let rest = bytes.strip_prefix(b"*")?;
    let (count, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
    Some((str::from_utf8(count).ok()?.parse().ok()?, rest.get(2..)?))
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("Null"),
            Value::Int(value) => write!(f, "Int({value})"),
            Value::Text(bytes) => write!(f, "Text(\"{}\")", bytes.escape_ascii()),
            Value::Array(values) => f.debug_tuple("Array").field(values).finish(),
            Value::Error(text) => f.debug_tuple("Error").field(text).finish(),
        }
    }
}

impl PartialEq<&str> for Value {
    fn eq(&self, other: &&str) -> bool {
        self.as_bytes() == Some(other.as_bytes())
    }
}

impl PartialEq<i64> for Value {
    fn eq(&self, other: &i64) -> bool {
        matches!(self, Value::Int(value) if value == other)
    }
}
