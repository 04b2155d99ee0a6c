//! Asks jemalloc whether an allocation is worth moving. The fields of the answer are described in its `src/ctl.c`.
#![allow(unsafe_code)]

use std::ptr;
use std::sync::LazyLock;

/// A size class with less than one free region in this many is left as it is.
const DENSE: usize = 32;

/// The answer of `experimental.utilization.query`. A slab is a few pages of regions of one size, and a bin is all slabs of that size.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct Utilization {
    /// Address of the slab that the next allocation of this size comes from.
    next_slab: usize,
    slab_free: usize,
    slab_regions: usize,
    slab_bytes: usize,
    bin_free: usize,
    bin_regions: usize,
}

impl Utilization {
    /// True unless the slab is nearly full, is being filled, or is in a bin that has no slab to spare. Moving out of all others, and not
    /// only out of the emptiest, empties them in one pass.
    fn favours_moving(self, address: usize) -> bool {
        let is_next = (self.next_slab..self.next_slab + self.slab_bytes).contains(&address);
        let bin_is_sparse = self.bin_free >= self.slab_regions.max(self.bin_regions / DENSE);
        !is_next
            && bin_is_sparse
            && 4 * self.slab_free * self.bin_regions >= self.bin_free * self.slab_regions
    }
}

/// True if a copy of the allocation would help to empty its slab.
///
/// # Safety
/// `start` is that of a live allocation of jemalloc.
pub(super) unsafe fn is_worth_moving(start: *const u8) -> bool {
    static CONTROL: LazyLock<Option<[usize; 3]>> = LazyLock::new(|| {
        let mut control = [0; 3];
        tikv_jemalloc_ctl::raw::name_to_mib(b"experimental.utilization.query\0", &mut control).ok()?;
        Some(control)
    });
    let Some(control) = &*CONTROL else { return false };
    let (mut answer, mut len, mut question) = (Utilization::default(), size_of::<Utilization>(), start);
    // SAFETY: the control takes one pointer, and fills in a pointer and five numbers of the C type size_t.
    let error = unsafe {
        tikv_jemalloc_sys::mallctlbymib(
            control.as_ptr(),
            control.len(),
            ptr::from_mut(&mut answer).cast(),
            &raw mut len,
            ptr::from_mut(&mut question).cast(),
            size_of::<*const u8>(),
        )
    };
    error == 0 && answer.favours_moving(start.addr())
}

#[cfg(test)]
mod tests {
    use super::Utilization;

    #[test]
    fn only_sparse_slabs_of_sparse_bins_are_emptied() {
        let sparse = Utilization {
            next_slab: 4096,
            slab_free: 32,
            slab_regions: 64,
            slab_bytes: 4096,
            bin_free: 3200,
            bin_regions: 6400,
        };
        assert!(sparse.favours_moving(8192));
        assert!(!sparse.favours_moving(8191), "the slab is being filled");
        assert!(!Utilization { slab_free: 0, ..sparse }.favours_moving(8192));
        assert!(!Utilization { bin_free: 100, ..sparse }.favours_moving(8192));
        let large = Utilization { slab_regions: 1, slab_bytes: 1 << 20, ..Utilization::default() };
        assert!(!large.favours_moving(1 << 30));
    }
}
