//! JSON documents as RedisJSON 1.x wrote them: a tree of values, each behind a number for its type.

use super::input::RdbResult;
use super::read_value::ValueReader;
use redoubt_store::json::{NESTING_MAX, Number, write_string};
use std::io::Read;

const NULL: u64 = 0x1;
const STRING: u64 = 0x2;
const DOUBLE: u64 = 0x4;
const INTEGER: u64 = 0x8;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

impl<R: Read> ValueReader<'_, R> {
    /// Reads a value inside `depth` arrays and objects, and appends its JSON text.
    pub(super) fn json_tree(&mut self, out: &mut Vec<u8>, depth: usize) -> RdbResult<()> {
        match self.number()? {
            NULL => out.extend_from_slice(b"null"),
            STRING => write_string(&self.text()?, out),
            DOUBLE => match self.float()? {
                number if number.is_finite() => Number::Float(number).write(out),
                _ => return self.input.corrupt("a JSON number that is not finite"),
            },
            INTEGER => Number::Int(self.number()? as i64).write(out),
            BOOLEAN => out.extend_from_slice(if self.text()? == b"1" { b"true" } else { b"false" }),
            OBJECT | ARRAY if depth == NESTING_MAX => {
                return self.input.corrupt("a JSON document with more than 127 levels");
            }
            kind @ (OBJECT | ARRAY) => {
                let [open, close] = if kind == OBJECT { *b"{}" } else { *b"[]" };
                out.push(open);
                for number in 0..self.number()? {
                    out.extend((number > 0).then_some(b','));
                    if kind == OBJECT {
                        self.member_name(out)?;
                    }
                    self.json_tree(out, depth + 1)?;
                }
                out.push(close);
            }
            _ => return self.input.corrupt("a JSON value of unknown type"),
        }
        Ok(())
    }

    fn member_name(&mut self, out: &mut Vec<u8>) -> RdbResult<()> {
        if self.number()? != MEMBER {
            return self.input.corrupt("a member of a JSON object without a name");
        }
        write_string(&self.text()?, out);
        out.push(b':');
        Ok(())
    }
}
