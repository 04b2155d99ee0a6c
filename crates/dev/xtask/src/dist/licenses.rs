//! The licence texts of the program's libraries, which must be distributed with it.

use super::program::{Architecture, MACHINES};
use crate::process::{cargo, output};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// C code that a crate brings along, with the file that has its licence.
const BUNDLED: [(&str, &str); 1] = [("tikv-jemalloc-sys", "jemalloc/COPYING")];

/// A crate that the server is built from, with the folder and the licence name from which its licence text is found.
struct Dependency {
    name: String,
    folder: PathBuf,
    /// The licence named in the manifest, for crates without a licence text. `None` for packages in this repository,
    /// where those without a text are ours.
    terms: Option<String>,
}

/// Returns the licence texts of all dependencies, each text once, under the names of all libraries that have it.
///
/// # Errors
/// When cargo does not know the dependencies.
pub(super) fn third_party() -> Result<String> {
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for Dependency { name, folder, terms } in libraries()? {
        let files = files(&name, &folder)?;
        if let (true, Some(terms)) = (files.is_empty(), terms) {
            texts.entry(terms).or_default().insert(name.clone());
        }
        for file in files {
            let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
            texts.entry(text.trim().to_owned()).or_default().insert(name.clone());
        }
    }
    let section = |(text, names): (String, BTreeSet<String>)| {
        let names: Vec<String> = names.into_iter().collect();
        format!("{}\n\n{text}\n\n{}\n\n", names.join(", "), "-".repeat(100))
    };
    Ok(texts.into_iter().map(section).collect())
}

/// Returns cargo's metadata of all crates that the server is made of.
pub(super) fn packages() -> Result<Vec<Value>> {
    let targets = MACHINES.iter().map(Architecture::target);
    let tree =
        ["tree", "--locked", "--package", "redoubt-daemon", "--edges", "normal,build", "--prefix", "none"];
    let tree =
        output(cargo().args(tree).args(targets.clone().flat_map(|target| ["--target".to_owned(), target])))?;
    let used = BTreeSet::from_iter(
        tree.lines()
            .filter_map(|line| line.split_once(" v"))
            .map(|(name, rest)| (Some(name), rest.split(' ').next())),
    );
    // Without these targets, cargo downloads what other systems need.
    let mut metadata = cargo();
    metadata.args(["metadata", "--locked", "--format-version", "1"]);
    metadata.args(targets.flat_map(|target| ["--filter-platform".to_owned(), target]));
    let metadata: Value = serde_json::from_str(&output(&mut metadata)?)?;
    let packages = metadata["packages"].as_array().context("cargo metadata names no packages")?;
    Ok(packages
        .iter()
        .filter(|package| used.contains(&(package["name"].as_str(), package["version"].as_str())))
        .cloned()
        .collect())
}

fn libraries() -> Result<Vec<Dependency>> {
    let library = |package: &Value| {
        let name = package["name"].as_str()?.to_owned();
        let folder = Path::new(package["manifest_path"].as_str()?).parent()?.to_owned();
        let authors = package["authors"].as_array()?.iter().filter_map(Value::as_str);
        let people = authors.chain(package["repository"].as_str()).collect::<Vec<_>>().join(", ");
        let terms = package["source"].as_str().and(package["license"].as_str());
        Some(Dependency { name, folder, terms: terms.map(|terms| format!("{terms}, by {people}")) })
    };
    Ok(packages()?.iter().filter_map(library).collect())
}

/// The files of a crate that have licences.
fn files(name: &str, folder: &Path) -> Result<Vec<PathBuf>> {
    let is_license = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        path.is_file()
            && ["LICEN", "COPYING", "COPYRIGHT", "NOTICE"].iter().any(|word| name.starts_with(word))
    };
    let mut found: Vec<PathBuf> = crate::apt::files(folder)?.into_iter().filter(is_license).collect();
    let bundled = BUNDLED.iter().filter(|(owner, _)| *owner == name);
    found.extend(bundled.map(|(_, file)| folder.join(file)));
    Ok(found)
}
