//! The library `bit`: operations on 32 bits, as in LuaJIT.

use crate::fault::Arguments;
use mlua::{Lua, MultiValue, Table};

/// Adding this to a double leaves its integer value in the 32 lowest bits. The original library converts this way,
/// which matters for numbers beyond 2^51.
const SHIFTED: f64 = 6_755_399_441_055_744.0;

fn number(arguments: &Arguments<'_>, at: usize) -> mlua::Result<i32> {
    Ok((arguments.number(at)? + SHIFTED).to_bits() as u32 as i32)
}

/// Adds to `table` a Lua function `name` that combines all its arguments with `op`: the first, then the rest from the
/// last on.
fn fold(lua: &Lua, table: &Table, name: &'static str, op: fn(i32, i32) -> i32) -> mlua::Result<()> {
    let function = lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        let first = number(&arguments, 1)?;
        (2..=values.len()).rev().try_fold(first, |result, at| Ok(op(result, number(&arguments, at)?)))
    })?;
    table.raw_set(name, function)
}

fn one(lua: &Lua, table: &Table, name: &'static str, op: fn(i32) -> i32) -> mlua::Result<()> {
    let function = lua.create_function(move |lua, values: MultiValue| {
        Ok(op(number(&Arguments { lua, values: &values }, 1)?))
    })?;
    table.raw_set(name, function)
}

fn shift(lua: &Lua, table: &Table, name: &'static str, op: fn(i32, u32) -> i32) -> mlua::Result<()> {
    let function = lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        let value = number(&arguments, 1)?;
        Ok(op(value, number(&arguments, 2)? as u32 & 31))
    })?;
    table.raw_set(name, function)
}

pub(crate) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    fold(lua, &table, "band", |a, b| a & b)?;
    fold(lua, &table, "bor", |a, b| a | b)?;
    fold(lua, &table, "bxor", |a, b| a ^ b)?;
    one(lua, &table, "tobit", |a| a)?;
    one(lua, &table, "bnot", |a| !a)?;
    one(lua, &table, "bswap", i32::swap_bytes)?;
    shift(lua, &table, "lshift", |a, by| a << by)?;
    shift(lua, &table, "rshift", |a, by| (a as u32 >> by) as i32)?;
    shift(lua, &table, "arshift", |a, by| a >> by)?;
    shift(lua, &table, "rol", i32::rotate_left)?;
    shift(lua, &table, "ror", i32::rotate_right)?;
    let hex = lua.create_function(|lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        let value = number(&arguments, 1)?;
        let digits = if values.len() < 2 { 8 } else { number(&arguments, 2)? };
        let text = if digits < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
        let digits = digits.unsigned_abs().min(8) as usize;
        Ok(text[8 - digits..].to_owned())
    })?;
    table.raw_set("tohex", hex)?;
    Ok(table)
}
