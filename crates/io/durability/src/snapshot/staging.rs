//! The encoded bytes of a snapshot that wait to be written, in their order.

use std::collections::VecDeque;

/// Bytes from which on a chunk is written. Chunks are freed one by one, and never have to grow by much.
const CHUNK_BYTES: usize = 128 * 1024;
/// Room beyond that, for the key or part that fills a chunk.
const SPARE_BYTES: usize = 32 * 1024;

/// Two queues of chunks. The parts of a large key must follow each other, so the keys that commands save meanwhile wait behind it.
#[derive(Default)]
pub(super) struct Staging {
    ready: VecDeque<Vec<u8>>,
    /// `Some` from the first part of a large key to the last.
    behind: Option<VecDeque<Vec<u8>>>,
    /// The database of the last small key, unless a large one has begun or ended since.
    pub(super) db: Option<usize>,
}

/// Lets `write` append to the last chunk. Returns the bytes that it has added, and by how many the chunks' memory has grown.
fn append(chunks: &mut VecDeque<Vec<u8>>, write: impl FnOnce(&mut Vec<u8>)) -> (usize, usize) {
    let mut chunk = chunks.pop_back_if(|last| last.len() < CHUNK_BYTES).unwrap_or_default();
    let (len, capacity) = (chunk.len(), chunk.capacity());
    chunk.reserve_exact((CHUNK_BYTES + SPARE_BYTES).saturating_sub(len));
    write(&mut chunk);
    if chunk.capacity() > CHUNK_BYTES + SPARE_BYTES {
        chunk.shrink_to(capacity);
    }
    let grown = (chunk.len() - len, chunk.capacity() - capacity);
    chunks.push_back(chunk);
    grown
}

impl Staging {
    /// Appends a whole key. Returns its bytes, and by how many the memory has grown.
    pub(super) fn append_key(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> (usize, usize) {
        append(self.behind.as_mut().unwrap_or(&mut self.ready), write)
    }

    /// Appends a part of a large key. Returns by how many bytes the memory has grown.
    pub(super) fn append_part(&mut self, part: &[u8], is_last: bool) -> usize {
        let (_, grown) = append(&mut self.ready, |chunk| chunk.extend_from_slice(part));
        let waiting = self.behind.get_or_insert_default();
        if waiting.is_empty() {
            self.db = None;
        }
        if is_last {
            self.ready.append(waiting);
            self.behind = None;
        }
        grown
    }

    /// Returns the number of chunks that may be written now. Without `all`, that leaves out a last one that still has room.
    pub(super) fn ready_chunks(&self, all: bool) -> usize {
        self.ready.len() - usize::from(!all && self.ready.back().is_some_and(|last| last.len() < CHUNK_BYTES))
    }

    /// Takes the next chunk that may be written.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        self.ready.pop_front()
    }

    /// Returns the bytes of memory of all chunks.
    pub(super) fn memory(&self) -> usize {
        self.ready.iter().chain(self.behind.iter().flatten()).map(Vec::capacity).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_wait_behind_a_large_key_and_all_memory_is_reported() {
        let (mut staging, mut memory) = (Staging::default(), 0);
        let key = |staging: &mut Staging, byte: u8, len: usize| {
            staging.append_key(|chunk| chunk.extend(std::iter::repeat_n(byte, len))).1
        };
        memory += key(&mut staging, b'a', 100_000);
        memory += staging.append_part(&[b'b'; 70_000], false);
        memory += key(&mut staging, b'd', 300_000) + key(&mut staging, b'e', 1);
        assert_eq!(staging.ready_chunks(true), 1, "the other keys wait");
        memory += staging.append_part(b"c", true) + key(&mut staging, b'f', 1);
        assert_eq!(staging.memory(), memory);
        assert_eq!((staging.ready_chunks(false), staging.ready_chunks(true)), (3, 4));
        let mut bytes: Vec<u8> = std::iter::from_fn(|| staging.pop()).flatten().collect();
        assert_eq!(bytes.len(), 470_003);
        bytes.dedup();
        assert_eq!(bytes, b"abcdef");
    }
}
