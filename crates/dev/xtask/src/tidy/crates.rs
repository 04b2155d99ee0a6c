//! Checks the allowed dependencies between crates.

use crate::process::{cargo, output};
use anyhow::{Context, Result};
use serde_json::Value;

/// Crates of ours a crate may depend on. A crate that is not here or in `SERVER_FLOORS` is a developer's tool and
/// may use all of them, but none of these may use it. A new edge needs a decision record. The crate of a data type needs
/// no row: see `may_use_with_types`.
const ALLOWED: &[(&str, &[&str])] = &[
    ("redoubt-resp", &[]),
    ("redoubt-locks", &[]),
    ("redoubt-threads", &[]),
    ("redoubt-fsync", &[]),
    ("redoubt-budget", &[]),
    ("redoubt-datatype", &[]),
    ("redoubt-json", &["redoubt-budget", "redoubt-datatype"]),
    ("redoubt-vectors", &["redoubt-datatype", "redoubt-json"]),
    ("redoubt-search", &["redoubt-budget", "redoubt-json", "redoubt-resp", "redoubt-vectors"]),
    ("redoubt-store", &["redoubt-datatype", "redoubt-json", "redoubt-search", "redoubt-vectors"]),
    ("redoubt-ha", &["redoubt-agreement"]),
    ("redoubt-agreement", &[]),
    ("redoubt-persistence", &["redoubt-replication", "redoubt-store"]),
    ("redoubt-replication", &["redoubt-resp"]),
    ("redoubt-script", &["redoubt-lua", "redoubt-resp"]),
    ("redoubt-commands", &["redoubt-budget", "redoubt-resp", "redoubt-store", "redoubt-persistence"]),
    ("redoubt-acl", &["redoubt-commands", "redoubt-store"]),
    (
        "redoubt-config",
        &["redoubt-acl", "redoubt-commands", "redoubt-ha", "redoubt-persistence", "redoubt-store"],
    ),
    ("redoubt-clock", &["redoubt-ha"]),
    ("redoubt-consensus", &["redoubt-clock", "redoubt-ha"]),
    (
        "redoubt-engine",
        &[
            "redoubt-acl",
            "redoubt-clock",
            "redoubt-commands",
            "redoubt-config",
            "redoubt-ha",
            "redoubt-persistence",
            "redoubt-replication",
            "redoubt-resp",
            "redoubt-script",
            "redoubt-store",
        ],
    ),
    ("redoubt-status", &[]),
];

/// The crates above the engine, the lowest first. Each may use those of lower floors, and the libraries in `ALLOWED`.
const SERVER_FLOORS: &[&[&str]] = &[
    &["redoubt-os"],
    &["redoubt-client", "redoubt-durability"],
    &["redoubt-replicator"],
    &["redoubt-node"],
    &["redoubt-cluster", "redoubt-failover", "redoubt-forwarding", "redoubt-sentinel"],
    &["redoubt-server", "redoubt-tools"],
    &["redoubt-daemon"],
];

/// The library and the executable.
const PUBLIC: &[&str] = &["redoubt-server", "redoubt-daemon"];
/// The first words in the description of each other published crate (decision 0057).
const PRIVATE: &str = "A private part of redoubt-server, without a stable API. ";

/// Packages a crate must not use, because it holds no clock, no IO and no async code.
const PURE: &[&str] = &[
    "redoubt-search",
    "redoubt-resp",
    "redoubt-store",
    "redoubt-ha",
    "redoubt-persistence",
    "redoubt-replication",
    "redoubt-commands",
    "redoubt-acl",
    "redoubt-agreement",
];
const IMPURE_PACKAGES: &[&str] = &["tokio", "mio", "socket2", "async-std", "smol", "hyper", "quanta"];

