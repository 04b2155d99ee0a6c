//! SLOWLOG, <https://redis.io/docs/latest/commands/slowlog/>, and COMMANDLOG, which also knows large calls:
//! <https://valkey.io/commands/commandlog-get/>

use redoubt_commands::operation::{CommandLogOp, SlowlogOp};
use redoubt_commands::{Args, CommandError};
use redoubt_engine::core::Core;
use redoubt_engine::monitoring::slowlog::SlowLog;
use redoubt_resp::Reply;

/// Entries SLOWLOG GET answers unless told otherwise.
const SLOWLOG_GET_COUNT: i64 = 10;
const BAD_COUNT: CommandError = CommandError::text("ERR count should be greater than or equal to -1");

pub(super) fn run(
    log: &SlowLog,
    op: SlowlogOp,
    (args, is_part): (&Args<'_>, bool),
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    match op {
        SlowlogOp::Get => get(log, (args, is_part), reply)?,
        SlowlogOp::Len => reply.int(len(log, is_part)),
        SlowlogOp::Reset => {
            log.reset();
            reply.ok();
        }
    }
    Ok(())
}

/// Runs COMMANDLOG GET, LEN or RESET on the log that the last argument names: slow, large-request or large-reply.
pub(super) fn run_kinds(
    core: &Core,
    op: CommandLogOp,
    (args, is_part): (&Args<'_>, bool),
    reply: &mut Reply<'_>,
) -> Result<(), CommandError> {
    const NO_KIND: CommandError =
        CommandError::text("ERR type should be one of the following: slow, large-request, large-reply");
    let [requests, replies] = &core.large_calls;
    let kinds = [("slow", &core.slowlog), ("large-request", requests), ("large-reply", replies)];
    let found =
        || kinds.iter().find(|(name, _)| args.is(args.len() - 1, name)).map(|(_, log)| *log).ok_or(NO_KIND);
    match op {
        CommandLogOp::Get => {
            let count = args.int(2).ok().filter(|count| *count >= -1).ok_or(BAD_COUNT)?;
            entries(found()?, (count, is_part), reply)?;
        }
        CommandLogOp::Len => reply.int(len(found()?, is_part)),
        CommandLogOp::Reset => {
            found()?.reset();
            reply.ok();
        }
    }
    Ok(())
}

fn len(log: &SlowLog, is_part: bool) -> i64 {
    (if is_part { log.newest_of_applications(usize::MAX).len() } else { log.len() }) as i64
}

fn get(log: &SlowLog, (args, is_part): (&Args<'_>, bool), reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let count = match args.len() {
        2 => SLOWLOG_GET_COUNT,
        3 => args.int(2).map_err(|_| BAD_COUNT)?,
        _ => return Err(CommandError::WrongArity("slowlog|get".into())),
    };
    entries(log, (count, is_part), reply)
}

/// Writes the newest entries. As a part of the list of all nodes, each has its time in microseconds as its id.
fn entries(log: &SlowLog, (count, is_part): (i64, bool), reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let count = match count {
        -1 => usize::MAX,
        count => usize::try_from(count).map_err(|_| BAD_COUNT)?,
    };
    let entries = match is_part {
        true => log.newest_of_applications(count),
        false => log.newest(count).into_iter().map(|entry| (entry.id as i64, entry)).collect(),
    };
    reply.array(entries.len());
    for (id, entry) in entries {
        reply.array(6);
        reply.int(id);
        reply.int(entry.time);
        reply.int(entry.micros as i64);
        reply.bulk_array(&entry.args);
        reply.bulk(entry.addr.as_bytes());
        reply.bulk(&entry.name);
    }
    Ok(())
}
