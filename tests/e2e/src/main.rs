//! The program behind `cargo xtask torture`, the long-lived deployment of the soak, and `cargo xtask bench --failover-only`.

use clap::Parser;
use redoubt_e2e::endurance::{self, EnduranceOptions};
use redoubt_e2e::failover::{self, FailoverBenchOptions};
use redoubt_e2e::torture::{self, TortureOptions};
use std::process::ExitCode;

/// Causes faults in real deployments.
#[derive(Parser)]
enum E2eCommand {
    /// Causes random faults under load, and checks what clients saw
    #[command(
        after_help = "`cargo xtask torture` builds the server unless --server is given, and optimizes it with --release."
    )]
    Torture(TortureOptions),
    /// Uses one full deployment until the input ends, and checks that its use of resources has levelled off
    Endurance(EnduranceOptions),
    /// Measures the pause and the errors that a failover causes
    Failover(FailoverBenchOptions),
    /// Measures failovers on slow disks and over long links. Needs root
    Machines(FailoverBenchOptions),
    /// Measures the waits of clients while one replica is slow, beside Valkey. Needs root
    SlowReplica(FailoverBenchOptions),
    /// Measures how soon a node without a majority refuses writes
    NoMajority(FailoverBenchOptions),
}

fn main() -> ExitCode {
    let outcome = match E2eCommand::parse() {
        E2eCommand::Torture(options) => torture::run(&options),
        E2eCommand::Endurance(options) => {
            let input = std::thread::spawn(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink()));
            endurance::run(&options, |_| input.is_finished()).map(|report| println!("{report}"))
        }
        E2eCommand::Failover(options) => failover::run(&options),
        E2eCommand::SlowReplica(options) => failover::slow_replica::run(&options),
        E2eCommand::NoMajority(options) => failover::no_majority::run(&options),
        E2eCommand::Machines(options) => failover::machines::run(&options),
    };
    outcome.inspect_err(|error| eprintln!("{error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
