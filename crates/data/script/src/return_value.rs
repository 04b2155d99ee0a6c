//! Converts the return value of a script to a RESP reply.

use crate::fault::{COUNTED_MARK, line};
use crate::number::{self, to_int};
use crate::state::ScriptState;
use mlua::{Lua, Table, Value};
use redoubt_resp::{DoubleBuffer, Reply};

/// Maximum nesting depth of tables in a reply.
const NESTING_MAX: usize = 1000;

/// Writes the return value of a script as a RESP reply.
pub(crate) struct ReturnValueWriter<'a, 'r> {
    pub(crate) lua: &'a Lua,
    pub(crate) state: &'a ScriptState,
    pub(crate) reply: &'a mut Reply<'r>,
}

impl ReturnValueWriter<'_, '_> {
    pub(crate) fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.state.converts(self.lua, self.reply.position())?;
        match value {
            Value::String(text) => self.reply.bulk(&text.as_bytes()),
            Value::Integer(value) => self.reply.int(*value),
            Value::Number(value) => self.reply.int(to_int(*value)),
            Value::Boolean(value) if self.state.resp3.get() => self.reply.boolean(*value),
            Value::Boolean(true) => self.reply.int(1),
            Value::Table(_) if depth > NESTING_MAX => self.reply.error("ERR reached lua stack limit"),
            Value::Table(table) => return self.table(table, depth + 1),
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let field = |name: &str| table.raw_get::<Value>(name).unwrap_or_default();
        if let Value::String(text) = field("err") {
            let text = text.as_bytes();
            let end = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n')).map_or(0, |at| at + 1);
            let (text, is_counted) = (line(&text[..end]), table.raw_get::<bool>(COUNTED_MARK)?);
            self.state.host.borrow(|host| host.note_error((!is_counted).then_some(&text)));
            self.line(b'-', &text);
        } else if let Value::String(text) = field("ok") {
            self.line(b'+', &line(&text.as_bytes()));
        } else if let Some(value) = number::of(&field("double")) {
            self.reply.double_text(DoubleBuffer::new().format(value));
        } else if let Value::Table(map) = field("map") {
            self.reply.map(map.pairs::<Value, Value>().count());
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.value(&key, depth)?;
                self.value(&value, depth)?;
            }
        } else if let Value::Table(set) = field("set") {
            self.reply.set(set.pairs::<Value, Value>().count());
            set.pairs::<Value, Value>().try_for_each(|member| self.value(&member?.0, depth))?;
        } else if let Value::String(number) = field("big_number") {
            let blank = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
            let text: Vec<u8> = number.as_bytes().iter().map(blank).collect();
            match self.reply.is_resp3() {
                true => self.line(b'(', &text),
                false => self.reply.bulk(&text),
            }
        } else if let Value::Table(verbatim) = field("verbatim_string")
            && let (Ok(Value::String(format)), Ok(Value::String(text))) =
                (verbatim.raw_get::<Value>("format"), verbatim.raw_get::<Value>("string"))
        {
            self.verbatim(&format.as_bytes(), &text.as_bytes());
        } else {
            return self.array(table, depth);
        }
        Ok(())
    }

    /// Writes a one-line RESP frame: the type byte `mark`, then `text` unchanged.
    fn line(&mut self, mark: u8, text: &[u8]) {
        self.reply.raw(&[&[mark], text, b"\r\n"].concat());
    }

    /// Writes a verbatim string. The format is cut or padded to three bytes.
    fn verbatim(&mut self, format: &[u8], text: &[u8]) {
        if !self.reply.is_resp3() {
            return self.reply.bulk(text);
        }
        let format = format.iter().copied().take_while(|byte| *byte != 0).chain([b' '; 3]).take(3);
        let mut frame = format!("={}\r\n", text.len() + 4).into_bytes();
        frame.extend(format.chain(*b":"));
        self.reply.raw(&[&frame[..], text, b"\r\n"].concat());
    }

    /// Writes a table as an array, up to its first nil.
    fn array(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let open = self.reply.open();
        let mut len = 0;
        loop {
            match table.raw_get(len + 1)? {
                Value::Nil => break,
                value => self.value(&value, depth)?,
            }
            len += 1;
        }
        self.reply.close_array(open, len);
        Ok(())
    }
}
