//! The list of the program's dependencies, in CycloneDX 1.5.

use super::{VERSION, licenses};
use anyhow::Result;
use serde_json::{Value, json};

fn component(package: &Value) -> Value {
    let text = |name: &str| package[name].as_str().unwrap_or_default();
    json!({
        "type": "library",
        "name": text("name"),
        "version": text("version"),
        "purl": format!("pkg:cargo/{}@{}", text("name"), text("version").replace('+', "%2B")),
        // Old manifests have a slash for OR.
        "licenses": [{"expression": text("license").replace('/', " OR ")}],
    })
}

/// Returns the document. It has no time and no serial number, so the same sources give the same file.
pub(super) fn document() -> Result<String> {
    // Scanners do not know that redoubt-lua contains it.
    let lua = json!({"type": "library", "name": "lua", "version": "5.1.5", "purl": "pkg:generic/lua@5.1.5"});
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "redoubt", "version": VERSION}},
        "components": Vec::from_iter(licenses::packages()?.iter().map(component).chain([lua])),
    });
    Ok(format!("{document:#}\n"))
}
