//! Extra facts about a value that its RDB type cannot hold. They stand in an auxiliary field before the value, which other servers
//! skip.

use super::input::{RdbInput, RdbResult};
use super::output::RdbOutput;
use super::read_value::{ValueReader, located};
use super::write_stream::write_producers;
use super::{EXPIRIES, FIELD_EXPIRY_MAX, PRODUCERS};
use crate::Error;
use redoubt_store::{EncodingLimits, Set, Value, ValueRef};
use std::io;

/// The name and text of an RDB auxiliary field with extra facts about the value after it, which that value's type
/// cannot hold.
#[derive(Debug)]
pub(super) struct ValueAuxField {
    name: &'static [u8],
    text: Vec<u8>,
}

impl ValueAuxField {
    /// Returns the auxiliary field that has to stand before a value, if it needs one.
    pub(super) fn of(value: ValueRef<'_>) -> std::result::Result<Option<ValueAuxField>, Error> {
        let mut output = RdbOutput::new(Vec::new(), false, false);
        let name = match value {
            ValueRef::Stream(stream) => {
                let Some(known) = stream.producers() else { return Ok(None) };
                write_producers(&mut output, known)?;
                PRODUCERS
            }
            ValueRef::Set(set) if set.next_expiry().is_some() => {
                for (member, at) in set.expiries() {
                    output.string(member)?;
                    output.millis(at);
                }
                EXPIRIES
            }
            _ => return Ok(None),
        };
        Ok(Some(ValueAuxField { name, text: output.into_inner()? }))
    }

    /// Recognises an auxiliary field that describes the next value. Returns the name and text as `Err` for any other field.
    pub(super) fn read(
        name: Vec<u8>,
        text: Vec<u8>,
    ) -> std::result::Result<ValueAuxField, (Vec<u8>, Vec<u8>)> {
        match [PRODUCERS, EXPIRIES].into_iter().find(|known| *known == name) {
            Some(name) => Ok(ValueAuxField { name, text }),
            None => Err((name, text)),
        }
    }

    pub(super) fn parts(&self) -> (&[u8], &[u8]) {
        (self.name, &self.text)
    }

    /// Applies the field to the value that followed it, which ends at `position`.
    pub(super) fn apply(&self, value: &mut Value, limits: &EncodingLimits, position: u64) -> RdbResult<()> {
        let mut input = RdbInput::within(&self.text, position);
        match value {
            Value::Stream(stream) if self.name == PRODUCERS => {
                ValueReader { input: &mut input, limits }.producers(stream)
            }
            Value::Set(set) if self.name == EXPIRIES => {
                expiries(set, &mut input, position + self.text.len() as u64)
            }
            _ => input.corrupt("an auxiliary field that does not match the type of its value"),
        }
    }
}

fn expiries(set: &mut Set, input: &mut RdbInput<io::Empty>, end: u64) -> RdbResult<()> {
    while input.position() < end {
        let member = input.string()?;
        let at = input.millis()?;
        let fits = u64::try_from(at).is_ok_and(|at| at <= FIELD_EXPIRY_MAX);
        located(input.position(), fits.then_some(()).ok_or("an expiry out of range"))?;
        located(
            input.position(),
            set.set_expiry(&member, Some(at)).then_some(()).ok_or("an expiry without member"),
        )?;
    }
    Ok(())
}
