//! The bytes of a small collection: owned, or borrowed from the entry that stores it inline.
#![allow(unsafe_code)]

use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;
use std::ptr::NonNull;

/// A buffer up to this size serves the next change of a collection that is stored in its entry.
pub(crate) const SPARE_BYTES: usize = 1024;
/// A collection that has shrunk to this size goes back into its entry. That is some way below the limit, because it may grow again.
pub(crate) const INLINED_BYTES: usize = 384;

/// The copy-on-write bytes of a small collection: owned, or borrowed from the entry that stores the collection inline.
pub(crate) enum Buffer {
    Own(Vec<u8>),
    /// Borrowed bytes. The caller of `lent` keeps them alive and unchanged while the buffer is in use.
    Lent {
        at: NonNull<u8>,
        len: usize,
    },
}

// SAFETY: lent bytes are only read, and are there as long as the buffer is used.
unsafe impl Send for Buffer {}
// SAFETY: as above.
unsafe impl Sync for Buffer {}

impl Buffer {
    /// A buffer for reading `bytes` where they are.
    ///
    /// # Safety
    /// Nobody looks into the buffer any more once the bytes have changed or gone.
    pub(crate) unsafe fn lent(bytes: &[u8]) -> Buffer {
        Buffer::Lent { at: NonNull::from(bytes).cast(), len: bytes.len() }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Buffer::Own(bytes) => bytes.len(),
            Buffer::Lent { len, .. } => *len,
        }
    }

    /// Returns the capacity of an owned buffer in bytes, or 0 for a lent one.
    pub(crate) fn capacity(&self) -> usize {
        match self {
            Buffer::Own(bytes) => bytes.capacity(),
            Buffer::Lent { .. } => 0,
        }
    }

    /// True if so many bytes would fit a smaller allocation even after they have grown by an eighth.
    #[inline]
    pub(crate) fn is_too_large_for(&self, used: usize) -> bool {
        let is_spare = used <= INLINED_BYTES && self.capacity() <= SPARE_BYTES;
        !is_spare && alloc_size(used + used / 8) < self.capacity()
    }

    /// Returns the bytes as a mutable vector, copying them first if they are lent.
    #[inline]
    pub(crate) fn to_mut(&mut self) -> &mut Vec<u8> {
        if let Buffer::Lent { .. } = self {
            *self = self.clone();
        }
        match self {
            Buffer::Own(bytes) => bytes,
            Buffer::Lent { .. } => unreachable!("a clone owns its bytes"),
        }
    }

    /// Converts the buffer into a vector, copying the bytes if they are lent.
    pub(crate) fn into_vec(mut self) -> Vec<u8> {
        std::mem::take(self.to_mut())
    }

    /// Moves the allocation where that defragments memory.
    pub(crate) fn defragment(&mut self, mover: &mut Mover) {
        if let Buffer::Own(bytes) = self {
            mover.vec(bytes);
        }
    }
}

impl std::ops::Deref for Buffer {
    type Target = [u8];
    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Buffer::Own(bytes) => bytes,
            // SAFETY: by the caller of `lent`; the slice lives no longer than the borrow of the buffer.
            Buffer::Lent { at, len } => unsafe { std::slice::from_raw_parts(at.as_ptr(), *len) },
        }
    }
}

impl Default for Buffer {
    fn default() -> Buffer {
        Buffer::Own(Vec::new())
    }
}

impl Clone for Buffer {
    fn clone(&self) -> Buffer {
        Buffer::Own(self.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::Buffer;

    #[test]
    fn lent_bytes_are_copied_before_they_change() {
        let bytes = *b"abc";
        // SAFETY: `bytes` outlives the buffer, and stays as it is.
        let mut buffer = unsafe { Buffer::lent(&bytes) };
        assert_eq!((buffer.len(), buffer.capacity(), &*buffer), (3, 0, &b"abc"[..]));
        buffer.to_mut().push(b'd');
        assert_eq!((&*buffer, buffer.clone().into_vec()), (&b"abcd"[..], b"abcd".to_vec()));
        assert_eq!(bytes, *b"abc");
    }
}
