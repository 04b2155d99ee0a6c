//! Errors in reading and writing files, with their byte offsets.

use std::io;

/// An error in a file, and the byte offset at which it was found.
#[derive(Debug, thiserror::Error)]
#[error("{kind} at byte {offset}")]
pub struct Error {
    /// Bytes from the beginning of the input: of the damaged string when it is inside one.
    pub offset: u64,
    /// The kind of error.
    #[source]
    pub kind: ErrorKind,
}

/// The kind of error in reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum ErrorKind {
    /// The system did not read or write.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The input ends in the middle of something.
    #[error("unexpected end of input")]
    Truncated,
    /// Too short to be a value with version and checksum.
    #[error("payload without version and checksum")]
    Frame,
    /// The input lacks the RDB signature.
    #[error("not an RDB file")]
    Magic,
    /// A version that is not known.
    #[error("RDB version {0} is not supported: 1 to 17 of Redis and 80 to 81 of Valkey are")]
    Version(u32),
    /// The bytes are not those that were written.
    #[error("checksum is {computed:016x} where {stored:016x} was expected")]
    #[expect(missing_docs, reason = "the message says it")]
    Checksum { stored: u64, computed: u64 },
    /// A type of value, or a mark between values, that is not known.
    #[error("unknown type or opcode {0}")]
    UnknownType(u8),
    /// A key whose value is of a type that is not known.
    #[error(
        "the key '{key}' of database {db} has a value of {what}, which this server does not know; remove the key at the \
         server that wrote it (DEL), and save the data there again, or leave such keys out (--skip-unknown, or the setting \
         load-skip-unknown)"
    )]
    #[expect(missing_docs, reason = "the message says it")]
    UnknownValue { key: String, db: u64, what: String },
    /// A value of a module.
    #[error("value of module type \"{0}\", which is not supported")]
    Module(String),
    /// A value of a known module type, in an encoding version that is not known.
    #[error("encoding version {version} of the module type \"{name}\"")]
    #[expect(missing_docs, reason = "the message says it")]
    ModuleVersion { name: String, version: u64 },
    /// A key with such a value.
    #[error(
        "the key '{key}' of database {db} has {what}, a version that this server does not know; use a server that \
         knows it, or leave such keys out (--skip-unknown, or the setting load-skip-unknown)"
    )]
    #[expect(missing_docs, reason = "the message says it")]
    UnknownEncoding { key: String, db: u64, what: String },
    /// A collection without elements, read to its end.
    #[error("empty collection")]
    Empty,
    /// A number that is more than can be held.
    #[error("length {0} is too great")]
    TooLong(u64),
    /// Any other invalid data.
    #[error("corrupt data: {0}")]
    Corrupt(&'static str),
}
