//! Search indexes: CPU per write and per query, bytes per document, recall, the time from a start to the first answer, and the
//! time that a search holds up a writer.

use super::SERVER_CORE;
use super::link::{BenchClient, encode_bytes};
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::{BenchServer, Contender};
use super::vectors::{COMPARED, NEAREST, VectorDataset, blob};
use anyhow::{Result, ensure};
use redoubt_tests::data::TestDir;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const DIMENSIONS: usize = 384;
/// Most documents, unless Redoubt is measured alone.
const DOCUMENTS_MAX: u64 = 100_000;
/// Writes whose latency is measured.
const WRITES: usize = 2000;

/// Names and values of the figures of one server.
type NamedFigures = Vec<(String, f64)>;

fn fill(link: &mut BenchClient, data: &VectorDataset) -> Result<()> {
    let (mut rng, mut numbers) = (fastrand::Rng::with_seed(1), 0..);
    for vectors in data.elements.chunks(16) {
        let mut calls = Vec::new();
        for (vector, number) in vectors.iter().zip(&mut numbers) {
            let [key, tag, price] =
                [format!("doc:{number}"), format!("g{}", rng.u32(..10)), rng.u32(..1000).to_string()];
            encode_bytes(
                &mut calls,
                &[b"HSET", key.as_bytes(), b"t", tag.as_bytes(), b"n", price.as_bytes(), b"v", &blob(vector)],
            );
        }
        link.send(&calls)?;
        vectors.iter().try_for_each(|_| link.reply(&mut Vec::new()))?;
    }
    Ok(())
}

/// Runs a query with each of these vectors. Returns the CPU time of one, and the share of the true neighbours that were found.
fn search(
    server: &BenchServer,
    query: &str,
    vectors: &[Vec<f32>],
    truth: &[Vec<usize>],
) -> Result<(f64, f64)> {
    let (mut link, before, mut found) = (BenchClient::open(server.port)?, server.cpu_us()?, 0);
    for (at, vector) in vectors.iter().map(|vector| blob(vector)).enumerate() {
        let (mut call, mut keys) = (Vec::new(), Vec::new());
        let options = "NOCONTENT TIMEOUT 0 DIALECT 2 PARAMS 2 v".split(' ');
        let words: Vec<&[u8]> = ["FT.SEARCH", "i", query]
            .into_iter()
            .chain(options)
            .map(str::as_bytes)
            .chain([&*vector])
            .collect();
        encode_bytes(&mut call, &words);
        link.send(&call)?;
        link.reply(&mut keys)?;
        found += truth
            .get(at)
            .into_iter()
            .flatten()
            .filter(|number| keys.contains(&format!("doc:{number}")))
            .count();
    }
    Ok(((server.cpu_us()? - before) / vectors.len() as f64, found as f64 / (truth.len() * NEAREST) as f64))
}

/// Returns the 99th percentile of the microseconds that a write of an indexed field takes, while another client repeats a search.
fn write_latency(server: &BenchServer, query: Option<(&str, &[Vec<f32>])>) -> Result<f64> {
    let (mut link, is_done) = (BenchClient::open(server.port)?, AtomicBool::new(false));
    let write = |number: usize| {
        // Writes arrive at any moment of a search, and do not crowd it out.
        std::thread::sleep(Duration::from_micros(500));
        let began = Instant::now();
        link.call(&["HSET", &format!("doc:{}", number % 1000), "n", &(number % 1000).to_string()])?;
        Ok(began.elapsed().as_secs_f64() * 1e6)
    };
    let mut times: Vec<f64> = std::thread::scope(|scope| {
        let searcher = scope.spawn(|| {
            while let Some((query, vectors)) = query.filter(|_| !is_done.load(Relaxed)) {
                search(server, query, &vectors[..1], &[])?;
            }
            anyhow::Ok(())
        });
        let times = (0..WRITES).map(write).collect::<Result<_>>();
        is_done.store(true, Relaxed);
        searcher.join().expect("the searcher does not panic").and(times)
    })?;
    times.sort_unstable_by(f64::total_cmp);
    Ok(times[WRITES * 99 / 100])
}

