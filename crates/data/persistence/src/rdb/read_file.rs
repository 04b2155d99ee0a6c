//! Reading a whole file, record by record.

use super::indexes::{ModuleItem, REDIS_SEARCH, VALKEY_SEARCH, as_field};
use super::input::{CheckLimit, RdbInput, RdbResult};
use super::read_value::ValueReader;
use super::templates::Templates;
use super::value_aux::ValueAuxField;
use super::{BLESSED, RdbDialect, kind, mark};
use crate::{Error, ErrorKind};
use redoubt_store::{EncodingLimits, Value};
use std::io::Read;

/// The first version with a checksum at the end.
const CHECKSUM_FROM: u32 = 5;
/// The longest key.
const KEY_MAX: u64 = 512 << 20;

/// One decoded record of an RDB file.
#[derive(Debug)]
pub enum Record {
    /// Something about the file: a name and a value.
    Aux(Vec<u8>, Vec<u8>),
    /// The keys that follow are of this database.
    Select(u64),
    /// The database is about to get so many keys, and so many with an expiry. Nobody has checked it.
    #[expect(missing_docs, reason = "said above")]
    Resize { keys: u64, expires: u64 },
    /// A library of functions, as FUNCTION LOAD takes it.
    Function(Vec<u8>),
    /// A key and its value.
    Key(Box<KeyRecord>),
    /// A key that is left out, because its value is of a type that is not known: only after `Reader::skip_unknown`.
    #[expect(missing_docs, reason = "said above")]
    Unknown { db: u64, key: Vec<u8>, what: String },
    /// The end, the checksum being right or absent.
    End,
}

/// A key read from an RDB file, with its value and metadata.
#[derive(Debug)]
pub struct KeyRecord {
    /// Its database.
    pub db: u64,
    /// Its name.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Value,
    /// Expiry time, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// Seconds since it was used.
    pub idle_s: Option<u64>,
    /// The LFU counter, as OBJECT FREQ shows it.
    pub frequency: Option<u8>,
    /// True if it is never evicted.
    pub is_blessed: bool,
    /// The defect that the value had in the file, if it was repaired.
    pub repaired: Option<&'static str>,
}

/// Result of reading a key from an RDB file: its name and value, its name and an unknown type, or nothing to load.
enum ParsedKey {
    Value(Vec<u8>, Value),
    /// A key whose value was passed over, and what that is.
    Unknown(Vec<u8>, String),
    /// A collection without elements, which no key may have, or a key that another server has.
    Nothing,
}

/// Reads an RDB file as a sequence of records: the last one is `End` or an error.
pub struct Reader<R> {
    pub(super) input: RdbInput<R>,
    limits: EncodingLimits,
    version: u32,
    pub(super) dialect: RdbDialect,
    pub(super) db: u64,
    verify: bool,
    pub(super) done: bool,
    empty: u64,
    templates: Templates,
    /// Auxiliary field that belongs to the next value.
    beside: Option<ValueAuxField>,
    pub(super) skips_unknown: bool,
    /// Ranges of slots that were on their way to the server that wrote the file.
    pub(super) arriving: Vec<(u64, u64)>,
    /// Keys of such slots.
    pub(super) unfinished: u64,
    /// Keys of the buffer were handed out whose bytes were not.
    pub(super) unsent: bool,
    /// Names of such keys that are written otherwise than they are.
    pub(super) written: Vec<u8>,
}

impl<R: Read> Reader<R> {
    /// Reads the beginning of a file. Values get the encodings that `limits` say.
    ///
    /// # Errors
    /// When it is not an RDB file of a known version.
    pub fn new(inner: R, limits: EncodingLimits) -> RdbResult<Reader<R>> {
        let mut input = RdbInput::new(inner);
        let magic: [u8; 9] = input.array()?;
        let (digits, theirs) = match &magic {
            [b'R', b'E', b'D', b'I', b'S', digits @ ..] => (&digits[..], RdbDialect::Redis),
            [b'V', b'A', b'L', b'K', b'E', b'Y', digits @ ..] => (&digits[..], RdbDialect::Valkey),
            _ => return Err(Error { offset: 0, kind: ErrorKind::Magic }),
        };
        let offset = (magic.len() - digits.len()) as u64;
        if !digits.iter().all(u8::is_ascii_digit) {
            return Err(Error { offset, kind: ErrorKind::Magic });
        }
        let version = digits.iter().fold(0, |version, digit| version * 10 + u32::from(digit - b'0'));
        let Some(dialect) = RdbDialect::of(version).filter(|dialect| *dialect == theirs) else {
            return Err(Error { offset, kind: ErrorKind::Version(version) });
        };
        Ok(Reader {
            input,
            limits,
            version,
            dialect,
            db: 0,
            verify: true,
            done: false,
            empty: 0,
            templates: Templates::default(),
            beside: None,
            skips_unknown: false,
            arriving: Vec::new(),
            unfinished: 0,
            unsent: false,
            written: Vec::new(),
        })
    }

