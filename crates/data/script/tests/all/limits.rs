//! Every function that a script calls can be aborted and stays within the memory limit.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_resp::Reply;
use redoubt_script::{AbortReason, Engine, ScriptCall, ScriptError, ScriptHost, sha1_hex};
use std::time::{Duration, Instant};

/// Script host that aborts the script at a deadline.
struct DeadlineHost(Instant);

impl ScriptHost for DeadlineHost {
    fn call(&mut self, _: &[&[u8]], _: bool, answer: &mut Vec<u8>) {
        answer.extend_from_slice(b"+OK\r\n");
    }

    fn look(&mut self) -> Option<AbortReason> {
        (Instant::now() > self.0).then_some(AbortReason::Killed)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}

    fn may_run(&mut self, _: &[&[u8]]) -> Option<bool> {
        None
    }
}

/// Runs a script that ends by itself.
fn run(script: &str) -> Result<String, ScriptError> {
    run_within(Duration::from_secs(60), script)
}

fn run_within(limit: Duration, script: &str) -> Result<String, ScriptError> {
    let mut engine = Engine::new(("7.4.0", 0x0007_0400)).unwrap();
    let call = ScriptCall {
        body: Some(script.as_bytes()),
        name: &sha1_hex(script.as_bytes()),
        keys: &[],
        args: &[],
    };
    let mut out = Vec::new();
    engine.run(&call, &mut DeadlineHost(Instant::now() + limit), &mut Reply::new(&mut out, false))?;
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn what_takes_long_is_ended() {
    const DOUBLING: &str = "local t = {} for i = 1, 60 do t = {t, t} end";
    for script in [
        "while true do end".to_owned(),
        "return string.find(('a'):rep(100), ('a*'):rep(40) .. 'b')".to_owned(),
        "return string.match(('a'):rep(1e6), '(.-)(.-)(.-)b')".to_owned(),
        "for a in string.gmatch(('a'):rep(1e6), '.-.-b') do end".to_owned(),
        "return string.gsub(('a'):rep(1e6), '.-.-b', '')".to_owned(),
        "while true do pcall(string.find, ('a'):rep(100), ('a*'):rep(40) .. 'b') end".to_owned(),
        "local s, t = ('x'):rep(1e6), {} for i = 1, 1e6 do t[i] = s end table.sort(t)".to_owned(),
        format!("{DOUBLING} return t"),
        format!("{DOUBLING} return cjson.encode(t)"),
        "local t = {} for i = 1, 15 do t = {t, t, t, t, t, t, t, t} end return cmsgpack.pack(t)".to_owned(),
        "table.insert({}, -2147483648, 1)".to_owned(),
        "local t = {} for i = 1, 2^18 do t[i] = i end for i = 1, 2^18 - 1 do t[i] = nil end while next(t) do end".to_owned(),
        "local t = {} for i = 1, 2^18 do t[i] = {} end while true do collectgarbage() end".to_owned(),
        "local t, i = {}, 1 for i = 1, 2^18 do t[i + 0.5] = 1 end \
         while true do t[i + 0.5], t[i + 2^18 + 0.5], i = nil, 1, i + 1 end"
            .to_owned(),
        "local s = ('x'):rep(1e8) while true do local t = s .. 1 end".to_owned(),
        "local a, b = ('x'):rep(1e8) .. 1, ('x'):rep(1e8) .. 2 while a < b do end".to_owned(),
    ] {
        assert_eq!(
            run_within(Duration::from_millis(20), &script),
            Err(ScriptError::Ended(AbortReason::Killed)),
            "{script}"
        );
    }
}

#[test]
fn what_would_take_too_much_is_refused() {
    for (script, why) in [
        ("return string.find(('a'):rep(1e5), ('a?'):rep(1e5))", "pattern too complex"),
        ("return ('ab'):rep(1e9)", "not enough memory"),
        ("return string.gsub(('a'):rep(1e6), '', ('b'):rep(1e6))", "not enough memory"),
        ("local function f() coroutine.wrap(f)() end f()", "C stack overflow"),
        (
            "local function f(s) return string.gsub(s, '.', f) end return f(('x'):rep(2000))",
            "C stack overflow",
        ),
    ] {
        let Err(ScriptError::Error(text)) = run(script) else { panic!("{script}") };
        assert!(text.contains(why), "{text}");
    }
    assert_eq!(run("return #(''):rep(2147483647)"), Ok(":0\r\n".into()));
}

/// The stack of a thread holds whatever scripts may nest, also where their calls take most of it.
#[test]
fn what_nests_too_deeply_is_refused() {
    const DEEP: &str = "local t = {} for i = 1, 1e5 do t = {t} end";
    for (script, why) in [
        (
            format!("cjson.encode_max_depth(2147483647) {DEEP} return cjson.encode(t)"),
            "excessive nesting (1001)",
        ),
        (
            "cjson.decode_max_depth(2147483647) return cjson.decode(('['):rep(1e5))".to_owned(),
            "too many nested data structures (1001)",
        ),
        ("return cmsgpack.unpack(('\\145'):rep(1e5))".to_owned(), "stack overflow"),
        ("return tostring(loadstring('return ' .. ('{'):rep(1e5)))()".to_owned(), "attempt to call"),
    ] {
        let Err(ScriptError::Error(text)) = run(&script) else { panic!("{script}") };
        assert!(text.contains(why), "{text}");
    }
    for innermost in [
        "local t = {} for i = 1, 999 do t = {t} end return #cjson.encode(t)",
        "return type(cjson.decode(('['):rep(1000) .. (']'):rep(1000)))",
        "return type(cmsgpack.unpack(('\\145'):rep(999) .. '\\1'))",
        "return ('a'):rep(990):find(('a?'):rep(990))",
    ] {
        let script = format!(
            "local depth = 0 local function f(s) depth = depth + 1 \
             if depth > 190 then {innermost} end return (string.gsub(s, '.', f)) end return f('x')"
        );
        assert!(run(&script).is_ok(), "{script}");
    }
}

/// More values than a call has places for them.
#[test]
fn there_may_be_any_number_of_values() {
    // 10,500 of them: the interpreter has other things at the index -10,000.
    const MANY: &str = "local zeros = {} for i = 1, 7000 do zeros[i] = 0 end
        local function many(n, ...)
            if n == 0 then return ... end
            return many(n - 1, 1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1, ...)
        end";
    for (script, reply) in [
        ("return many(70, unpack(zeros))", ":1\r\n"),
        ("return select('#', many(70, unpack(zeros)))", ":10500\r\n"),
        ("return #{pcall(many, 70, unpack(zeros))}", ":10501\r\n"),
        ("return redis.call('RPUSH', 'list', unpack(zeros))", "+OK\r\n"),
    ] {
        assert_eq!(run(&format!("{MANY} {script}")), Ok(reply.into()), "{script}");
    }
    for script in
        ["return redis.call(many(70, unpack(zeros)))", "return cmsgpack.pack(many(70, unpack(zeros)))"]
    {
        assert!(matches!(run(&format!("{MANY} {script}")), Err(ScriptError::Error(_))), "{script}");
    }
    let script = "local t = {} for i = 1, 20000 do t['k' .. i] = {i} end return {map = t}";
    assert!(run(script).is_ok_and(|reply| reply.starts_with("*40000\r\n")));
}

/// Stock Lua goes through all jumps before for each one that it adds: this would take it an hour.
#[test]
fn long_chains_of_conditions_are_soon_compiled() {
    for script in
        ["'return ' .. ('a and '):rep(1e6) .. 'a'", "'if a then ' .. ('elseif a then '):rep(1e6) .. 'end'"]
    {
        let script = format!("return select(2, loadstring({script}))");
        assert!(run(&script).is_ok_and(|reply| reply.contains("control structure too long")), "{script}");
    }
}

/// Long subjects go another way than short ones.
#[test]
fn long_texts_are_searched_as_short_ones_are() {
    for (script, reply) in [
        ("return {('a'):rep(1e5) .. 'b' == (('a'):rep(1e5) .. 'b'):match('^a*b$')}", "*1\r\n:1\r\n"),
        ("return {string.find(('a'):rep(1e5) .. '+b', '+b', 1, true)}", "*2\r\n:100001\r\n:100002\r\n"),
        (
            "return {string.find(('ab'):rep(1e4), '(b)(a)', -4)}",
            "*4\r\n:19998\r\n:19999\r\n$1\r\nb\r\n$1\r\na\r\n",
        ),
        ("return select(2, string.gsub(('ab'):rep(1e4), 'a+', {a = 'c'}))", ":10000\r\n"),
        (
            "local t = {} for i = 1, 5000 do t[i] = i * 7919 % 5000 end table.sort(t) \
             for i = 1, 5000 do if t[i] ~= i - 1 then return i end end return 'sorted'",
            "$6\r\nsorted\r\n",
        ),
    ] {
        assert_eq!(run(script), Ok(reply.into()), "{script}");
    }
}

/// Error messages name the calling line.
#[test]
fn errors_name_the_place() {
    for (script, why) in [
        (
            "return string.find(nil, 'x')",
            "user_script:1: bad argument #1 to 'find' (string expected, got nil)",
        ),
        ("\nreturn (('x'):rep(1e5)):find('[a-')", "user_script:2: malformed pattern (missing ']')"),
        ("table.sort({1, 'x'})", "attempt to compare"),
    ] {
        let Err(ScriptError::Error(text)) = run(script) else { panic!("{script}") };
        assert!(text.starts_with(&format!("ERR {why}")), "{text}");
    }
}
