//! `keys_match_access`: a handler looks at the keys its row's key specs name and at no others, and writes only those
//! the specs allow it to.
#![cfg(debug_assertions)]

use super::bench::{CallTrace, GuardKeyspace, GuardWords};
use super::scripts::{self, GuardStep};
use redoubt_commands::spec::{Flags, KeyFlags, Run, internal};
use redoubt_commands::{Settings, table};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// Key specs that let a command change the key.
const WRITES: KeyFlags = KeyFlags::RW.with(KeyFlags::OW).with(KeyFlags::RM);

fn check(trace: &CallTrace, words: &GuardWords) -> Result<(), String> {
    if trace.command.spec.flags.has(internal::ALL_PARTITIONS) {
        return Ok(());
    }
    for touch in trace.touches.iter().filter(|touch| !trace.linked.contains(&touch.key)) {
        let mut declared = trace.declared.iter().filter(|key| words[key.index] == *touch.key);
        let may_write = understated(trace) || declared.clone().any(|key| key.flags.any(WRITES));
        let fits = declared.next().is_some() && (!touch.write || may_write);
        if !fits {
            let what = if touch.write { "writes" } else { "reads" };
            let key = String::from_utf8_lossy(&touch.key);
            return Err(format!("{} {what} {key:?}, against its key specs", scripts::shown(words)));
        }
    }
    Ok(())
}

/// True if the published key specs understate the command: XREADGROUP changes the group in the stream it reads.
fn understated(trace: &CallTrace) -> bool {
    trace.command.full_name == "xreadgroup"
}

/// True if every key that the specs name was touched.
fn touches_all(trace: &CallTrace, words: &GuardWords) -> bool {
    !trace.declared.is_empty()
        && trace.declared.iter().all(|key| trace.touches.iter().any(|touch| *touch.key == *words[key.index]))
}

#[test]
fn keys_match_access() {
    let complete = RefCell::new(BTreeSet::new());
    let run = |bench: &mut GuardKeyspace, db, words: &GuardWords| {
        // A read of a key whose time has passed removes it: that is nothing of the command's own.
        bench.expire();
        let Some(trace) = bench.run(db, words) else { return Ok(()) };
        if touches_all(&trace, words) {
            complete.borrow_mut().insert(trace.command.id);
        }
        check(&trace, words)
    };
    for conversation in scripts::conversations() {
        let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &scripts::settings(&conversation));
        for (db, words) in scripts::calls(&conversation) {
            if let Err(error) = run(&mut bench, db, &words) {
                panic!("{}: {error}", conversation.path.display());
            }
        }
    }
    scripts::random(|steps| {
        let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &Settings::default());
        for step in steps {
            match step {
                GuardStep::Wait(ms) => bench.now_ms += ms,
                GuardStep::Call(words) => run(&mut bench, 0, words)?,
            }
        }
        Ok(())
    });
    let complete = complete.into_inner();
    let with_keys = (0..table().len())
        .map(|id| table().by_id(id))
        .filter(|command| matches!(command.spec.run, Run::Data(_)) && !command.spec.keys.is_empty());
    let idle: Vec<&str> = with_keys
        .filter(|command| !complete.contains(&command.id))
        // Its connection knows the fields, and there is none here.
        .filter(|command| command.full_name != "himport|set")
        .filter(|command| !command.spec.flags.has(internal::ONLY_STREAM))
        .map(|command| command.full_name)
        .collect();
    assert!(idle.is_empty(), "no call of {} touched all keys that its key specs name", idle.join(" "));
}

/// The name of a group or a pattern may equal an option. Rights would be checked for the wrong word if that moved the keys.
#[test]
fn an_operand_that_reads_like_an_option_hides_no_key() {
    let reordered = "XREADGROUP COUNT 1 GROUP g c STREAMS a >".split(' ').map(Vec::from).collect();
    let calls = scripts::conversations().into_iter().flat_map(|conversation| scripts::calls(&conversation));
    let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &Settings::default());
    let has_movable_keys = |words: &GuardWords| {
        let command = words.first().and_then(|name| table::lookup(name));
        command.is_some_and(|command| command.spec.flags.has(Flags::MOVABLEKEYS))
    };
    for words in calls.map(|(_, words)| words).chain([reordered]).filter(has_movable_keys) {
        let options = words[1..].iter().filter(|word| word.iter().all(u8::is_ascii_uppercase));
        for (option, at) in options.flat_map(|option| (1..words.len()).map(move |at| (option, at))) {
            let mut words = words.clone();
            words[at].clone_from(option);
            if let Some(trace) = bench.run(0, &words) {
                check(&trace, &words).unwrap();
            }
        }
    }
}
