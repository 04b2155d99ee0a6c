//! Files as redis 8.8 to 8.12 and valkey 9.2 write them, made byte by byte from what is published of their formats.

use crate::common::{describe, limits};
use crc_fast::{CrcAlgorithm, checksum};
use redoubt_persistence::rdb::{Part, RawValue, Reader, Record, restore};
use redoubt_persistence::{Error, ErrorKind};
use redoubt_store::{Str, ValueRef};

/// A length of one byte.
fn len(value: usize) -> u8 {
    u8::try_from(value).ok().filter(|len| *len < 64).expect("a short one")
}

fn text(text: &[u8]) -> Vec<u8> {
    [&[len(text.len())], text].concat()
}

/// A listpack of numbers below 128 and short texts, as a string.
fn listpack(elements: &[&str]) -> Vec<u8> {
    let mut body = Vec::new();
    for element in elements {
        match element.parse::<u8>() {
            Ok(number) => body.extend([number, 1]),
            Err(_) => {
                body.push(0x80 | len(element.len()));
                body.extend_from_slice(element.as_bytes());
                body.push(len(element.len()) + 1);
            }
        }
    }
    let total = (body.len() + 7) as u32;
    let head = [&total.to_le_bytes()[..], &(elements.len() as u16).to_le_bytes()].concat();
    text(&[&head, &body[..], b"\xFF"].concat())
}

fn file(version: &str, parts: &[&[u8]]) -> Vec<u8> {
    let mut file = [version.as_bytes(), &parts.concat(), b"\xFF"].concat();
    let sum = checksum(CrcAlgorithm::Crc64Redis, &file);
    file.extend_from_slice(&sum.to_le_bytes());
    file
}

/// A key, with the bytes between its name and the next key.
fn key(kind: u8, name: &str, value: &[u8]) -> Vec<u8> {
    [&[kind], &text(name.as_bytes())[..], value].concat()
}

/// Reads a file record by record: a line for each key.
fn read(file: &[u8], skip: bool) -> Result<Vec<String>, Error> {
    let mut reader = Reader::new(file, limits())?;
    reader.skip_unknown(skip);
    let mut lines = Vec::new();
    for record in reader {
        lines.extend(line(record?));
    }
    assert_eq!(read_in_parts(file, skip)?, lines);
    Ok(lines)
}

fn shown(key: &[u8], value: ValueRef<'_>) -> String {
    let value = match value {
        ValueRef::Str(text) => text.as_bytes(&mut itoa::Buffer::new()).escape_ascii().to_string(),
        other => describe(other),
    };
    format!("{} {value}", key.escape_ascii())
}

fn line(record: Record) -> Option<String> {
    match record {
        Record::Key(key) => Some(shown(&key.key, key.value.as_ref())),
        Record::Unknown { key, what, .. } => Some(format!("{} left out: {what}", key.escape_ascii())),
        _ => None,
    }
}

/// Like `read`, but in parts, as a starting server does.
fn read_in_parts(file: &[u8], skip: bool) -> Result<Vec<String>, Error> {
    let mut reader = Reader::new(file, limits())?;
    reader.skip_unknown(skip);
    let (mut lines, mut keys) = (Vec::new(), Vec::new());
    while let Some(part) = reader.next_part() {
        match part? {
            Part::Key(key) => keys.push(key),
            Part::Block(block) => {
                for key in keys.drain(..) {
                    lines.push(match key.value(&block, &limits())? {
                        RawValue::Text(text) => shown(key.name(&block), ValueRef::Str(Str::Bytes(text))),
                        RawValue::Value(value, _) => shown(key.name(&block), value.as_ref()),
                    });
                }
            }
            Part::Record(record) => lines.extend(line(record)),
        }
    }
    Ok(lines)
}

fn id(ms: u64) -> [u8; 16] {
    (u128::from(ms) << 64).to_be_bytes()
}

