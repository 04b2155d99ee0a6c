//! Requests of the load as slow scripts and long commands. Each has the effect of the plain request, so the checker judges it
//! in the same way.

use crate::history::ClientAction;
use fastrand::Rng;

/// The calls of one request. The last has the effect, and the others prepare it.
pub(crate) type RequestCalls = Vec<Vec<String>>;

/// A long union names a set of so many members so many times. That is as much work as a large set, and less to store.
const UNION: (u32, usize) = (1000, 100);

/// Returns a number of turns for which an empty loop in Lua takes about 10 to 100 ms.
pub(crate) fn turns(rng: &mut Rng) -> u32 {
    rng.u32(2_000_000..20_000_000)
}

/// Returns slow calls that do the same as this action on `key`.
pub(crate) fn calls(rng: &mut Rng, kind: ClientAction, key: &str, value: u32) -> RequestCalls {
    if kind == ClientAction::Add && rng.u8(0..4) > 0 {
        return union(key, value);
    }
    let (body, value, turns) = (script(kind, rng.bool()), value.to_string(), turns(rng).to_string());
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let run = |command, code| words(&[command, code, "1", key, &value, &turns]);
    match rng.u8(0..4) {
        0 => vec![words(&["MULTI"]), run("EVAL", &body), words(&["EXEC"])],
        1 => {
            let name = format!("{kind:?}");
            let library = format!(
                "#!lua name={name}\nredis.register_function('{name}', function(KEYS, ARGV) {body} end)"
            );
            vec![words(&["FUNCTION", "LOAD", "REPLACE", &library]), run("FCALL", &name)]
        }
        _ => vec![run("EVAL", &body)],
    }
}

/// Returns a script that computes before its last command. If it `writes_first`, the key meanwhile holds what the checker
/// rejects: a value that nobody wrote, a count that is too high, or an entry twice. So a script that stops halfway is found.
fn script(kind: ClientAction, writes_first: bool) -> String {
    let (first, last) = match (kind, writes_first) {
        (ClientAction::Set, true) => ("redis.call('SET', KEYS[1], '4000000000')", "'SET', KEYS[1], ARGV[1]"),
        (ClientAction::Count, true) => {
            ("redis.call('INCRBY', KEYS[1], 1000000)", "'DECRBY', KEYS[1], 999999")
        }
        (ClientAction::Append, true) => ("redis.call('RPUSH', KEYS[1], ARGV[1], ARGV[1])", "'RPOP', KEYS[1]"),
        (ClientAction::Set, false) => ("", "'SET', KEYS[1], ARGV[1]"),
        (ClientAction::Count, false) => ("", "'INCR', KEYS[1]"),
        (ClientAction::Append, false) => ("", "'RPUSH', KEYS[1], ARGV[1]"),
        (ClientAction::Add, _) => ("", "'SADD', KEYS[1], ARGV[1]"),
        (ClientAction::Get, _) => ("", "'GET', KEYS[1]"),
    };
    format!("{first} for turn = 1, tonumber(ARGV[2]) do end return redis.call({last})")
}

/// Adds a member with SUNIONSTORE, along with others that no request adds.
fn union(key: &str, value: u32) -> RequestCalls {
    let source = format!("{key}:with:{value}");
    let members = (u32::MAX - UNION.0..u32::MAX).chain([value]).map(|member| member.to_string());
    let fill = ["SADD", &source].map(str::to_owned).into_iter().chain(members);
    let store = ["SUNIONSTORE", key, key].into_iter().chain([source.as_str(); UNION.1]);
    vec![fill.collect(), store.map(str::to_owned).collect()]
}
