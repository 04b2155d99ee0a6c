//! jemalloc, built with sizes that are 8 bytes apart (`.cargo/config.toml`): what has one of the odd ones begins at a multiple of
//! 8 and not of 16.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout};
use tikv_jemallocator::Jemalloc;

/// Alignment that `Jemalloc` takes for granted.
const GRANTED: usize = 16;

/// The global allocator: jemalloc, adapted to honor every alignment.
pub(crate) struct AlignedJemalloc;

/// Pads a layout aligned to 16 to a multiple of 16 bytes, since all allocations of such sizes have that alignment.
#[inline]
fn padded(layout: Layout) -> Layout {
    if layout.align() == GRANTED { layout.pad_to_align() } else { layout }
}

// SAFETY: `Jemalloc` is asked for at least what the caller wants, and for the same each time.
unsafe impl GlobalAlloc for AlignedJemalloc {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: by the caller.
        unsafe { Jemalloc.alloc(padded(layout)) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: by the caller.
        unsafe { Jemalloc.alloc_zeroed(padded(layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: by the caller; it was allocated with the same padding.
        unsafe { Jemalloc.dealloc(block, padded(layout)) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let size = if layout.align() == GRANTED { size.next_multiple_of(GRANTED) } else { size };
        // SAFETY: as above; the caller has seen to it that the size does not overflow when it is rounded up to the alignment.
        unsafe { Jemalloc.realloc(block, padded(layout), size) }
    }
}

#[cfg(test)]
mod tests {
    use super::AlignedJemalloc;
    use std::alloc::{GlobalAlloc, Layout};

    #[test]
    fn blocks_of_all_sizes_are_aligned_and_keep_their_bytes() {
        for align in [1, 2, 4, 8, 16, 32, 64] {
            for size in 1..300 {
                let layout = Layout::from_size_align(size, align).expect("a small layout");
                // Several, since the first of its size begins a page.
                let blocks: Vec<*mut u8> = (0..5)
                    .map(|_| {
                        // SAFETY: the size is not 0, and each block is written within its bounds and freed once below.
                        unsafe {
                            let block = AlignedJemalloc.alloc(layout);
                            block.write_bytes(7, size);
                            AlignedJemalloc.realloc(block, layout, size + 3)
                        }
                    })
                    .collect();
                let layout = Layout::from_size_align(size + 3, align).expect("a small layout");
                for block in blocks {
                    assert_eq!(block.addr() % align, 0, "{layout:?}");
                    // SAFETY: as above.
                    unsafe {
                        assert!(std::slice::from_raw_parts(block, size).iter().all(|byte| *byte == 7));
                        AlignedJemalloc.dealloc(block, layout);
                    }
                }
            }
        }
    }
}
