//! Relation of a deployment's log to an external primary's stream, as recorded in the log.

use crate::history::ReplId;
use redoubt_resp::{ParseStatus, RequestLimits, RequestParser, write_request};

/// Prefix of the PING message that names the source of the stream, in a deployment that follows an external primary.
pub const SOURCE_MARK: &str = "redoubt-source:";
/// Prefix of a deployment's records. Records from an external primary have no meaning here.
const RECORD: &[u8] = b"redoubt-";
/// Replacement of equal length for `RECORD`, which disables a record.
const VOID_RECORD: &[u8] = b"outside-";

/// Relation of a deployment's log to the stream of an external primary: none, a snapshot partly imported, or following
/// it at a known offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OutsideStream {
    /// Nothing: the data are the deployment's own.
    #[default]
    None,
    /// A snapshot of the outside primary is being taken over: the data are a part of its data.
    Partial,
    /// The log is its stream.
    Follows {
        /// Replication id of the external stream.
        id: ReplId,
        /// The byte of that stream ...
        offset: u64,
        /// ... that stands here in the log.
        log: u64,
    },
}

impl OutsideStream {
    /// True if the log is the deployment's own.
    pub fn is_none(self) -> bool {
        self == OutsideStream::None
    }

    /// Returns the id and offset of the external stream that correspond to log offset `end`.
    pub fn at(&self, end: u64) -> Option<(ReplId, u64)> {
        match self {
            OutsideStream::Follows { id, offset, log } => Some((*id, offset + end.checked_sub(*log)?)),
            _ => None,
        }
    }

    /// Returns the text form used in log records and snapshot fields. Its length depends only on the variant.
    pub fn text(&self) -> String {
        match self {
            OutsideStream::None => "none".into(),
            OutsideStream::Partial => "partial".into(),
            OutsideStream::Follows { id, offset, log } => format!("{id}:{offset:020}:{log:020}"),
        }
    }

    /// Parses the output of `text`.
    pub fn parse(text: &[u8]) -> Option<OutsideStream> {
        match text {
            b"none" => Some(OutsideStream::None),
            b"partial" => Some(OutsideStream::Partial),
            _ => {
                let (id, rest) = text.split_at_checked(40)?;
                let mut numbers = std::str::from_utf8(rest).ok()?.strip_prefix(':')?.split(':');
                let mut number = || numbers.next()?.parse().ok();
                Some(OutsideStream::Follows { id: ReplId::parse(id)?, offset: number()?, log: number()? })
            }
        }
    }

    /// Parses the message of a PING, if it is such a record.
    pub fn said(message: &[u8]) -> Option<OutsideStream> {
        OutsideStream::parse(message.strip_prefix(SOURCE_MARK.as_bytes())?)
    }

    /// Appends the record.
    pub fn record(&self, out: &mut Vec<u8>) {
        write_request(out, &[b"PING", format!("{SOURCE_MARK}{}", self.text()).as_bytes()]);
    }
}

/// Returns a copy of complete requests from an external primary's stream, with the records of its own deployment made void.
/// The length stays the same.
pub fn without_records(bytes: &[u8]) -> Vec<u8> {
    let mut out = bytes.to_vec();
    let (mut parser, mut spans) = (RequestParser::new(), Vec::new());
    let limits = RequestLimits { bulk_len_max: usize::MAX >> 1, ..RequestLimits::default() };
    loop {
        spans.clear();
        match parser.parse(&mut out, &mut spans, &limits) {
            Ok(ParseStatus::Complete { .. }) => {}
            _ => return out,
        }
        if let [name, message] = spans[..]
            && name.of(&out).eq_ignore_ascii_case(b"PING")
            && message.of(&out).starts_with(RECORD)
        {
            out[message.start..message.start + RECORD.len()].copy_from_slice(VOID_RECORD);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id() -> ReplId {
        ReplId::parse("0123456789abcdef0123456789abcdef01234567".as_bytes()).unwrap()
    }

    #[test]
    fn records_are_read_as_written() {
        for stream in [
            OutsideStream::None,
            OutsideStream::Partial,
            OutsideStream::Follows { id: id(), offset: 7, log: u64::MAX },
        ] {
            let message = format!("{SOURCE_MARK}{}", stream.text());
            assert_eq!(OutsideStream::said(message.as_bytes()), Some(stream));
        }
        for other in
            ["redoubt-source:", "redoubt-source:x", "redoubt-epoch:7", "none", "redoubt-source:0123:1:2"]
        {
            assert_eq!(OutsideStream::said(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn the_place_moves_with_the_log() {
        let stream = OutsideStream::Follows { id: id(), offset: 1000, log: 50 };
        assert_eq!(stream.at(50), Some((id(), 1000)));
        assert_eq!(stream.at(80), Some((id(), 1030)));
        assert_eq!(stream.at(49), None);
        assert_eq!(OutsideStream::Partial.at(80), None);
    }

    #[test]
    fn records_of_others_are_made_harmless() {
        let text = "*2\r\n$4\r\nPING\r\n$15\r\nredoubt-epoch:7\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$15\r\nredoubt-epoch:7\r\n";
        let changed = String::from_utf8(without_records(text.as_bytes())).unwrap();
        assert_eq!(changed, text.replacen("redoubt-", "outside-", 1));
    }
}
