//! JSON documents: bytes for each, and CPU per request.

use super::link::BenchClient;
use super::memory::{CallGenerator, Growth, measure};
use super::options::BenchOptions;
use super::push::{TrafficPattern, Workload, compare, words};
use super::report::MarkdownTable;
use super::server::Contender;
use anyhow::Result;

/// Documents that requests are about.
const DOCUMENTS: u64 = 1000;
/// Numbers of a vector.
const NUMBERS: u64 = 384;

fn key(number: u64) -> String {
    format!("doc:{number:012}")
}

/// A text of 164 bytes: 8 members, one of which is a list and one an object.
fn document(number: u64) -> String {
    format!(
        "{{\"id\":{},\"name\":\"person {number:06}\",\"email\":\"p{number:06}@example.com\",\"age\":{},\"active\":true,\
         \"score\":4.25,\"tags\":[\"red\",\"blue\"],\"address\":{{\"city\":\"Rome\",\"zip\":\"{:05}\"}}}}",
        100_000 + number,
        20 + number % 60,
        number % 100_000
    )
}

/// Numbers with 8 digits, as models that make vectors print them.
fn vector(number: u64) -> String {
    let digits = |at: u64| (number * NUMBERS + at + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 38;
    let numbers: Vec<String> =
        (0..NUMBERS).map(|at| format!("0.{:08}", digits(at) % 90_000_000 + 10_000_001)).collect();
    format!("[{}]", numbers.join(","))
}

/// Measures the memory use of documents. Each kind gets its own server.
pub(super) fn memory(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let shapes: [(&str, CallGenerator, u64); 3] = [
        ("string of 164 bytes", |number| words(&["SET", &key(number), &document(number)]), options.keys),
        (
            "document of 164 bytes",
            |number| words(&["JSON.SET", &key(number), "$", &document(number)]),
            options.keys,
        ),
        (
            "document of 384 numbers",
            |number| words(&["JSON.SET", &key(number), "$", &vector(number)]),
            options.keys / 20,
        ),
    ];
    let caption = "Bytes per key, in resident memory and in `used_memory`:".to_owned();
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    let mut table = MarkdownTable::new(&["value", "keys"], &names);
    for (name, call, count) in shapes.into_iter().filter(|shape| options.wants(shape.0)) {
        eprintln!("{name}");
        let growths = contenders
            .iter()
            .map(|contender| measure(contender, count, &[call]))
            .collect::<Result<Vec<_>>>()?;
        let text = |growth: &Growth| format!("{:.0} resident, {:.0} used", growth.resident, growth.used);
        table.compare(&[name.to_string(), count.to_string()], &growths, |growth| growth.used, text);
    }
    Ok(table.with_caption(caption))
}

const WORKLOADS: &[Workload] = &[
    workload("json.get", |number| words(&["JSON.GET", &key(number % DOCUMENTS), "$.address.city"])),
    workload("json.set", |number| words(&["JSON.SET", &key(number % DOCUMENTS), "$", &document(number)])),
    workload("json.numincrby", |number| words(&["JSON.NUMINCRBY", &key(number % DOCUMENTS), "$.age", "1"])),
];

const fn workload(name: &'static str, call: fn(u64) -> Vec<String>) -> Workload {
    Workload { name, command: name, shape: TrafficPattern::Calls(call), prepare, weight: 1.0 }
}

fn prepare(link: &mut BenchClient, _: u64) -> Result<()> {
    link.fill(DOCUMENTS, |number| words(&["JSON.SET", &key(number), "$", &document(number)]))
}

/// Measures the CPU time per request.
pub(super) fn speed(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    compare(options, "JSON documents", WORKLOADS, &servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_have_the_length_that_the_table_says() {
        assert_eq!(document(7).len(), 164);
        assert_eq!(vector(7).len(), 1 + NUMBERS as usize * 11);
    }
}
