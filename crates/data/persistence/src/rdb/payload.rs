//! Single values as DUMP hands them out: type, value, version, checksum.

use super::input::LONG_FROM;
use super::input::RdbInput;
use super::output::RdbOutput;
use super::read_value::ValueReader;
use super::templates::named_hash;
use super::value_aux::ValueAuxField;
use super::write_stream::{outline, write_without_entries};
use super::write_value::{kind_of, write_value};
use super::{
    RdbDialect, VERSION_DEFAULT, VERSION_MAX, VERSION_MIN_WRITTEN, VERSION_PRODUCERS, VERSION_VALKEY, kind,
    mark,
};
use crate::{Error, ErrorKind};
use crc_fast::{CrcAlgorithm, checksum};
use redoubt_store::{EncodingLimits, Stream, Value, ValueCursor, ValueRef};

const VERSION_LEN: usize = 2;
const CHECKSUM_LEN: usize = 8;

/// Serializes a value exactly, in the default version. A restored copy has the same bits, also after equal changes to
/// both.
///
/// # Errors
/// As `dump_as`.
pub fn dump(value: ValueRef<'_>) -> Result<Vec<u8>, Error> {
    written(value, VERSION_DEFAULT)
}

/// A value as DUMP answers it, in this version of Redis or Valkey. Expiries of hash fields take a version that not every server reads, so only hashes that
/// have them are written in it. The same holds for streams with messages of idempotent producers. Expiries of set members stand before the value, where no other server knows them: it refuses the
/// payload, for the set would be another there.
///
/// # Errors
/// When a part of it is too long for the format.
pub fn dump_as(value: ValueRef<'_>, version: u32) -> Result<Vec<u8>, Error> {
    if let ValueRef::Extension(value) = value
        && let Some(changed) = value.for_dump()
    {
        return written(ValueRef::Extension(changed.view()), version);
    }
    written(value, version)
}

fn written(value: ValueRef<'_>, version: u32) -> Result<Vec<u8>, Error> {
    let version = match value {
        ValueRef::Hash(hash) if hash.next_expiry().is_some() && version != VERSION_VALKEY => VERSION_MAX,
        ValueRef::Stream(stream) if stream.producers().is_some() => VERSION_PRODUCERS,
        _ => version,
    };
    let mut output = RdbOutput::new(Vec::new(), false, true);
    if matches!(value, ValueRef::Set(_))
        && let Some(beside) = ValueAuxField::of(value)?
    {
        let (name, text) = beside.parts();
        output.byte(mark::AUX);
        output.string(name)?;
        output.string(text)?;
    }
    let kind = kind_of(value, version);
    output.byte(kind::byte_of(kind));
    write_value(&mut output, kind, value)?;
    Ok(framed(output.into_inner()?, version))
}

/// Returns the payload from which `value` was restored in the version that Redis 7.0 reads. `None` if it has that version already, or
/// only a later one can hold the value. That version lacks what `Stream::active_records` has.
pub fn in_oldest_version(payload: &[u8], value: ValueRef<'_>) -> Option<Vec<u8>> {
    let (body, version) = payload.split_last_chunk::<CHECKSUM_LEN>()?.0.split_last_chunk::<VERSION_LEN>()?;
    if u32::from(u16::from_le_bytes(*version)) <= VERSION_MIN_WRITTEN {
        return None;
    }
    // All later versions and both dialects write these types in the same way.
    if *body.first()? <= kind::STREAM_2 {
        return Some(framed(body.to_vec(), VERSION_MIN_WRITTEN));
    }
    let fits = match value {
        ValueRef::Set(set) => set.next_expiry().is_none(),
        ValueRef::Hash(hash) => hash.next_expiry().is_none(),
        ValueRef::Stream(stream) => stream.producers().is_none(),
        _ => false,
    };
    fits.then(|| written(value, VERSION_MIN_WRITTEN).ok())?
}

/// Serializes the groups and producers of a stream as a stream without entries, in the oldest version that has them.
pub(crate) fn dump_without_entries(stream: &Stream, cursor: &mut ValueCursor) -> Result<Vec<u8>, Error> {
    let version = if outline(cursor).producers().is_some() { VERSION_PRODUCERS } else { VERSION_MIN_WRITTEN };
    let (mut output, kind) =
        (RdbOutput::new(Vec::new(), false, true), kind_of(ValueRef::Stream(stream), version));
    output.byte(kind);
    write_without_entries(&mut output, kind, (stream, cursor))?;
    Ok(framed(output.into_inner()?, version))
}

