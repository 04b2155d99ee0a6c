//! Tests of the accounts of memory.

use super::*;

#[test]
fn only_what_lasts_is_made_up_for() {
    for (before, now, expected) in
        [(0, 48 << 20, 0), (48 << 20, 100, 100), (-7, -9, -7), (-7, 9, 0), (3, 0, 0), (5, 5, 5)]
    {
        assert_eq!(lasting(before, now), expected, "{before} {now}");
    }
}

#[test]
fn the_budget_of_a_call_follows_the_data_and_fits_into_the_free_memory() {
    for (used, limit, available, expected) in [
        (Some(2), 50, 8000, 136),
        (Some(2), 0, 8000, 520),
        (Some(1000), 0, 64_000, 4512),
        (Some(900), 50, 8000, 328),
        (Some(3000), 3000, 4000, 333),
        (Some(4000), 0, 4000, 0),
        (None, 0, 4000, 1333),
    ] {
        let bytes = default_per_call(used.map(|mb: u64| mb << 20), 0, limit << 20, available << 20);
        assert_eq!(bytes >> 20, expected, "{used:?} of {limit} and {available}");
    }
    assert_eq!(Memory::default().per_call(0), 16 << 20, "before the first measurement");
}

#[test]
fn another_allocator_is_noticed() {
    assert!(!is_measured(), "tests allocate as any program does");
}

#[test]
fn the_limit_does_not_count_buffers_that_empty_themselves() {
    let (memory, limit) = (Memory::default(), 10 << 20);
    memory.limit.store(limit, Relaxed);
    memory.used.store(3 << 20, Relaxed);
    memory.mark_startup();
    memory.used.store(limit as i64, Relaxed);
    assert!(!memory.is_over());
    memory.used.fetch_add(1, Relaxed);
    assert!(memory.is_over());
    let Buffers { replicas, append_only, snapshot, copies } = &*memory.buffers;
    for (number, counter) in [replicas, append_only, snapshot, copies].into_iter().enumerate() {
        Buffers::note(counter, 100);
        assert!(!memory.is_over());
        memory.used.fetch_add(100, Relaxed);
        assert!(memory.is_over());
        assert_eq!(memory.not_counted(), 100 + 100 * number as u64);
    }
}

#[test]
fn only_a_smaller_node_exceeds_its_limit_after_a_takeover() {
    for (former, most) in [(None, 32), (Some(16), 32), (Some(32), 32), (Some(62), 62), (Some(0), 64)] {
        let memory = Memory::default();
        memory.limit.store(32 << 20, Relaxed);
        former.into_iter().for_each(|mb: u64| memory.note_primary_limit(mb << 20));
        assert_eq!(memory.take_over_data(60 << 20).is_some(), most > 32, "{former:?}");
        for (used, is_over) in [(most << 20, false), ((most << 20) + 1, true)] {
            memory.used.store(used, Relaxed);
            assert_eq!(memory.is_over(), is_over, "{former:?}");
        }
        memory.take_over_data(70 << 20);
        assert_eq!(memory.taken_over(), (most > 32).then_some(most as u64 * (1 << 20)), "it does not grow");
    }
}

#[test]
fn buffers_fit_into_the_memory_that_the_limit_leaves() {
    let (memory, usual) = (Memory::default(), 256 << 20);
    let available = redoubt_config::available_memory().unwrap();
    for (limit, most) in
        [(available - (64 << 20), 16 << 20), (available - 1, 4 << 20), (available + 1, usual), (0, usual)]
    {
        memory.set_limit(limit);
        assert_eq!(memory.buffer_max(usual), most, "{limit}");
    }
}

#[test]
fn a_snapshot_has_the_room_that_data_and_other_work_leave() {
    for (limit, used, kept, room) in [
        (192, 100, 0, Some(124)),
        (192, 200, 8, Some(24)),
        (192, 225, 8, None),
        (192, 240, 1, Some(3)),
        (0, 220, 8, Some(4)),
        (240, 240, 8, Some(8)),
    ] {
        let memory = Memory::default();
        memory.available.store(256 << 20, Relaxed);
        memory.limit.store(limit << 20, Relaxed);
        memory.used.store(used << 20, Relaxed);
        Buffers::note(&memory.buffers.snapshot, kept << 20);
        assert_eq!(
            memory.snapshot_room().map(|bytes| bytes >> 20),
            room,
            "{used} of {limit}, with {kept} kept"
        );
    }
}

#[test]
fn memory_runs_out_halfway_between_the_ceiling_and_the_machine() {
    for (available, limit, used, runs_out) in [
        (256, 192, 240, false),
        (256, 192, 241, true),
        (256, 0, 241, true),
        (256, 240, 250, false),
        (0, 192, 999, false),
    ] {
        let memory = Memory::default();
        memory.available.store(available << 20, Relaxed);
        memory.limit.store(limit << 20, Relaxed);
        memory.used.store(used << 20, Relaxed);
        assert_eq!(memory.is_running_out(), runs_out, "{used} of {available}, with a limit of {limit}");
    }
}

#[test]
fn a_small_limit_leaves_room_for_data() {
    let memory = Memory::default();
    memory.used.store(3 << 20, Relaxed);
    memory.mark_startup();
    for (limit, most) in
        [(0, 1 << 40), (1, (3 << 20) + 1), (2 << 20, 5 << 20), (6 << 20, 7 << 20), (8 << 20, 8 << 20)]
    {
        memory.limit.store(limit, Relaxed);
        memory.used.store(most, Relaxed);
        assert!(!memory.is_over(), "{limit}");
        memory.used.fetch_add(1, Relaxed);
        assert_eq!(memory.is_over(), limit != 0, "{limit}");
    }
}
