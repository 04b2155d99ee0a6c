//! A decoded reply, and how it is written in conversation files and failure messages.

use crate::words::quote;
use redis_protocol::{resp2, resp3};
use std::fmt;

/// One reply of a server. RESP2's two nulls stay apart, because a client library may tell them apart.
#[derive(Clone, Debug, PartialEq)]
pub enum TestReply {
    /// `+text`
    Status(Vec<u8>),
    /// `-text`, or RESP3's bulk error.
    Error(String),
    /// `:1`
    Int(i64),
    /// `$1`
    Bulk(Vec<u8>),
    /// RESP2's `$-1` and RESP3's `_`.
    Nil,
    /// RESP2's `*-1`, known only where it is the whole reply.
    NilArray,
    /// RESP3's `,1.5`
    Double(f64),
    /// RESP3's `#t`
    Bool(bool),
    /// RESP3's `(123`
    Big(Vec<u8>),
    /// RESP3's `=15`, without its format.
    Verbatim(Vec<u8>),
    /// `*2`
    Array(Vec<TestReply>),
    /// RESP3's `%1`: keys and values in the order they came.
    Map(Vec<(TestReply, TestReply)>),
    /// RESP3's `~2`
    Set(Vec<TestReply>),
    /// RESP3's `>2`
    Push(Vec<TestReply>),
}

/// The reply `+OK`.
pub fn ok() -> TestReply {
    TestReply::Status("OK".into())
}

impl TestReply {
    /// Decodes the reply at the start of `bytes`; None while it is incomplete.
    ///
    /// # Errors
    /// When the bytes are not a reply of that protocol version.
    pub fn decode(bytes: &[u8], resp3: bool) -> anyhow::Result<Option<(TestReply, usize)>> {
        if resp3 {
            let frame = resp3::decode::complete::decode(bytes)?;
            return Ok(frame.map(|(frame, used)| (from_resp3(frame), used)));
        }
        if let Some(rest) = bytes.strip_prefix(b"*-1\r\n") {
            return Ok(Some((TestReply::NilArray, bytes.len() - rest.len())));
        }
        let frame = resp2::decode::decode(bytes)?;
        Ok(frame.map(|(frame, used)| (from_resp2(frame), used)))
    }

    /// The members of an array, set or push; of a map its keys and values in turn.
    pub fn elements(&self) -> Option<Vec<TestReply>> {
        match self {
            TestReply::Array(list) | TestReply::Set(list) | TestReply::Push(list) => Some(list.clone()),
            TestReply::Map(pairs) => Some(pairs.iter().flat_map(|(k, v)| [k.clone(), v.clone()]).collect()),
            _ => None,
        }
    }

    /// The members of an array, set or map.
    ///
    /// # Panics
    /// When the reply is not an aggregate.
    #[track_caller]
    pub fn list(&self) -> Vec<TestReply> {
        self.elements().unwrap_or_else(|| panic!("expected an aggregate, got {self}"))
    }

    /// The text of a bulk, status, verbatim or error reply, lossily decoded; a number in decimal.
    ///
    /// # Panics
    /// When the reply is a null or an aggregate.
    #[track_caller]
    pub fn text(&self) -> String {
        match self {
            TestReply::Status(bytes)
            | TestReply::Bulk(bytes)
            | TestReply::Big(bytes)
            | TestReply::Verbatim(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            TestReply::Error(text) => text.clone(),
            TestReply::Int(value) => value.to_string(),
            TestReply::Double(value) => value.to_string(),
            other => panic!("expected a text, got {other}"),
        }
    }

    /// The integer.
    ///
    /// # Panics
    /// When the reply is something else.
    #[track_caller]
    pub fn int(&self) -> i64 {
        match self {
            TestReply::Int(value) => *value,
            other => panic!("expected an integer, got {other}"),
        }
    }

    /// True for a null of either kind.
    pub fn is_nil(&self) -> bool {
        matches!(self, TestReply::Nil | TestReply::NilArray)
    }

    /// True for an error reply.
    pub fn is_error(&self) -> bool {
        matches!(self, TestReply::Error(_))
    }

    /// The value of a name in a map, or in the flat array that a map is in RESP2.
    #[track_caller]
    pub fn get(&self, name: &str) -> Option<TestReply> {
        self.list().chunks(2).find(|pair| pair[0].text() == name).map(|pair| pair[1].clone())
    }

    fn write(&self, out: &mut fmt::Formatter<'_>, indent: usize) -> fmt::Result {
        write!(out, "{:indent$}", "")?;
        match self {
            TestReply::Status(text) => write!(out, "+{}", String::from_utf8_lossy(text)),
            TestReply::Error(text) => write!(out, "-{text}"),
            TestReply::Int(value) => write!(out, "(integer) {value}"),
            TestReply::Bulk(bytes) => write!(out, "{}", quote(bytes)),
            TestReply::Nil | TestReply::NilArray => write!(out, "(nil)"),
            TestReply::Double(value) => write!(out, "(double) {value}"),
            TestReply::Bool(value) => write!(out, "({value})"),
            TestReply::Big(digits) => write!(out, "(big) {}", String::from_utf8_lossy(digits)),
            TestReply::Verbatim(bytes) => write!(out, "(verbatim) {}", quote(bytes)),
            TestReply::Array(list) => aggregate(out, '*', list.len(), list, indent),
            TestReply::Set(list) => aggregate(out, '~', list.len(), list, indent),
            TestReply::Push(list) => aggregate(out, '^', list.len(), list, indent),
            TestReply::Map(pairs) => aggregate(out, '%', pairs.len(), &self.list(), indent),
        }
    }
}

fn aggregate(
    out: &mut fmt::Formatter<'_>,
    mark: char,
    len: usize,
    list: &[TestReply],
    indent: usize,
) -> fmt::Result {
    write!(out, "{mark}{len}")?;
    for element in list {
        writeln!(out)?;
        element.write(out, indent + 2)?;
    }
    Ok(())
}

impl fmt::Display for TestReply {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(out, 0)
    }
}

