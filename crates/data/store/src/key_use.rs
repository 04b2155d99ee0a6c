//! The use of keys as one server tells it to another, so that both would evict the same ones.

use crate::key::Key;
use crate::txn::Txn;
use crate::walk::KeyWalk;
use std::ops::ControlFlow;

/// Keys that a step looks at.
const STEP_KEYS: usize = 256;

impl Txn<'_> {
    /// Takes a step of a walk with a transaction that holds nothing. Gives `visit` the database, the name and the use of each key that was
    /// accessed in the last `seconds`: its frequency under LFU, and otherwise its idle time. Returns the number of keys that it has looked
    /// at, or `None` at the end.
    pub fn walk_used(
        &mut self,
        walk: &mut KeyWalk,
        seconds: u32,
        mut visit: impl FnMut(usize, &[u8], u32),
    ) -> Option<usize> {
        let mut seen = 0;
        let goes_on = self.walk_on(walk, |txn, table, cursor| {
            let next = table.scan(cursor, &mut |entry| {
                seen += 1;
                if let Some(used) = txn.clock.use_within(entry.clock(), seconds) {
                    visit(txn.db(), entry.key(), used);
                }
            });
            if seen < STEP_KEYS { ControlFlow::Continue(next) } else { ControlFlow::Break(next) }
        });
        goes_on.then_some(seen)
    }

    /// Takes over the use of a key that `walk_used` has found on another server, unless the key was used more here.
    pub fn note_use(&mut self, key: &Key<'_>, used: u32) {
        if let Some(entry) = self.find_raw(key).map(|location| location.entry()) {
            entry.set_clock(self.clock.merged(entry.clock(), used));
        }
    }
}
