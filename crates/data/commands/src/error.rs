//! Errors that more than one command answers with, and their texts on the wire. What only one command says stands with it.

use redoubt_budget::Exceeded;
use std::borrow::Cow;

/// Result of a command handler. The reply to a successful call has been written already.
pub(crate) type HandlerResult = Result<(), CommandError>;

/// The error of a failed command. The texts are Redis's, so that clients that match on them keep working.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The key holds another type.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// Not parseable as a signed 64-bit integer.
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    /// Not parseable as a double.
    #[error("ERR value is not a valid float")]
    NotAFloat,
    /// Arguments in the wrong order or unknown.
    #[error("ERR syntax error")]
    Syntax,
    /// The key must exist.
    #[error("ERR no such key")]
    NoSuchKey,
    /// An index beyond the end.
    #[error("ERR index out of range")]
    IndexOutOfRange,
    /// INCR or DECR past 64 bits.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// INCRBYFLOAT or HINCRBYFLOAT beyond what a float holds.
    #[error("ERR increment would produce NaN or Infinity")]
    InfiniteIncrement,
    /// DECRBY by the smallest integer, which has no opposite.
    #[error("ERR decrement would overflow")]
    DecrementOverflow,
    /// A string longer than `proto-max-bulk-len`.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    StringTooLong,
    /// A negative offset.
    #[error("ERR offset is out of range")]
    OffsetOutOfRange,
    /// A bit offset that is negative, not a number, or beyond `proto-max-bulk-len`.
    #[error("ERR bit offset is not an integer or out of range")]
    BadBitOffset,
    /// SETBIT to something else than 0 or 1.
    #[error("ERR bit is not an integer or out of range")]
    BadBit,
    /// BITPOS of something else than 0 or 1.
    #[error("ERR The bit argument must be 1 or 0.")]
    BadBitArgument,
    /// BITOP NOT of several keys.
    #[error("ERR BITOP NOT must be called with a single source key.")]
    BitopNotOneSource,
    /// BITFIELD's type of integer.
    #[error(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
    )]
    BadFieldType,
    /// BITFIELD's OVERFLOW.
    #[error("ERR Invalid OVERFLOW type specified")]
    BadOverflow,
    /// BITFIELD_RO that would write.
    #[error("ERR BITFIELD_RO only supports the GET subcommand")]
    BitfieldRoOnlyGet,
    /// A string that is no HyperLogLog.
    #[error("WRONGTYPE Key is not a valid HyperLogLog string value.")]
    NotAnHll,
    /// A HyperLogLog whose runs do not add up.
    #[error("INVALIDOBJ Corrupted HLL object detected")]
    HllCorrupted,
    /// PFDEBUG of a missing key.
    #[error("ERR The specified key does not exist")]
    HllNoSuchKey,
    /// PFDEBUG DECODE of a dense value.
    #[error("ERR HLL encoding is not sparse")]
    HllNotSparse,
    /// PFSELFTEST found an estimate far off.
    #[error("TESTFAILED HyperLogLog estimates are out of bounds")]
    HllSelfTest,
    /// LCS of something else than strings.
    #[error("ERR The specified keys must contain string values")]
    LcsNotStrings,
    /// LCS with LEN and IDX.
    #[error("ERR If you want both the length and indexes, please just use IDX.")]
    LcsIndexesAndLength,
    /// LCS of strings whose table of lengths would be larger than `proto-max-bulk-len`.
    #[error("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")]
    LcsTooLarge,
    /// A count that must not be negative.
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    /// An expiry in the past or beyond 64 bits; holds the command's name.
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpire(&'static str),
    /// Wrong number of words; holds the full command name.
    #[error("ERR wrong number of arguments for '{0}' command")]
    WrongArity(Cow<'static, str>),
    /// A timeout that is not a number.
    #[error("ERR timeout is not a float or out of range")]
    BadTimeout,
    /// A timeout below zero.
    #[error("ERR timeout is negative")]
    NegativeTimeout,
    /// A timeout that ends after the last moment there is.
    #[error("ERR timeout is out of range")]
    TimeoutOutOfRange,
    /// The call takes too long for a worker thread, and has changed nothing. The engine goes on with it in the pool of long calls.
    #[error("ERR the call takes too long for this thread")]
    OverBudget,
    /// Any other text, code included.
    #[error("{0}")]
    Text(Cow<'static, str>),
}

impl From<Exceeded> for CommandError {
    fn from(exceeded: Exceeded) -> CommandError {
        match exceeded {
            Exceeded::Time => CommandError::OverBudget,
            Exceeded::Memory => CommandError::over_memory(),
        }
    }
}

impl CommandError {
    /// Returns the error of a call that would build more than its budget allows.
    #[cold]
    pub fn over_memory() -> CommandError {
        CommandError::owned(format!("ERR {}", Exceeded::Memory))
    }

    /// Error for a cluster command on a server without cluster support.
    pub const NO_CLUSTER: CommandError = CommandError::text("ERR This instance has cluster support disabled");
    /// A client has sent a command or an option that exists for nodes.
    pub const ONLY_NODES: CommandError =
        CommandError::text("NOPERM only a node of the deployment may send this");

    /// COUNT of nothing.
    pub const BAD_COUNT: CommandError = CommandError::text("ERR COUNT must be > 0");
    /// There is no such database.
    pub const BAD_DB: CommandError = CommandError::text("ERR DB index is out of range");
    /// Error for an invalid or damaged RESTORE payload.
    pub const BAD_DUMP: CommandError = CommandError::text("ERR DUMP payload version or checksum are wrong");
    /// LIMIT below zero.
    pub const NEGATIVE_LIMIT: CommandError = CommandError::text("ERR LIMIT can't be negative");
    /// More keys are announced than there are.
    pub const TOO_MANY_KEYS: CommandError =
        CommandError::text("ERR Number of keys can't be greater than number of args");
    /// No keys are announced.
    pub const NO_KEYS: CommandError = CommandError::text("ERR numkeys should be greater than 0");
    /// A count of nothing.
    pub const NO_COUNT: CommandError = CommandError::text("ERR count should be greater than 0");
    /// No members are announced.
    pub const NO_MEMBERS: CommandError =
        CommandError::text("ERR Number of members must be a positive integer");
    /// More members are announced than there are, or fewer.
    pub const OTHER_MEMBERS: CommandError =
        CommandError::text("ERR The `nummembers` parameter must match the number of arguments");
    /// The key that a dump is to become exists.
    pub const BUSY_KEY: CommandError = CommandError::text("BUSYKEY Target key name already exists.");
    /// No ids are announced.
    pub const NO_IDS: CommandError = CommandError::text("ERR Number of IDs must be a positive integer");
    /// More ids are announced than there are, or fewer.
    pub const OTHER_IDS: CommandError =
        CommandError::text("ERR The `numids` parameter must match the number of arguments");
    /// Several expiries for the same parts of a value.
    pub const TWO_EXPIRIES: CommandError =
        CommandError::text("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified");
    /// There is no such hash slot.
    pub const BAD_SLOT: CommandError = CommandError::text("ERR Invalid or out of range slot");
    /// Error for a cursor that no SCAN command has returned.
    pub const BAD_CURSOR: CommandError = CommandError::text("ERR invalid cursor");
    /// The command panicked.
    pub const PANICKED: CommandError =
        CommandError::text("ERR the command failed; see the server log for details");
    /// A timeout that is no whole number.
    pub const BAD_MILLISECONDS: CommandError =
        CommandError::text("ERR timeout is not an integer or out of range");
    /// A value beyond what can be answered.
    pub const OUT_OF_RANGE: CommandError = CommandError::text("ERR value is out of range");
    /// A count without an opposite.
    pub const MAGNITUDE_OUT_OF_RANGE: CommandError = CommandError::text(
        "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
    );

    /// An error with a fixed text, code included ("ERR offset is out of range").
    pub const fn text(text: &'static str) -> CommandError {
        CommandError::Text(Cow::Borrowed(text))
    }

    /// An error with a composed text, code included.
    pub fn owned(text: String) -> CommandError {
        CommandError::Text(Cow::Owned(text))
    }
}