    /// Sets whether the checksum at the end is verified (`rdbchecksum`).
    pub fn verify_checksum(&mut self, verify: bool) {
        self.verify = verify;
    }

    /// Makes the reader check the file in bounded memory. A value of up to about `bytes_max` bytes is built whole. A larger collection is
    /// built in parts of that size, so a member that stands in two parts goes unnoticed. Of a larger string or value of a module, only
    /// the structure is checked. The values of the records are of no use then.
    pub fn check_in_parts(&mut self, bytes_max: u64) {
        self.input.check = Some(CheckLimit { bytes_max, start: 0, is_partial: false });
    }

    /// The version of the format.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Bytes of the file that were read.
    pub fn position(&self) -> u64 {
        self.input.position()
    }

    /// Keys that were left out because their collections have no elements.
    pub fn empty_keys(&self) -> u64 {
        self.empty
    }

    pub(super) fn record(&mut self) -> RdbResult<Record> {
        let (mut expire_ms, mut idle_s, mut frequency, mut is_blessed) = (None, None, None, false);
        loop {
            match self.input.byte()? {
                mark::EXPIRE_MS => expire_ms = Some(self.input.millis()?),
                mark::EXPIRE_S => expire_ms = Some(i32::from_le_bytes(self.input.array()?) as i64 * 1000),
                mark::IDLE => idle_s = Some(self.input.length()?),
                mark::FREQUENCY => frequency = Some(self.input.byte()?),
                mark::AUX => {
                    let (name, value) = (self.input.string()?, self.input.string()?);
                    match ValueAuxField::read(name, value) {
                        Err((name, _)) if name == BLESSED => is_blessed = true,
                        Ok(beside) => self.beside = Some(beside),
                        Err((name, value)) => return Ok(Record::Aux(name, value)),
                    }
                }
                mark::SELECT => {
                    self.db = self.input.length()?;
                    return Ok(Record::Select(self.db));
                }
                mark::RESIZE => {
                    let (keys, expires) = (self.input.length()?, self.input.length()?);
                    return Ok(Record::Resize { keys, expires });
                }
                mark::SLOT_INFO => {
                    // A slot and how many keys it has: of use for nothing here.
                    for _ in 0..3 {
                        self.input.length()?;
                    }
                }
                mark::KEY_META if self.dialect == RdbDialect::Redis => self.skip_key_meta()?,
                mark::SLOT_IMPORT => self.slot_import()?,
                mark::HASH_TEMPLATE if self.dialect == RdbDialect::Redis => {
                    self.templates.read(&mut self.input)?
                }
                mark::NOT_EVICTED if self.dialect == RdbDialect::Redis => is_blessed = true,
                mark::FUNCTION => return Ok(Record::Function(self.input.string()?)),
                mark::MODULE_AUX => {
                    if let Some(record) = self.module_aux()? {
                        return Ok(record);
                    }
                }
                mark::END => return self.end(),
                byte => {
                    let db = self.db;
                    match self.key(byte)? {
                        ParsedKey::Value(key, value) => {
                            let repaired = self.input.repaired;
                            let record = KeyRecord {
                                db,
                                key,
                                value,
                                expire_ms,
                                idle_s,
                                frequency,
                                is_blessed,
                                repaired,
                            };
                            return Ok(Record::Key(Box::new(record)));
                        }
                        ParsedKey::Unknown(key, what) => return Ok(Record::Unknown { db, key, what }),
                        ParsedKey::Nothing => {
                            (expire_ms, idle_s, frequency, is_blessed) = (None, None, None, false);
                        }
                    }
                }
            }
        }
    }

