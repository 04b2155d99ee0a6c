//! The seed and the size of the sample that a generator, a matrix or a sweep runs.
//!
//! The suite runs the samples of seed 1. `cargo xtask soak` runs those of other seeds, which it passes in `REDOUBT_SEED`.
//! `REDOUBT_EFFORT` makes each sample so many times as large. Every sample has each kind of event at least once: a generator draws
//! from an [`EventDeck`], and a matrix takes a [`covering_sample_of`] its cells.

mod deck;

pub use deck::{EventDeck, EventKinds};

use std::collections::BTreeSet;
use std::ops::Range;

/// Names a file that a test creates when it asks for its seed, so that `cargo xtask test` notices one that the soak leaves out.
const MARK_FILE: &str = "REDOUBT_SEED_MARK";

fn number(variable: &str) -> u64 {
    let Ok(text) = std::env::var(variable) else { return 1 };
    let number = text.parse::<u32>().ok().filter(|number| *number > 0);
    number
        .unwrap_or_else(|| panic!("{variable} is '{text}', and must be a number from 1 to {}", u32::MAX))
        .into()
}

/// Returns the seed of this run, which is 1 in the suite.
///
/// # Panics
/// When a variable is malformed. So do the other functions.
pub fn seed() -> u64 {
    if let Some(path) = std::env::var_os(MARK_FILE) {
        std::fs::write(path, "").expect("the runner's folder takes a file");
    }
    number("REDOUBT_SEED")
}

/// Returns the seed for one of several generators of a test. In the suite that is `own`.
pub fn varied(own: u64) -> u64 {
    own ^ ((seed() - 1) << 32)
}

/// Returns the number of cases to run, of which the suite runs `sample`.
pub fn cases(sample: u32) -> u32 {
    sample.saturating_mul(number("REDOUBT_EFFORT") as u32)
}

/// Returns a seed for each case. The suite has `0..sample`, and each further run the next ones.
pub fn seeds(sample: u32) -> Range<u64> {
    let (count, seed) = (u64::from(cases(sample)), seed());
    (seed - 1) * count..seed * count
}

/// Returns `sample` cells of a matrix, from all its parts. Runs with consecutive seeds cover it before they repeat a cell.
pub fn sample_of<T>(cells: impl IntoIterator<Item = T>, sample: u32) -> Vec<T> {
    pick(cells.into_iter().collect(), seeds(sample))
}

/// Returns the cells of `sample_of`, and further ones until each name that `kinds` returns for any cell is among theirs.
pub fn covering_sample_of<T>(
    cells: impl IntoIterator<Item = T>,
    sample: u32,
    kinds: impl Fn(&T) -> Vec<String>,
) -> Vec<T> {
    pick_covering(cells.into_iter().collect(), seeds(sample), kinds)
}

fn pick<T>(cells: Vec<T>, turns: Range<u64>) -> Vec<T> {
    pick_covering(cells, turns, |_| Vec::new())
}

fn pick_covering<T>(cells: Vec<T>, turns: Range<u64>, kinds: impl Fn(&T) -> Vec<String>) -> Vec<T> {
    let count = cells.len() as u64;
    // A step near the golden section spreads any run of turns evenly. It visits every cell if it shares no factor with their number.
    let is_coprime =
        |step: &u64| (2..=*step).all(|factor| !step.is_multiple_of(factor) || !count.is_multiple_of(factor));
    let step = ((count * 382 / 1000).max(1)..count).find(is_coprime).unwrap_or(1);
    let order =
        Vec::from_iter((turns.start..).take(cells.len()).map(|turn| (turn % count * step % count) as usize));
    let mut chosen = Vec::from_iter(order.iter().copied().take(turns.count()));
    let kinds = Vec::from_iter(cells.iter().map(|cell| BTreeSet::from_iter(kinds(cell))));
    loop {
        let covered = BTreeSet::from_iter(chosen.iter().flat_map(|at| &kinds[*at]));
        let gain = |at: &usize| kinds[*at].iter().filter(|kind| !covered.contains(kind)).count();
        // The cell that adds the most kinds comes next, which keeps the sample small.
        let Some(next) = order.iter().copied().max_by_key(gain).filter(|at| gain(at) > 0) else { break };
        chosen.push(next);
    }
    (0..).zip(cells).filter(|(at, _)| chosen.contains(at)).map(|(_, cell)| cell).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_covering_sample_has_each_kind_in_few_cells() {
        let cells = || Vec::from_iter((0..7).flat_map(|file| (0..4).map(move |harm| (file, harm))));
        let kinds = |(file, harm): &(u8, u8)| vec![format!("file {file}"), format!("harm {harm}")];
        for turn in 0..28 {
            let sample = pick_covering(cells(), turn..turn + 1, kinds);
            assert_eq!((BTreeSet::from_iter(sample.iter().flat_map(kinds)).len(), sample.len()), (11, 7));
            assert!(sample.contains(&pick(cells(), turn..turn + 1)[0]));
        }
    }

    #[test]
    fn consecutive_samples_cover_a_matrix() {
        for (count, sample) in [(0, 3), (1, 1), (2, 1), (84, 14), (504, 14), (10, 3), (5, 9)] {
            let runs = 1000..1000 + u64::div_ceil(count, sample);
            let samples = runs.map(|run| pick(Vec::from_iter(0..count), run * sample..(run + 1) * sample));
            let samples = samples.inspect(|cells| assert_eq!(cells.len() as u64, sample.min(count)));
            let covered = BTreeSet::from_iter(samples.flatten());
            assert_eq!(covered.len() as u64, count, "samples of {sample}");
        }
    }
}
