//! The program behind `cargo xtask torture` and `cargo xtask bench --failover-only`.

use anyhow::{Context, Result, bail};
use redoubt_e2e::{applications, failover, torture};
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "\
usage: redoubt-e2e torture [--minutes M] [--seed N] [--faults N] [--server PATH]
                           [--on nodes|deployment|cluster] [--applications NAME,...] [--troubles NAME,...]
       redoubt-e2e failover|machines [--rounds N] [--server PATH]";

fn main() -> ExitCode {
    let run = match command(std::env::args().skip(1)) {
        Ok(run) => run,
        Err(error) => {
            eprintln!("{error:#}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

type E2eCommand = Box<dyn FnOnce() -> Result<()>>;

fn command(mut arguments: impl Iterator<Item = String>) -> Result<E2eCommand> {
    let name = arguments.next().context("what is to run?")?;
    let mut settings =
        torture::TortureOptions { seed: fastrand::u64(..1 << 32), ..torture::TortureOptions::default() };
    let mut rounds = 20;
    while let Some(option) = arguments.next() {
        let value = arguments.next().with_context(|| format!("{option} needs a value"))?;
        if option == "--rounds" {
            rounds = value
                .parse()
                .ok()
                .filter(|rounds| *rounds > 0)
                .with_context(|| format!("--rounds {value}"))?;
        } else {
            set(&mut settings, &option, &value).with_context(|| format!("{option} {value}"))?;
        }
    }
    Ok(match name.as_str() {
        "torture" => Box::new(move || torture::run(&settings)),
        "failover" => {
            let settings = failover::FailoverBenchOptions { program: settings.program, rounds };
            Box::new(move || failover::run(&settings))
        }
        "machines" => {
            let settings = failover::FailoverBenchOptions { program: settings.program, rounds };
            Box::new(move || failover::machines::run(&settings))
        }
        _ => bail!("there is no {name:?}"),
    })
}

fn set(settings: &mut torture::TortureOptions, option: &str, value: &str) -> Result<()> {
    let words = || value.split(',');
    match option {
        "--minutes" => settings.time = Duration::try_from_secs_f64(value.parse::<f64>()? * 60.0)?,
        "--seed" => settings.seed = value.parse()?,
        "--faults" => settings.faults = value.parse()?,
        "--troubles" => settings.troubles = words().map(torture::Trouble::parse).collect::<Result<_>>()?,
        "--on" => settings.subject = Some(torture::Subject::parse(value)?),
        "--applications" => {
            settings.applications = words().map(applications::find).collect::<Result<_>>()?;
        }
        // Servers run in folders of their own.
        "--server" => settings.program = Some(std::fs::canonicalize(value)?),
        _ => bail!("there is no such option"),
    }
    Ok(())
}
