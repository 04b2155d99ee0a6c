//! FT.CURSOR. <https://redis.io/docs/latest/commands/ft.cursor-read/>

use super::access::permit;
use super::read::with_scope;
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;

/// FT.CURSOR READ index id \[COUNT count\] | DEL index id | GC index id. As in Redis, the id alone names the cursor.
pub fn cursor(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let id = args.int(3).map_err(|_| CommandError::text("Bad cursor ID"))? as u64;
    let (cursors, now_ms) = (ctx.txn.keyspace().indexes().cursors(), ctx.judged_ms());
    let check = |missing| {
        let schema = cursors.schema(id, now_ms).ok_or(CommandError::text(missing))?;
        permit(ctx, false)(&schema).map_err(CommandError::from)
    };
    if args.is(1, "READ") {
        let count = match args.len() {
            4 => None,
            6 if args.is(4, "COUNT") => {
                let count = args.int(5).ok().and_then(|count| usize::try_from(count).ok());
                Some(count.ok_or(CommandError::text("Bad value for COUNT"))?).filter(|count| *count > 0)
            }
            _ => return Err(CommandError::Syntax),
        };
        check("Cursor not found")?;
        with_scope(ctx, None, |_, scope| cursors.read(id, count, scope, reply))?;
    } else if args.is(1, "DEL") {
        check("Cursor does not exist")?;
        if ctx.may_move() {
            // Freeing the rows may take long.
            return Err(CommandError::OverBudget);
        }
        cursors.remove(|other, _| other == id);
        reply.ok();
    } else if args.is(1, "GC") {
        reply.int(cursors.expire(now_ms) as i64);
    } else {
        return Err(CommandError::text("Unknown subcommand"));
    }
    Ok(())
}
