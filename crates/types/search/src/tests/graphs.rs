//! Recall of HNSW fields beside exact search, and their images.

use super::collection::IndexedMap;
use crate::IndexedKey;
use fastrand::Rng;
use redoubt_vectors::{FloatType, Metric, VectorFormat};

const DOCUMENTS: u32 = 3000;

/// Random vectors around a few centers.
struct VectorSource(Rng, FloatType);

impl VectorSource {
    fn next(&mut self) -> Vec<u8> {
        let format = VectorFormat { float: self.1, dimensions: 12, metric: Metric::L2 };
        let (mut center, mut bytes) = (Rng::with_seed(self.0.u64(..20)), Vec::new());
        (0..12).for_each(|_| format.push(&mut bytes, center.f64() + self.0.f64() - 1.0));
        bytes
    }

    /// Writes and removes random documents.
    fn change(&mut self, map: &IndexedMap, count: u32) {
        for _ in 0..count {
            let key = self.0.u32(..DOCUMENTS);
            if self.0.u32(..8) == 0 {
                map.set(key, &[])
            } else {
                map.set(key, &[("v", &self.next()), ("n", key.to_string().as_bytes())])
            }
        }
    }

    /// Returns the share of the exact results that the graph finds.
    fn recall(&mut self, map: &IndexedMap, query: &str) -> f64 {
        let (mut found, mut all) = (0, 0);
        for vector in (0..40).map(|_| self.next()) {
            let (exact, near) =
                (map.keys(&query.replace("@graph", "@flat"), &vector), map.keys(query, &vector));
            found += exact.iter().filter(|key| near.contains(key)).count();
            all += exact.len();
        }
        found as f64 / all as f64
    }
}

fn map_of(float: &str, metric: &str) -> IndexedMap {
    let format = format!("TYPE {float} DIM 12 DISTANCE_METRIC {metric}");
    IndexedMap::new(&format!(
        "i SCHEMA n NUMERIC v AS flat VECTOR FLAT 6 {format} v AS graph VECTOR HNSW 12 {format} M 8 EF_CONSTRUCTION 50 EF_RUNTIME 30"
    ))
}

#[test]
fn the_graph_finds_the_nearest_after_updates_and_removals() {
    for (name, float, metric, radius) in [
        ("FLOAT32", FloatType::Single, "COSINE", 0.2),
        ("FLOAT16", FloatType::Half, "L2", 0.8),
        ("FLOAT32", FloatType::Single, "IP", 0.0),
    ] {
        let (map, mut source) = (map_of(name, metric), VectorSource(Rng::with_seed(1), float));
        source.change(&map, 3 * DOCUMENTS);
        for query in [
            "*=>[KNN 10 @graph $v]",
            "@n:[0 2400]=>[KNN 10 @graph $v]",
            "@n:[0 30]=>[KNN 10 @graph $v]",
            &format!("@graph:[VECTOR_RANGE {radius} $v]"),
        ] {
            let recall = source.recall(&map, query);
            assert!(recall >= 0.95, "{metric} {query}: {recall}");
        }
    }
}

#[test]
fn expired_documents_make_room_for_the_next_nearest() {
    let (map, mut source) = (map_of("FLOAT32", "COSINE"), VectorSource(Rng::with_seed(3), FloatType::Single));
    source.change(&map, DOCUMENTS);
    let (query, vector) = ("*=>[KNN 10 @graph $v]", source.next());
    let nearest = map.keys(query, &vector);
    nearest.iter().for_each(|name| {
        map.index.update_expiry(IndexedKey { name, slot: 0, expire_ms: Some(0), written: None })
    });
    let next = map.keys(query, &vector);
    assert!(next.len() == 10 && next.iter().all(|key| !nearest.contains(key)));
}

/// Loads the documents of a map, in another order than they were written, behind the pieces of an image.
fn load(map: &IndexedMap, pieces: &[Vec<u8>]) -> (IndexedMap, usize) {
    let loaded = map_of("FLOAT32", "COSINE");
    pieces.iter().for_each(|piece| drop(loaded.catalog.restore(piece)));
    map.hashes.lock().iter().for_each(|(key, hash)| loaded.put(key, hash.clone()));
    let linked = loaded.index.finish_restore().unwrap();
    (loaded, linked)
}

#[test]
fn an_image_gives_the_same_answers_and_a_stale_one_gives_right_ones() {
    let (map, mut source) = (map_of("FLOAT32", "COSINE"), VectorSource(Rng::with_seed(2), FloatType::Single));
    source.change(&map, 2 * DOCUMENTS);
    let (loaded, linked) = load(&map, &map.index.image().collect::<Vec<_>>());
    assert_eq!((linked, loaded.keys("*", b"")), (0, map.keys("*", b"")));
    for vector in (0..100).map(|_| source.next()) {
        // So small a search is often wrong, and then in the same way.
        let query = "*=>[KNN 2 @graph $v EF_RUNTIME 2]";
        assert_eq!(loaded.keys(query, &vector), map.keys(query, &vector));
    }
    let mut pieces: Vec<_> = map.index.image().inspect(|_| source.change(&map, 100)).collect();
    for round in 0..4 {
        let (loaded, linked) = load(&map, &pieces);
        assert!(linked > 0 && (round > 0 || linked < 600), "{linked}");
        assert_eq!(loaded.index.statistics().documents, map.index.statistics().documents);
        assert!(source.recall(&loaded, "*=>[KNN 10 @graph $v]") >= 0.95);
        (0..DOCUMENTS).for_each(|key| loaded.set(key, &[]));
        let at = source.0.usize(..pieces[1].len());
        pieces[1][at] ^= 1;
    }
}
