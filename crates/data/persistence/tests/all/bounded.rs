//! Reading a large value takes little memory beside the value, and checking it takes little at all.

use crate::common::{all, array, describe, file, files, hash, json, limits, list, people, set, stream, zset};
use redoubt_persistence::Error;
use redoubt_persistence::rdb::{Options, Reader, Record};
use redoubt_store::Value;
use std::io::Read;
use tikv_jemalloc_ctl::thread::{allocatedp, deallocatedp};

/// The size up to which the checks here build a value whole.
const PART_BYTES: u64 = 300_000;

/// Returns the bytes that this thread has allocated and not freed.
fn in_use() -> i64 {
    allocatedp::read().expect("jemalloc").get() as i64 - deallocatedp::read().expect("jemalloc").get() as i64
}

/// A file that notes the most memory in use whenever it is read.
struct WatchedFile<'f> {
    bytes: &'f [u8],
    peak: i64,
}

impl Read for WatchedFile<'_> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        self.peak = self.peak.max(in_use());
        self.bytes.read(out)
    }
}

/// Reads a file. Returns its values, and by how many bytes the memory has grown at most, and in the end.
fn read(bytes: &[u8], part_bytes: Option<u64>) -> Result<(Vec<Value>, i64, i64), Error> {
    let (before, mut file, mut values) = (in_use(), WatchedFile { bytes, peak: 0 }, Vec::new());
    let mut reader = Reader::new(&mut file, limits())?;
    part_bytes.into_iter().for_each(|bytes| reader.check_in_parts(bytes));
    for record in reader {
        if let Record::Key(record) = record? {
            values.push(record.value);
        }
    }
    Ok((values, file.peak - before, in_use() - before))
}

/// Returns values of 4 MB or more each, which compress or not.
fn large_values() -> Vec<(&'static str, Value)> {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut noise =
        |len: usize| Vec::from_iter(std::iter::repeat_with(|| rng.alphanumeric() as u8).take(len));
    let names = Vec::from_iter((0..20_000).map(|_| noise(200)));
    let fields = Vec::from_iter(names.iter().map(|name| (name.clone(), vec![], Some(5000))));
    let steps = Vec::from_iter((0..60_000).map(|at| (1, 0, at as u8)));
    vec![
        ("list", list(&names)),
        ("jobs", list(&vec![vec![b'x'; 40_000]; 200])),
        ("set", set(&names)),
        ("zset", zset(&Vec::from_iter(names.iter().map(|name| (name.clone(), 1.0))))),
        ("hash", hash(&fields)),
        ("stream", stream(&steps, false, true)),
        ("noise", Value::Raw(noise(5 << 20))),
        ("zeros", Value::Raw(vec![0; 5 << 20])),
        ("people", people(60_000)),
        ("texts", json(&format!("[{}0]", format!("\"{}\",", "é,".repeat(300)).repeat(6000)))),
        ("array", array(400_000)),
    ]
}

#[test]
fn a_large_value_is_read_and_checked_in_bounded_memory() {
    for (name, value) in large_values() {
        let described = describe(value.as_ref());
        let bytes = file(&[(name, value)], Options { version: 12, ..Options::default() });
        let (values, peak, end) = read(&bytes, None).unwrap();
        assert!(
            end > 3 << 20 && peak < end + end / 4 + (1 << 20),
            "{name} needs {peak} bytes, and has {end}"
        );
        assert!(describe(values[0].as_ref()) == described, "{name}");
        let (values, peak, _) = read(&bytes, Some(PART_BYTES)).unwrap();
        assert!(values.len() == 1 && peak < 2 << 20, "the check of {name} needs {peak} bytes");
        for len in [bytes.len() / 2, bytes.len() - 12] {
            assert!(read(&bytes[..len], Some(PART_BYTES)).is_err(), "{name} is cut at {len}");
        }
    }
}

#[test]
fn a_check_accepts_every_type_in_parts_of_any_size() {
    let count = |bytes: &[u8], part_bytes| read(bytes, part_bytes).unwrap().0.len();
    for bytes in files().into_iter().chain([file(&all(), Options { version: 12, ..Options::default() })]) {
        for part_bytes in [0, 100, 1000, 10_000] {
            assert_eq!(count(&bytes, Some(part_bytes)), count(&bytes, None), "parts of {part_bytes} bytes");
        }
    }
}