/// A stream of redis 8.8: three entries, of which a consumer has the first; the others were released, the last one first.
fn stream() -> Vec<u8> {
    let entries =
        ["3", "0", "1", "f", "0", "2", "0", "0", "a", "4", "2", "1", "0", "b", "4", "2", "2", "0", "c", "4"];
    let pending = |ms, delivered: i64, count| [&id(ms)[..], &delivered.to_le_bytes(), &[count]].concat();
    [
        &[1][..],
        &text(&id(1)),
        &listpack(&entries),
        // Length, last id, first id, greatest deleted id, entries ever.
        &[3, 3, 0, 1, 0, 0, 0, 3],
        // A group: last id, entries read, pending ones.
        &[1],
        &text(b"g"),
        &[3, 0, 3, 3],
        &pending(1, 5_000_000_000, 1),
        &pending(2, 0, 4),
        &pending(3, 0, 2),
        // A consumer: when it asked and got something, what it has.
        &[1],
        &text(b"ann"),
        &5_000_000_000i64.to_le_bytes(),
        &5_000_000_000i64.to_le_bytes(),
        &[1],
        &id(1),
        // Released entries.
        &[2],
        &id(3),
        &id(2),
        // Producers: for how long, how many, each with ids, and two figures.
        b"\x40\x64\x40\x64\x01\x01p\x01\x03iid\x02\x00\x01\x00",
    ]
    .concat()
}

/// An array of redis 8.8: where something was inserted last, a text, a number, a double.
fn array() -> Vec<u8> {
    [&b"\x03\x01\x08\x00\x00\x02hi\x05\x01"[..], &7i64.to_le_bytes(), b"\x08\x02", &2f64.to_le_bytes()]
        .concat()
}

