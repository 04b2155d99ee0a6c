//! Static check that a script touches only its declared keys, so that it needs only their partitions. A script for
//! which this cannot be shown runs alone.

use std::collections::{BTreeMap, BTreeSet};

/// Role of an argument of a command that a script calls: a key, not a key, or unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgumentRole {
    /// A key.
    Key,
    /// Something else.
    Other,
    /// The command is unknown, or may touch keys that its arguments do not name.
    Unknown,
}

/// A token of Lua source, for the check that a script uses only declared keys: a name, a string literal, or anything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LuaToken<'s> {
    Name(&'s str),
    Text(&'s str),
    Other(&'s str),
}

use LuaToken::{Name, Other, Text};

/// Splits a script into tokens; `None` if it uses syntax that this simple lexer does not handle.
fn tokens(script: &str) -> Option<Vec<LuaToken<'_>>> {
    let (mut rest, mut found) = (script, Vec::new());
    loop {
        rest = rest.trim_start();
        let Some(first) = rest.chars().next() else { return Some(found) };
        if let Some(comment) = rest.strip_prefix("--") {
            if comment.starts_with('[') {
                return None;
            }
            rest = comment.split_once(['\n', '\r']).map_or("", |(_, rest)| rest);
            continue;
        }
        let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let len = match first {
            '"' | '\'' => {
                let end = rest[1..].find(first)? + 1;
                let text = &rest[1..end];
                if text.contains(['\\', '\n']) {
                    return None;
                }
                found.push(Text(text));
                end + 1
            }
            _ if is_word(first) => {
                let len = rest.find(|letter| !is_word(letter)).unwrap_or(rest.len());
                let word = &rest[..len];
                found.push(if first.is_ascii_digit() { Other(word) } else { Name(word) });
                len
            }
            _ => {
                let two = ["==", "~=", "<=", ">=", ".."].into_iter().find(|two| rest.starts_with(two));
                if rest.starts_with("[[") || rest.starts_with("[=") {
                    return None;
                }
                let len = two.map_or(first.len_utf8(), str::len);
                found.push(Other(&rest[..len]));
                len
            }
        };
        rest = &rest[len..];
    }
}

/// Returns the index of the bracket that closes the one at `open`.
fn closes(tokens: &[LuaToken<'_>], open: usize) -> Option<usize> {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().skip(open) {
        match token {
            Other("(" | "[" | "{") => depth += 1,
            Other(")" | "]" | "}") => {
                depth -= 1;
                if depth == 0 {
                    return Some(at);
                }
            }
            _ => {}
        }
    }
    None
}

/// The arguments of a call whose bracket opens at `open`, as ranges of tokens.
fn arguments(tokens: &[LuaToken<'_>], open: usize) -> Option<Vec<(usize, usize)>> {
    let end = closes(tokens, open)?;
    let (mut found, mut from, mut at) = (Vec::new(), open + 1, open + 1);
    while at < end {
        match tokens[at] {
            Other("(" | "[" | "{") => at = closes(tokens, at)?,
            Other(",") => {
                found.push((from, at));
                from = at + 1;
            }
            _ => {}
        }
        at += 1;
    }
    found.push((from, end));
    Some(found)
}

/// Returns the bracket depth at each token.
fn depths(tokens: &[LuaToken<'_>]) -> Vec<usize> {
    let mut depth = 0_usize;
    let enter = |token: &LuaToken<'_>| {
        match token {
            Other("(" | "{" | "[") => depth += 1,
            Other(")" | "}" | "]") => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth
    };
    tokens.iter().map(enter).collect()
}

/// Returns the names of the locals that hold an element of KEYS and never anything else: `local key = KEYS[1]`.
fn aliases<'s>(tokens: &[LuaToken<'s>], depths: &[usize]) -> BTreeSet<&'s str> {
    // By name: how often it is declared.
    let mut found = BTreeMap::new();
    for window in tokens.windows(8) {
        let [Name("local"), Name(name), Other("="), Name("KEYS"), Other("["), Other(index), Other("]"), next] =
            window
        else {
            continue;
        };
        let ends = matches!(next, Name(word) if !["and", "or"].contains(word)) || *next == Other(";");
        if ends && index.bytes().all(|byte| byte.is_ascii_digit()) {
            found.insert(*name, 0);
        }
    }
    for (at, token) in tokens.iter().enumerate() {
        let Name(name) = token else { continue };
        let Some(declared) = found.get_mut(name) else { continue };
        let (before, after) = (at.checked_sub(1).map(|at| tokens[at]), tokens.get(at + 1));
        if before == Some(Name("local")) && after == Some(&Other("=")) {
            *declared += 1;
            continue;
        }
        // Outside of brackets a list may be one of variables that get new values.
        let in_list = before == Some(Other(",")) || after == Some(&Other(","));
        let is_used = matches!(before, Some(Other("(" | "," | ".." | "==" | "~=" | "[")))
            && matches!(after, Some(Other(")" | "," | ".." | "==" | "~=" | "]")));
        if !is_used || in_list && depths[at] == 0 {
            found.remove(name);
        }
    }
    // Two declarations of one name may be two variables.
    found.into_iter().filter(|(_, declared)| *declared == 1).map(|(name, _)| name).collect()
}

