//! Keys stay where they belong while tables are listed, resized, trimmed and defragmented.

use redoubt_store::{DefragPass, Expiry, Keyspace, Txn};
use std::collections::BTreeSet;

type Model = BTreeSet<Vec<u8>>;

fn always(_: *const u8) -> bool {
    true
}

fn change(txn: &mut Txn<'_>, model: &mut Model, name: Vec<u8>, adds: bool) {
    let key = txn.key(&name);
    txn.acquire_one(txn.keyspace().partition_of(key.slot));
    assert_eq!(txn.contains(&key), model.contains(&name));
    if adds {
        txn.set_string(&key, b"v", Expiry::At(1000));
        model.insert(name);
    } else {
        assert_eq!(txn.remove(&key), model.remove(&name));
    }
    txn.release();
}

fn check(txn: &mut Txn<'_>, model: &Model) {
    let (mut scanned, mut cursor) = (Vec::new(), 0);
    txn.acquire(txn.keyspace().all_partitions());
    while {
        cursor = txn.scan(cursor, 10, |key, _| scanned.push(key.to_vec()));
        cursor != 0
    } {}
    scanned.sort();
    assert!(scanned.iter().eq(model), "a scan without changes shows each key once");
    let mut visited = 0;
    txn.for_each(|_, _, _| visited += 1);
    assert_eq!([visited, txn.len(txn.db()), txn.expires(txn.db())], [model.len(); 3]);
    assert!(txn.random_key().map_or(model.is_empty(), |key| model.contains(&*key)));
    txn.release();
}

#[test]
fn a_scan_meets_all_keys_that_stay_while_a_large_table_is_resized() {
    let space = Keyspace::new(1, 64, 1);
    let (mut txn, mut model) = (Txn::new(&space, 0, fastrand::Rng::with_seed(1)), Model::new());
    let name = |number: usize| format!("{{a}}{number}").into_bytes();
    (0..300).for_each(|number| change(&mut txn, &mut model, name(number), true));
    let (staying, mut seen, mut cursor, mut scans) = (model.clone(), Model::new(), 0, 0);
    let mut pass = DefragPass::new(always);
    for (step, (number, adds)) in
        (300..5000).map(|at| (at, true)).chain((300..5000).map(|at| (at, false))).enumerate()
    {
        change(&mut txn, &mut model, name(number), adds);
        cursor = txn.scan(cursor, 12, |key, _| seen.extend([key.to_vec()]));
        txn.release();
        if cursor == 0 {
            assert!(std::mem::take(&mut seen).is_superset(&staying));
            scans += 1;
        }
        if step % 149 == 0 {
            check(&mut txn, &model);
            if pass.step(&mut txn).is_none() {
                pass = DefragPass::new(always);
            }
        }
    }
    assert!(scans > 20, "{scans}");
}

#[test]
fn no_change_of_a_large_table_moves_all_its_keys() {
    let space = Keyspace::new(1, 1, 1);
    let (mut txn, mut model) = (Txn::new(&space, 0, fastrand::Rng::with_seed(1)), Model::new());
    // The table grows at 8 keys for each of 1024 buckets. A scan of one bucket at a time tells how many there are.
    let buckets = |txn: &mut Txn<'_>| {
        let slot = u64::from(redoubt_store::slot_of(b"a"));
        txn.acquire_one(0);
        let next = |cursor: &u64| Some(txn.scan(*cursor, 0, |_, _| {})).filter(|next| next & 0x3fff == slot);
        let count = std::iter::successors(Some(slot), next).count();
        txn.release();
        count
    };
    let mut counts = Vec::new();
    for number in 0..8400 {
        change(&mut txn, &mut model, format!("{{a}}{number}").into_bytes(), true);
        if number >= 8190 {
            counts.push(buckets(&mut txn));
        }
    }
    assert_eq!(counts[counts.len() - 1] - counts[0], 512);
    assert!(counts.windows(2).all(|pair| pair[1].abs_diff(pair[0]) <= 8), "{counts:?}");
}

#[test]
fn databases_keep_their_keys_while_they_fill_empty_and_change_places() {
    let (space, mut rng) = (Keyspace::new(200, 64, 1), fastrand::Rng::with_seed(7));
    let (mut txn, mut models) = (Txn::new(&space, 0, rng.fork()), [0, 70, 199].map(|db| (db, Model::new())));
    let mut pass = DefragPass::new(always);
    for round in 0..36 {
        let (at, adds) = (rng.usize(0..3), round % 6 < 3);
        txn.set_db(models[at].0);
        let (first, count) = (rng.usize(0..50), [3, 200, 4000][rng.usize(0..3)]);
        for number in first..first + count {
            change(&mut txn, &mut models[at].1, number.to_string().into_bytes(), adds);
        }
        txn.trim_databases();
        if (0..20).any(|_| pass.step(&mut txn).is_none()) {
            pass = DefragPass::new(always);
        }
        txn.acquire(space.all_partitions());
        if round % 7 == 0 {
            txn.swap_databases(0, 199);
            (models[0].0, models[2].0) = (models[2].0, models[0].0);
        } else if round % 11 == 0 {
            assert_eq!(txn.flush(models[at].0), std::mem::take(&mut models[at].1).len());
        }
        txn.release();
        for (db, model) in &models {
            txn.set_db(*db);
            check(&mut txn, model);
        }
    }
    txn.set_now_ms(1000);
    txn.acquire(space.all_partitions());
    let expired: usize = (0..64).map(|partition| txn.expire_partition(partition, usize::MAX / 2).0).sum();
    assert!(expired > 0 && expired == models.iter().map(|(_, model)| model.len()).sum());
}
