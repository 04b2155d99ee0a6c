//! Developer commands, called as `cargo xtask <command>`.

mod apt;
mod bench;
mod dist;
mod docs;
mod e2e;
mod kubernetes;
mod needs;
mod process;
mod sim;
mod suite;
mod test;
mod tidy;
mod times;

use anyhow::{Result, bail};
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <command>

  test                          everything CI checks: all tests, clippy, rustfmt, the other linters and cargo-deny. First says what it installs
  test --quick                  between edits: unit tests, and conversations with our server. Installs nothing
  test <part of a name>...      the tests with one of these in their name, such as cluster_slots::, store/unit or clippy
  test <cargo test arguments>   with any option, such as --test: what `cargo test` makes of these, with all that the tests need
  test-kubernetes [--kubeconfig FILE --load COMMAND] [--server PATH] [--jobs N] [SCENARIO...]
                                the chart on a real Kubernetes, which it starts unless it is given one. As root
  tidy                          the house rules a compiler does not check
  sim [--seed N] [--minutes M] [--threads T] [--shards one|many|moving] [--without RULE]
                                the simulator of whole deployments: a seed with its trace, or as many as fit
  torture [--minutes M] [--seed N] [--faults N] [--release | --server PATH]
          [--on nodes|deployment|cluster] [--applications NAME,...] [--troubles NAME,...]
                                random faults on real deployments and clusters, under load with a checked history, or with applications
  docs [--check]                writes docs/commands.md and docs/config.md from the tables, or says if they are old
  peers [folder]                only puts valkey 9 and redis 6.0 to 8.8 into target/peers (needs Debian; 8.8 needs micromamba)
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(code) => code,
        Err(error) => {
            // Not returned from main: the backtrace that would be printed hides the list of offences.
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<ExitCode> {
    let Some((command, rest)) = arguments.split_first() else {
        bail!("{USAGE}{}{}", dist::USAGE, bench::USAGE);
    };
    match command.as_str() {
        "test" => return test::run(rest),
        "test-kubernetes" => kubernetes::run(rest),
        "bench" => bench::run(rest),
        "sim" => sim::run(rest),
        "torture" => e2e::torture(rest),
        "docs" => docs::run(rest),
        "tidy" => tidy::run(),
        "peers" => needs::peers(rest),
        "dist" => dist::run(rest),
        "check-dist" => dist::check::run(),
        "test-arm64" => dist::check::unit_tests(rest),
        // The server of `bench --floor`.
        "floor" => bench::floor::run(rest),
        "help" | "--help" | "-h" => {
            print!("{USAGE}{}{}", dist::USAGE, bench::USAGE);
            Ok(())
        }
        _ => bail!("unknown command {command}\n{USAGE}{}{}", dist::USAGE, bench::USAGE),
    }?;
    Ok(ExitCode::SUCCESS)
}
