//! Files with values that a loader could refuse, and the order in which files reach the disk.

use super::{DEBUG, call, many};
use redoubt_tests::data::TestDir;
use redoubt_tests::moving::url;
use redoubt_tests::server::{ServerKind, our_program};
use redoubt_tests::slowness::SlowSystem;
use redoubt_tests::wait::until_some;
use redoubt_tests::{TestClient, TestReply, TestServer, needs};
use std::process::Command;

/// `golden/0a1f7cc8-unloadable.tar.xz` has a snapshot that its own writer could not load, and the append-only folder of the same
/// calls.
#[test]
fn values_that_an_earlier_version_could_not_load_are_repaired() {
    let Some(_) = needs::program("xz") else { return };
    let folder = TestDir::with("archive", include_bytes!("../../golden/0a1f7cc8-unloadable.tar.xz"));
    assert!(
        Command::new("tar").args(["xJf", "archive"]).current_dir(folder.path()).status().unwrap().success()
    );
    for (name, appends) in [("rdb", "no"), ("aof", "yes")] {
        let server = TestServer::ours(&[
            DEBUG,
            ("dir", &format!("{}/{name}", folder.path())),
            ("appendonly", appends),
        ]);
        let mut client = server.client();
        for _ in 0..2 {
            assert_eq!(
                client.run("EXISTS precious json bloom digest vectors floats last").int(),
                7,
                "{name}"
            );
            assert_eq!(client.run("JSON.GET json").text(), "{\"café\":2}", "{name}");
            assert_eq!(client.run("TDIGEST.MAX digest").text(), "3", "{name}");
            client.run("DEBUG RELOAD");
        }
        for key in ["json", "bloom", "vectors"].into_iter().filter(|_| name == "rdb") {
            assert_eq!(
                server.log().matches(&format!("The key '{key}' of database 0 was repaired")).count(),
                1,
                "{key}"
            );
        }
    }
}

#[test]
fn a_write_that_would_break_the_invariants_of_a_sketch_is_refused() {
    let server = TestServer::ours(&[DEBUG]);
    let mut client = server.client();
    // One layer that is full, with an error rate of 2.
    let numbers = |all: &[u64]| all.iter().flat_map(|number| number.to_le_bytes()).collect::<Vec<u8>>();
    let head = [&numbers(&[1])[..], &[1, 0, 0, 0, 5, 0, 0, 0, 2, 0, 0, 0]].concat();
    let layer =
        [&numbers(&[8, 64, 1, 2f64.to_bits(), 9.5f64.to_bits()])[..], &[7, 0, 0, 0], &numbers(&[1]), &[0]]
            .concat();
    assert!(!client.call(&[&b"BF.LOADCHUNK"[..], b"bloom", b"1", &[head, layer].concat()]).is_error());
    assert!(client.line("BF.ADD bloom a").is_error());
    client.run_all(&["TDIGEST.CREATE digest", "TDIGEST.ADD digest 1 2 3"]);
    let merge = format!("TDIGEST.MERGE digest 99 {}", many("digest", 99, " "));
    let refusal = (0..10).map(|_| call(&mut client, &merge)).find(TestReply::is_error);
    assert_eq!(refusal.unwrap().text(), "ERR T-Digest: overflow detected");
    client
        .run_all(&[&format!("VADD vectors REDUCE 1 VALUES 4 {} a", many("3.4e38", 4, " ")), "DEBUG RELOAD"]);
    assert!(!server.log().contains("repaired"), "{}", server.log());
}

#[test]
fn the_append_only_file_restores_counters_at_their_end_and_altered_indexes() {
    let folder = TestDir::empty();
    let settings = [("dir", folder.path()), ("appendonly", "yes"), ("appendfsync", "always"), DEBUG];
    let state =
        |client: &mut TestClient| ["XINFO GROUPS s", "XPENDING s g", "FT._LIST"].map(|line| client.run(line));
    let server = TestServer::ours(&settings);
    let mut client = server.client();
    client.run_all(&[
        "XADD s 1-1 a 1",
        &format!("XSETID s 1-1 ENTRIESADDED {}", i64::MAX),
        "XADD s 2-0 a 1",
        "XADD s 3-0 a 1",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "FT.CREATE i SCHEMA a TEXT",
    ]);
    // Behind `a TEXT`, this name would be read as an option of `a`.
    assert!(client.line("FT.ALTER i SCHEMA ADD sortable TAG").is_error());
    let before = state(&mut client);
    drop(server);
    let server = TestServer::ours(&settings);
    assert_eq!(state(&mut server.client()), before);
}

