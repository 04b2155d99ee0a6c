//! The memory that a snapshot keeps for writes, and what happens to writes when there is no room for more.

use super::calls::{self, KINDS};
use super::{SteppedSnapshot, assert_contents, contents, start};
use crate::common::{LOCAL, config_of, connect, eventually};
use redoubt_durability::snapshot::{Format, Purpose, SnapshotError};
use redoubt_engine::log::frame;
use redoubt_persistence::rdb::Options;
use redoubt_replicator::apply::{Applier, Origin};
use redoubt_server::{Handle, Server};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The bytes that a snapshot may keep however little room there is.
const LEAST_ROOM: usize = 4 << 20;

pub(super) fn kept_bytes(server: &Handle) -> usize {
    server.shared().memory.buffers.snapshot.load(Relaxed)
}

/// Pretends that other work in progress has taken all memory of the machine.
fn use_up_room(server: &Handle) {
    server.shared().memory.buffers.copies.fetch_add(1 << 50, Relaxed);
}

fn begin(server: &Handle) -> SteppedSnapshot {
    SteppedSnapshot::begin(server, Format::Rdb(Options::default()))
}

/// Runs `write` on another thread, and lets the snapshot go on a step at a time while that waits. Returns the number of those steps,
/// and the most that the snapshot has kept.
fn step_while_awaited(
    server: &Handle,
    snapshot: &mut SteppedSnapshot,
    write: impl FnOnce() + Send,
) -> (usize, usize) {
    std::thread::scope(|scope| {
        let (writer, mut steps, mut most) = (scope.spawn(write), 0, 0);
        while !writer.is_finished() {
            eventually("the write waits or ends", || {
                writer.is_finished() || server.shared().memory.is_snapshot_awaited()
            });
            most = most.max(kept_bytes(server));
            steps += usize::from(!writer.is_finished() && snapshot.step());
        }
        (steps, most)
    })
}

#[test]
fn a_write_makes_a_snapshot_keep_only_what_it_changes() {
    let server = start();
    let mut client = connect(&server);
    KINDS[..6].iter().for_each(|kind| calls::fill(&mut client, kind, 0));
    // Few long elements count as much as many short ones.
    (0..8).for_each(|at| _ = client.call(&["RPUSH", "list:1", &calls::element(at).repeat(200)]));
    let (expected, snapshot, element) = (contents(&server), begin(&server), calls::element(7));
    for line in [
        "LMOVE list:0 list:0 LEFT RIGHT",
        "LPOP list:1",
        &format!("SREM set:0 {element}"),
        &format!("ZINCRBY zset:0 1 {element}"),
        &format!("HPEXPIREAT hash:0 4000000000000 FIELDS 1 {element}"),
        "XADD stream:0 MAXLEN 1500 * f v",
        "XACK stream:0 g 7-1",
        "SETBIT text:0 1000000 1",
        "EXPIRE hash:0 1000",
        "RENAME zset:0 zset:1",
        "MOVE list:0 1",
    ] {
        let before = kept_bytes(&server);
        assert!(!client.line(line).is_error(), "{line}");
        let kept = kept_bytes(&server) - before;
        assert!(kept < 50_000, "{line} makes the snapshot keep {kept} bytes of a value of 250 kB");
    }
    assert_contents(&snapshot.load().expect("it has room"), &expected, "after the writes");
}

#[test]
fn writes_wait_while_a_snapshot_has_no_room() {
    for is_replica in [false, true] {
        let server = start();
        let (mut client, text) = (connect(&server), calls::element(1).repeat(200));
        let keys = Vec::from_iter((0..600).map(|at| format!("text:{at}")));
        keys.iter().for_each(|key| _ = client.call(&["SET", key, &text]));
        let expected = contents(&server);
        let mut snapshot = SteppedSnapshot::begin(&server, Format::Commands);
        use_up_room(&server);
        let (steps, most) = step_while_awaited(&server, &mut snapshot, || {
            let mut applier = Applier::new(server.shared(), Origin::Primary);
            for key in &keys {
                let mut stream = Vec::new();
                frame(&mut stream, &[b"APPEND", key.as_bytes(), b"x"]);
                match is_replica {
                    true => assert!(applier.feed(&mut stream).is_ok() && applier.faults() == 0),
                    false => assert_eq!(client.call(&["APPEND", key, "x"]).int(), text.len() as i64 + 1),
                }
            }
        });
        assert!(steps > 0 && most < LEAST_ROOM + (1 << 20), "{steps} steps, and {most} of 19 MB were kept");
        assert_contents(&snapshot.load().expect("it has made progress"), &expected, "after the writes");
    }
}

#[test]
fn a_write_waits_for_a_value_whose_copy_has_no_room() {
    let document = format!("[{}0]", format!("\"{}\",", calls::element(1)).repeat(40_000));
    for lines in [
        &["JSON.ARRAPPEND json:0 $ 1"][..],
        &["MULTI", "JSON.ARRAPPEND json:0 $ 1", "EXEC"],
        &["EVAL \"return redis.call('JSON.ARRAPPEND', KEYS[1], '$', 1)\" 1 json:0"],
    ] {
        let server = start();
        let (mut client, mut other) = (connect(&server), connect(&server));
        client.call(&["JSON.SET", "json:0", "$", &document]);
        let expected = contents(&server);
        let mut snapshot = SteppedSnapshot::begin(&server, Format::Commands);
        use_up_room(&server);
        assert_eq!(other.line("SET text:0 other-keys-do-not-wait").to_string(), "+OK");
        let (steps, most) = step_while_awaited(&server, &mut snapshot, || {
            lines.iter().for_each(|line| _ = client.line(line))
        });
        assert!(steps > 0 && most < LEAST_ROOM, "{lines:?}: {steps} steps, and {most} of 6 MB were kept");
        assert_eq!(other.line("JSON.ARRLEN json:0").int(), 40_002);
        assert_contents(&snapshot.load().expect("it has made progress"), &expected, &format!("{lines:?}"));
    }
}