    fn key(&mut self, byte: u8) -> RdbResult<ParsedKey> {
        if byte >= mark::NOT_EVICTED {
            return self.input.fail(ErrorKind::UnknownType(byte));
        }
        let kind = self.dialect.kind(byte);
        let key = self.input.string()?;
        if key.len() as u64 > KEY_MAX {
            return self.input.fail(ErrorKind::TooLong(key.len() as u64));
        }
        self.input.begin_value();
        let mut reader = ValueReader { input: &mut self.input, limits: &self.limits };
        let value = match kind {
            kind::HASH_TEMPLATE | kind::HASH_TEMPLATE_LISTPACK => self.templates.hash(&mut reader, kind),
            _ => reader.value(kind),
        };
        let beside = self.beside.take();
        match value {
            Ok(_) if self.is_unfinished(&key) => {
                self.unfinished += 1;
                Ok(ParsedKey::Nothing)
            }
            Ok(mut value) => {
                if let Some(beside) = beside.filter(|_| !self.input.is_partial()) {
                    beside.apply(&mut value, &self.limits, self.input.position())?;
                }
                Ok(ParsedKey::Value(key, value))
            }
            Err(Error { kind: ErrorKind::Empty, .. }) => {
                self.empty += 1;
                Ok(ParsedKey::Nothing)
            }
            Err(Error { offset, kind: kind @ ErrorKind::ModuleVersion { .. } }) => {
                let what = kind.to_string();
                if self.skips_unknown {
                    return self.skip_module_data().map(|()| ParsedKey::Unknown(key, what));
                }
                let key = key.escape_ascii().to_string();
                Err(Error { offset, kind: ErrorKind::UnknownEncoding { key, db: self.db, what } })
            }
            Err(Error { offset, kind: kind @ (ErrorKind::UnknownType(_) | ErrorKind::Module(_)) }) => {
                let mut what = match &kind {
                    ErrorKind::Module(name) => format!("the module type \"{name}\""),
                    _ => format!("type {byte}"),
                };
                if self.skips_unknown {
                    if self.skip_value(&kind)? {
                        return Ok(ParsedKey::Unknown(key, what));
                    }
                    what += " and of unknown length";
                }
                let key = key.escape_ascii().to_string();
                Err(Error { offset, kind: ErrorKind::UnknownValue { key, db: self.db, what } })
            }
            Err(error) => Err(error),
        }
    }

    /// Passes over what modules say of the key that follows.
    fn skip_key_meta(&mut self) -> RdbResult<()> {
        for _ in 0..self.input.length()? {
            self.input.array::<4>()?;
            self.skip_module_data()?;
        }
        Ok(())
    }

    /// Reads the data that a module keeps beside keys. Those of search indexes become an auxiliary field; all others are skipped.
    fn module_aux(&mut self) -> RdbResult<Option<Record>> {
        /// Most bytes of such data that are looked at. Valkey saves whole indexes there.
        const BYTES_MAX: u64 = 16 << 20;
        let (id, end) = (self.input.length()?, self.input.position() + BYTES_MAX);
        let (module, mut items) = (super::extension::name_of(id), Vec::new());
        let is_search = [REDIS_SEARCH, VALKEY_SEARCH].contains(&&*module);
        while let Some(item) = self.module_item()? {
            items.extend((is_search && self.input.position() < end).then_some(item));
        }
        let has_names = items.iter().any(|item| matches!(item, ModuleItem::Text(_)));
        Ok(has_names
            .then(|| as_field(&module, id & 0x3FF, &items))
            .map(|(name, value)| Record::Aux(name, value)))
    }

    pub(super) fn skip_module_data(&mut self) -> RdbResult<()> {
        while self.module_item()?.is_some() {}
        Ok(())
    }

    /// Reads the next value of a module's data; `None` at their end.
    fn module_item(&mut self) -> RdbResult<Option<ModuleItem>> {
        Ok(Some(match self.input.length()? {
            0 => return Ok(None),
            1 | 2 => ModuleItem::Number(self.input.length()?),
            3 => ModuleItem::Double(f32::from_le_bytes(self.input.array()?).into()),
            4 => ModuleItem::Double(f64::from_le_bytes(self.input.array()?)),
            5 => ModuleItem::Text(self.input.string()?),
            _ => return self.input.corrupt("unknown data of a module"),
        }))
    }

    fn end(&mut self) -> RdbResult<Record> {
        if self.version >= CHECKSUM_FROM {
            let computed = self.input.checksum();
            let stored = u64::from_le_bytes(self.input.array()?);
            if self.verify && stored != 0 && stored != computed {
                return self.input.fail(ErrorKind::Checksum { stored, computed });
            }
        }
        Ok(Record::End)
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = RdbResult<Record>;

    fn next(&mut self) -> Option<RdbResult<Record>> {
        if self.done {
            return None;
        }
        let record = self.record();
        self.done = matches!(record, Err(_) | Ok(Record::End));
        Some(record)
    }
}
