//! Profile-guided optimization: an instrumented build, its training, and the build that uses the profile (decision 0055).

use super::{SERVER, keep, training};
use crate::needs::unpack_from_debian;
use crate::process::{cargo, find_program, output, root, run as run_program, target_dir};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variables that cargo-zigbuild sets when it builds for this machine. They change the hashes in the names of symbols, and a
/// profile finds its functions by name.
const AS_ZIGBUILD: [(&str, &str); 3] = [
    ("__CARGO_TEST_CHANNEL_OVERRIDE_DO_NOT_USE_THIS", "nightly"),
    ("CARGO_UNSTABLE_TARGET_APPLIES_TO_HOST", "true"),
    ("CARGO_TARGET_APPLIES_TO_HOST", "false"),
];

/// The tools for builds with PGO on this machine.
pub(super) struct GuidedBuilder {
    /// An `llvm-profdata` of rustc's LLVM.
    profdata: PathBuf,
    /// The target triple of this machine.
    pub(super) target: String,
}

/// `cargo xtask pgo`: builds the server with PGO and this machine's C compiler.
///
/// # Errors
/// As [`GuidedBuilder::new`] and [`GuidedBuilder::build`].
pub(crate) fn run() -> Result<()> {
    let builder = GuidedBuilder::new()?;
    let (command, built) = builder.own_build();
    builder.build(command, &built)?;
    println!("{}", keep(&built, "pgo", true)?.display());
    Ok(())
}

impl GuidedBuilder {
    /// Finds the tools, or installs them.
    ///
    /// # Errors
    /// When there is no `llvm-profdata` that reads what rustc's instrumentation writes.
    pub(super) fn new() -> Result<GuidedBuilder> {
        let rustc = |arguments: &[&str]| output(Command::new("rustc").args(arguments).current_dir(root()));
        let version = llvm_major(&rustc(&["-vV"])?).context("rustc does not name its LLVM")?;
        let libraries = PathBuf::from(rustc(&["--print", "target-libdir"])?.trim());
        let profdata = find_profdata(version, &libraries.with_file_name("bin"))?;
        Ok(GuidedBuilder { profdata, target: rustc(&["--print", "host-tuple"])?.trim().into() })
    }

    /// Trains an instrumented server, and runs `command` with the profile. That command builds the server into `built`, with the cargo
    /// profile `dist` and for `self.target`.
    ///
    /// # Errors
    /// When a build or the training fails, or the profile does not fit the program.
    pub(super) fn build(&self, mut command: Command, built: &Path) -> Result<()> {
        // Zig cannot link the instrumented program.
        let (mut instrument, instrumented) = self.own_build();
        run_with_flag(&mut instrument, "-Cprofile-generate")?;
        let profile = self.profile(&instrumented)?;
        run_with_flag(&mut command, &format!("-Cprofile-use={}", profile.display()))?;
        self.check_names(&profile, built)
    }

    /// Returns a build with this machine's C compiler, and the path of its program. In the folder of Zig's builds, the two would make
    /// cargo compile each other's build scripts again, and all that depends on them.
    fn own_build(&self) -> (Command, PathBuf) {
        let (mut build, folder) = (cargo(), target_dir().join("pgo/build"));
        build.args(["build", "--locked", "--profile", "dist", "--target", &self.target]).args(SERVER);
        build.arg("--target-dir").arg(&folder).envs(AS_ZIGBUILD);
        (build, folder.join(&self.target).join("dist/redoubt-server"))
    }

    /// Returns the merged profile of a training. The last one is kept while the program and the training are the same.
    fn profile(&self, instrumented: &Path) -> Result<PathBuf> {
        let folder = target_dir().join("pgo/profile");
        let sources = crate::apt::files(&root().join("crates/dev/xtask/src/dist/training"))?;
        let inputs = output(Command::new("sha256sum").arg(instrumented).args(sources))?;
        let (stamp, merged) = (folder.join("trained.txt"), folder.join("merged"));
        if fs::read_to_string(&stamp).ok().as_ref() != Some(&inputs) {
            let _ = fs::remove_dir_all(&folder);
            let raw = training::run(instrumented, &folder.join("training"), 1.0)?;
            for file in &raw {
                let is_written = fs::metadata(file).is_ok_and(|file| file.len() > 0);
                ensure!(is_written, "a server has ended without writing {}", file.display());
            }
            run_program(Command::new(&self.profdata).args(["merge", "--output"]).arg(&merged).args(raw))?;
            fs::remove_dir_all(folder.join("training"))?;
            // Under a new name, a new profile changes the flags, so cargo compiles everything again.
            let hash = output(Command::new("sha256sum").arg(&merged))?;
            fs::rename(&merged, folder.join(format!("{}.profdata", &hash[..16])))?;
            fs::write(&stamp, inputs)?;
        }
        let is_profile = |path: &PathBuf| path.extension().is_some_and(|end| end == "profdata");
        crate::apt::files(&folder)?.into_iter().find(is_profile).context("the merged profile is gone")
    }

