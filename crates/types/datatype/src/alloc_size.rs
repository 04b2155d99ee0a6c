//! The allocator's size classes, so that buffers grow to fill them and MEMORY USAGE is accurate.

/// Bytes the allocator sets aside for a request of `bytes`: size classes of jemalloc with a quantum of 8, as the server is
/// built with (`.cargo/config.toml`): steps of 8 up to 64, then four per doubling.
/// Source: the size class table of <https://jemalloc.net/jemalloc.3.html>.
#[inline]
pub const fn alloc_size(bytes: usize) -> usize {
    if bytes <= 64 {
        return (bytes + 7) & !7;
    }
    // Between 2^n and 2^(n+1) the classes are 2^(n-2) apart.
    let step = 1usize << ((bytes - 1).ilog2() - 2);
    match bytes.checked_add(step - 1) {
        Some(sum) => sum & !(step - 1),
        None => bytes,
    }
}

/// Makes room for `extra` more bytes in a buffer that a file has announced with `len` bytes. The announcement is believed once a 16th of
/// them has arrived. So a false one allocates little, and a long buffer is not copied when most of it is filled.
pub fn reserve_announced(buffer: &mut Vec<u8>, extra: usize, len: usize) {
    let needed = buffer.len() + extra;
    if needed > buffer.capacity() && (len / 16..=len).contains(&needed) {
        buffer.reserve_exact(len - buffer.len());
    }
}

/// Number of parts that the size of a large value is estimated from, unless a client asks for more.
pub const SAMPLES: usize = 128;

/// Returns the sum of the sizes of `count` parts of a value. Of more than `samples` parts it is an estimate, from so many that are spread
/// over all.
pub fn sampled_sum(count: usize, samples: usize, size_at: impl Fn(usize) -> usize) -> usize {
    if count <= samples {
        return (0..count).map(size_at).sum();
    }
    // The middle of each stretch: the first and the last part are seldom full.
    let stretch = count as f64 / samples as f64;
    let sum: usize = (0..samples).map(|sample| size_at(((sample as f64 + 0.5) * stretch) as usize)).sum();
    (sum as f64 * stretch) as usize
}

#[cfg(test)]
mod tests {
    use super::alloc_size;

    #[test]
    fn classes_match_the_published_table() {
        let cases = [(0, 0), (1, 8), (9, 16), (17, 24), (33, 40), (65, 80), (113, 128), (129, 160)];
        for (asked, given) in cases.into_iter().chain([(257, 320), (8192, 8192), (8193, 10240)]) {
            assert_eq!(alloc_size(asked), given, "{asked}");
        }
    }
}
