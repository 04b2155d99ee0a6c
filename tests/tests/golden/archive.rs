//! Unpacks the archives in `tests/golden`, and reads the facts that earlier programs have reported about them.

use redoubt_tests::data::TestDir;
use serde_json::Value;
use std::fs::read;
use std::path::{Path, PathBuf};
use std::process::Command;

/// An unpacked archive, and the facts that a program must find in it.
pub(super) struct GoldenArchive {
    folder: TestDir,
    /// The facts, by the name of a folder. `tests/golden/README.md` describes them.
    pub(super) facts: Value,
}

impl GoldenArchive {
    /// Unpacks `NAME.tar.xz`. Returns `None` if `xz` is missing; the test then counts as skipped.
    pub(super) fn unpack(name: &str) -> Option<GoldenArchive> {
        redoubt_tests::needs::program("xz")?;
        let (golden, folder) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("golden"), TestDir::empty());
        let archive = golden.join(format!("{name}.tar.xz"));
        let status = Command::new("tar").arg("xJf").arg(&archive).current_dir(folder.path()).status();
        assert!(status.unwrap().success(), "{} cannot be unpacked", archive.display());
        // The facts are beside an archive that was made without them.
        let facts = read(folder.0.join("facts.json")).or_else(|_| read(golden.join(format!("{name}.json"))));
        Some(GoldenArchive { folder, facts: serde_json::from_slice(&facts.unwrap()).unwrap() })
    }

    /// Returns the path of a folder in the archive.
    pub(super) fn path(&self, folder: &str) -> PathBuf {
        self.folder.0.join(folder)
    }
}

/// Returns a fact that is a text.
#[track_caller]
pub(super) fn text(fact: &Value) -> &str {
    fact.as_str().expect("the fact is a text")
}

/// Returns a fact that is a list of texts.
#[track_caller]
pub(super) fn texts(fact: &Value) -> Vec<&str> {
    fact.as_array().expect("the fact is a list").iter().map(text).collect()
}
