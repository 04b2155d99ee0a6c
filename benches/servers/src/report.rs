//! Markdown tables and medians.

use super::server::Contender;
use anyhow::Result;
use std::fmt;

/// The lines of a Markdown table of benchmark results, with one column per server after the leading ones.
pub(super) struct MarkdownTable {
    /// Text that is printed above the table.
    caption: Option<String>,
    /// The titles of the servers' columns.
    servers: Vec<String>,
    lines: Vec<String>,
}

impl MarkdownTable {
    pub(super) fn new(leading: &[&str], servers: &[&str]) -> MarkdownTable {
        let titles: Vec<&str> = leading.iter().chain(servers).copied().collect();
        let rule = vec!["---"; titles.len()];
        MarkdownTable {
            caption: None,
            servers: servers.iter().map(|name| (*name).into()).collect(),
            lines: vec![format!("| {} |", titles.join(" | ")), format!("|{}|", rule.join("|"))],
        }
    }

    /// Takes a table that another program has printed.
    pub(super) fn from_text(text: &str) -> MarkdownTable {
        MarkdownTable {
            caption: None,
            servers: Vec::new(),
            lines: text.trim().lines().map(str::to_owned).collect(),
        }
    }

    pub(super) fn with_caption(self, caption: String) -> MarkdownTable {
        MarkdownTable { caption: Some(caption), ..self }
    }

    pub(super) fn without_caption(self) -> MarkdownTable {
        MarkdownTable { caption: None, ..self }
    }

    /// Appends the rows of a table with the same columns.
    pub(super) fn followed_by(mut self, other: MarkdownTable) -> MarkdownTable {
        self.lines.extend(other.lines.into_iter().skip(2));
        self
    }

    pub(super) fn print(self) {
        println!("{self}");
    }

    pub(super) fn row(&mut self, leading: &[String], cells: &[String]) {
        let all: Vec<&str> = leading.iter().chain(cells).map(String::as_str).collect();
        self.lines.push(format!("| {} |", all.join(" | ")));
    }

    /// Adds a row with one value for each server. The first cell, Redoubt's, also has its measure divided by that of each other one.
    pub(super) fn compare<T>(
        &mut self,
        leading: &[String],
        values: &[T],
        measure: impl Fn(&T) -> f64,
        text: impl Fn(&T) -> String,
    ) {
        let ratio = |(value, server): (&T, &String)| {
            let ratio = measure(&values[0]) / measure(value);
            let name = if values.len() > 2 { format!(" {server}") } else { String::new() };
            // A server that lacks the feature has no measure.
            ratio.is_normal().then(|| format!("**{ratio:.2}x**{name}"))
        };
        let ratios = Vec::from_iter(values.iter().zip(&self.servers).skip(1).filter_map(ratio));
        let mut cells = Vec::from_iter(values.iter().map(text));
        if !ratios.is_empty() {
            cells[0] += &format!(" ({})", ratios.join(", "));
        }
        self.row(leading, &cells);
    }
}

impl fmt::Display for MarkdownTable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.caption.iter().try_for_each(|caption| writeln!(out, "{caption}\n"))?;
        self.lines.iter().try_for_each(|line| writeln!(out, "{line}"))
    }
}

/// Returns the titles of the servers' columns.
pub(super) fn names(contenders: &[Contender]) -> Vec<&'static str> {
    contenders.iter().map(|contender| contender.name).collect()
}

/// The middle value; the mean of the two middle ones of an even number, 0 of none.
pub(super) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match sorted.len() {
        0 => 0.0,
        length if length % 2 == 1 => sorted[middle],
        _ => f64::midpoint(sorted[middle - 1], sorted[middle]),
    }
}

/// Measures each subject `repeats` times. They take turns, so that a busy moment of the machine hits all alike.
/// `measure` also gets the number of the repeat, from 0. Returns the runs of each subject.
pub(super) fn in_turns<S, R>(
    repeats: usize,
    subjects: &[S],
    mut measure: impl FnMut(&S, usize) -> Result<R>,
) -> Result<Vec<Vec<R>>> {
    let mut runs: Vec<Vec<R>> = subjects.iter().map(|_| Vec::new()).collect();
    for repeat in 0..repeats {
        for (subject, runs) in subjects.iter().zip(&mut runs) {
            runs.push(measure(subject, repeat)?);
        }
    }
    Ok(runs)
}

/// The median of one figure of several runs.
pub(super) fn median_of<R>(runs: &[R], figure: impl Fn(&R) -> f64) -> f64 {
    median(&runs.iter().map(figure).collect::<Vec<_>>())
}

/// The median and the 99th percentile of the times of each run, and of each of the two the median over the runs.
pub(super) fn median_and_p99(runs: &[Vec<f64>]) -> (f64, f64) {
    let p99 = |times: &Vec<f64>| {
        let mut sorted = times.clone();
        sorted.sort_by(f64::total_cmp);
        sorted[sorted.len() * 99 / 100]
    };
    (median_of(runs, |times| median(times)), median_of(runs, p99))
}

#[cfg(test)]
mod tests {
    use super::{MarkdownTable, median};

    #[test]
    fn ratios_stand_in_the_first_column() {
        let row = |values: &[f64]| {
            let mut table = MarkdownTable::new(&[], &["ours", "one", "other"][..values.len()]);
            table.compare(&[], values, |value| *value, f64::to_string);
            table.lines.pop().unwrap()
        };
        assert_eq!(row(&[1.0, 2.0]), "| 1 (**0.50x**) | 2 |");
        assert_eq!(row(&[1.0, 2.0, 4.0]), "| 1 (**0.50x** one, **0.25x** other) | 2 | 4 |");
        assert_eq!(row(&[1.0, 0.0]), "| 1 | 0 |");
    }

    #[test]
    fn medians() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        assert_eq!(median(&[]), 0.0);
    }
}
