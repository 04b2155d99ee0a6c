//! Decides when the append-only file has to be rewritten before its turn, because its disk is running out of room.
//!
//! A rewrite needs space for a new base file before it can remove the old files. If those have grown until that space is gone, no rewrite
//! succeeds any more, and the disk fills for good. So a rewrite begins while there is still room for the base, and for half as much again,
//! which the writes during the rewrite may take.

/// Least growth of the files for which an early rewrite is worth it, bytes.
const GROWTH_MIN: u64 = 1 << 20;

/// The sizes on which the decision rests, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskUse {
    /// The append-only files: now, and at the end of the last rewrite.
    pub(super) size: u64,
    pub(super) rewritten_size: u64,
    /// The data in memory; 0 if that is not known.
    pub(super) data: u64,
    pub(super) free: u64,
}

impl DiskUse {
    /// Returns an estimate of the next base file. It is seldom larger than the files that it replaces, or than the data in memory.
    fn next_base(&self) -> u64 {
        if self.data == 0 { self.size } else { self.size.min(self.data) }
    }

    /// True if a rewrite has to begin now. On a disk that is always short of room, the files must have grown by an eighth first.
    /// A base that may not fit is not begun early, because it would take the space that the appends need.
    pub(super) fn is_tight(&self) -> bool {
        let growth = self.size.saturating_sub(self.rewritten_size);
        (self.next_base()..self.next_base() / 2 * 3).contains(&self.free)
            && growth >= GROWTH_MIN.max(self.rewritten_size / 8)
    }

    /// True if space has been freed since a failed rewrite began with `free_then` bytes free, so that the next need not wait.
    pub(super) fn has_gained_room(&self, free_then: u64) -> bool {
        self.free >= free_then.saturating_add(GROWTH_MIN.max(self.next_base() / 4))
    }

    /// True if the next rewrite must not wait either, because soon none would fit. The last one may have failed for a cause that has
    /// passed, such as a lack of threads. This allows four attempts while the disk is tight.
    pub(super) fn is_running_out(&self, free_then: u64) -> bool {
        self.is_tight() && self.free.saturating_add(GROWTH_MIN.max(self.next_base() / 8)) <= free_then
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Overwrites 100 MB of data on a disk of this size, which also has a snapshot of them. A rewrite takes as long as `during` MB of
    /// writes, and only a tight disk begins one. Returns the least free space in MB, and the number of rewrites.
    fn least_free(disk: i64, during: i64) -> (i64, u32) {
        let (mut size, mut rewritten, mut least, mut rewrites) = (100, 100, disk, 0);
        for _ in 0..10_000 {
            size += 1;
            let free = disk - 100 - size;
            let [now, then, free_bytes] = [size, rewritten, free].map(|mb| (mb.max(0) as u64) << 20);
            if (DiskUse { size: now, rewritten_size: then, data: 100 << 20, free: free_bytes }).is_tight() {
                least = least.min(free - 100 - during);
                (size, rewritten, rewrites) = (100 + during, 100 + during, rewrites + 1);
            }
        }
        (least, rewrites)
    }

    #[test]
    fn four_times_the_data_are_enough_while_a_rewrite_sees_two_fifths_of_them_written() {
        for during in [0, 10, 30, 40] {
            let (least, rewrites) = least_free(400, during);
            assert!(
                least >= 0 && (100..700).contains(&rewrites),
                "{during}: {least} MB, {rewrites} rewrites"
            );
        }
    }

    #[test]
    fn a_disk_with_room_or_files_without_growth_need_no_rewrite() {
        let mb = |count: u64| count << 20;
        let tight = DiskUse { size: mb(160), rewritten_size: mb(100), data: mb(100), free: mb(140) };
        assert!(tight.is_tight());
        assert!(!DiskUse { free: mb(150), ..tight }.is_tight());
        assert!(!DiskUse { size: mb(110), ..tight }.is_tight());
        assert!(!DiskUse { free: mb(99), ..tight }.is_tight(), "the base would not fit");
        // Data that compress well need no more room than their files have.
        assert!(!DiskUse { data: mb(1000), free: mb(240), ..tight }.is_tight());
        assert!(tight.has_gained_room(mb(100)) && !tight.has_gained_room(mb(130)));
    }

    #[test]
    fn a_failed_rewrite_is_tried_again_a_few_times_before_the_disk_is_too_full_for_it() {
        let (mut free_then, mut attempts) = (400 << 20, Vec::new());
        for free in (0..400u64).rev() {
            let disk = DiskUse {
                size: (500 - free) << 20,
                rewritten_size: 100 << 20,
                data: 100 << 20,
                free: free << 20,
            };
            if disk.is_running_out(free_then) {
                free_then = disk.free;
                attempts.push(free);
            }
        }
        assert_eq!(attempts, [149, 136, 123, 110]);
    }
}
