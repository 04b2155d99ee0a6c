//! COMMAND and its subcommands: written by the table itself.

use redoubt_commands::operation::CommandOp;
use redoubt_commands::table::Index;
use redoubt_commands::{Args, CommandError, introspect};
use redoubt_resp::Reply;

/// Runs COMMAND or one of its subcommands. `seen` holds the commands that are visible to the client.
pub(super) fn run(
    seen: &Index,
    op: CommandOp,
    args: &Args<'_>,
    (reply, call_bytes): (&mut Reply<'_>, usize),
) -> Result<(), CommandError> {
    // A command may be named any number of times.
    reply.limit_to(call_bytes);
    match op {
        CommandOp::All => introspect::command(seen, args, reply),
        CommandOp::Count => introspect::count(seen, args, reply),
        CommandOp::Docs => introspect::docs(seen, args, reply),
        CommandOp::Getkeys => introspect::getkeys(seen, args, reply),
        CommandOp::Getkeysandflags => introspect::getkeysandflags(seen, args, reply),
        CommandOp::Info => introspect::info(seen, args, reply),
        CommandOp::List => introspect::list(seen, args, reply),
    }?;
    if reply.is_over_limit() { Err(CommandError::over_memory()) } else { Ok(()) }
}