/// One line per dependency that points the wrong way, and per private crate that does not say so.
///
/// # Errors
/// When cargo does not describe the workspace.
pub(super) fn check() -> Result<Vec<String>> {
    let text = output(cargo().args(["metadata", "--format-version", "1", "--no-deps", "--locked"]))?;
    let metadata: Value = serde_json::from_str(&text)?;
    let packages = metadata["packages"].as_array().context("metadata without packages")?;
    let ours: Vec<&str> = packages.iter().filter_map(|package| package["name"].as_str()).collect();
    let types: Vec<&str> = packages.iter().filter_map(unlisted_data_type).collect();
    let mut offences = Vec::new();
    for package in packages {
        let name = package["name"].as_str().unwrap_or_default();
        let is_published = package["publish"].as_array().is_none_or(|registries| !registries.is_empty());
        let says_private = package["description"].as_str().is_some_and(|text| text.starts_with(PRIVATE));
        if is_published && !PUBLIC.contains(&name) && !says_private {
            offences.push(format!("the description of crate {name} must begin with \"{PRIVATE}\""));
        }
        let dependencies = package["dependencies"].as_array().map(Vec::as_slice).unwrap_or_default();
        // What only tests use may point anywhere.
        let normal = dependencies.iter().filter(|dependency| dependency["kind"].as_str() != Some("dev"));
        for dependency in normal.filter_map(|dependency| dependency["name"].as_str()) {
            if !may_use_with_types(name, dependency, &ours, &types) {
                offences.push(format!("crate {name} must not depend on {dependency}"));
            }
        }
    }
    Ok(offences)
}

/// Returns the name of a package that uses the interface of data types and has no row in `ALLOWED`.
fn unlisted_data_type(package: &Value) -> Option<&str> {
    let name = package["name"].as_str()?;
    let is_type = package["dependencies"].as_array()?.iter().any(|used| used["name"] == "redoubt-datatype");
    (is_type && ALLOWED.iter().all(|(listed, _)| *listed != name)).then_some(name)
}

/// Like `may_use`, with the rule for the crates in `types`: they lie between the interface and the store (decision 0039).
fn may_use_with_types(name: &str, dependency: &str, ours: &[&str], types: &[&str]) -> bool {
    if types.contains(&name) {
        let is_foreign = !ours.contains(&dependency) && !IMPURE_PACKAGES.contains(&dependency);
        return is_foreign || ["redoubt-budget", "redoubt-datatype"].contains(&dependency);
    }
    name == "redoubt-store" && types.contains(&dependency) || may_use(name, dependency, ours)
}

fn may_use(name: &str, dependency: &str, ours: &[&str]) -> bool {
    // Decisions 0043 and 0045.
    if ["redoubt-fsync", "redoubt-locks", "redoubt-threads"].contains(&dependency) {
        return true;
    }
    if PURE.contains(&name) && IMPURE_PACKAGES.contains(&dependency) {
        return false;
    }
    if let Some(floor) = SERVER_FLOORS.iter().position(|floor| floor.contains(&name)) {
        let is_library = ALLOWED.iter().any(|(name, _)| *name == dependency);
        return !ours.contains(&dependency)
            || is_library
            || SERVER_FLOORS[..floor].concat().contains(&dependency);
    }
    match ALLOWED.iter().find(|(crate_name, _)| *crate_name == name) {
        Some((_, allowed)) => !ours.contains(&dependency) || allowed.contains(&dependency),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::{may_use, may_use_with_types};

    #[test]
    fn a_data_type_lies_between_the_interface_and_the_store() {
        let ours = ["redoubt-datatype", "redoubt-series", "redoubt-store", "redoubt-engine"];
        let may = |name, dependency| may_use_with_types(name, dependency, &ours, &["redoubt-series"]);
        assert!(may("redoubt-series", "redoubt-datatype") && may("redoubt-store", "redoubt-series"));
        assert!(!may("redoubt-series", "redoubt-store") && !may("redoubt-series", "tokio"));
        assert!(!may("redoubt-engine", "redoubt-series"));
    }

    #[test]
    fn directions() {
        let ours = [
            "redoubt-resp",
            "redoubt-store",
            "redoubt-commands",
            "redoubt-server",
            "redoubt-daemon",
            "redoubt-durability",
            "xtask",
        ];
        assert!(may_use("redoubt-commands", "redoubt-store", &ours));
        assert!(!may_use("redoubt-store", "redoubt-commands", &ours));
        assert!(!may_use("redoubt-store", "tokio", &ours));
        assert!(!may_use("redoubt-daemon", "xtask", &ours));
        assert!(may_use("redoubt-server", "redoubt-durability", &ours));
        assert!(may_use("redoubt-durability", "redoubt-store", &ours));
        assert!(!may_use("redoubt-os", "redoubt-durability", &ours));
        assert!(!may_use("redoubt-durability", "xtask", &ours));
        assert!(may_use("xtask", "redoubt-server", &ours));
        assert!(may_use("redoubt-store", "hashbrown", &ours));
    }
}
