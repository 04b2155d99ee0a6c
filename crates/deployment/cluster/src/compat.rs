//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::ClusterContext;
use crate::moving::imports::{SlotImports, add_import, announced};
use crate::moving::task::MigrationTask;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::background::foreign_keys::{filled_slots, remove_slice};
use redoubt_engine::client::Client;
use redoubt_ha::slot_move::SlotMove;
use std::sync::Arc;

#[doc(hidden)]
#[deprecated(note = "the controller moves spare replicas by itself")]
pub fn use_spares(_: &ClusterContext) {}

/// Removes all keys from these slots before they are imported.
#[deprecated(note = "it goes on after a later import has filled the slots")]
pub fn empty(context: &ClusterContext, slots: SlotBounds) {
    for slot in announced(context, filled_slots(&context.core, |slot| (slots.0..=slots.1).contains(&slot))) {
        while remove_slice(&context.core, slot, true) {}
    }
}

impl SlotImports {
    /// Like `try_begin`, without its checks.
    #[deprecated(note = "it replaces an import whose slots may have moved already")]
    pub fn begin(&self, client: &Arc<Client>, plan: SlotMove, task: Arc<MigrationTask>) -> bool {
        add_import(&mut self.all.lock(), client, plan, task)
    }
}
