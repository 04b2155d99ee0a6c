//! Documents are UTF-8. Files and streams of earlier versions may have other bytes in the names of members.

use std::borrow::Cow;

/// Returns a text in which every byte that is no part of a UTF-8 character is read as Latin-1, so that different names stay
/// different.
pub fn as_utf8(text: &[u8]) -> Cow<'_, [u8]> {
    if str::from_utf8(text).is_ok() {
        return Cow::Borrowed(text);
    }
    let mut repaired = String::with_capacity(text.len() + 8);
    for chunk in text.utf8_chunks() {
        repaired.push_str(chunk.valid());
        repaired.extend(chunk.invalid().iter().map(|byte| char::from(*byte)));
    }
    Cow::Owned(repaired.into_bytes())
}
