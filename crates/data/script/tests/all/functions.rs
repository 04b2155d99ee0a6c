//! Libraries of functions come, are replaced and go, one at a time.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_resp::Reply;
use redoubt_script::{Engine, ScriptCall, ScriptError, ScriptHost};

/// Script host that records log lines.
#[derive(Default)]
struct LoggingHost(Vec<String>);

impl ScriptHost for LoggingHost {
    fn call(&mut self, _: &[&[u8]], _: bool, answer: &mut Vec<u8>) {
        answer.extend_from_slice(b"+OK\r\n");
    }

    fn log(&mut self, _: u8, text: &[u8]) {
        self.0.push(String::from_utf8_lossy(text).into_owned());
    }
}

fn call(engine: &mut Engine, name: &str) -> Result<String, ScriptError> {
    let mut out = Vec::new();
    let call = ScriptCall { body: None, name, keys: &[], args: &[] };
    engine.run(&call, &mut LoggingHost::default(), &mut Reply::new(&mut out, false))?;
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn libraries_come_and_go_one_at_a_time() {
    let (mut engine, mut host) = (Engine::new(("7.4.0", 0x0007_0400)).unwrap(), LoggingHost::default());
    let library = |name: &str, function: &str, value: usize| {
        format!("#!lua name={name}\nredis.register_function('{function}', function() return {value} end)")
            .into_bytes()
    };
    assert_eq!(engine.functions_memory(), 0);
    for at in 0..100 {
        engine.add_library(&library(&format!("l{at}"), &format!("F{at}"), at), &mut host).unwrap();
    }
    let taken = engine.functions_memory();
    assert!(taken > 100 * 60 && taken < engine.used_memory(), "{taken}");
    assert_eq!(call(&mut engine, "f7"), Ok(":7\r\n".into()));
    let clash = engine.add_library(&library("other", "f7", 0), &mut host);
    assert_eq!(clash, Err("ERR Function f7 already exists".into()));
    engine.add_library(&library("l7", "f7", 8), &mut host).unwrap();
    assert_eq!(call(&mut engine, "F7"), Ok(":8\r\n".into()));
    engine.remove_library("l7");
    assert_eq!(call(&mut engine, "f7"), Err(ScriptError::Error("ERR Function not found".into())));
    assert_eq!((engine.libraries().iter().len(), engine.libraries().functions()), (99, 99));
    engine.remove_libraries();
    assert_eq!((engine.functions_memory(), engine.libraries().functions()), (0, 0));
}

/// A library that is checked may write to the log, and nothing can be called yet.
#[test]
fn a_library_that_is_checked_changes_nothing() {
    let (mut engine, mut host) = (Engine::new(("7.4.0", 0x0007_0400)).unwrap(), LoggingHost::default());
    let code =
        b"#!lua name=l\nredis.log(redis.LOG_NOTICE, 'here')\nredis.register_function('f', function() end)";
    assert_eq!(engine.check_library(code, &mut host).unwrap().functions[0].name, "f");
    assert_eq!(host.0, ["here"]);
    assert_eq!(call(&mut engine, "f"), Err(ScriptError::Error("ERR Function not found".into())));
    let endless = b"#!lua name=l\nlocal t = {} while true do t[#t + 1] = ('x'):rep(1e6) .. #t end";
    assert!(engine.check_library(endless, &mut host).is_err());
}