/// The call is admitted while no snapshot runs, and locks its partitions only after the cut.
#[test]
fn a_write_that_was_admitted_before_the_snapshot_began_waits_too() {
    let config = config_of(&[LOCAL]).with("enable-debug-command", "yes").unwrap();
    let (server, folder) =
        (Server::builder().config(config).start().unwrap(), redoubt_tests::data::TestDir::empty());
    let (mut client, document) =
        (connect(&server), format!("[{}0]", format!("\"{}\",", calls::element(1)).repeat(40_000)));
    client.call(&["JSON.SET", "json:0", "$", &document]);
    let expected = contents(&server);
    client.run(&format!("DEBUG HOLD-CALLS {}", folder.path()));
    let listener = std::os::unix::net::UnixListener::bind(folder.0.join("Admitted-json.arrinsert")).unwrap();
    let writer = std::thread::spawn(move || client.line("JSON.ARRINSERT json:0 $ 0 1"));
    let hold = listener.accept().unwrap();
    let mut snapshot = SteppedSnapshot::begin(&server, Format::Commands);
    use_up_room(&server);
    let (steps, most) = step_while_awaited(&server, &mut snapshot, || {
        drop(hold);
        assert!(!writer.join().unwrap().is_error());
    });
    assert!(steps > 0 && most < LEAST_ROOM, "{steps} steps, and {most} of 6 MB were kept");
    assert_contents(&snapshot.load().expect("it has made progress"), &expected, "after the write");
}

#[test]
fn a_transfer_that_has_stalled_is_given_up_when_writes_wait_for_it() {
    let server = start();
    let mut client = connect(&server);
    (0..40).for_each(|key| calls::fill(&mut client, "list", key));
    let snapshot = begin(&server);
    use_up_room(&server);
    // The test takes none of the snapshot's bytes, so the last of these get their replies only because it is given up.
    (0..40).for_each(|key| assert_eq!(client.line(&format!("LTRIM list:{key} 0 0")).to_string(), "+OK"));
    eventually("its memory is freed", || kept_bytes(&server) < 1 << 20);
    assert!(matches!(snapshot.load(), Err(SnapshotError::Cancelled)));
    let (expected, next) = (contents(&server), begin(&server));
    assert_contents(&next.load().expect("nothing changes"), &expected, "the next snapshot");
}

/// Gives a server one list of 24 MB, and nothing else. Returns when a snapshot has begun to save it, and has no room.
fn begin_in_long_list(server: &Handle, writer: &Handle, purpose: Purpose) -> SteppedSnapshot {
    let (mut client, mut rng) = (connect(writer), fastrand::Rng::with_seed(1));
    let element = String::from_iter((0..6_000_000).map(|_| rng.alphanumeric()));
    (0..4).for_each(|_| _ = client.call(&["RPUSH", "list:0", &element]));
    eventually("the server has the list", || connect(server).line("LLEN list:0").int() == 4);
    let mut snapshot = SteppedSnapshot::begin_for(server, Format::Rdb(Options::default()), purpose);
    while snapshot.bytes.len() < 1 << 16 {
        assert!(snapshot.step());
    }
    use_up_room(server);
    snapshot
}

/// Runs `work` on another thread, and takes the snapshot's bytes slowly meanwhile. Returns the bytes of the list that were taken.
fn read_slowly(snapshot: &mut SteppedSnapshot, work: impl FnOnce() + Send) -> usize {
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() && snapshot.step() {
            std::thread::sleep(Duration::from_millis(300));
        }
    });
    snapshot.bytes.len()
}

#[test]
fn writes_do_not_wait_for_a_long_element_of_a_transfer_that_was_given_up() {
    let server = start();
    let snapshot = begin_in_long_list(&server, &server, Purpose::Copy);
    assert_eq!(connect(&server).line("SET text:0 1").to_string(), "+OK");
    assert!(kept_bytes(&server) > LEAST_ROOM, "the blocked thread still has the element");
    assert!(matches!(snapshot.load(), Err(SnapshotError::Cancelled)));
}

#[test]
fn a_slow_transfer_that_stops_all_writes_is_given_up() {
    let server = start();
    let mut snapshot = begin_in_long_list(&server, &server, Purpose::Copy);
    let taken = read_slowly(&mut snapshot, || drop(connect(&server).line("SET text:0 1")));
    assert!(taken < 6_000_000, "the write has waited for the whole element");
    assert!(matches!(snapshot.load(), Err(SnapshotError::Cancelled)));
}

#[test]
fn a_replica_takes_over_without_waiting_for_its_snapshot() {
    let (primary, replica) = (start(), start());
    connect(&primary).line("CONFIG SET repl-diskless-sync-delay 0");
    connect(&replica).line(&format!("REPLICAOF 127.0.0.1 {}", primary.addresses()[0].port()));
    eventually("the link is up", || {
        connect(&replica).line("INFO replication").text().contains("link_status:up")
    });
    let mut snapshot = begin_in_long_list(&replica, &primary, Purpose::Save);
    connect(&primary).line("SET text:0 1");
    eventually("the stream waits", || replica.shared().memory.is_snapshot_awaited());
    let taken = read_slowly(&mut snapshot, || drop(connect(&replica).line("REPLICAOF NO ONE")));
    assert!(taken < 6_000_000, "the takeover has waited for the whole element");
    assert_eq!(connect(&replica).line("GET text:0").text(), "1");
    assert!(matches!(snapshot.load(), Err(SnapshotError::Cancelled)));
}
