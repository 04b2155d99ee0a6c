//! The CPU time that each part of the suite has taken, beside its budget in CONTRIBUTING.md.

use super::TestTier;
use crate::process::{processor_time_of_children, root};
use anyhow::{Context, Result};
use std::time::Duration;

/// The parts, each with the beginnings of the names of its tests. The first that fits has a test. A part without any is a build.
const PARTS: &[(TestTier, &str, &[&str])] = &[
    (TestTier::Basic, "build", &[]),
    (TestTier::Basic, "promises", &["tests/promises ", "e2e/faults "]),
    (TestTier::Basic, "conversations", &["tests/conversations "]),
    (TestTier::Basic, "simulator", &["sim/"]),
    (TestTier::Rest, "set-up", &[]),
    (
        TestTier::Rest,
        "servers",
        &["tests/servers ", "tests/references ", "tests/through_nodes ", "server/guards "],
    ),
    (TestTier::Rest, "machines", &["e2e/deployments ", "e2e/embedded ", "kubernetes/"]),
    (TestTier::Rest, "checks", &["clippy", "tidy", "examples in ", "training "]),
    (TestTier::Basic, "crates", &[""]),
];

/// The budget of each row of `PARTS` in seconds, and what it has taken.
pub(crate) struct CpuBudget(Vec<(u64, Duration)>);

impl CpuBudget {
    /// Reads the budgets: the last cell of the row that begins with the name of the part.
    ///
    /// # Errors
    /// When a part has none.
    pub(crate) fn read() -> Result<CpuBudget> {
        let page = std::fs::read_to_string(root().join("CONTRIBUTING.md")).context("CONTRIBUTING.md")?;
        let budget = |name: &str| {
            let row = page.lines().find(|line| line.starts_with(&format!("| {name} |")))?;
            row.rsplit('|').nth(1)?.trim().replace(',', "").parse().ok()
        };
        let rows = PARTS.iter().map(|(_, name, _)| {
            let seconds = budget(name).with_context(|| format!("CONTRIBUTING.md has no budget for '{name}'"));
            Ok((seconds?, Duration::ZERO))
        });
        rows.collect::<Result<_>>().map(CpuBudget)
    }

    /// Runs the build of a tier, and counts the time of the processes that end meanwhile.
    ///
    /// # Errors
    /// When it fails.
    pub(crate) fn charge_build<T>(&mut self, tier: TestTier, build: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = processor_time_of_children()?;
        let built = build()?;
        let row = PARTS.iter().position(|(own, _, tests)| *own == tier && tests.is_empty());
        self.0[row.expect("each tier has a build")].1 += processor_time_of_children()?.saturating_sub(before);
        Ok(built)
    }

    /// Counts the time of the test of this full name.
    pub(crate) fn charge_test(&mut self, name: &str, time: Duration) {
        let row = PARTS.iter().position(|(_, _, tests)| tests.iter().any(|start| name.starts_with(start)));
        self.0[row.expect("the last part takes any name")].1 += time;
    }

    /// Returns a line for each part of the tiers that have run, and one for their sum.
    pub(crate) fn table(&self, has_run: impl Fn(TestTier) -> bool) -> String {
        let mut rows = Vec::from_iter(PARTS.iter().zip(&self.0).filter(|((tier, ..), _)| has_run(*tier)));
        rows.sort_by_key(|((tier, ..), _)| *tier);
        let line = |name: &str, budget: u64, taken: Duration| {
            let remark = if taken.as_secs() > budget { ": over its budget" } else { "" };
            format!("\n{:6} {budget:6}  {name}{remark}", taken.as_secs())
        };
        let mut text = String::from("Seconds of CPU time, and the budget in CONTRIBUTING.md:");
        text.extend(rows.iter().map(|((_, name, _), (budget, taken))| line(name, *budget, *taken)));
        let sums = rows.iter().map(|(_, figures)| **figures);
        text + &line("all", sums.clone().map(|row| row.0).sum(), sums.map(|row| row.1).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_exceeds_its_budget_is_marked() {
        let mut budget = CpuBudget::read().unwrap();
        budget.charge_test("sim/seeds fresh::many", Duration::from_secs(90_000));
        budget.charge_test("store/unit table::grows", Duration::from_secs(2));
        budget.charge_test("tests/servers tls::ports", Duration::from_secs(7));
        let table = budget.table(|tier| tier == TestTier::Basic);
        let row = |name: &str| table.lines().find(|line| line.contains(name)).map(str::trim);
        assert!(row("simulator").unwrap().ends_with("over its budget"), "{table}");
        assert!(row("crates").is_some_and(|row| row.starts_with("2 ") && row.ends_with("crates")), "{table}");
        assert!(row("  all").unwrap().starts_with("90002 ") && row("servers").is_none(), "{table}");
    }
}
