//! Tells the check of a script's text which arguments of a command are keys.

use redoubt_commands::spec::{BeginSearch, FindKeys, Run, internal};
use redoubt_commands::table;
use redoubt_script::ArgumentRole;

/// True if a script, without its line of flags, can touch no keys but those of KEYS. In doubt it is false, and the script runs alone.
pub(super) fn keeps_to_declared_keys(code: &[u8]) -> bool {
    redoubt_script::keeps_to_declared_keys(code, role)
}

/// Classifies a command's argument for the check that a script uses only its declared keys.
fn role(name: &str, at: usize) -> ArgumentRole {
    let Some(command) = table::table().seen_by(table::Audience::Server).lookup(name.as_bytes()) else {
        return ArgumentRole::Unknown;
    };
    let is_plain = matches!(command.spec.run, Run::Data(_)) && command.subcommands.is_empty();
    let reaches_further = internal::ALL_PARTITIONS.with(internal::WALKS).with(internal::LINKED_KEYS);
    if !is_plain || command.spec.flags.any(reaches_further) {
        return ArgumentRole::Unknown;
    }
    let is_key = match command.spec.keys {
        _ if command.single_key > 0 => at == command.single_key,
        [keys] => match (keys.begin, keys.find) {
            (BeginSearch::Index(from), FindKeys::Range { last: -1, step, limit: 0 }) => {
                at as i32 >= from && (at as i32 - from) % step.max(1) == 0
            }
            _ => return ArgumentRole::Unknown,
        },
        _ => return ArgumentRole::Unknown,
    };
    if is_key { ArgumentRole::Key } else { ArgumentRole::Other }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;
    use redoubt_commands::Args;
    use redoubt_commands::keys::{KeyList, keys_of};
    use redoubt_resp::Reply;
    use redoubt_script::{Engine, ScriptCall, ScriptHost};

    const KEYS: [&[u8]; 2] = [b"k1", b"k2"];
    const COMMANDS: &[&str] = &[
        "GET",
        "SET",
        "MSET",
        "DEL",
        "MGET",
        "HSET",
        "RPUSH",
        "LMOVE",
        "SUNIONSTORE",
        "ZUNIONSTORE",
        "BITOP",
        "PFCOUNT",
        "COPY",
    ];
    /// Those that name a declared key are repeated, so that many scripts pass the check.
    const ARGUMENTS: &[&str] = &[
        "KEYS[1]",
        "KEYS[1]",
        "KEYS[1]",
        "KEYS[2]",
        "KEYS[2]",
        "KEYS[#KEYS]",
        "key",
        "key",
        "ARGV[1]",
        "'other'",
        "2",
        "KEYS[1] .. 'x'",
        "unpack(ARGV)",
        "unpack(ARGV, 2)",
        "(unpack(ARGV))",
        "unpack{1, 'other', 2}",
        "...",
        "select(1, 1, 'other', 2)",
        "string.find('other', 'h')",
        "('a b c'):match'(.) (.) (.)'",
        "ARGV[1] or unpack(ARGV)",
    ];
    /// Each surrounds the call, which stands for `@`.
    const STATEMENTS: &[&str] = &[
        "@",
        "@",
        "@",
        "@",
        "local r = @",
        "if true then @ end",
        "for i = 1, 2 do @ end",
        "for _, key in ipairs(ARGV) do @ end",
        "key = 'other' @",
        "do local key = ARGV[1] @ end",
        "KEYS[1] = 'other' @",
        "table.insert(KEYS, 1, 'other') @",
        "-- a comment\n@",
        "-- a comment\r@",
        "--[[ a comment ]] @",
        "local text = '--' @",
        "local a a, key = 1, 'other' @",
        "redis.call('SET', KEYS[1], @)",
        "local KEYS = ARGV @",
        "pcall(function(key) @ end, 'other')",
    ];

    /// Records the keys of the commands that a script really calls.
    #[derive(Default)]
    struct KeyRecorder(Vec<Vec<u8>>);

    impl ScriptHost for KeyRecorder {
        fn call(&mut self, words: &[&[u8]], _: bool, answer: &mut Vec<u8>) {
            let (args, mut keys) = (Args::new(words), KeyList::new());
            if let Ok(command) = table::find(&args)
                && command.check_arity(args.len()).is_ok()
            {
                let _ = keys_of(command.spec, &args, &mut keys);
            }
            self.0.extend(keys.iter().map(|key| args.get(key.index).to_vec()));
            answer.extend_from_slice(b"+OK\r\n");
        }

        fn log(&mut self, _: u8, _: &[u8]) {}
    }

    fn statement() -> impl Strategy<Value = String> {
        let arguments = proptest::collection::vec(select(ARGUMENTS), 1..4);
        (select(STATEMENTS), select(&["call", "pcall"][..]), select(COMMANDS), arguments).prop_map(
            |(statement, function, command, arguments)| {
                statement.replace('@', &format!("redis.{function}('{command}', {})", arguments.join(", ")))
            },
        )
    }

    proptest! {
        #[test]
        fn a_script_that_passes_touches_only_its_keys(statements in proptest::collection::vec(statement(), 100)) {
            let mut engine = Engine::new(("7.4.0", 0x07_04_00)).unwrap();
            for script in statements.iter().map(|statement| format!("local key = KEYS[1]\n{statement}\n")) {
                if keeps_to_declared_keys(script.as_bytes()) {
                    let args: [&[u8]; 4] = [b"1", b"other", b"another", b"2"];
                    let call = ScriptCall { body: Some(script.as_bytes()), name: &script, keys: &KEYS, args: &args };
                    let mut touched = KeyRecorder::default();
                    // A script that fails has touched the keys before that.
                    let _ = engine.run(&call, &mut touched, &mut Reply::new(&mut Vec::new(), false));
                    prop_assert!(touched.0.iter().all(|key| KEYS.contains(&&key[..])), "{script:?}");
                }
            }
        }
    }

    #[test]
    fn values_without_number_do_not_make_a_script_run_alone_where_no_key_follows() {
        assert!(keeps_to_declared_keys(b"return redis.call('RPUSH', KEYS[1], unpack(ARGV))"));
        assert!(!keeps_to_declared_keys(b"return redis.call('MSET', KEYS[1], unpack(ARGV))"));
    }
}
