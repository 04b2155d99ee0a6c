//! DEL, UNLINK, EXISTS, TYPE, TOUCH, RENAME, RENAMENX, COPY, MOVE.

use super::{db_index, db_number, look_up};
use crate::args::Args;
use crate::budget::LOOK_UP_NS;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::{Access, Class, Key};

const SAME_OBJECT: CommandError = CommandError::text("ERR source and destination objects are the same");

/// DEL key...: answers how many existed. <https://redis.io/docs/latest/commands/del/>
pub fn del(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let lazy = ctx.settings.lazy_user_del;
    remove_all(ctx, args, reply, lazy);
    Ok(())
}

/// UNLINK key...: DEL whose large values are freed elsewhere. <https://redis.io/docs/latest/commands/unlink/>
pub fn unlink(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    remove_all(ctx, args, reply, true);
    Ok(())
}

fn remove_all(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>, lazy: bool) {
    let mut removed = 0;
    for word in args.rest(1) {
        let key = ctx.key(word);
        let existed = if lazy { ctx.txn.unlink_key(&key) } else { ctx.txn.remove(&key) };
        if existed {
            ctx.txn.changed(&key, Class::Generic, "del");
            removed += 1;
        }
    }
    reply.int(removed);
}

/// EXISTS key...: answers how many exist, counting repeated ones each time.
/// <https://redis.io/docs/latest/commands/exists/>
pub fn exists(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let mut found = 0;
    for word in args.rest(1) {
        let key = ctx.key(word);
        found += i64::from(look_up(ctx, &key));
    }
    reply.int(found);
    Ok(())
}

/// TYPE key: the type's name, "none" without key. <https://redis.io/docs/latest/commands/type/>
pub fn type_of(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let key = ctx.key(args.get(1));
    look_up(ctx, &key);
    reply.simple(ctx.txn.peek(&key).map_or("none", |value| value.type_name()));
    Ok(())
}

/// TOUCH key...: counts an access to each; answers how many exist.
/// <https://redis.io/docs/latest/commands/touch/>
pub fn touch(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let mut found = 0;
    // What CLIENT NO-TOUCH keeps other commands from doing, this one does all the same.
    let touches = std::mem::replace(&mut ctx.txn.clock.touch, true);
    for word in args.rest(1) {
        let key = ctx.key(word);
        found += i64::from(ctx.txn.get(&key).is_some());
    }
    ctx.txn.clock.touch = touches;
    reply.int(found);
    Ok(())
}

/// RENAME key newkey: replaces what had the new name. <https://redis.io/docs/latest/commands/rename/>
pub fn rename(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (from, to) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    if !ctx.txn.touch(&from) {
        return Err(CommandError::NoSuchKey);
    }
    if from.bytes != to.bytes {
        ctx.rename_links(&from, &to)?;
        move_value(ctx, &from, &to);
    }
    reply.ok();
    Ok(())
}

/// RENAMENX key newkey: 0 when the new name is taken. <https://redis.io/docs/latest/commands/renamenx/>
pub fn renamenx(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let (from, to) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    if !ctx.txn.touch(&from) {
        return Err(CommandError::NoSuchKey);
    }
    let free = from.bytes != to.bytes && !ctx.txn.contains(&to);
    if free {
        ctx.rename_links(&from, &to)?;
        move_value(ctx, &from, &to);
    }
    reply.int(i64::from(free));
    Ok(())
}

fn move_value(ctx: &mut Context<'_>, from: &Key<'_>, to: &Key<'_>) {
    let access = ctx.txn.access_of(from).expect("the caller saw the key");
    // The key that had the name is gone, the one that comes is new: so the events tell it.
    let before = ctx.txn.type_told(to);
    ctx.txn.unlink_key(to);
    move_accessed(ctx, from, (ctx.txn.db(), to), access);
    ctx.txn.changed(from, Class::Generic, "rename_from");
    ctx.txn.changed_too(to, Class::Generic, "rename_to");
    ctx.txn.overwritten(to, before);
}

/// Moves a value to a free key with its idle time, access frequency and eviction protection. Selects the database of that key.
fn move_accessed(ctx: &mut Context<'_>, from: &Key<'_>, (db, key): (usize, &Key<'_>), access: Access) {
    assert!(ctx.txn.move_value(from, db, key), "the caller saw the key");
    ctx.txn.set_access(key, Some(u64::from(access.idle_seconds)), u8::try_from(access.frequency).ok());
    ctx.txn.bless(key, access.is_blessed);
}

/// COPY source destination [DB n] [REPLACE]: 1 when copied. <https://redis.io/docs/latest/commands/copy/>
pub fn copy(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    let source_db = ctx.txn.db();
    let (mut target, mut replace) = (source_db, false);
    let mut cursor = args.cursor(3);
    while !cursor.is_done() {
        if cursor.token("REPLACE") {
            replace = true;
        } else if cursor.token("DB") {
            let number = db_number(cursor.word()?)?;
            if number != 0 && ctx.has_one_database() {
                return Err(CommandError::text(
                    "ERR Copying to another database is not allowed in cluster mode",
                ));
            }
            target = db_index(ctx, number)?;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    let (from, to) = (ctx.key(args.get(1)), ctx.key(args.get(2)));
    if target == source_db && from.bytes == to.bytes {
        return Err(SAME_OBJECT);
    }
    ctx.budget().spend(ctx.txn.elements(&from), LOOK_UP_NS)?;
    let copy = if look_up(ctx, &from) && ctx.txn.touch(&from) { ctx.txn.copy_of(&from) } else { None };
    let (mut copied, is_blessed) = (false, ctx.txn.is_blessed(&from));
    if let Some((value, expire_ms)) = copy {
        ctx.txn.set_db(target);
        // A key that is replaced is gone, and its name is new.
        copied = replace || !ctx.txn.contains(&to);
        if copied {
            let before = ctx.txn.type_told(&to);
            ctx.txn.unlink_key(&to);
            ctx.txn.insert(&to, value, expire_ms);
            ctx.keep_links(&to, Vec::new());
            ctx.txn.bless(&to, is_blessed);
            ctx.txn.changed(&to, Class::Generic, "copy_to");
            ctx.txn.overwritten(&to, before);
        }
        ctx.txn.set_db(source_db);
    }
    reply.int(i64::from(copied));
    Ok(())
}

/// MOVE key db: 0 without key or when the other database has it. <https://redis.io/docs/latest/commands/move/>
pub fn move_key(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    if ctx.has_one_database() {
        return Err(CommandError::text("ERR MOVE is not allowed in cluster mode"));
    }
    let source_db = ctx.txn.db();
    let target = db_index(ctx, db_number(args.get(2))?)?;
    if target == source_db {
        return Err(SAME_OBJECT);
    }
    let key = ctx.key(args.get(1));
    let found = ctx.txn.touch(&key);
    ctx.txn.set_db(target);
    let taken = ctx.txn.contains(&key);
    ctx.txn.set_db(source_db);
    if !found || taken {
        reply.int(0);
        return Ok(());
    }
    let access = ctx.txn.access_of(&key).expect("found above");
    move_accessed(ctx, &key, (target, &key), access);
    ctx.txn.set_db(source_db);
    ctx.txn.changed(&key, Class::Generic, "move_from");
    ctx.txn.set_db(target);
    ctx.txn.changed_too(&key, Class::Generic, "move_to");
    ctx.txn.set_db(source_db);
    reply.int(1);
    Ok(())
}
