//! `cargo xtask api`: checks that every fact about the Rust API of the released version still holds (decision 0057).

mod facts;
mod index;
mod notation;

use crate::needs::released;
use crate::process::{output, packages, root, target_dir, whole};
use anyhow::{Context, Result, ensure};
use index::ApiIndex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// The facts of the released version, one to a line.
pub(crate) const BASELINE: &str = "tests/programs/released-api.txt";

/// Checks the workspace against the baseline, or writes the baseline from the released commit.
///
/// # Errors
/// With each fact that no longer holds.
pub(crate) fn run(write: bool) -> Result<()> {
    let path = root().join(BASELINE);
    if write {
        let crates = describe(&mut released::cargo_in_released("test")?)?;
        let facts = facts::list(&ApiIndex::new(&crates, &BTreeSet::new()));
        return Ok(fs::write(path, String::from_iter(facts.iter().map(|fact| format!("{fact}\n"))))?);
    }
    let baseline = fs::read_to_string(path).context(BASELINE)?;
    let broken = broken_facts(&baseline, &describe(&mut whole("test"))?);
    ensure!(
        broken.is_empty(),
        "Programs that were written against the released version rely on these facts, which no longer hold:\n  {}",
        broken.join("\n  ")
    );
    eprintln!("api: all {} facts of the released version hold", baseline.lines().count());
    Ok(())
}

fn broken_facts<'b>(baseline: &'b str, crates: &[Value]) -> Vec<&'b str> {
    let present = facts::list(&ApiIndex::new(crates, &facts::type_names(baseline)));
    baseline.lines().filter(|fact| !present.contains(*fact)).collect()
}

/// Returns rustdoc's description of each published library. `cargo_test` is that command in the workspace.
fn describe(cargo_test: &mut Command) -> Result<Vec<Value>> {
    let folder = target_dir().join(format!("tmp/api-{}", std::process::id()));
    fs::create_dir_all(&folder)?;
    cargo_test.env("RUSTDOC", root().join(".cargo/rustdoc-for-api")).env("REDOUBT_API_FOLDER", &folder);
    output(cargo_test.arg("--doc"))?;
    let workspace = cargo_test.get_current_dir().context("cargo runs in a workspace")?;
    let mut crates = Vec::new();
    for package in packages(workspace)?.iter().filter(|package| package["publish"].is_null()) {
        let targets = package["targets"].as_array().into_iter().flatten();
        for library in targets.filter(|target| target["kind"][0] == "lib" && target["doctest"] == true) {
            let file = folder.join(format!("{}.json", library["name"].as_str().unwrap_or_default()));
            crates.push(serde_json::from_slice(&fs::read(&file).with_context(|| format!("{file:?}"))?)?);
        }
    }
    fs::remove_dir_all(folder)?;
    Ok(crates)
}

#[cfg(test)]
mod tests;
