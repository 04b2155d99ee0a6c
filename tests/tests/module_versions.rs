//! Values of modules in each encoding version. The tests write the bytes, and Redis loads those that its modules know.

use redoubt_tests::data::TestDir;
use redoubt_tests::process::printed;
use redoubt_tests::server::our_program;
use redoubt_tests::{ServerKind, TestServer};
use std::process::Command;

fn numbers(values: &[u64]) -> Vec<u8> {
    values.iter().flat_map(|value| [2, 0x81].into_iter().chain(value.to_be_bytes())).collect()
}

fn doubles(values: &[f64]) -> Vec<u8> {
    values.iter().flat_map(|value| [4].into_iter().chain(value.to_le_bytes())).collect()
}

fn text(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&[5, bytes.as_ref().len() as u8], bytes.as_ref()].concat()
}

fn only_if(condition: bool, fields: Vec<u8>) -> Vec<u8> {
    if condition { fields } else { Vec::new() }
}

/// Returns the id of a module type, the fields, and the end mark.
fn of_module(name: &str, version: u64, fields: &[Vec<u8>]) -> Vec<u8> {
    let letters: String = ('A'..='Z').chain('a'..='z').chain('0'..='9').chain(['-', '_']).collect();
    let id =
        name.chars().fold(0, |id, letter| id << 6 | letters.find(letter).unwrap() as u64) << 10 | version;
    [&[0x81][..], &id.to_be_bytes(), &fields.concat(), &[0]].concat()
}

fn record(key: &str, value: &[u8]) -> Vec<u8> {
    [&[7, key.len() as u8], key.as_bytes(), value].concat()
}

/// Returns a folder with a snapshot of these records. Its checksum is 0, which turns the check off.
fn snapshot(records: &[u8]) -> TestDir {
    TestDir::with("dump.rdb", &[b"REDIS0009", records, b"\xff", &[0; 8]].concat())
}

/// Adds the version and the checksum of a DUMP to a value.
pub(crate) fn framed(value: &[u8]) -> Vec<u8> {
    let payload = [value, &[9, 0]].concat();
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Redis, &payload);
    [&payload[..], &sum.to_le_bytes()].concat()
}

/// Returns the record of a series with one uncompressed chunk.
fn series(version: u64, key: &str, samples: &[(u64, f64)], rules: &[Vec<u8>]) -> Vec<u8> {
    let (count, newest) = (samples.len() as u64, samples[samples.len() - 1]);
    let mut chunk: Vec<u8> = samples
        .iter()
        .flat_map(|(time, value)| [*time, value.to_bits()])
        .flat_map(u64::to_le_bytes)
        .collect();
    chunk.resize(48, 0);
    let fields = [
        [text(key), numbers(&[0, 48, 1, newest.0]), doubles(&[newest.1]), numbers(&[count])].concat(),
        only_if(version >= 3, numbers(&[2])),
        numbers(&[rules.is_empty().into()]),
        only_if(rules.is_empty(), text("source")),
        only_if(version >= 8, [numbers(&[0]), doubles(&[0.0])].concat()),
        [numbers(&[1]), text("kind"), text("rain"), numbers(&[rules.len() as u64]), rules.concat()].concat(),
        [numbers(&[1, samples[0].0, count, 48]), text(chunk)].concat(),
    ];
    record(key, &of_module("TSDB-TYPE", version, &fields))
}

/// Returns a snapshot of a source with rules, whose open bucket has the values 2 and 6.
fn series_with_rules(version: u64, has_counted: bool) -> TestDir {
    let one = |value| [doubles(&[value]), only_if((3..7).contains(&version), numbers(&[0]))];
    let extremes = [doubles(&[6.0, 2.0]), only_if(version < 6, text([0]))];
    let states = [
        ("min", 1, extremes.clone()),
        ("sum", 3, one(8.0)),
        ("avg", 4, [doubles(&[8.0, 2.0]), only_if(version >= 4, numbers(&[0]))]),
        ("count", 5, one(2.0)),
        ("first", 6, [doubles(&[2.0]), only_if(version >= 3, numbers(&[0]))]),
        ("last", 7, one(6.0)),
        ("range", 8, extremes),
        ("var.p", 11, [doubles(&[8.0, 40.0]), numbers(&[2])]),
    ];
    let rules = states.each_ref().map(|(name, number, state)| {
        let (align, flag) =
            (only_if(version >= 6, numbers(&[0])), only_if(version >= 9, numbers(&[has_counted.into()])));
        [text(name), numbers(&[100]), align, numbers(&[*number, 100]), flag, state.concat()].concat()
    });
    let destinations = states.map(|(name, ..)| series(version, name, &[(0, 99.0)], &[])).concat();
    snapshot(&[series(version, "source", &[(110, 2.0), (120, 6.0)], &rules), destinations].concat())
}

/// Closes the open bucket, and returns the newest value of each destination.
fn closed_buckets(server: &TestServer) -> [String; 8] {
    let mut client = server.client();
    assert_eq!(client.run("TS.QUERYINDEX kind=rain").list().len(), 9);
    client.run("TS.ADD source 200 1");
    assert_eq!(client.run("TS.RANGE source - +").list().len(), 3);
    ["min", "sum", "avg", "count", "first", "last", "range", "var.p"]
        .map(|key| client.call(&["TS.GET", key]).list()[1].text())
}

