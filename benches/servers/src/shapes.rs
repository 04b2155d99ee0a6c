//! The memory of a grid of collections, as a multiple of another server's.

use super::BOTH_CORES;
use super::options::BenchOptions;
use super::report::MarkdownTable;
use super::server::Contender;
use anyhow::{Result, bail};
use redoubt_tests::TestClient;
use redoubt_tests::data::TestDir;
use redoubt_tests::shapes::{NOISE, SETTINGS, STATES, ValueShape};
use std::net::Ipv4Addr;

/// Returns a table with the best and the worst shape of each type. Each shape has servers of its own.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let [ours, peer, ..] = contenders else { bail!("--shapes needs a second server") };
    let mut table = MarkdownTable::new(&["type"], &["best", "worst", "above 1.1"]);
    let shapes = Vec::from_iter(ValueShape::all().into_iter().filter(|shape| options.wants(shape.kind())));
    for of_kind in shapes.chunk_by(|one, other| one.kind() == other.kind()) {
        let mut ratios = Vec::new();
        for shape in of_kind {
            let (own, theirs) = (measure(ours, shape)?, measure(peer, shape)?);
            eprintln!("{shape}: {own:?} bytes, and {theirs:?} in {}", peer.name);
            for at in (0..STATES.len()).filter(|at| own[*at].max(theirs[*at]) > 4 * NOISE) {
                ratios.push((own[at] as f64 / theirs[at] as f64, format!("{shape}, {}", STATES[at])));
            }
        }
        ratios.sort_by(|one, other| one.0.total_cmp(&other.0));
        let ends = [ratios.first(), ratios.last()].into_iter().flatten();
        let mut cells = Vec::from_iter(ends.map(|(ratio, name)| format!("**{ratio:.2}x**: {name}")));
        cells.push(format!(
            "{} of {}",
            ratios.iter().filter(|(ratio, _)| *ratio > 1.1).count(),
            ratios.len()
        ));
        table.row(&[of_kind[0].kind().into()], &cells);
    }
    Ok(table.with_caption(format!("`used_memory` divided by that of {}:", peer.name)))
}

fn measure(contender: &Contender, shape: &ValueShape) -> Result<[i64; 3]> {
    let folder = TestDir::empty();
    let settings = SETTINGS.into_iter().chain([("dir", folder.path())]);
    let words = Vec::from_iter(settings.flat_map(|(name, value)| [format!("--{name}"), value.into()]));
    let server = contender.start_on(BOTH_CORES, &Vec::from_iter(words.iter().map(String::as_str)));
    Ok(shape.measure(&mut TestClient::connect((Ipv4Addr::LOCALHOST, server.port).into())?))
}
