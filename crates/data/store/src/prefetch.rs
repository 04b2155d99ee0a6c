//! CPU prefetch hints.
#![allow(unsafe_code)]

/// Prefetch hint for memory that is used at once. Targets the L1 cache, which allows few outstanding requests and drops
/// further ones.
pub(crate) const NOW: bool = true;
/// Prefetch hint for memory that is used later. Targets the L2 cache, which allows many outstanding requests.
pub(crate) const SOON: bool = false;

/// Asks for the cache line at `address`, `NOW` or `SOON`; any address is fine.
#[inline]
pub(crate) fn prefetch<const WHEN: bool>(address: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: a prefetch never faults.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _MM_HINT_T1, _mm_prefetch};
        if WHEN == NOW {
            _mm_prefetch::<_MM_HINT_T0>(address.cast());
        } else {
            _mm_prefetch::<_MM_HINT_T1>(address.cast());
        }
    }
    #[cfg(all(target_arch = "aarch64", not(miri)))]
    // SAFETY: as above; it changes neither registers nor memory.
    unsafe {
        use std::arch::asm;
        if WHEN == NOW {
            asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, preserves_flags, readonly));
        } else {
            asm!("prfm pldl2keep, [{}]", in(reg) address, options(nostack, preserves_flags, readonly));
        }
    }
    #[cfg(any(not(any(target_arch = "x86_64", target_arch = "aarch64")), miri))]
    let _ = address;
}