fn from_resp2(frame: resp2::types::OwnedFrame) -> TestReply {
    use resp2::types::OwnedFrame as Frame;
    match frame {
        Frame::SimpleString(text) => TestReply::Status(text),
        Frame::Error(text) => TestReply::Error(text),
        Frame::Integer(value) => TestReply::Int(value),
        Frame::BulkString(bytes) => TestReply::Bulk(bytes),
        Frame::Array(list) => TestReply::Array(list.into_iter().map(from_resp2).collect()),
        Frame::Null => TestReply::Nil,
    }
}

fn from_resp3(frame: resp3::types::OwnedFrame) -> TestReply {
    use resp3::types::OwnedFrame as Frame;
    let list = |list: Vec<Frame>| list.into_iter().map(from_resp3).collect();
    match frame {
        Frame::SimpleString { data, .. } => TestReply::Status(data),
        Frame::SimpleError { data, .. } => TestReply::Error(data),
        Frame::BlobError { data, .. } => TestReply::Error(String::from_utf8_lossy(&data).into_owned()),
        Frame::Number { data, .. } => TestReply::Int(data),
        Frame::BlobString { data, .. } | Frame::ChunkedString(data) => TestReply::Bulk(data),
        Frame::Null => TestReply::Nil,
        Frame::Double { data, .. } => TestReply::Double(data),
        Frame::Boolean { data, .. } => TestReply::Bool(data),
        Frame::BigNumber { data, .. } => TestReply::Big(data),
        Frame::VerbatimString { data, .. } => TestReply::Verbatim(data),
        Frame::Array { data, .. } => TestReply::Array(list(data)),
        Frame::Set { data, .. } => TestReply::Set(data.into_iter().map(from_resp3).collect()),
        Frame::Push { data, .. } => TestReply::Push(list(data)),
        // The decoder fills maps from their end.
        Frame::Map { data, .. } => {
            TestReply::Map(data.into_iter().rev().map(|(k, v)| (from_resp3(k), from_resp3(v))).collect())
        }
        Frame::Hello { .. } => TestReply::Error("a server does not send HELLO".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_and_sets_keep_their_order() {
        let (map, used) =
            TestReply::decode(b"%2\r\n+a\r\n:1\r\n+b\r\n~2\r\n:5\r\n:4\r\n", true).unwrap().unwrap();
        assert_eq!(map.to_string(), "%2\n  +a\n  (integer) 1\n  +b\n  ~2\n    (integer) 5\n    (integer) 4");
        assert_eq!(used, 28);
    }

    #[test]
    fn nulls_of_resp2_stay_apart() {
        assert_eq!(TestReply::decode(b"*-1\r\n", false).unwrap(), Some((TestReply::NilArray, 5)));
        assert_eq!(TestReply::decode(b"$-1\r\n", false).unwrap(), Some((TestReply::Nil, 5)));
        assert_eq!(TestReply::decode(b"$1\r\n", false).unwrap(), None);
    }
}