#[test]
fn redis_8_8() {
    let (first, last) = (key(0, "a", b"\x01x"), key(0, "z", b"\x01y"));
    let parts = [&first[..], &key(27, "s", &stream()), &last];
    let lines = read(&file("REDIS0014", &parts), false).expect("all is known");
    assert_eq!(lines.len(), 3);
    let released = "StreamId { ms: 3, seq: 0 } [] 0 2";
    assert!(lines[1].contains(released), "{}", lines[1]);
    assert!(lines[1].contains("StreamId { ms: 2, seq: 0 } [] 1 4"), "{}", lines[1]);
    assert!(lines[1].contains("StreamId { ms: 1, seq: 0 } [97, 110, 110] 5000000000 1"), "{}", lines[1]);

    let lines =
        read(&file("REDIS0014", &[&first, &key(28, "array", &array()), &last]), false).expect("all is known");
    assert_eq!(lines[1], r#"array [(0, "hi"), (5, "7"), (8, "2.0")] Some(8)"#);
}

#[test]
fn redis_8_10_shares_names_of_fields() {
    let template = [&[242, 5, 2][..], &text(b"name"), &text(b"age")].concat();
    let packed = key(30, "ann", &listpack(&["5", "Ann", "33"]));
    let plain = key(32, "bob", &[&[5][..], &text(b"Bob"), b"\xC0\x22"].concat());
    let lines = read(&file("REDIS0015", &[&template, &packed, &plain]), false).expect("both are known");
    assert_eq!(
        lines,
        [
            r#"ann listpack [("age", "33", None), ("name", "Ann", None)]"#,
            r#"bob listpack [("age", "34", None), ("name", "Bob", None)]"#
        ]
    );
    let alone = read(&file("REDIS0015", &[&packed]), false).expect_err("no template");
    assert!(alone.to_string().contains("without its template"), "{alone}");
    let few = key(30, "ann", &listpack(&["5", "Ann"]));
    read(&file("REDIS0015", &[&template, &few]), false).expect_err("a value is missing");
}

#[test]
fn redis_8_10_hands_hashes_out_with_their_names() {
    let names = [&[2][..], &text(b"name"), &text(b"age")].concat();
    let values = listpack(&["Ann", "33"]);
    for (kind, value) in [
        (29, [&names[..], &values].concat()),
        (29, [listpack(&["name", "age"]), values.clone()].concat()),
        (31, [&[2][..], &text(b"name"), &text(b"Ann"), &text(b"age"), b"\xC0\x21"].concat()),
    ] {
        let mut payload = [&[kind][..], &value, &15u16.to_le_bytes()].concat();
        payload.extend_from_slice(&checksum(CrcAlgorithm::Crc64Redis, &payload).to_le_bytes());
        let hash = restore(&payload, &limits()).expect("a hash");
        assert_eq!(describe(hash.as_ref()), r#"listpack [("age", "33", None), ("name", "Ann", None)]"#);
    }
}

#[test]
fn redis_8_12() {
    // A key that is never evicted there.
    let kept = [&[241][..], &key(0, "a", b"\x01x")].concat();
    assert_eq!(read(&file("REDIS0017", &[&kept]), false).expect("known"), ["a x"]);
    // Nobody can tell where a set with expiring members ends.
    let timed = file("REDIS0017", &[&kept, &key(34, "s", b"\x01\x01m")]);
    for skip in [false, true] {
        let error = read(&timed, skip).expect_err("not known");
        assert!(matches!(&error.kind, ErrorKind::UnknownValue { key, .. } if key == "s"), "{error}");
        assert_eq!(error.to_string().contains("of unknown length"), skip, "{error}");
    }
}

#[test]
fn values_of_modules_are_left_out() {
    let value = b"\x81\x40\x8B\x45\xC5\x14\x9A\x7C\x01\x02\x05\x01\x40\x64\x04\x01\x02\x03\x04\x05\x06\x07\x08\x05\x02hi\x00";
    let parts = [&key(0, "a", b"\x01x")[..], &key(7, "m", value), &key(0, "z", b"\x01y")];
    for version in ["REDIS0012", "VALKEY081"] {
        let lines = read(&file(version, &parts), true).expect("it is left out");
        assert_eq!((lines.len(), lines[1].starts_with("m left out: the module type \"")), (3, true));
    }
}

#[test]
fn valkey_9_2_saves_while_slots_move() {
    // Valkey 9.1 writes this for a server that slots 0 to 8000 and 9000 to 9100 move to.
    let moving = [
        &[0xF3][..],
        &text(b"6c495bd59e16e9f28a0316316447be5b6bde1ee8"),
        b"\x02\x00\x5F\x40\x63\x28\x63\x8C",
    ]
    .concat();
    // Slots 15495, 5061 and 12182.
    let keys = [key(0, "a", b"\x01x"), key(0, "bar", b"\x01y"), key(0, "foo", b"\x01z")].concat();
    for version in ["VALKEY080", "VALKEY081"] {
        let file = file(version, &[&moving, &keys]);
        assert_eq!(read(&file, false).expect("known"), ["a x", "foo z"]);
        let mut reader = Reader::new(&file[..], limits()).expect("begins");
        assert!(reader.all(|record| record.is_ok()));
        assert_eq!(reader.unfinished_keys(), 1);
    }
}

#[test]
fn later_versions_are_refused() {
    for (version, named) in [("REDIS0018", "18"), ("VALKEY082", "82"), ("REDIS0081", "81")] {
        let error = read(&file(version, &[]), true).expect_err("later");
        assert!(error.to_string().starts_with(&format!("RDB version {named} is not supported")), "{error}");
    }
}

#[test]
fn damage_is_found() {
    let template = [&[242, 5, 1][..], &text(b"name")].concat();
    let parts = [
        &template[..],
        &key(30, "h", &listpack(&["5", "Ann"])),
        &key(27, "s", &stream()),
        &key(28, "r", &array()),
    ];
    let file = file("REDIS0017", &parts);
    read(&file, true).expect("whole");
    for at in 9..file.len() {
        let error = read(&file[..at], true).expect_err("cut");
        assert!(matches!(error.kind, ErrorKind::Truncated), "{at}: {error}");
        let mut other = file.clone();
        other[at] ^= 1;
        // Whatever it does to lengths and types, the checksum tells at the end.
        read(&other, true).expect_err("changed");
    }
}
