//! Builds the fuzz targets with libFuzzer's coverage and AddressSanitizer, and makes jobs of them for the soak.

use crate::process::{cargo, in_workspace, output, root, run, target_dir};
use crate::suite::{TestGroup, TestJob};
use anyhow::Result;
use std::path::PathBuf;

/// The flags with which `cargo fuzz` builds.
const FLAGS: &str = "--cfg fuzzing -Zsanitizer=address -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";
/// Time for which a target runs in one round.
const SECONDS: u32 = 15;

/// A built fuzz target.
pub(crate) struct FuzzTarget {
    name: String,
    program: PathBuf,
}

/// Returns the name of each target's job, such as `fuzz/store`.
///
/// # Errors
/// When the package cannot be read.
pub(crate) fn names() -> Result<Vec<String>> {
    let manifest = std::fs::read_to_string(root().join("fuzz/Cargo.toml"))?;
    let targets = manifest.split("[[bin]]\nname = \"").skip(1).filter_map(|rest| rest.split('"').next());
    Ok(targets.map(|target| format!("fuzz/{target}")).collect())
}

/// Builds the targets of these jobs.
///
/// # Errors
/// When they cannot be built.
pub(crate) fn build(names: &[String]) -> Result<Vec<FuzzTarget>> {
    let names = Vec::from_iter(names.iter().filter_map(|name| name.strip_prefix("fuzz/")));
    if names.is_empty() {
        return Ok(Vec::new());
    }
    // With `--target`, build scripts and macros do not get the flags.
    let host = output(in_workspace("rustc").args(["--print", "host-tuple"]))?.trim().to_owned();
    let mut build = cargo();
    build.env("RUSTC_BOOTSTRAP", "1").env("RUSTFLAGS", FLAGS).env("CARGO_INCREMENTAL", "0");
    build.args(["build", "--package", "redoubt-fuzz", "--target", &host, "--target-dir"]).arg(folder());
    run(build.args(names.iter().flat_map(|name| ["--bin", name])))?;
    let target = |name: &&str| FuzzTarget {
        name: (*name).to_owned(),
        program: folder().join(&host).join("debug").join(name),
    };
    Ok(names.iter().map(target).collect())
}

fn folder() -> PathBuf {
    target_dir().join("fuzz")
}

impl FuzzTarget {
    /// Returns the job of one round, and the command that repeats its failure. The corpus grows from round to round.
    ///
    /// # Errors
    /// When the folder of the corpus cannot be made.
    pub(crate) fn job(&self, seed: u32) -> Result<(TestJob, String)> {
        let corpus = folder().join("corpus").join(&self.name);
        let input = folder().join(format!("failed-{}-{seed}", self.name));
        std::fs::create_dir_all(&corpus)?;
        let mut command = in_workspace(&self.program);
        command.arg(corpus).args([format!("-seed={seed}"), format!("-max_total_time={SECONDS}")]);
        command
            .args(["-max_len=4096", "-verbosity=0"])
            .arg(format!("-exact_artifact_path={}", input.display()));
        let job = TestJob::program(&format!("fuzz/{}", self.name), command, TestGroup::Computing);
        Ok((job, format!("{} {}", self.program.display(), input.display())))
    }
}
