//! Active defragmentation: a background thread reallocates keys and values from sparsely used allocator pages, and returns
//! the freed pages to the operating system.
//!
//! Only addresses change, not contents. So the thread is not admitted as a write, replicates nothing, and runs on primaries
//! and replicas alike (docs/decisions/0036-caches.md).

mod effort;
mod hint;

use crate::core::Core;
use crate::core::vital::VitalThread;
use crate::data::memory::{self, purge, switch_thread_cache};
use effort::PageUse;
use redoubt_store::{DefragPass, Txn};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Time after a pass that has found little to move, unless the waste grows by a quarter.
const REST: Duration = Duration::from_secs(60);

/// Starts a pass when one is due.
#[derive(Default)]
pub struct Defragmenter {
    /// Returns the bytes that it has moved, if it has looked at all values.
    pass: Option<oneshot::Receiver<Option<u64>>>,
    /// The end of the last pass and the waste that it left, if it found little to move.
    in_vain: Option<(Instant, u64)>,
}

impl Defragmenter {
    /// Starts a pass if the allocator's last figures ask for it. Returns true if it has, so that pages are about to be given back.
    pub fn start_if_due(&mut self, core: &Arc<Core>) -> bool {
        let values = core.values();
        let is_running = core.background.is_busy("defrag");
        if is_running || !values.defrag.is_on || !memory::is_measured() || core.loading.is_on() {
            return false;
        }
        if let Some(moved) = self.pass.take().and_then(|mut pass| pass.try_recv().ok()?) {
            core.memory.measured();
            let waste = page_use().waste();
            self.in_vain = (moved < waste / 4).then(|| (Instant::now(), waste));
        }
        let pages = page_use();
        self.in_vain.take_if(|(at, waste)| at.elapsed() > REST || pages.waste() > *waste + *waste / 4);
        let effort = pages.effort(&values.defrag, values.maxmemory).filter(|_| self.in_vain.is_none());
        if effort.is_none() && !pages.needs_purge(&values.defrag, values.maxmemory) {
            return false;
        }
        let own = Arc::clone(core);
        let work = move || {
            let _vital = VitalThread::new(&own, "the thread that defragments memory");
            let moved = effort.and_then(|effort| run_pass(&own, effort));
            purge();
            moved
        };
        self.pass = Some(core.in_background("defrag", work));
        true
    }
}

fn page_use() -> PageUse {
    use tikv_jemalloc_ctl::stats;
    let [allocated, active, resident, metadata] =
        [stats::allocated::read(), stats::active::read(), stats::resident::read(), stats::metadata::read()]
            .map(|bytes| bytes.unwrap_or(0) as u64);
    PageUse { allocated, active, dirty: resident.saturating_sub(active + metadata) }
}

/// Walks over all keys once, and returns the bytes that it has moved, unless it has left some values out.
fn run_pass(core: &Core, mut effort: u64) -> Option<u64> {
    // A cache would hand out the very regions that were just freed.
    switch_thread_cache(false);
    let (began, mut moved) = (Instant::now(), 0);
    core.defrag.0.lock().since = Some(began);
    let mut txn = Txn::new(&core.keyspace, 0, fastrand::Rng::new());
    let (mut pass, mut is_over) = (DefragPass::new(hint::is_worth_moving), false);
    while !is_over && !*core.stop.borrow() && !core.loading.is_on() {
        let (values, pages) = (core.values(), page_use());
        if !values.defrag.is_on {
            break;
        }
        // The waste falls only late in a pass, and then the rest of it is still needed.
        effort = effort
            .max(pages.effort(&values.defrag, values.maxmemory).unwrap_or(0))
            .min(values.defrag.efforts.1);
        core.defrag.0.lock().effort = effort;
        let (slice, started) = (Instant::now(), core.start_latency(&values));
        is_over = loop {
            let Some(counts) = pass.step(&mut txn) else { break true };
            moved += counts.bytes;
            core.defrag.0.lock().counts += counts;
            if slice.elapsed() >= values.defrag.slice {
                break false;
            }
        };
        core.note_latency("active-defrag-cycle", started);
        redoubt_store::free_replaced_arrays();
        core.memory.report_if_limited();
        std::thread::sleep(slice.elapsed().mul_f64((100 - effort) as f64 / effort as f64));
    }
    let mut figures = core.defrag.0.lock();
    (figures.effort, figures.since, figures.total) = (0, None, figures.total + began.elapsed());
    is_over.then_some(moved)
}
