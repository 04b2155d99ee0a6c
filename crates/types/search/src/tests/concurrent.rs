//! Searches while documents change.

use super::collection::{IndexedMap, SCOPE};
use crate::{SearchError, SearchScope};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const SCHEMA: &str = "i SCHEMA color TAG n NUMERIC text TEXT";

/// Writes a document whose fields all follow from one number. Its word is new each time, so the numbers of terms are used again.
fn write(map: &IndexedMap, key: u32, number: u32) {
    let color = ["red", "blue"][number as usize % 2];
    map.set(
        key,
        &[
            ("color", color.as_bytes()),
            ("n", number.to_string().as_bytes()),
            ("text", format!("{color}{number}").as_bytes()),
        ],
    );
}

#[test]
fn each_hit_is_one_version_of_its_document_and_matches() {
    let (map, is_done) = (IndexedMap::new(SCHEMA), AtomicBool::new(false));
    // The first 1,000 are always red.
    (0..3000).for_each(|key| write(&map, key, 2 * key));
    let change = |seed| {
        let mut rng = fastrand::Rng::with_seed(seed);
        while !is_done.load(Relaxed) {
            write(&map, rng.u32(..1000), 2 * rng.u32(..1 << 20));
            write(&map, rng.u32(1000..3000), rng.u32(..1 << 21));
            map.set(rng.u32(1000..3000), &[]);
        }
    };
    let results: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| change(1));
        let queries =
            ["@color:{red}", "-@color:{blue}", "@n:[0 inf] -(@color:{blue} blue*) @color:{red}"].repeat(10);
        let results = scope
            .spawn(|| {
                queries
                    .into_iter()
                    .map(|query| map.search(&SCOPE, query, "RETURN 1 n SORTBY n LIMIT 0 5000", b""))
                    .collect()
            })
            .join();
        is_done.store(true, Relaxed);
        results.unwrap()
    });
    for hits in results.into_iter().map(Result::unwrap) {
        let numbers: Vec<u32> = hits.page.iter().map(|hit| hit.values[0].number().unwrap() as u32).collect();
        assert!(numbers.is_sorted() && numbers.iter().all(|number| number % 2 == 0));
        let keys: std::collections::BTreeSet<_> = hits.page.iter().map(|hit| &hit.key).collect();
        assert_eq!((keys.len(), hits.total), (numbers.len(), numbers.len()));
        assert_eq!(keys.iter().filter(|key| key.len() < 4).count(), 1000);
    }
}

/// The clock is read between slices. A write from there would never end if the search held the index.
#[test]
fn writers_get_the_index_between_the_slices_of_a_search() {
    let (map, writes) = (IndexedMap::new(SCHEMA), AtomicUsize::new(0));
    (0..20_000).for_each(|key| write(&map, key, 0));
    let elapsed_ms = &|| {
        map.set(19_999 - writes.fetch_add(1, Relaxed), &[("color", b"green")]);
        0.0
    };
    let hits = map
        .search(
            &SearchScope { elapsed_ms, threads: 1, ..SCOPE },
            "-@color:{green}",
            "LIMIT 0 0 TIMEOUT 1 NOCONTENT",
            b"",
        )
        .unwrap();
    assert!((20_000 - writes.load(Relaxed)..=20_000 - 5).contains(&hits.total), "{}", hits.total);
    assert_eq!(
        map.search(&SearchScope { budget_ns: 100_000, ..SCOPE }, "*", "", b"").unwrap_err(),
        SearchError::OverBudget
    );
    let late = map.search(&SearchScope { elapsed_ms: &|| 2.0, ..SCOPE }, "*", "TIMEOUT 1", b"");
    assert_eq!(late.unwrap_err().to_string(), "Timeout limit was reached");
}

/// Between any two slices some documents change their word, to one that the query has too. None of them may be missed.
#[test]
fn a_document_that_always_matches_is_found_however_it_changes() {
    // The second number of changes is more than an index remembers.
    for (changes, query) in
        [(5, "red*"), (5, "red0 | red1 | red*"), (1100, "red*"), (5, "@n:[0 9] | @n:[10 inf]")]
    {
        let (map, next) = (IndexedMap::new(SCHEMA), AtomicUsize::new(0));
        (0..3000).for_each(|key| write(&map, key, 2 * key));
        let elapsed_ms = &|| {
            // Later slices see no changes, so that the search ends.
            let round = next.fetch_add(1, Relaxed) as u32;
            let keys = (round * changes..(round + 1) * changes).filter(|_| round < 12);
            let number = |key| if query.starts_with('@') { 0 } else { 2 * (100_000 + key) };
            keys.for_each(|key| write(&map, 2999 - key % 3000, number(key)));
            0.0
        };
        let scope = SearchScope { elapsed_ms, threads: 1, ..SCOPE };
        let hits = map.search(&scope, query, "LIMIT 0 0 TIMEOUT 1 NOCONTENT VERBATIM", b"").unwrap();
        assert_eq!(hits.total, 3000, "{query}, {changes} changes");
    }
}

#[test]
fn rewriting_documents_takes_no_more_memory() {
    let map = IndexedMap::new(SCHEMA);
    let fill = |round: u32| {
        (0..500).for_each(|key| write(&map, key, 100_000 + 500 * round + key));
        map.index.statistics().bytes()
    };
    let sizes: Vec<usize> = (0..10).map(fill).collect();
    assert_eq!(sizes[1], sizes[9]);
    (0..500).for_each(|key| map.set(key, &[]));
    let statistics = map.index.statistics();
    assert_eq!((statistics.documents, statistics.words, statistics.postings), (0, 0, 0));
}
