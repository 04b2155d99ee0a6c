//! The hash that names a script.

use sha1::{Digest, Sha1};

/// Returns the SHA-1 hash that identifies a script, in hexadecimal.
#[must_use]
pub fn sha1_hex(text: &[u8]) -> String {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    Sha1::digest(text).iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}
