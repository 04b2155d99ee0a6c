//! KEYS, SCAN, RANDOMKEY: walks over a database.

use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use crate::families::scan::{self, ExtraScanOption, ScanOptions};
use redoubt_resp::Reply;
use redoubt_store::{ValueRef, glob};

/// KEYS pattern. <https://redis.io/docs/latest/commands/keys/>
pub fn keys(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    ctx.budget().spend(ctx.txn.visible_len(ctx.txn.db()), LOOK_UP_NS)?;
    let pattern = args.get(1);
    let everything = pattern == b"*";
    let open = reply.open();
    let mut len = 0;
    ctx.txn.for_each(|key, _, _| {
        if everything || glob::matches(pattern, key) {
            reply.bulk(key);
            len += 1;
        }
    });
    reply.close_array(open, len);
    Ok(())
}

/// SCAN cursor [MATCH pattern] [COUNT n] [TYPE name]: the next cursor, 0 at the end, and some keys. A key that is
/// there from the first call to the last is answered at least once.
/// <https://redis.io/docs/latest/commands/scan/>
pub fn scan(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let cursor = scan::cursor(args.get(1))?;
    let options = ScanOptions::parse(args.cursor(2), ExtraScanOption::Type)?;
    let mut found: Vec<Box<[u8]>> = Vec::new();
    let visit = |key: &[u8], value: ValueRef<'_>| {
        let typed = options.kind.is_none_or(|kind| value.type_name().as_bytes().eq_ignore_ascii_case(kind));
        if typed && options.admits(key) {
            found.push(key.into());
        }
    };
    let next = scan::over_keys(ctx, cursor, |txn, cursor| txn.scan(cursor, options.count, visit));
    scan::reply(reply, next, &found);
    Ok(())
}

/// RANDOMKEY: a key, null in an empty database. <https://redis.io/docs/latest/commands/randomkey/>
pub fn randomkey(ctx: &mut Context<'_>, _args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    match ctx.txn.random_key() {
        Some(key) => reply.bulk(&key),
        None => reply.null(),
    }
    Ok(())
}