/// Starts a server on a snapshot without a checksum, whose only key `k` has this type and value.
fn load(kind: ServerKind, type_byte: u8, value: &[u8]) -> Option<(TestServer, TestClient, TestDir)> {
    let folder = TestDir::with(
        "dump.rdb",
        &[&b"REDIS0009\xfe\0"[..], &[type_byte], b"\x01k", value, b"\xff\0\0\0\0\0\0\0\0"].concat(),
    );
    let server = TestServer::start(kind, &[("dir", folder.path())])?;
    let client = server.client();
    Some((server, client, folder))
}

#[test]
fn documents_of_early_versions_of_the_json_module_load_as_in_redis() {
    let (number, text) =
        (|number: u8| vec![2, 0x40, number], |text: &str| [&[5, text.len() as u8], text.as_bytes()].concat());
    let member = |name| [number(0x80), text(name)].concat();
    let tree = [
        [number(0x20), number(2), member("a\""), number(0x40), number(5)].concat(),
        [number(0x1), number(0x10), text("1"), number(0x2), text("é\n")].concat(),
        [&number(0x8)[..], &[2, 0x81], &(-7i64).to_be_bytes(), &number(0x4), &[4], &2f64.to_le_bytes()]
            .concat(),
        [member("b"), number(0x20), number(0)].concat(),
    ];
    let expected = r#"{"a\"":[null,true,"é\n",-7,2.0],"b":{}}"#;
    let with_index = [text(expected), number(1), text("index"), text("k")].concat();
    for (version, fields) in [(0, tree.concat()), (2, with_index), (2, [text(expected), number(0)].concat())]
    {
        // The id of the type ReJSON-RL, whose lowest bits are the version.
        let value = [&b"\x81\x45\xe2\x52\x38\xdf\x91\x2c"[..], &[version], &fields, &[0]].concat();
        for (_server, mut client, _folder) in
            [ServerKind::Ours, ServerKind::Redis8Modules].into_iter().filter_map(|kind| load(kind, 7, &value))
        {
            assert_eq!(client.run("JSON.GET k").text(), expected, "version {version}");
        }
    }
}

#[test]
fn a_stream_that_miscounts_its_entries_loads_with_all_of_them() {
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    redis.client().run_all(&["XADD k 1-1 a b", "XADD k 7-7 c d"]);
    let TestReply::Bulk(payload) = redis.client().run("DUMP k") else { panic!("there is a stream") };
    // The length stands before the last id.
    let (mut value, length) = (payload[1..payload.len() - 10].to_vec(), [2, 7, 7]);
    let at = value.windows(3).rposition(|bytes| bytes == length).unwrap();
    for stored in [0, 1, 5] {
        value[at] = stored;
        let (server, mut client, _folder) = load(ServerKind::Ours, payload[0], &value).unwrap();
        assert_eq!(client.run("XRANGE k - +"), redis.client().run("XRANGE k - +"));
        assert_eq!(client.run("XLEN k").int(), 2);
        assert!(server.log().contains("The key 'k' of database 0 was repaired"));
    }
}

#[test]
fn a_backup_and_a_kept_snapshot_are_on_the_disk_before_anything_relies_on_them() {
    let Some(system) = SlowSystem::new() else { return };
    let (mut server, folder) = (TestServer::ours(&[("repl-diskless-sync-delay", "0")]), TestDir::empty());
    assert!(system.calls().is_empty());
    let mut backup = Command::new(our_program());
    backup
        .args(["backup", "--from", &url(&server), "b.rdb"])
        .current_dir(&folder.0)
        .envs(system.environment());
    assert!(backup.output().unwrap().status.success());
    let name = folder.0.file_name().unwrap().to_string_lossy();
    assert_eq!(system.calls(), ["fsync b.rdb.part".to_owned(), format!("fsync {name}")]);

    server.kill();
    server.set_all(&[("snapshot-every", "1"), ("snapshot-keep", "1")]);
    system.install(&mut server);
    server.start();
    let before_removal = until_some("an older snapshot is removed", || {
        let calls = system.calls();
        Some(calls[..calls.iter().position(|call| call.starts_with("unlink dump-"))?].to_vec())
    });
    assert_eq!(
        before_removal.iter().filter(|call| *call == "fsync snapshots").count(),
        2,
        "{before_removal:?}"
    );
}
