//! Writing a whole file, record by record.

use super::output::RdbOutput;
use super::value_aux::ValueAuxField;
use super::write_value::{kind_of, write_value};
use super::{BLESSED, VERSION_DEFAULT, VERSION_MAX, VERSION_MIN_WRITTEN, VERSION_VALKEY, kind, mark};
use crate::{Error, ErrorKind};
use crc_fast::{CrcAlgorithm, Digest};
use redoubt_store::ValueRef;
use std::io::Write;

/// Options for writing an RDB file.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Version of the format: 10 to 12, or `VERSION_VALKEY`. Expiries of hash fields are in it from 12 on.
    pub version: u32,
    /// True to compress strings above 20 bytes where that makes them shorter.
    pub compress: bool,
    /// True to write a checksum at the end.
    pub checksum: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { version: VERSION_DEFAULT, compress: true, checksum: true }
    }
}

/// A key's expiry and eviction metadata, to be written with it to an RDB file.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyInfo {
    /// Expiry time, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// Seconds since it was used, where eviction goes by that.
    pub idle_s: Option<u64>,
    /// The LFU counter, under an LFU eviction policy.
    pub frequency: Option<u8>,
    /// True if it is never evicted.
    pub is_blessed: bool,
}

/// Writes an RDB file, which is complete only after `finish`.
pub struct Writer<W> {
    output: RdbOutput<W>,
    version: u32,
}

impl<W: Write> Writer<W> {
    /// Begins a file.
    ///
    /// # Errors
    /// When it cannot be written, or not in this version.
    pub fn new(inner: W, options: Options) -> Result<Writer<W>, Error> {
        let Options { version, compress, checksum } = options;
        let magic = match version {
            VERSION_MIN_WRITTEN..=VERSION_MAX => format!("REDIS{version:04}"),
            VERSION_VALKEY => format!("VALKEY{version:03}"),
            _ => return Err(Error { offset: 0, kind: ErrorKind::Version(version) }),
        };
        let mut output = RdbOutput::new(inner, checksum, compress);
        output.raw(magic.as_bytes())?;
        Ok(Writer { output, version })
    }

    /// Bytes written so far, those still gathered included.
    pub fn position(&self) -> u64 {
        self.output.position()
    }

    /// Writes an auxiliary field.
    ///
    /// # Errors
    /// When it cannot be written; so for all that follow.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> Result<(), Error> {
        self.output.byte(mark::AUX);
        self.output.string(name)?;
        self.output.string(value)
    }

    /// Writes a function library.
    ///
    /// # Errors
    /// As `aux`.
    pub fn function(&mut self, library: &[u8]) -> Result<(), Error> {
        self.output.byte(mark::FUNCTION);
        self.output.string(library)
    }

    /// Writes the record that selects the database of the following keys.
    ///
    /// # Errors
    /// As `aux`.
    pub fn select(&mut self, db: u64) -> Result<(), Error> {
        self.output.byte(mark::SELECT);
        self.output.length(db);
        self.output.raw(&[])
    }

    /// Writes the number of keys in the database, and of keys with an expiry.
    ///
    /// # Errors
    /// As `aux`.
    pub fn resize(&mut self, keys: u64, expires: u64) -> Result<(), Error> {
        self.output.byte(mark::RESIZE);
        self.output.length(keys);
        self.output.length(expires);
        self.output.raw(&[])
    }

    /// Writes a key and its value.
    ///
    /// # Errors
    /// As `aux`.
    pub fn key(&mut self, key: &[u8], value: ValueRef<'_>, info: KeyInfo) -> Result<(), Error> {
        let kind = kind_of(value, self.version);
        self.beside(value)?;
        self.head(key, kind, info)?;
        write_value(&mut self.output, kind, value)
    }

    pub(super) fn version(&self) -> u32 {
        self.version
    }

    pub(super) fn output(&mut self) -> &mut RdbOutput<W> {
        &mut self.output
    }

    /// Writes the auxiliary field of the next value, if it needs one.
    pub(super) fn beside(&mut self, value: ValueRef<'_>) -> Result<(), Error> {
        let Some(beside) = ValueAuxField::of(value)? else { return Ok(()) };
        let (name, text) = beside.parts();
        self.aux(name, text)
    }

    /// Writes the metadata, type and key that precede a value.
    pub(super) fn head(&mut self, key: &[u8], kind: u8, info: KeyInfo) -> Result<(), Error> {
        if info.is_blessed {
            // The mark of redis 8.12 would keep every other server from reading the file.
            self.aux(BLESSED, b"1")?;
        }
        if let Some(at) = info.expire_ms {
            self.output.byte(mark::EXPIRE_MS);
            self.output.millis(at);
        }
        if let Some(seconds) = info.idle_s {
            self.output.byte(mark::IDLE);
            self.output.length(seconds);
        }
        if let Some(frequency) = info.frequency {
            self.output.raw(&[mark::FREQUENCY, frequency])?;
        }
        self.output.byte(kind::byte_of(kind));
        self.output.string(key)
    }

    /// Ends the file and returns the underlying writer.
    ///
    /// # Errors
    /// As `aux`.
    pub fn finish(mut self) -> Result<W, Error> {
        self.output.byte(mark::END);
        self.output.finish()
    }
}