/// True if the last argument of a call may be several values, as a call of a function or `...` is, and a key may be among the further ones.
fn may_spread_into_keys(
    tokens: &[LuaToken<'_>],
    arguments: &[(usize, usize)],
    role: impl Fn(usize) -> ArgumentRole,
) -> bool {
    /// More positions than lie between two keys of any command.
    const FOLLOWING: usize = 16;
    let last = arguments.last().map_or(&[][..], |(from, to)| &tokens[*from..*to]);
    let may_spread = matches!(last, [.., Other(")" | "}" | ".")] | [_, .., Text(_)]);
    may_spread && (arguments.len()..arguments.len() + FOLLOWING).any(|at| role(at) != ArgumentRole::Other)
}

/// True if every command of the script takes its keys from KEYS. `role` classifies an argument by command name and
/// position (the command is 0).
pub fn keeps_to_declared_keys(script: &[u8], role: impl Fn(&str, usize) -> ArgumentRole) -> bool {
    let Some(tokens) = std::str::from_utf8(script).ok().and_then(tokens) else { return false };
    // Functions have parameters, which may have any name, and anything may come to be anything else by these.
    const REFLECTIVE: [&str; 7] =
        ["function", "_G", "loadstring", "load", "setmetatable", "getmetatable", "rawset"];
    let is_reflective = |token: &LuaToken<'_>| matches!(token, Name(name) if REFLECTIVE.contains(name));
    let depths = depths(&tokens);
    let aliases = aliases(&tokens, &depths);
    if tokens.iter().any(is_reflective) {
        return false;
    }
    let is_key = |from: usize, to: usize| match &tokens[from..to] {
        [Name(name)] => aliases.contains(name),
        [Name("KEYS"), Other("["), .., Other("]")] => closes(&tokens, from + 1) == Some(to - 1),
        _ => false,
    };
    tokens.iter().enumerate().all(|(at, token)| match token {
        Name("KEYS") => {
            let is_counted = at > 0 && tokens[at - 1] == Other("#");
            let Some(Other("[")) = tokens.get(at + 1) else { return is_counted };
            let end = closes(&tokens, at + 1);
            let next = end.and_then(|end| tokens.get(end + 1));
            let in_list = next == Some(&Other(",")) && depths[at] == 0;
            end.is_some() && next != Some(&Other("=")) && !in_list
        }
        Name("redis") => {
            let (Some(Other(".")), Some(Name(name))) = (tokens.get(at + 1), tokens.get(at + 2)) else {
                return false;
            };
            if !["call", "pcall"].contains(name) {
                return tokens.get(at + 3) != Some(&Other("="));
            }
            let Some(Other("(")) = tokens.get(at + 3) else { return false };
            let Some(arguments) = arguments(&tokens, at + 3) else { return false };
            let Text(command) = tokens[arguments[0].0] else { return false };
            arguments[0].1 == arguments[0].0 + 1
                && arguments.iter().enumerate().skip(1).all(|(index, (from, to))| {
                    match role(command, index) {
                        ArgumentRole::Key => is_key(*from, *to),
                        ArgumentRole::Other => true,
                        ArgumentRole::Unknown => false,
                    }
                })
                && role(command, 1) != ArgumentRole::Unknown
                && !may_spread_into_keys(&tokens, &arguments, |at| role(command, at))
        }
        _ => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keeps(script: &str) -> bool {
        keeps_to_declared_keys(script.as_bytes(), |command, at| match (command, at) {
            ("GET" | "INCR" | "SET" | "EXPIRE", 1) | ("DEL", _) => ArgumentRole::Key,
            ("GET" | "INCR" | "SET" | "EXPIRE", _) => ArgumentRole::Other,
            _ => ArgumentRole::Unknown,
        })
    }

    #[test]
    fn plain_scripts_do() {
        for script in [
            "return redis.call('GET', KEYS[1])",
            "local n = redis.call(\"INCR\", KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n",
            "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) else return 0 end",
            "local key = KEYS[1]\nlocal value = ARGV[1] -- a comment\nreturn redis.call('SET', key, value .. key)",
            "return redis.error_reply('no')",
            "return #KEYS",
            "for i = 1, #KEYS do redis.call('DEL', KEYS[i]) end",
            "local key = KEYS[1] for _, value in ipairs(ARGV) do redis.call('SET', key, value) end",
        ] {
            assert!(keeps(script), "{script}");
        }
    }

    #[test]
    fn whatever_could_touch_other_keys_does_not() {
        for script in [
            "return redis.call('GET', 'other')",
            "return redis.call('GET', KEYS[1] .. 'x')",
            "return redis.call('GET', ARGV[1])",
            "local call = redis.call return call('GET', KEYS[1])",
            "return redis['call']('GET', 'x')",
            "return redis.call(ARGV[1], KEYS[1])",
            "return redis.call('KEYS', '*')",
            "return redis.call('DEL', KEYS[1], ARGV[1])",
            "KEYS[1] = 'x' return redis.call('GET', KEYS[1])",
            "KEYS[1], KEYS[2] = 'x', 'y' return redis.call('GET', KEYS[1])",
            "local k = KEYS k[1] = 'x' return redis.call('GET', KEYS[1])",
            "local key = KEYS[1] key = 'x' return redis.call('GET', key)",
            "local key = KEYS[1] .. 'x' return redis.call('GET', key)",
            "local key = KEYS[1] local a, key = 1, 'x' return redis.call('GET', key)",
            "local key = KEYS[1] do local key = 'x' redis.call('GET', key) end return 1",
            "local function f(key) return redis.call('GET', key) end local key = KEYS[1] return f('x')",
            "return redis.call(unpack(ARGV))",
            "return redis.call('GET', unpack(ARGV))",
            "return redis.call [[GET]]",
            "--[[ x ]] return redis.call('GET', 'x')",
            "return loadstring(ARGV[1])()",
            "return _G['redis'].call('GET', 'x')",
            "for i, key in ipairs(ARGV) do redis.call('GET', key) end",
            "local key = KEYS[1] for i, key in ipairs(ARGV) do redis.call('GET', key) end",
            "local key = KEYS[1] for i, key, more in next, ARGV do redis.call('GET', key) end",
            "local key = KEYS[1] for key = 1, 2 do redis.call('GET', key) end",
            "local key = KEYS[1] local a, key, b = 1, 'x', 2 return redis.call('GET', key)",
            "local key, a, b = KEYS[1], 1, 2 a, key, b = 1, 'x', 2 return redis.call('GET', key)",
            "local key = KEYS[1] a, key, b = 1, 'x', 2 return redis.call('GET', key)",
            "for KEYS in next, {} do redis.call('GET', KEYS[1]) end",
        ] {
            assert!(!keeps(script), "{script}");
        }
    }
}
