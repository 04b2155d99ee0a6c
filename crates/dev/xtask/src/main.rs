//! Developer commands, called as `cargo xtask <command>`.

mod apt;
mod bench;
mod dist;
mod e2e;
mod fuzz;
mod kubernetes;
mod needs;
mod process;
mod soak;
mod suite;
mod test;
mod tidy;
mod times;

use anyhow::Result;
use clap::{Args, Parser};
use std::path::PathBuf;
use std::process::ExitCode;

/// Commands for the developers of Redoubt.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum XtaskCommand {
    /// Runs the tests that need only what the server's build needs. With --all, everything that CI checks
    Test(test::TestOptions),
    /// Runs the simulator, the generated tests, the fuzzers and the torture with fresh seeds
    Soak(soak::SoakOptions),
    /// Runs the chart on a real Kubernetes, which it starts unless it is given one. Needs root
    TestKubernetes(kubernetes::ScenarioOptions),
    /// Checks the house rules that the compiler does not
    Tidy,
    /// Runs clippy on all code, the tests of --all included
    Clippy,
    /// Simulates whole deployments under faults; `sim --help` lists the options
    Sim(PassedOn),
    /// Causes random faults in real deployments and clusters under load; `torture --help` lists the options
    Torture(PassedOn),
    /// Measures speed and memory beside Redis and Valkey; `bench --help` lists the options
    Bench(PassedOn),
    /// Writes docs/commands.md and docs/config.md from the tables
    Docs {
        /// Only says which pages are out of date
        #[arg(long)]
        check: bool,
    },
    /// Installs only the reference servers, Valkey 9 and Redis 6.0 to 8.8. Needs Debian, and micromamba for 8.8
    Peers {
        /// The folder to install into, instead of target/peers
        folder: Option<PathBuf>,
    },
    /// Makes tarballs, Debian packages, wheels, an npm package, the chart, an SBOM and their checksums
    Dist(dist::DistOptions),
    /// Builds only the server with profile-guided optimization, with this machine's C compiler, into target/programs/pgo
    Pgo,
    /// Writes the licences of the server and of its libraries into a folder, for images
    Licenses { folder: PathBuf },
    /// Does what check-server does, then tests the finished packages on Debian 11, and those for ARM64 in an emulator. Needs root,
    /// debootstrap and qemu-user
    CheckDist,
    /// Runs the conversations and a short torture on a finished server
    CheckServer {
        /// The program, instead of the one in this machine's tarball in target/packages
        program: Option<PathBuf>,
    },
    /// Runs a little of the training for profile-guided optimization, on the server that the tests have built
    CheckTraining,
    /// Runs unit tests for ARM64 in the emulator
    TestArm64 {
        /// The packages to test, instead of those with code for one processor
        packages: Vec<String>,
    },
}

/// Arguments that another program of the workspace parses, `--help` included.
#[derive(Args)]
#[command(disable_help_flag = true)]
struct PassedOn {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

fn main() -> ExitCode {
    suite::run_rustc().and_then(|()| run(XtaskCommand::parse())).unwrap_or_else(|error| {
        // Not returned from main: the backtrace that would be printed hides the list of offences.
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

fn run(command: XtaskCommand) -> Result<ExitCode> {
    match command {
        XtaskCommand::Test(options) => return test::run(options),
        XtaskCommand::Soak(options) => return soak::run(&options),
        XtaskCommand::TestKubernetes(options) => kubernetes::run(options),
        XtaskCommand::Tidy => tidy::run(),
        XtaskCommand::Clippy => test::clippy(),
        XtaskCommand::Sim(passed) => process::run(process::build_own("redoubt-sim")?.args(passed.arguments)),
        XtaskCommand::Torture(passed) => e2e::torture(passed.arguments),
        XtaskCommand::Bench(passed) => bench::run(&passed.arguments),
        XtaskCommand::Docs { check } => {
            process::run(process::build_own("redoubt-docs")?.args(check.then_some("--check")))
        }
        XtaskCommand::Peers { folder } => needs::peers(folder),
        XtaskCommand::Dist(options) => dist::run(options),
        XtaskCommand::Pgo => dist::pgo::run(),
        XtaskCommand::Licenses { folder } => dist::write_licenses(&folder),
        XtaskCommand::CheckDist => dist::check::run(),
        XtaskCommand::CheckServer { program } => dist::check::server(program),
        XtaskCommand::CheckTraining => dist::training::check(),
        XtaskCommand::TestArm64 { packages } => dist::check::unit_tests(&packages),
    }?;
    Ok(ExitCode::SUCCESS)
}
