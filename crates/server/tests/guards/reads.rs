//! `read_rows_do_not_write`: a row without the write flag leaves no trace.

use super::bench::{CallTrace, GuardKeyspace};
use super::scripts::{self, GuardStep};
use redoubt_commands::spec::{CommandSpec, KeyFlags};
use redoubt_commands::{Settings, find};

/// Runs a call after everything that is due has expired, and checks that a read changed nothing.
fn check(bench: &mut GuardKeyspace, db: usize, words: &super::bench::GuardWords) -> Result<(), String> {
    bench.expire();
    let names: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let reads = find(&redoubt_commands::Args::new(&names))
        .is_ok_and(|command| !command.spec.is_write() && !admits_writing(command.spec));
    let before = if reads { Some(bench.dump(bench.now_ms)) } else { None };
    let Some(trace) = bench.run(db, words) else { return Ok(()) };
    let Some(before) = before else { return Ok(()) };
    let complaints = complaints(&trace);
    let changed = super::bench::differences(&before, &bench.dump(bench.now_ms));
    if complaints.is_empty() && changed.is_empty() {
        return Ok(());
    }
    Err(format!("{} {} {}", scripts::shown(words), complaints.join(", "), changed.join("\n")))
}

fn complaints(trace: &CallTrace) -> Vec<&'static str> {
    let faults = [
        (!trace.effects.is_empty(), "leaves effects"),
        (trace.dirty > 0, "counts changes"),
        (trace.touched, "takes something for change"),
        (trace.left_overs, "removes something or signals somebody"),
        (trace.touches.iter().any(|touch| touch.write), "writes a key"),
    ];
    faults.into_iter().filter(|(found, _)| *found).map(|(_, what)| what).collect()
}

/// True if the row declares that the command still changes the value's bytes (PFCOUNT caches its result).
fn admits_writing(spec: &CommandSpec) -> bool {
    spec.keys.iter().any(|key| key.flags.has(KeyFlags::RW))
}

#[test]
fn read_rows_do_not_write_in_random_sequences() {
    scripts::random(|steps| {
        let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &Settings::default());
        for step in steps {
            match step {
                GuardStep::Wait(ms) => bench.now_ms += ms,
                GuardStep::Call(words) => check(&mut bench, 0, words)?,
            }
        }
        Ok(())
    });
}

#[test]
fn read_rows_do_not_write_in_conversations() {
    for conversation in scripts::conversations() {
        let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &scripts::settings(&conversation));
        for (db, words) in scripts::calls(&conversation) {
            if let Err(error) = check(&mut bench, db, &words) {
                panic!("{}: {error}", conversation.path.display());
            }
        }
    }
}

/// A read waits for the writes that have taken its key for a change, so no other write may change it.
#[test]
fn a_write_takes_every_key_that_it_changes() {
    for conversation in scripts::conversations() {
        let mut bench = GuardKeyspace::new(1, 1_700_000_000_000, &scripts::settings(&conversation));
        let mut after = bench.dump(bench.now_ms);
        for (db, words) in scripts::calls(&conversation) {
            let Some(trace) = bench.run(db, &words).filter(|trace| !trace.effects.is_empty()) else {
                continue;
            };
            let before = std::mem::replace(&mut after, bench.dump(bench.now_ms));
            let is_whole = ["flushall", "flushdb", "swapdb"].contains(&trace.command.full_name);
            for name in before
                .keys()
                .chain(after.keys())
                .filter(|name| !is_whole && before.get(name) != after.get(name))
            {
                assert!(
                    trace.touches.iter().any(|touch| touch.write && *touch.key == *name.1),
                    "{}",
                    scripts::shown(&words)
                );
            }
        }
    }
}
