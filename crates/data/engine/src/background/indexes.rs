//! Search indexes in snapshots, and the thread that indexes the keys which are older than an index.

use crate::core::Core;
use crate::core::vital::VitalThread;
use redoubt_clock::unix_ms;
use redoubt_store::Txn;
use redoubt_store::search::codec::{DEFINITIONS_FIELD, IMAGE_FIELD, UNREADABLE_FIELD, decode};
use redoubt_store::search::{CatalogChange, OwnedCall, SearchError, SearchIndex, shown_call};
use std::sync::Arc;

/// Returns all indexes.
pub fn all(core: &Core) -> Vec<Arc<SearchIndex>> {
    core.keyspace.indexes().catalog().iter().map(|(_, index)| Arc::clone(index)).collect()
}

/// Loads an auxiliary field of a snapshot that describes search indexes and returns true; returns false for other fields.
/// `defined` gets each call that has created an index or an alias, while all partitions are held. The caller holds none.
pub fn load_field(core: &Core, name: &[u8], value: &[u8], mut defined: impl FnMut(&[&[u8]])) -> bool {
    let loaded = match name {
        DEFINITIONS_FIELD => decode::<Vec<OwnedCall>>(value)
            .map(|calls| calls.iter().for_each(|call| define(core, call, &mut defined))),
        IMAGE_FIELD => core.keyspace.indexes().catalog().restore(value),
        UNREADABLE_FIELD => Err(SearchError::Refused(String::from_utf8_lossy(value).into())),
        _ => return false,
    };
    if let Err(error) = loaded {
        tracing::warn!("Search indexes of the snapshot are not read: {error}");
    }
    true
}

fn define(core: &Core, call: &OwnedCall, defined: &mut impl FnMut(&[&[u8]])) {
    let words: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    txn.acquire(core.keyspace.all_partitions());
    let change =
        CatalogChange::from_call(&words).ok_or_else(|| SearchError::Refused("unknown command".into()));
    match change.and_then(|change| txn.change_indexes(change, false, &|_| Ok(()))) {
        Ok(_) => defined(&words),
        Err(SearchError::Redundant(_)) => {}
        Err(error) => {
            tracing::warn!("A search index of the snapshot is missing ({error}): {}", shown_call(call))
        }
    }
}

/// Completes the indexes once the keys of a snapshot are loaded, or the loading has failed.
pub fn finish_loading(core: &Core) {
    for index in all(core) {
        let Some(linked) = index.finish_restore() else { continue };
        let (schema, documents) = (index.schema(), index.statistics().documents);
        tracing::info!(
            "Search index {} is loaded: {documents} documents, {linked} vectors linked anew",
            schema.name()
        );
    }
}

/// Starts the job that adds existing keys to new search indexes, if one needs it.
pub fn build_if_due(core: &Arc<Core>) {
    if !core.background.is_busy("indexer") && unfinished(core).is_some() {
        let own = Arc::clone(core);
        core.in_background("indexer", move || build(&own));
    }
}

fn unfinished(core: &Core) -> Option<Arc<SearchIndex>> {
    core.keyspace
        .indexes()
        .catalog()
        .iter()
        .map(|(_, index)| index)
        .find(|index| index.scan().is_some())
        .cloned()
}

fn build(core: &Arc<Core>) {
    let _vital = VitalThread::new(core, "the thread that builds search indexes");
    let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
    while let Some(index) = unfinished(core).filter(|_| !*core.stop.borrow()) {
        txn.scan_for_index(&index);
        core.memory.report();
    }
}
