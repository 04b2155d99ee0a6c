//! `old_servers_know_what_is_logged`: redis 7.0 can run what a write leaves in the log, so that it can follow this server
//! and load its append-only files, as far as the data allow.

use super::bench::{GuardKeyspace, GuardWords};
use super::scripts::{self, GuardStep};
use redoubt_commands::Settings;
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::cell::RefCell;

/// Unix ms at which the clocks start: late enough that nothing expires at the old server meanwhile.
const NOW_MS: i64 = 4_000_000_000_000;

/// True for commands that redis 7.0 lacks and that newer data need: expiries of fields and of members, BLESS, RESTORE, those of arrays and
/// vector sets, and those of modules, whose commands have a dot in their names.
fn is_needed(words: &GuardWords) -> bool {
    const NEWER: [&[u8]; 9] = [
        b"HPEXPIREAT",
        b"HPERSIST",
        b"SPEXPIREAT",
        b"SPERSIST",
        b"BLESS",
        b"RESTORE",
        b"VADD",
        b"VREM",
        b"VSETATTR",
    ];
    let name = words[0].to_ascii_uppercase();
    NEWER.contains(&&*name) || name.starts_with(b"AR") || words[0].contains(&b'.')
}

/// Has the old server run the effects of a call.
fn run(old: &mut TestClient, effects: &[(usize, GuardWords)]) -> Result<(), String> {
    for (db, words) in effects.iter().filter(|(_, words)| !is_needed(words)) {
        old.call(&["SELECT", &db.to_string()]);
        // What was left out above has made no keys there, which are renamed here.
        let is_missing = |error: &str| error == "ERR no such key";
        if let TestReply::Error(error) = old.call(words)
            && !is_missing(&error.to_string())
        {
            return Err(format!("redis 7.0 answers {} with {error}", scripts::shown(words)));
        }
    }
    Ok(())
}

#[test]
fn old_servers_know_what_is_logged_in_conversations() {
    let Some(server) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    let mut old = server.client();
    for conversation in scripts::conversations() {
        old.call(&["FLUSHALL"]);
        let mut bench = GuardKeyspace::new(1, NOW_MS, &scripts::settings(&conversation));
        for (db, words) in scripts::calls(&conversation) {
            let Some(trace) = bench.run(db, &words) else { continue };
            if let Err(error) = run(&mut old, &trace.effects) {
                panic!("{}: after {}:\n{error}", conversation.path.display(), scripts::shown(&words));
            }
        }
    }
}

#[test]
fn old_servers_know_what_is_logged_in_random_sequences() {
    let Some(server) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    let old = RefCell::new(server.client());
    scripts::random(|steps| {
        let mut old = old.borrow_mut();
        old.call(&["FLUSHALL"]);
        let mut bench = GuardKeyspace::new(1, NOW_MS, &Settings::default());
        for step in steps {
            let GuardStep::Call(words) = step else { continue };
            let Some(trace) = bench.run(0, words) else { continue };
            run(&mut old, &trace.effects)
                .map_err(|error| format!("after {}: {error}", scripts::shown(words)))?;
        }
        Ok(())
    });
}