/// Parts of a file, for whoever joins them: a beginning and any number of records of other writers, in any order as long
/// as each `select` comes before its keys, then a `Trailer`.
impl Writer<Vec<u8>> {
    /// Creates an in-memory writer that produces only records, without the file header.
    ///
    /// # Errors
    /// When there is no such version.
    pub fn records(options: Options) -> Result<Writer<Vec<u8>>, Error> {
        let mut writer = Writer::beginning(options)?;
        writer.output.parts().1.clear();
        Ok(writer)
    }

    /// Creates an in-memory writer whose output starts with the file header. It computes no checksum.
    ///
    /// # Errors
    /// When there is no such version.
    pub fn beginning(options: Options) -> Result<Writer<Vec<u8>>, Error> {
        Writer::new(Vec::new(), Options { checksum: false, ..options })
    }

    /// Moves what was written to the end of `out`.
    pub fn take_into(&mut self, out: &mut Vec<u8>) {
        let (handed_on, gathered) = self.output.parts();
        out.append(handed_on);
        out.append(gathered);
    }

    /// Forgets what was written and not taken, after an error in the middle of a record.
    pub fn discard(&mut self) {
        let (handed_on, gathered) = self.output.parts();
        handed_on.clear();
        gathered.clear();
    }
}

/// Writes a SELECTDB record between records that are written in parts.
pub fn write_select(out: &mut Vec<u8>, db: u64) {
    let mut output = RdbOutput::new(Vec::new(), false, false);
    output.byte(mark::SELECT);
    output.length(db);
    out.append(output.parts().1);
}

/// The running checksum of an RDB file that is written in parts, which yields the closing bytes. It must see all parts,
/// in order.
pub struct Trailer(Option<Digest>);

impl Trailer {
    /// Creates the trailer for a file with or without a checksum.
    pub fn new(checksum: bool) -> Trailer {
        Trailer(checksum.then(|| Digest::new(CrcAlgorithm::Crc64Redis)))
    }

    /// Adds the next part to the checksum.
    pub fn part(&mut self, bytes: &[u8]) {
        if let Some(digest) = &mut self.0 {
            digest.update(bytes);
        }
    }

    /// Returns the closing bytes of the file.
    pub fn end(mut self) -> Vec<u8> {
        let mut out = vec![mark::END];
        self.part(&out);
        let sum = self.0.map_or(0, |digest| digest.finalize());
        out.extend_from_slice(&sum.to_le_bytes());
        out
    }
}
