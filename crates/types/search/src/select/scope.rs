//! The surroundings of a search: visible documents, limits on its work, and its threads.

use crate::document::DocumentRef;
use crate::error::{Result, SearchError};
use crate::index::{DocumentRecord, IndexContents, SearchIndex};
use crate::meter::SearchScope;
use redoubt_locks::RwLockReadGuard;
use roaring::RoaringBitmap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// Estimated work for which an index stays locked, nanoseconds.
pub(super) const SLICE_NS: u64 = 200_000;
/// Estimated work that is worth a thread, nanoseconds.
const THREAD_NS: u64 = 2_000_000;

/// Access to the keyspace for loading documents.
pub trait DocumentReader {
    /// Calls `visit` with the document at a key, if there is one, while the key's partition is locked.
    fn read(&mut self, key: &[u8], visit: &mut dyn FnMut(DocumentRef<'_>));
}

/// The context of one running search: its index, scope and timeout, and the work spent so far against the budget.
pub(super) struct SearchRun<'a> {
    pub(super) index: &'a SearchIndex,
    pub(super) scope: &'a SearchScope<'a>,
    /// TIMEOUT; 0 for none.
    pub(super) timeout_ms: u64,
    pub(super) spent_ns: AtomicU64,
    /// The most bytes that the test of one document has needed.
    pub(super) bytes: AtomicUsize,
}

impl SearchRun<'_> {
    #[inline]
    pub(super) fn shows(&self, record: &DocumentRecord) -> bool {
        record.sequence != 0 && record.expire_ms > self.scope.now_ms && !(self.scope.is_hidden)(record.slot)
    }

    /// Locks the index for a slice of work.
    pub(super) fn slice(&self) -> RwLockReadGuard<'_, IndexContents> {
        if self.scope.yields {
            // The kernel would let a worker on the same core wait for milliseconds.
            std::thread::yield_now();
        }
        self.index.read()
    }

    /// Accounts for work that is about to be done, and checks the limits.
    pub(super) fn spend(&self, nanoseconds: u64) -> Result<()> {
        if self.spent_ns.fetch_add(nanoseconds, Relaxed).saturating_add(nanoseconds) > self.scope.budget_ns {
            return Err(SearchError::OverBudget);
        }
        self.scope.check_memory(self.bytes.load(Relaxed))?;
        self.scope.check_timeout(self.timeout_ms)
    }

    /// Adds work within the test of one document or term to `pending_ns`, and accounts for it now and then. Returns false if the
    /// search is over. The outcome of that test is then of no use, and the next `spend` fails.
    #[inline]
    pub(super) fn goes_on(&self, pending_ns: &mut u64, nanoseconds: u64) -> bool {
        *pending_ns += nanoseconds;
        *pending_ns < SLICE_NS || self.spend(std::mem::take(pending_ns)).is_ok()
    }

    /// Visits documents in slices, between which writers get the index. Each costs about `each_ns`. Returns one state for each thread that
    /// took part.
    pub(super) fn scan<S: Default + Send>(
        &self,
        documents: &RoaringBitmap,
        each_ns: u64,
        visit: impl Fn(&mut S, &IndexContents, &[u32]) + Sync,
    ) -> Result<Vec<S>> {
        let total_ns = documents.len().saturating_mul(each_ns);
        self.spend(total_ns)?;
        let remaining = redoubt_locks::Mutex::new(documents.iter());
        let work = || {
            let (mut state, mut slice) = (S::default(), Vec::new());
            loop {
                slice.extend(remaining.lock().by_ref().take(SLICE_NS.div_ceil(each_ns) as usize));
                self.spend(0)?;
                if slice.is_empty() {
                    return Ok(state);
                }
                visit(&mut state, &self.slice(), &slice);
                slice.clear();
            }
        };
        std::thread::scope(|scope| {
            // If the system has no thread to give, the others do its share.
            let spawn = |_| redoubt_threads::spawn_scoped("search", scope, work).ok();
            let helpers: Vec<_> =
                (1..self.scope.threads.min((total_ns / THREAD_NS) as usize)).filter_map(spawn).collect();
            let others = helpers
                .into_iter()
                .map(|helper| helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            std::iter::once(work()).chain(others).collect()
        })
    }
}