    /// Fails unless the program has some of our hottest functions by their names in the profile. LLVM would ignore the profile in silence.
    fn check_names(&self, profile: &Path, program: &Path) -> Result<()> {
        let hottest = output(Command::new(&self.profdata).args(["show", "--topn=200"]).arg(profile))?;
        let symbols = output(Command::new("nm").arg(program))?;
        // The name of a local function follows that of its module.
        let names =
            hottest.lines().filter_map(|line| line.split_once(", max count")?.0.rsplit([' ', ';']).next());
        let found = names.filter(|name| name.contains("redoubt") && symbols.contains(name)).count();
        ensure!(found > 0, "the profile has other names of functions than {}", program.display());
        eprintln!("The profile fits: {found} of its 200 hottest functions are ours and were not inlined.");
        Ok(())
    }
}

/// Runs a build of the server with a further flag for rustc. The program keeps its symbols.
fn run_with_flag(build: &mut Command, flag: &str) -> Result<()> {
    let given = std::env::var("RUSTFLAGS").unwrap_or_default();
    // In this form, a path may have blanks.
    let flags = Vec::from_iter(given.split_whitespace().chain([flag])).join("\x1f");
    run_program(build.env("CARGO_ENCODED_RUSTFLAGS", flags).env("CARGO_PROFILE_RELEASE_STRIP", "none"))
}

/// Returns an `llvm-profdata` of this major version: the one that `LLVM_PROFDATA` names, the toolchain's, one in PATH, or Debian's.
fn find_profdata(version: u32, toolchain: &Path) -> Result<PathBuf> {
    let fits = |program: &PathBuf| {
        let printed = output(Command::new(program).args(["merge", "--version"]));
        printed.is_ok_and(|text| llvm_major(&text) == Some(version))
    };
    if let Some(named) = std::env::var_os("LLVM_PROFDATA").map(PathBuf::from) {
        ensure!(fits(&named), "LLVM_PROFDATA names no llvm-profdata of LLVM {version}, which rustc has");
        return Ok(named);
    }
    let folder = target_dir().join("tools/llvm");
    let installed = folder.join(format!("llvm-profdata-{version}"));
    let in_path = ["llvm-profdata", &format!("llvm-profdata-{version}")].map(find_program);
    let mut known = [toolchain.join("llvm-profdata")].into_iter().chain(in_path.into_iter().flatten());
    if let Some(found) = known.find(fits).or_else(|| Some(installed.clone()).filter(fits)) {
        return Ok(found);
    }
    let advice = format!(
        "PGO needs the llvm-profdata of LLVM {version}: run `rustup component add llvm-tools`, or name it in LLVM_PROFDATA"
    );
    ensure!(crate::apt::mirror().is_ok(), advice);
    eprintln!("Will install into {}: llvm-{version} (Debian sid, unpacked)", folder.display());
    let _ = fs::remove_dir_all(&folder);
    unpack_from_debian(&format!("llvm-{version}"), &folder).context(advice.clone())?;
    Some(installed).filter(fits).context(advice)
}

/// Returns the major version of LLVM in what rustc or a tool of LLVM says of itself.
fn llvm_major(text: &str) -> Option<u32> {
    text.split_once("LLVM version")?.1.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::llvm_major;

    #[test]
    fn versions_of_llvm() {
        assert_eq!(llvm_major("release: 1.100.1\nLLVM version: 23.1.5\n"), Some(23));
        assert_eq!(llvm_major("Debian LLVM version 14.0.6\n  Optimized build."), Some(14));
        assert_eq!(llvm_major("llvm-profdata: Unknown command!"), None);
    }
}
