//! Makes one reply of those of several shards or nodes, by the `response_policy` in the command's row:
//! <https://redis.io/docs/latest/develop/reference/command-tips/>

use redoubt_commands::table::Command;
use redoubt_resp::{Reply, ReplyScanner};
use std::hash::{BuildHasher, RandomState};

/// Removes and returns the first complete frame of `rest`, if there is one.
pub fn next_frame<'f>(rest: &mut &'f [u8]) -> Option<&'f [u8]> {
    let end = ReplyScanner::default().next(rest).ok().flatten()?;
    let (frame, behind) = rest.split_at(end);
    *rest = behind;
    Some(frame)
}

/// Returns a frame's first line without its type, and the bytes behind that line.
fn split_header(frame: &[u8]) -> (&[u8], &[u8]) {
    let end = frame.iter().position(|byte| *byte == b'\r').unwrap_or(frame.len());
    (frame.get(1..end).unwrap_or_default(), frame.get(end + 2..).unwrap_or_default())
}

/// Returns the text of a string, a status, an error or a number.
pub fn payload(frame: &[u8]) -> &[u8] {
    let (line, rest) = split_header(frame);
    let text = rest.strip_suffix(b"\r\n").unwrap_or_default();
    match frame.first() {
        Some(b'$') => text,
        Some(b'=') => text.get(b"txt:".len()..).unwrap_or_default(),
        _ => line,
    }
}

/// Returns the integer in a frame; 0 if it has none.
pub fn integer(frame: &[u8]) -> i64 {
    redoubt_commands::number::parse_i64(payload(frame)).unwrap_or(0)
}

/// Returns the frames inside an array, a set or a push, or the keys and values of a map in turn.
pub fn elements(frame: &[u8]) -> Vec<&[u8]> {
    let mut rest =
        if matches!(frame.first(), Some(b'*' | b'~' | b'>' | b'%')) { split_header(frame).1 } else { &[] };
    std::iter::from_fn(|| next_frame(&mut rest)).collect()
}

/// True for an error reply.
pub fn is_error(frame: &[u8]) -> bool {
    frame.starts_with(b"-")
}

/// Writes the one reply for these parts, of which there is at least one.
pub fn merge(command: &Command, parts: &[&[u8]], reply: &mut Reply<'_>) {
    let policy = command.tip("response_policy");
    if policy == Some("one_succeeded") {
        // A shard whose script cannot be killed has more to say than one that runs none.
        let rank = |part: &&&[u8]| (is_error(part), part.starts_with(b"-NOTBUSY"));
        return parts.iter().min_by_key(rank).into_iter().for_each(|part| reply.raw(part));
    }
    if let Some(error) = parts.iter().find(|part| is_error(part)) {
        return reply.raw(error);
    }
    match policy {
        Some("agg_sum") => reply.int(parts.iter().map(|part| integer(part)).sum()),
        Some("agg_min" | "agg_logical_and") => least(parts, reply),
        // FUNCTION STATS is longest where a function runs.
        Some("special") if !elements(parts[0]).is_empty() => {
            parts.iter().max_by_key(|part| part.len()).into_iter().for_each(|part| reply.raw(part))
        }
        // Any part will do, but a shard without keys has no random one.
        Some("special") => {
            let found = Vec::from_iter(parts.iter().filter(|part| !matches!(**part, b"$-1\r\n" | b"_\r\n")));
            let drawn = RandomState::new().hash_one(()) as usize;
            reply.raw(found.get(drawn % found.len().max(1)).map_or(parts[0], |part| part));
        }
        Some(_) => reply.raw(parts[0]),
        None => {
            let all = Vec::from_iter(parts.iter().flat_map(|part| elements(part)));
            reply.array(all.len());
            all.iter().for_each(|element| reply.raw(element));
        }
    }
}

/// Writes the least of integers, or that of each place of arrays.
fn least(parts: &[&[u8]], reply: &mut Reply<'_>) {
    if !parts[0].starts_with(b"*") {
        return reply.int(parts.iter().map(|part| integer(part)).min().unwrap_or(0));
    }
    let arrays = Vec::from_iter(parts.iter().map(|part| elements(part)));
    reply.array(arrays[0].len());
    for at in 0..arrays[0].len() {
        reply.int(
            arrays.iter().map(|array| array.get(at).map_or(0, |frame| integer(frame))).min().unwrap_or(0),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_says_how_parts_become_one_reply() {
        for (name, parts, expected) in [
            ("dbsize", ":2|, :3|", ":5|"),
            ("keys", "*1|$1|a|, *0|, *1|$1|b|", "*2|$1|a|$1|b|"),
            ("flushall", "+OK|, -ERR no|", "-ERR no|"),
            ("randomkey", "$-1|, $1|a|, _|", "$1|a|"),
            ("randomkey", "$-1|, $-1|", "$-1|"),
            ("wait", ":2|, :1|", ":1|"),
            ("script|exists", "*2|:1|:1|, *2|:0|:1|", "*2|:0|:1|"),
            ("script|kill", "-NOTBUSY no|, +OK|", "+OK|"),
            ("script|kill", "-NOTBUSY no|, -UNKILLABLE no|", "-UNKILLABLE no|"),
        ] {
            let command = redoubt_commands::table::table().lookup_full(name.as_bytes()).unwrap();
            let (parts, mut out) = (parts.replace('|', "\r\n"), Vec::new());
            merge(
                command,
                &Vec::from_iter(parts.split(", ").map(str::as_bytes)),
                &mut Reply::new(&mut out, false),
            );
            assert_eq!(String::from_utf8(out).unwrap().replace("\r\n", "|"), expected, "{name}");
        }
    }
}
