//! Leaving out what this server has no place for: values of types that it does not know, where their ends can be told, and keys
//! of slots that another server still has.

use super::input::RdbResult;
use super::read_file::Reader;
use crate::ErrorKind;
use redoubt_store::slot_of;
use std::io::Read;

impl<R: Read> Reader<R> {
    /// Leaves keys out whose values are of types that are not known, and tells of them by `Record::Unknown`. Where the end of such a
    /// value cannot be told either, the file still ends in an error.
    pub fn skip_unknown(&mut self, skip: bool) {
        self.skips_unknown = skip;
    }

    /// Number of keys that were left out because their slots were on their way to the server that wrote the file: the one that
    /// they came from has them.
    pub fn unfinished_keys(&self) -> u64 {
        self.unfinished
    }

    /// Skips a value whose type was refused with this error. Returns false if its end cannot be determined.
    pub(super) fn skip_value(&mut self, refused: &ErrorKind) -> RdbResult<bool> {
        match refused {
            // The type's name was read, and nothing behind it.
            ErrorKind::Module(_) => self.skip_module_data()?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Reads which slots were on their way to the server that wrote the file: the name of the move, and ranges.
    pub(super) fn slot_import(&mut self) -> RdbResult<()> {
        self.input.string()?;
        for _ in 0..self.input.length()? {
            let range = (self.input.length()?, self.input.length()?);
            self.arriving.push(range);
        }
        Ok(())
    }

    /// True if the key's slot was being imported when the file was written.
    pub(super) fn is_unfinished(&self, key: &[u8]) -> bool {
        if self.arriving.is_empty() {
            return false;
        }
        let slot = u64::from(slot_of(key));
        self.arriving.iter().any(|(first, last)| (*first..=*last).contains(&slot))
    }
}