/// Libraries of functions as FUNCTION DUMP answers them, in the version that all servers read that have functions.
///
/// # Errors
/// As `dump_as`.
pub fn dump_functions(libraries: &[Vec<u8>]) -> Result<Vec<u8>, Error> {
    let mut output = RdbOutput::new(Vec::new(), false, true);
    for library in libraries {
        output.byte(mark::FUNCTION);
        output.string(library)?;
    }
    Ok(framed(output.into_inner()?, VERSION_MIN_WRITTEN))
}

/// Appends version and checksum to a payload.
fn framed(mut payload: Vec<u8>, version: u32) -> Vec<u8> {
    payload.extend_from_slice(&(version as u16).to_le_bytes());
    let sum = checksum(CrcAlgorithm::Crc64Redis, &payload);
    payload.extend_from_slice(&sum.to_le_bytes());
    payload
}

/// The libraries in a payload of FUNCTION DUMP.
///
/// # Errors
/// As `restore`.
pub fn restore_functions(payload: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let (body, _) = unframed(payload)?;
    let (mut input, mut libraries) = (RdbInput::within(body, 0), Vec::new());
    while input.position() < body.len() as u64 {
        match input.byte()? {
            mark::FUNCTION => libraries.push(input.string()?),
            other => return input.fail(ErrorKind::UnknownType(other)),
        }
    }
    Ok(libraries)
}

/// Verifies a DUMP payload and deserializes its value (RESTORE).
///
/// # Errors
/// `Frame`, `Version` or `Checksum` where the frame is not right, others where the value is not.
pub fn restore(payload: &[u8], limits: &EncodingLimits) -> Result<Value, Error> {
    let (value, dialect) = unframed(payload)?;
    // A short payload is quickest to read from a copy, and a long one must not be in memory twice.
    match value.len() as u64 {
        ..LONG_FROM => restore_from(RdbInput::within(value, 0), (value, dialect), limits),
        _ => restore_from(RdbInput::new(value), (value, dialect), limits),
    }
}

/// Reads the value of a payload from `input`, which has the bytes `value`.
fn restore_from<R: std::io::Read>(
    mut input: RdbInput<R>,
    (value, dialect): (&[u8], RdbDialect),
    limits: &EncodingLimits,
) -> Result<Value, Error> {
    let (mut byte, mut beside) = (input.byte()?, None);
    if byte == mark::AUX {
        match ValueAuxField::read(input.string()?, input.string()?) {
            Ok(known) => beside = Some(known),
            Err(_) => return input.fail(ErrorKind::UnknownType(byte)),
        }
        byte = input.byte()?;
    }
    let kind = dialect.kind(byte);
    if kind == kind::HASH_NAMED_LISTPACK {
        return named_hash(&value[1..], 1, limits);
    }
    let mut restored = ValueReader { input: &mut input, limits }.value(kind)?;
    if input.position() != value.len() as u64 {
        return input.corrupt("extra bytes after the value");
    }
    if let Some(beside) = beside {
        beside.apply(&mut restored, limits, value.len() as u64)?;
    }
    Ok(restored)
}

/// Verifies version and checksum, and returns the payload's body and dialect.
fn unframed(payload: &[u8]) -> Result<(&[u8], RdbDialect), Error> {
    let error = |offset: usize, kind| Err(Error { offset: offset as u64, kind });
    let Some((body, stored)) = payload.split_last_chunk::<CHECKSUM_LEN>() else {
        return error(payload.len(), ErrorKind::Frame);
    };
    let Some((value, version)) = body.split_last_chunk::<VERSION_LEN>() else {
        return error(body.len(), ErrorKind::Frame);
    };
    let version = u32::from(u16::from_le_bytes(*version));
    let Some(dialect) = RdbDialect::of(version) else {
        return error(value.len(), ErrorKind::Version(version));
    };
    let (stored, computed) = (u64::from_le_bytes(*stored), checksum(CrcAlgorithm::Crc64Redis, body));
    if stored != computed {
        return error(body.len(), ErrorKind::Checksum { stored, computed });
    }
    Ok((value, dialect))
}
