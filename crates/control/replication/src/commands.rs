//! The commands of a replication stream, as far as a position depends on them. Values are skipped and not parsed.

use redoubt_resp::write_request;

/// Prefix of the PING message that begins an epoch. Replicas that are not Redoubt see a plain PING.
const EPOCH_MARK: &str = "redoubt-epoch:";

/// Prefix of the PING message that records the outcome of a forwarded call.
pub(crate) const OUTCOME_MARK: &[u8] = b"redoubt-call:";

/// The effect of a command on the position in its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEffect {
    /// A ping, a request for acknowledgements or a published message. Files leave these out, and so does the checksum.
    Transient,
    /// Selects this database.
    Select(usize),
    /// Begins this epoch.
    Epoch(u64),
    /// Begins a transaction.
    Multi,
    /// Ends a transaction.
    Exec,
    /// Records the outcome of the forwarded call whose effects follow.
    Outcome,
    /// Any other command.
    Data,
}

/// Splits a part of a stream into its commands. Bytes that are no whole command come as the last one.
#[inline]
pub fn stream_commands(mut frames: &[u8]) -> impl Iterator<Item = (&[u8], StreamEffect)> {
    std::iter::from_fn(move || {
        let (len, effect) = match frames.first()? {
            // A primary sends blank lines to show that it is there.
            b'\r' | b'\n' => (1, StreamEffect::Transient),
            _ => {
                let mut words = [&[][..]; 2];
                (scan(frames, &mut words).unwrap_or(frames.len()), effect_of(words))
            }
        };
        let command;
        (command, frames) = frames.split_at(len);
        Some((command, effect))
    })
}

/// Returns the length of the first command, and its first `words` even if it is incomplete.
#[inline]
fn scan<'f>(frames: &'f [u8], words: &mut [&'f [u8]; 2]) -> Option<usize> {
    let (count, mut at) = length(frames, 0)?;
    for index in 0..count {
        let (len, start) = length(frames, at)?;
        let word = frames.get(start..start + len)?;
        if let Some(first) = words.get_mut(index) {
            *first = word;
        }
        at = start + len + 2;
    }
    (at <= frames.len()).then_some(at)
}

/// Reads a line such as `$12\r\n`, and returns its number and the place after it.
#[inline]
fn length(frames: &[u8], at: usize) -> Option<(usize, usize)> {
    let mut number = 0;
    for (index, byte) in frames.get(at + 1..)?.iter().enumerate().take(14) {
        match byte {
            b'0'..=b'9' => number = number * 10 + usize::from(byte - b'0'),
            b'\r' => return Some((number, at + index + 3)),
            _ => break,
        }
    }
    None
}

#[inline]
fn effect_of([name, argument]: [&[u8]; 2]) -> StreamEffect {
    let is = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
    match name.len() {
        4 if is("PING") && argument.first().is_none_or(|byte| *byte == b' ') => StreamEffect::Transient,
        4 if is_outcome_record(name, argument) => StreamEffect::Outcome,
        4 if is("PING") => said_epoch(argument).map_or(StreamEffect::Data, StreamEffect::Epoch),
        4 if is("EXEC") => StreamEffect::Exec,
        5 if is("MULTI") => StreamEffect::Multi,
        6 if is("SELECT") => number(argument).map_or(StreamEffect::Data, StreamEffect::Select),
        7 if is("PUBLISH") => StreamEffect::Transient,
        8 if is("SPUBLISH") || is("REPLCONF") => StreamEffect::Transient,
        _ => StreamEffect::Data,
    }
}

/// True if a command of a stream with these two words is the record of an outcome.
#[inline]
pub fn is_outcome_record(name: &[u8], message: &[u8]) -> bool {
    name == b"PING" && message.starts_with(OUTCOME_MARK)
}

fn number<N: std::str::FromStr>(digits: &[u8]) -> Option<N> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Appends the record that says the epoch of what follows.
pub fn epoch_record(out: &mut Vec<u8>, epoch: u64) {
    write_request(out, &[b"PING", format!("{EPOCH_MARK}{epoch}").as_bytes()]);
}

/// Parses the epoch from the message of a PING. Returns `None` if the message is not an epoch record.
pub fn said_epoch(message: &[u8]) -> Option<u64> {
    number(message.strip_prefix(EPOCH_MARK.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::StreamEffect::{Data, Epoch, Exec, Multi, Outcome, Select, Transient};
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn commands_are_told_apart_by_their_first_words() {
        let cases: [(&[&str], StreamEffect); 13] = [
            (&["PING"], Transient),
            (&["PING", "   "], Transient),
            (&["REPLCONF", "GETACK", "*"], Transient),
            (&["publish", "news", "text"], Transient),
            (&["SPUBLISH", "news", "text"], Transient),
            (&["PING", "redoubt-epoch:7"], Epoch(7)),
            (&["PING", "redoubt-epoch:x"], Data),
            (&["PING", "redoubt-events:"], Data),
            (&["PING", "redoubt-call:"], Outcome),
            (&["select", "12"], Select(12)),
            (&["MULTI"], Multi),
            (&["SET", "PUBLISH", "*1\r\n$4\r\nPING\r\n"], Data),
            (&["EXEC"], Exec),
        ];
        let mut frames = Vec::new();
        for (words, _) in cases {
            write_request(&mut frames, &Vec::from_iter(words.iter().map(|word| word.as_bytes())));
        }
        assert!(stream_commands(&frames).map(|(_, effect)| effect).eq(cases.map(|(_, effect)| effect)));
    }

    proptest! {
        #[test]
        fn any_bytes_are_split_without_loss(bytes in prop::collection::vec(prop::sample::select(b"*$019\r\nP".to_vec()), 0..60)) {
            prop_assert_eq!(Vec::from_iter(stream_commands(&bytes).flat_map(|(command, _)| command.to_vec())), bytes);
        }
    }
}
