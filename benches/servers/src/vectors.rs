//! Vector sets: CPU per insertion and per search, bytes per element, and how many of the nearest elements searches find.

use super::link::{BenchClient, encode_bytes};
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use anyhow::Result;

/// Most elements of a set.
const ELEMENTS_MAX: u64 = 100_000;
/// Directions that the vectors gather around, as embeddings do.
const TOPICS: usize = 200;
/// Searches that are timed, and how many of them are compared with what is really near.
const SEARCHES: usize = 1000;
pub(super) const COMPARED: usize = 100;
pub(super) const NEAREST: usize = 10;

/// Seeded random vectors to insert and to query in the vector benchmark.
pub(super) struct VectorDataset {
    pub(super) elements: Vec<Vec<f32>>,
    lengths: Vec<f32>,
    pub(super) sought: Vec<Vec<f32>>,
}

fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

impl VectorDataset {
    pub(super) fn new(count: u64, dimensions: usize) -> VectorDataset {
        let rng = &mut fastrand::Rng::with_seed(dimensions as u64);
        let noise =
            |rng: &mut fastrand::Rng| -> Vec<f32> { (0..dimensions).map(|_| rng.f32() - 0.5).collect() };
        let topics: Vec<Vec<f32>> = (0..TOPICS).map(|_| noise(rng)).collect();
        let vector = |rng: &mut fastrand::Rng| {
            let topic = &topics[rng.usize(..TOPICS)];
            topic.iter().zip(noise(rng)).map(|(topic, noise)| topic + 0.8 * noise).collect()
        };
        let elements: Vec<Vec<f32>> = (0..count).map(|_| vector(rng)).collect();
        let lengths = elements.iter().map(|element| dot(element, element).sqrt()).collect();
        VectorDataset { elements, lengths, sought: (0..SEARCHES).map(|_| vector(rng)).collect() }
    }

    /// Numbers of the elements that are nearest to this vector.
    pub(super) fn nearest(&self, sought: &[f32]) -> Vec<usize> {
        let near = |(element, length): (&Vec<f32>, &f32)| dot(element, sought) / length;
        let mut elements: Vec<(f32, usize)> =
            self.elements.iter().zip(&self.lengths).map(near).zip(0..).collect();
        elements.sort_unstable_by(|a, b| b.0.total_cmp(&a.0));
        elements.iter().take(NEAREST).map(|(_, number)| *number).collect()
    }
}

/// One server's results in the vector benchmark: CPU microseconds per insertion and per search, bytes per element, and
/// recall.
struct VectorResults {
    insertion_us: f64,
    search_us: f64,
    bytes: f64,
    recall: f64,
}

pub(super) fn blob(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn measure(
    server: &BenchServer,
    data: &VectorDataset,
    kind: &str,
    truth: &[Vec<usize>],
) -> Result<VectorResults> {
    eprintln!("{kind}: {}", server.name);
    let mut link = BenchClient::open(server.port)?;
    link.call(&["FLUSHALL"])?;
    let (mut bytes, mut names) = (Vec::new(), Vec::new());
    let before = server.cpu_us()?;
    for (number, vector) in data.elements.iter().enumerate() {
        bytes.clear();
        let (vector, name) = (blob(vector), number.to_string());
        encode_bytes(&mut bytes, &[b"VADD", b"set", b"FP32", &vector, name.as_bytes(), kind.as_bytes()]);
        link.send(&bytes)?;
        link.reply(&mut names)?;
    }
    let filled = server.cpu_us()?;
    let mut found = 0;
    for (at, vector) in data.sought.iter().enumerate() {
        bytes.clear();
        names.clear();
        encode_bytes(&mut bytes, &[b"VSIM", b"set", b"FP32", &blob(vector)]);
        link.send(&bytes)?;
        link.reply(&mut names)?;
        if let Some(truth) = truth.get(at) {
            found += truth.iter().filter(|number| names.contains(&number.to_string())).count();
        }
    }
    let searched = server.cpu_us()?;
    let count = data.elements.len() as f64;
    Ok(VectorResults {
        insertion_us: (filled - before) / count,
        search_us: (searched - filled) / data.sought.len() as f64,
        bytes: link.number(&["MEMORY", "USAGE", "set", "SAMPLES", "0"])? / count,
        recall: found as f64 / (truth.len() * NEAREST) as f64,
    })
}

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let servers = Vec::from_iter(contenders.iter().map(Contender::start));
    let count = options.keys.min(ELEMENTS_MAX);
    let caption = format!("Vector sets of {count} elements, CPU time in microseconds:");
    let names: Vec<&str> = servers.iter().map(|server| server.name).collect();
    let mut table = MarkdownTable::new(&["vectors", "figure"], &names);
    for dimensions in [128, 768] {
        let data = VectorDataset::new(count, dimensions);
        let truth: Vec<Vec<usize>> =
            data.sought.iter().take(COMPARED).map(|sought| data.nearest(sought)).collect();
        for kind in
            ["Q8", "NOQUANT", "BIN"].into_iter().filter(|kind| options.wants(&format!("{kind}-{dimensions}")))
        {
            let figures = servers.iter().map(|server| measure(server, &data, kind, &truth));
            let figures = figures.collect::<Result<Vec<VectorResults>>>()?;
            let mut add = |name: &str, of: fn(&VectorResults) -> f64, digits: usize| {
                let leading = [format!("{dimensions} numbers, `{kind}`"), name.to_string()];
                table.compare(&leading, &figures, of, |figures| format!("{:.digits$}", of(figures)));
            };
            add("`VADD`", |figures| figures.insertion_us, 0);
            add("`VSIM`", |figures| figures.search_us, 0);
            add("bytes per element", |figures| figures.bytes, 0);
            add("recall of the nearest 10", |figures| figures.recall, 3);
        }
    }
    Ok(table.with_caption(caption))
}
