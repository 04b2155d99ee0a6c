//! JSON documents as RedisJSON 1.x wrote them: a tree of values, each behind a number for its type.

use crate::{NESTING_MAX, Number, write_string};
use redoubt_datatype::rdb::{RdbRead, RdbResult};

const NULL: u64 = 0x1;
const STRING: u64 = 0x2;
const DOUBLE: u64 = 0x4;
const INTEGER: u64 = 0x8;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

/// Reads a value inside `depth` arrays and objects, and appends its JSON text.
pub(crate) fn read_tree(input: &mut impl RdbRead, out: &mut Vec<u8>, depth: usize) -> RdbResult<()> {
    match input.number()? {
        NULL => out.extend_from_slice(b"null"),
        STRING => write_string(&input.text()?, out),
        DOUBLE => match input.float()? {
            number if number.is_finite() => Number::Float(number).write(out),
            _ => return input.corrupt("a JSON number that is not finite"),
        },
        INTEGER => Number::Int(input.number()? as i64).write(out),
        BOOLEAN => out.extend_from_slice(if input.text()? == b"1" { b"true" } else { b"false" }),
        OBJECT | ARRAY if depth == NESTING_MAX => {
            return input.corrupt("a JSON document with more than 127 levels");
        }
        kind @ (OBJECT | ARRAY) => {
            let [open, close] = if kind == OBJECT { *b"{}" } else { *b"[]" };
            out.push(open);
            for number in 0..input.number()? {
                out.extend((number > 0).then_some(b','));
                if kind == OBJECT {
                    member_name(input, out)?;
                }
                read_tree(input, out, depth + 1)?;
            }
            out.push(close);
        }
        _ => return input.corrupt("a JSON value of unknown type"),
    }
    Ok(())
}

fn member_name(input: &mut impl RdbRead, out: &mut Vec<u8>) -> RdbResult<()> {
    if input.number()? != MEMBER {
        return input.corrupt("a member of a JSON object without a name");
    }
    write_string(&input.text()?, out);
    out.push(b':');
    Ok(())
}
