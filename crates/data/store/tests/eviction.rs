//! The order in which keys are evicted.

use redoubt_store::{EvictionPolicy, EvictionPool, Expiry, Keyspace, StrMut, Txn};

/// Keys in the order of their eviction. Each was made a second after the one before: a and b without an expiry. Later a was read, and c was
/// changed after that.
fn evicted(policy: EvictionPolicy, protected: &[&str]) -> String {
    let space = Keyspace::new(1, 1, 1);
    let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
    txn.acquire(space.all_partitions());
    txn.clock.lrm = matches!(policy, EvictionPolicy::AllkeysLrm | EvictionPolicy::VolatileLrm);
    let expires = Expiry::At(1_000_000);
    for (second, name) in ["a", "b", "c", "d"].iter().enumerate() {
        txn.set_now_ms(1000 * second as i64);
        let key = txn.key(name.as_bytes());
        txn.set_string(&key, b"v", if second < 2 { Expiry::Clear } else { expires });
        txn.bless(&key, protected.contains(name));
    }
    txn.set_now_ms(10_000);
    assert!(txn.get(&txn.key(b"a")).is_some());
    txn.set_now_ms(11_000);
    let changed = txn.get_mut(&txn.key(b"c")).and_then(|value| value.into_str());
    changed.iter().for_each(|text: &StrMut<'_>| assert_eq!(text.get().to_vec(), b"v"));
    txn.set_now_ms(20_000);
    let (mut pool, mut order) = (EvictionPool::default(), String::new());
    while txn.sample(policy, 10, &mut pool) {
        let candidate = pool.pop().expect("there are keys");
        assert!(txn.evict_candidate(policy, &candidate));
        order += &String::from_utf8_lossy(&candidate.key);
    }
    order
}

#[test]
fn those_go_first_that_were_changed_longest_ago() {
    assert_eq!(evicted(EvictionPolicy::AllkeysLrm, &[]), "abdc");
    assert_eq!(evicted(EvictionPolicy::VolatileLrm, &[]), "dc");
    // Those that were used longest ago.
    assert_eq!(evicted(EvictionPolicy::AllkeysLru, &[]), "bdac");
    assert_eq!(evicted(EvictionPolicy::VolatileLru, &[]), "dc");
}

#[test]
fn protected_keys_stay() {
    assert_eq!(evicted(EvictionPolicy::AllkeysLrm, &["a", "c"]), "bd");
    assert_eq!(evicted(EvictionPolicy::VolatileTtl, &["c"]), "d");
}

fn set_all(txn: &mut Txn<'_>, prefix: &str, count: usize, expiry: Expiry) {
    for number in 0..count {
        txn.set_string(&txn.key(format!("{prefix}{number}").as_bytes()), b"v", expiry);
    }
}

#[test]
fn the_only_key_with_an_expiry_is_found_among_many_of_its_hash_tag() {
    let space = Keyspace::new(1, 1, 1);
    let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
    txn.acquire(space.all_partitions());
    set_all(&mut txn, "{q}job", 20_000, Expiry::Clear);
    for count in [30, 1] {
        set_all(&mut txn, "{q}lock", count, Expiry::At(5000));
        let mut pool = EvictionPool::default();
        while txn.sample(EvictionPolicy::VolatileLru, 5, &mut pool) {
            let candidate = pool.pop().expect("there are keys");
            txn.evict_candidate(EvictionPolicy::VolatileLru, &candidate);
        }
        assert_eq!(txn.len(0), 20_000);
    }
}

/// Runs steps of expiry until none is due. Returns the numbers of removed keys and of steps.
fn expire_all(txn: &mut Txn<'_>) -> (usize, usize) {
    let (mut sum, mut steps) = (0, 0);
    loop {
        let (removed, more) = txn.expire_partition(0, 256);
        assert!(removed <= 256 + 1024, "{removed} in one step");
        (sum, steps) = (sum + removed, steps + 1);
        if !more {
            return (sum, steps);
        }
    }
}

#[test]
fn expiry_under_a_hash_tag_takes_short_steps_and_only_as_many_as_keys_are_due() {
    let space = Keyspace::new(1, 1, 1);
    let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
    txn.acquire(space.all_partitions());
    set_all(&mut txn, "{q}job", 50_000, Expiry::At(100));
    for now in 1..100 {
        set_all(&mut txn, &format!("{{q}}lock{now}:"), 3, Expiry::At(now));
        txn.set_now_ms(now);
        let (removed, steps) = expire_all(&mut txn);
        // The first key that is due costs one walk over the slot.
        assert_eq!((removed, steps > 1), (3, now == 1), "at {now}");
    }
    txn.set_now_ms(100);
    assert_eq!(expire_all(&mut txn).0, 50_000);
}

#[test]
fn no_due_key_is_missed_while_a_slot_grows_shrinks_and_changes_its_database() {
    let space = Keyspace::new(2, 1, 1);
    let (mut txn, mut rng) = (Txn::new(&space, 0, fastrand::Rng::with_seed(1)), fastrand::Rng::with_seed(2));
    txn.acquire(space.all_partitions());
    for now in 0..300 {
        txn.set_db(rng.usize(0..2));
        let (prefix, count) = (format!("{{q}}{}:", rng.u8(0..40)), 1 << rng.u32(0..13));
        set_all(&mut txn, &prefix, count, Expiry::At(now + rng.i64(1..40)));
        match rng.u8(0..50) {
            0 => drop(txn.flush(0)),
            1..5 => txn.swap_databases(0, 1),
            _ => {}
        }
        txn.set_now_ms(now + 1);
        expire_all(&mut txn);
        for db in 0..2 {
            let mut live = 0;
            txn.set_db(db);
            txn.for_each(|_, _, _| live += 1);
            assert_eq!(txn.len(db), live, "at {now}");
        }
    }
}