/// Measures how long searches in texts hold up a writer. Each document has 20 of 50,000 words.
fn measure_texts(contender: &Contender, data: &VectorDataset) -> Result<NamedFigures> {
    let server = contender.start();
    let mut link = BenchClient::open(server.port)?;
    link.call(&["FT.CREATE", "i", "SCHEMA", "text", "TEXT", "n", "NUMERIC"])?;
    link.fill(data.elements.len() as u64, |number| {
        let mut rng = fastrand::Rng::with_seed(number);
        let text: Vec<String> = (0..20).map(|_| format!("w{}", rng.u32(..50_000))).collect();
        vec!["HSET".into(), format!("doc:{number}"), "text".into(), text.join(" ")]
    })?;
    let mut figures = vec![("p99 of a write, alone".into(), write_latency(&server, None)?)];
    for query in ["w1*", "%%w1234%%", "-w7"] {
        figures.push((
            format!("p99 of a write beside `{query}`"),
            write_latency(&server, Some((query, &data.sought)))?,
        ));
    }
    Ok(figures)
}

fn measure(
    contender: &Contender,
    algorithm: &str,
    data: &VectorDataset,
    truth: &[Vec<usize>],
) -> Result<NamedFigures> {
    let folder = TestDir::empty();
    let settings = ["--dir", folder.path(), "--rdbcompression", "no"];
    let server = contender.start_on(SERVER_CORE, &settings);
    let (mut link, count) = (BenchClient::open(server.port)?, data.elements.len() as f64);
    let create = format!(
        "FT.CREATE i SCHEMA t TAG n NUMERIC v VECTOR {algorithm} 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
    );
    let (bytes, cpu) = (server.used_bytes()?, server.cpu_us()?);
    link.call(&create.split(' ').collect::<Vec<_>>())?;
    fill(&mut link, data)?;
    let mut figures = vec![
        ("`HSET`".into(), (server.cpu_us()? - cpu) / count),
        ("bytes per document".into(), (server.used_bytes()? - bytes) / count),
    ];
    let (efforts, vectors) = match algorithm {
        "FLAT" => (&[""][..], &data.sought[..COMPARED]),
        _ => (&[" EF_RUNTIME 10", " EF_RUNTIME 40", " EF_RUNTIME 100"][..], &data.sought[..]),
    };
    for effort in efforts {
        let (cpu, recall) = search(&server, &format!("*=>[KNN {NEAREST} @v $v{effort}]"), vectors, truth)?;
        figures.extend([
            (format!("`KNN {NEAREST}{effort}`"), cpu),
            ("its recall, percent".into(), 100.0 * recall),
        ]);
    }
    for query in
        ["@t:{g1}", "@n:[100 200]", "@t:{g1} @n:[100 200]"].into_iter().filter(|_| algorithm == "FLAT")
    {
        figures.push((format!("`{query}`"), search(&server, query, &data.sought, truth)?.0));
    }
    let nearest = format!("*=>[KNN {NEAREST} @v $v]");
    figures.push((
        format!("p99 of a write beside `KNN {NEAREST}`"),
        write_latency(&server, Some((&nearest, vectors)))?,
    ));
    link.call(&["SAVE"])?;
    drop(server);
    let (began, server) = (Instant::now(), contender.begin(SERVER_CORE, &settings));
    while search(&server, "*=>[KNN 1 @v $v]", &data.sought[..1], truth).is_err() {
        ensure!(
            began.elapsed() < Duration::from_secs(3600),
            "{} does not answer after its start",
            contender.name
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    figures.push(("seconds from a start to the first answer".into(), began.elapsed().as_secs_f64()));
    Ok(figures)
}

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let data = VectorDataset::new(
        if contenders.len() > 1 { options.keys.min(DOCUMENTS_MAX) } else { options.keys },
        DIMENSIONS,
    );
    let truth: Vec<Vec<usize>> = data.sought[..COMPARED].iter().map(|sought| data.nearest(sought)).collect();
    let caption = format!(
        "{} hashes with {DIMENSIONS} floats, a tag and a number, CPU time in microseconds:",
        data.elements.len()
    );
    let mut table = MarkdownTable::new(
        &["index", "figure"],
        &contenders.iter().map(|contender| contender.name).collect::<Vec<_>>(),
    );
    for algorithm in ["FLAT", "HNSW", "TEXT"].into_iter().filter(|kind| options.wants(kind)) {
        let mut all = Vec::new();
        for contender in contenders {
            eprintln!("{algorithm}: {}", contender.name);
            all.push(match algorithm {
                "TEXT" => measure_texts(contender, &data)?,
                _ => measure(contender, algorithm, &data, &truth)?,
            });
        }
        for (at, (name, _)) in all[0].iter().enumerate() {
            let text = |figures: &NamedFigures| format!("{:.1}", figures[at].1);
            table.compare(&[algorithm.into(), name.clone()], &all, |figures| figures[at].1, text);
        }
    }
    Ok(table.with_caption(caption))
}
