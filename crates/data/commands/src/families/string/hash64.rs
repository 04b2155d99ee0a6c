//! Digests of strings, which conditions compare: XXH3 with 64 bits.

use crate::error::CommandError;
use xxhash_rust::xxh3::xxh3_64;

/// Digits of a digest, in hexadecimal.
const DIGITS: usize = 16;

/// The digest of a string.
pub(super) fn of(text: &[u8]) -> u64 {
    xxh3_64(text)
}

/// True if the string has this digest, as DIGEST answers it. Fails if the digest has another length.
pub(super) fn matches(text: &[u8], digest: &[u8]) -> Result<bool, CommandError> {
    if digest.len() != DIGITS {
        return Err(CommandError::text("ERR must be exactly 16 hexadecimal characters"));
    }
    let add = |number: u64, digit: &u8| Some(number << 4 | u64::from(char::from(*digit).to_digit(16)?));
    Ok(digest.iter().try_fold(0, add) == Some(of(text)))
}
