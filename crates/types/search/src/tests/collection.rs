//! Hashes in a map, with one index over them.

use crate::*;
use bytes::Bytes;
use redoubt_locks::Mutex;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) type MapHash = BTreeMap<Vec<u8>, Bytes>;

impl HashFields for MapHash {
    fn get(&self, name: &[u8]) -> Option<Cow<'_, [u8]>> {
        BTreeMap::get(self, name).map(|value| value[..].into())
    }

    fn share(&self, name: &[u8]) -> Option<Bytes> {
        BTreeMap::get(self, name).cloned()
    }

    fn all(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.iter().map(|(name, value)| (name.clone(), value.to_vec())).collect()
    }
}

pub(super) const SCOPE: SearchScope<'static> = SearchScope {
    now_ms: 0,
    is_hidden: &|_| false,
    elapsed_ms: &|| 0.0,
    is_cancelled: &|| false,
    bytes_max: usize::MAX,
    budget_ns: u64::MAX,
    threads: 2,
    yields: false,
};

pub(super) fn split(line: &str) -> Vec<&[u8]> {
    line.split_whitespace().map(str::as_bytes).collect()
}

/// Hashes under one lock, which stands for that of their partition.
pub(super) struct IndexedMap {
    pub(super) catalog: Catalog,
    pub(super) index: Arc<SearchIndex>,
    pub(super) hashes: Mutex<BTreeMap<Vec<u8>, MapHash>>,
}

impl IndexedMap {
    pub(super) fn new(definition: &str) -> IndexedMap {
        let mut catalog = Catalog::default();
        let index = catalog
            .apply(CatalogChange { kind: ChangeKind::Create, arguments: &split(definition) }, &|_| Ok(()))
            .unwrap()
            .unwrap();
        IndexedMap { catalog, index, hashes: Mutex::default() }
    }

    /// Replaces a hash; without fields it is removed.
    pub(super) fn set(&self, key: impl ToString, fields: &[(&str, &[u8])]) {
        let hash: MapHash =
            fields.iter().map(|(name, value)| (name.as_bytes().to_vec(), value.to_vec().into())).collect();
        self.put(key.to_string().as_bytes(), hash);
    }

    pub(super) fn put(&self, name: &[u8], hash: MapHash) {
        let mut hashes = self.hashes.lock();
        self.index.update(
            IndexedKey { name, slot: 0, expire_ms: None, written: Some(self.index.statistics().changes) },
            (!hash.is_empty()).then_some(DocumentRef::Hash(&hash)),
        );
        if hash.is_empty() {
            hashes.remove(name)
        } else {
            hashes.insert(name.to_vec(), hash)
        };
    }

    /// Runs FT.SEARCH with a vector as `$v`.
    pub(super) fn search(
        &self,
        scope: &SearchScope<'_>,
        query: &str,
        options: &str,
        vector: &[u8],
    ) -> Result<Hits, SearchError> {
        let arguments =
            [vec![query.as_bytes()], split(options), split("DIALECT 2 PARAMS 2 v"), vec![vector]].concat();
        let request = SearchRequest::parse(SearchKind::Search, &self.index.schema(), &arguments)?;
        Ok(request.run(&self.index, scope, &mut &*self, false)?.remove(0))
    }

    /// Returns the keys of all matches.
    pub(super) fn keys(&self, query: &str, vector: &[u8]) -> Vec<Vec<u8>> {
        self.search(&SCOPE, query, "NOCONTENT LIMIT 0 100000", vector)
            .unwrap()
            .page
            .into_iter()
            .map(|hit| hit.key)
            .collect()
    }
}

impl DocumentReader for &IndexedMap {
    fn read(&mut self, key: &[u8], visit: &mut dyn FnMut(DocumentRef<'_>)) {
        if let Some(hash) = self.hashes.lock().get(key) {
            visit(DocumentRef::Hash(hash));
        }
    }
}