#[test]
fn series_of_each_version_load_with_their_open_buckets() {
    for (kind, versions) in [(ServerKind::Ours, 2..=9), (ServerKind::Redis8Modules, 2..=8)] {
        for version in versions {
            let folder = series_with_rules(version, true);
            let Some(server) = TestServer::start(kind, &[("dir", folder.path())]) else { return };
            assert_eq!(
                closed_buckets(&server),
                ["2", "8", "4", "2", "2", "6", "4", "4"],
                "{}, version {version}",
                kind.name()
            );
        }
    }
}

#[test]
fn an_open_bucket_in_which_no_sample_has_counted_is_not_written() {
    let folder = series_with_rules(9, false);
    assert_eq!(closed_buckets(&TestServer::ours(&[("dir", folder.path())])), ["99"; 8]);
}

#[test]
fn suggestions_and_count_min_sketches_of_current_redis_load() {
    let entry = |word| [text(word), doubles(&[1.0]), text("payload\0"), numbers(&[0])].concat();
    let mut records =
        record("words", &of_module("trietype0", 2, &[numbers(&[2]), entry("tea\0"), entry("tee\0")]));
    for size in [1, 2, 4, 8] {
        let fields = [numbers(&[1, 2, 200, size as u64]), text(200u64.to_le_bytes()[..size].repeat(2))];
        records.extend(record(&size.to_string(), &of_module("CMSk-TYPE", 1, &fields)));
    }
    let folder = snapshot(&records);
    let server = TestServer::ours(&[("dir", folder.path())]);
    let mut client = server.client();
    assert_eq!(client.run("FT.SUGGET words te WITHPAYLOADS").list().len(), 4);
    for key in ["1", "2", "4", "8"] {
        assert_eq!(client.call(&["CMS.QUERY", key, "item"]).list()[0].int(), 200);
        assert_eq!(client.call(&["CMS.INFO", key]).get("count").unwrap().int(), 200);
    }
    let large = of_module("CMSk-TYPE", 1, &[numbers(&[1, 1, 1 << 32, 8]), text((1u64 << 32).to_le_bytes())]);
    assert!(client.call(&[&b"RESTORE"[..], b"large", b"0", &framed(&[vec![7], large].concat())]).is_error());
}

#[test]
fn vector_indexes_of_redis_stack_6_2_load() {
    for version in [20, 21] {
        let fields = [
            [
                numbers(&[1, 1]),
                text("index\0"),
                numbers(&[0x53, 1]),
                text("v\0"),
                numbers(&[0, 16, 0, u64::MAX]),
            ]
            .concat(),
            // The bytes of a vector, HNSW, FLOAT32, two dimensions and L2.
            numbers(&[8, 1, 0, 2, 0]),
            [only_if(version > 20, numbers(&[0])), numbers(&[100, 24, 150, 12])].concat(),
            [text("HASH\0"), numbers(&[1]), text("\0"), numbers(&[0; 4]), doubles(&[1.0]), numbers(&[0; 3])]
                .concat(),
        ];
        for kind in [ServerKind::Ours, ServerKind::Redis8Modules] {
            let folder = snapshot(&[vec![247], of_module("ft_index0", version, &fields)].concat());
            let Some(server) = TestServer::start(kind, &[("dir", folder.path())]) else { continue };
            let field = &server.client().run("FT.INFO index").get("attributes").unwrap().list()[0];
            assert_eq!(
                ["dim", "M", "ef_construction"].map(|name| field.get(name).unwrap().text()),
                ["2", "24", "150"]
            );
        }
    }
}

#[test]
fn an_unknown_version_is_named_as_such() {
    let server = TestServer::ours(&[]);
    let names =
        "TSDB-TYPE ReJSON-RL MBbloom-- MBbloomCF CMSk-TYPE TopK-TYPE TDIS-TYPE trietype0 vectorset bloomfltr";
    for name in names.split(' ') {
        let (value, expected) =
            (of_module(name, 77, &[numbers(&[1])]), format!("version 77 of the module type \"{name}\""));
        let reply =
            server.client().call(&[&b"RESTORE"[..], b"k", b"0", &framed(&[&[7], &value[..]].concat())]);
        assert!(reply.is_error() && reply.text().contains(&expected), "{reply}");
        let folder = snapshot(&[record("future", &value), b"\x00\x01k\x01v".to_vec()].concat());
        let check =
            Command::new(our_program()).arg("--check-rdb").arg(folder.0.join("dump.rdb")).output().unwrap();
        let said = printed(&check);
        assert!(
            !check.status.success()
                && said.contains(&expected)
                && said.contains("'future'")
                && !said.contains("DEL"),
            "{said}"
        );
        let skipping = TestServer::ours(&[("dir", folder.path()), ("load-skip-unknown", "yes")]);
        assert_eq!(skipping.client().run("DBSIZE").int(), 1);
    }
}
