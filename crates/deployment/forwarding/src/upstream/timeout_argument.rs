//! Rewrites the timeout of a blocked call that moves to another node, so that it keeps its deadline.

use crate::link::session_state::any_length;
use redoubt_commands::number::{parse_f64, parse_i64};
use redoubt_commands::spec::ArgKind;
use redoubt_commands::table::Command;
use redoubt_engine::session::Session;
use redoubt_resp::{RequestParser, write_request};

/// Returns the index of a call's timeout, and true if that is in seconds and not milliseconds.
fn timeout_of(command: &Command, words: &[&[u8]]) -> Option<(usize, bool)> {
    let args = command.spec.doc.args;
    if let Some(at) = args.iter().position(|arg| arg.name == "timeout") {
        let index = if at + 1 == args.len() { words.len() - 1 } else { at + 1 };
        return Some((index, matches!(args[at].kind, ArgKind::Double)));
    }
    // Options in any order, of which the last BLOCK counts.
    let (mut at, mut found) = (1, None);
    while !words.get(at)?.eq_ignore_ascii_case(b"STREAMS") {
        let option = args.iter().find(|arg| words[at].eq_ignore_ascii_case(arg.token.as_bytes()))?;
        found = if option.token == "BLOCK" { Some((at + 1, false)) } else { found };
        at += if matches!(option.kind, ArgKind::PureToken) { 1 } else { 1 + option.args.len().max(1) };
    }
    found
}

fn rewrite(command: &Command, words: &[&[u8]], change: impl FnOnce(i64) -> i64) -> Option<Vec<u8>> {
    let (at, in_seconds) = timeout_of(command, words)?;
    let ms = if in_seconds {
        (parse_f64(words.get(at)?)? * 1000.0).ceil() as i64
    } else {
        parse_i64(words.get(at)?)?
    };
    // 0 is no limit, and an invalid timeout keeps its error.
    let left = change(Some(ms).filter(|ms| (1..1 << 50).contains(ms))?).max(1);
    let text = if in_seconds { format!("{}.{:03}", left / 1000, left % 1000) } else { left.to_string() };
    let mut request = Vec::new();
    write_request(&mut request, &[&words[..at], &[text.as_bytes()], &words[at + 1..]].concat());
    Some(request)
}

/// Returns a blocking request with the timeout that `change` makes of its own, in milliseconds.
pub(crate) fn with_timeout(
    mut request: Vec<u8>,
    session: &Session,
    change: impl FnOnce(i64) -> i64,
) -> Vec<u8> {
    let mut spans = Vec::new();
    // Parsing cannot fail, because only complete and valid requests are forwarded.
    let _ = RequestParser::new().parse(&mut request, &mut spans, &any_length());
    let words = Vec::from_iter(spans.iter().map(|span| span.of(&request)));
    words.first().and_then(|name| rewrite(session.lookup(name)?, &words, change)).unwrap_or(request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_commands::spec::Flags;
    use redoubt_commands::table::{lookup, table};

    /// `S` stands for the timeout in seconds, and `M` for that in milliseconds.
    const CALLS: [&str; 14] = [
        "blpop 8 8 S",
        "brpop 8 S",
        "brpoplpush 8 8 S",
        "blmove 8 8 left left S",
        "blmovem 8 8 left left S count 8 bulk",
        "blmpop S 1 8 left count 8",
        "bzpopmin 8 8 S",
        "bzpopmax 8 S",
        "bzmpop S 1 8 min",
        "bzmove 8 8 min S count 8",
        "xread block 8 count 8 block M maxcount 8 maxsize 8 streams block 8",
        "xreadgroup noack group block streams block M claim 8 streams block >",
        "wait 8 M",
        "waitaof 1 8 M",
    ];

    #[test]
    fn each_blocking_command_keeps_its_deadline() {
        for command in table().commands().iter().filter(|command| command.spec.flags.has(Flags::BLOCKING)) {
            assert!(
                CALLS.iter().any(|call| call.split(' ').next() == Some(command.full_name)),
                "{}",
                command.full_name
            );
        }
        for call in CALLS {
            let line = |seconds, ms| call.replace('S', seconds).replace('M', ms);
            let after = |line: String, waited| {
                let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
                let request =
                    String::from_utf8(rewrite(lookup(words[0]).unwrap(), &words, |ms| ms - waited)?).unwrap();
                Some(Vec::from_iter(request.split("\r\n").skip(2).step_by(2)).join(" "))
            };
            assert_eq!(after(line("8", "8000"), 5950), Some(line("2.050", "2050")));
            assert_eq!(after(line("0.5", "500"), 500), Some(line("0.001", "1")));
            for unchanged in ["0", "-1", "x", "9223372036854775807"] {
                assert_eq!(after(line(unchanged, unchanged), 500), None);
            }
        }
    }
}
