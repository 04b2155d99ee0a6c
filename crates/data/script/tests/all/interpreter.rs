//! Scripts that crash stock Lua 5.1, or hang in it.
#![allow(clippy::unwrap_used, reason = "a test may")]

use mlua::Lua;
use redoubt_resp::Reply;
use redoubt_script::{Engine, ScriptCall, ScriptError, ScriptHost, sha1_hex};
use std::sync::mpsc;
use std::time::Duration;

struct StubHost;

impl ScriptHost for StubHost {
    fn call(&mut self, _: &[&[u8]], _: bool, answer: &mut Vec<u8>) {
        answer.extend_from_slice(b"+OK\r\n");
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

fn run(script: &str) -> Result<String, ScriptError> {
    let mut engine = Engine::new(("7.4.0", 0x0007_0400)).unwrap();
    let name = sha1_hex(script.as_bytes());
    let call = ScriptCall { body: Some(script.as_bytes()), name: &name, keys: &[], args: &[] };
    let mut out = Vec::new();
    engine.run(&call, &mut StubHost, &mut Reply::new(&mut out, false))?;
    Ok(String::from_utf8(out).unwrap())
}

/// The length of these ranges is no int, or far more than fits on the stack.
#[test]
fn unpack_refuses_ranges_that_are_too_long() {
    for range in ["-2, 2147483647", "0, 2147483647", "-2147483648, -2", "-2147483648, 2147483647", "1, 1e6"] {
        let Err(ScriptError::Error(text)) = run(&format!("return {{unpack({{1, 2, 3}}, {range})}}")) else {
            panic!("{range}")
        };
        assert!(text.contains("too many results to unpack"), "{text}");
    }
    let around = "return {select('#', unpack({1, 2, 3}, -1, 5)), select(3, unpack({1, 2, 3}, -1, 5))}";
    assert_eq!(run(around), Ok("*4\r\n:7\r\n:1\r\n:2\r\n:3\r\n".into()));
    assert_eq!(run("return select('#', unpack({}, -2147483648, -2147483646))"), Ok(":3\r\n".into()));
    assert_eq!(run("return select('#', unpack({}, 2147483646, 2147483647))"), Ok(":2\r\n".into()));
}

/// The name of a chunk was freed while its first character was read.
#[test]
fn a_chunk_keeps_its_name_while_it_is_parsed() {
    let script = "local calls, kept = 0, {}
        local function read()
            calls = calls + 1
            if calls ~= 2 then return nil end
            collectgarbage() collectgarbage()
            -- Of the same length as the name, which is '=(load)'.
            for at = 1, 1000 do kept[at] = ('=ot%04d'):format(at) end
            return 'x = = 1'
        end
        return select(2, load(read))";
    let error: String = Lua::new().load(script).eval().unwrap();
    assert_eq!(error, "(load):1: unexpected symbol near '='");
}

/// Closing an interpreter went on with the collection that was under way, which could go round in circles for ever.
#[test]
fn an_interpreter_is_closed_in_the_middle_of_a_collection() {
    let script = "local first = newproxy(true)
        getmetatable(first).__gc = function()
            if not collected then collected = true collectgarbage() end
        end
        objects = {first}
        for at = 2, 20000 do objects[at] = newproxy(first) end
        collectgarbage() collectgarbage('setstepmul', 100)
        for at = 1, ... do collectgarbage('step', 0) end";
    let (done, is_done) = mpsc::channel();
    std::thread::spawn(move || {
        for steps in [50, 100, 150] {
            // The first handle would finish the collection when it goes.
            let lua = Lua::new().clone();
            lua.load(script).call::<()>(steps).unwrap();
        }
        done.send(()).unwrap();
    });
    assert_eq!(is_done.recv_timeout(Duration::from_secs(30)), Ok(()));
}

/// Stock Lua looks at 32 characters of a long string: many that differ elsewhere end up in one list, which is searched for each.
#[test]
fn all_characters_of_a_string_count_in_its_hash() {
    // `next` finds the keys of a table in the order of their hashes. Were they all equal, it would be that of insertion, or its reverse.
    let script = "local t, order = {}, {}
        for at = 1, 64 do t[('%03d'):format(at) .. ('x'):rep(1000)] = at end
        for _, at in pairs(t) do order[#order + 1] = at end
        return order";
    let order: Vec<i32> = Lua::new().load(script).eval().unwrap();
    let steps = order.windows(2).filter(|pair| pair[0].abs_diff(pair[1]) == 1).count();
    assert!(order.len() == 64 && steps < 16, "{order:?}");
}
