//! `redoubt-server`, also under the name `redis-server`: command line, log, signals around the embeddable server. Under
//! the names `redoubt-check-rdb` and `redoubt-check-aof`, or those of Redis, it checks files.

mod allocator;
mod cli;
mod image;
mod kubernetes;
mod run;
mod stopping;

use cli::{CliCommand, ConfigSources};
use redoubt_config::{Config, decode_text};
use redoubt_engine::version;
use redoubt_tools::{check, password};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::Read;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: allocator::AlignedJemalloc = allocator::AlignedJemalloc;

/// Startup options of the allocator, which ask for huge pages, one arena (docs/decisions/0014-huge-pages.md), and no extra page for
/// each large value.
// SAFETY: this is the symbol jemalloc reads its options from, once, as the address of a text that ends in a zero byte;
// the address is the first word of a slice.
#[allow(unsafe_code)]
#[unsafe(export_name = "_rjem_malloc_conf")]
static ALLOCATOR_OPTIONS: &[u8] = if cfg!(target_os = "linux") {
    b"thp:always,narenas:1,cache_oblivious:false\0"
} else {
    b"narenas:1,cache_oblivious:false\0"
};

fn main() -> ExitCode {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match std::thread::current().name().unwrap_or_default() {
        // That thread reports a panic of redb as the damage that has caused it.
        "raft-check" => {}
        // Standard error may be a full pipe, and the thread has yet to stop the server.
        name if tracing::enabled!(tracing::Level::ERROR) => {
            let backtrace = Some(Backtrace::capture()).filter(|it| it.status() == BacktraceStatus::Captured);
            tracing::error!(
                "thread '{name}' {panic} {}",
                backtrace.map(|it| it.to_string()).unwrap_or_default()
            );
        }
        _ => print_panic(panic),
    }));
    let mut args = std::env::args();
    let program = args.next().unwrap_or_else(|| "redoubt-server".into());
    let mut args: Vec<String> = args.collect();
    // In an image whose entry point is this program, people still say its name, as in images of Redis.
    if args.first().is_some_and(|first| matches!(first.as_str(), "redis-server" | "redoubt-server"))
        && !std::path::Path::new(&args[0]).exists()
    {
        args.remove(0);
    }
    if let Some(code) = check::asked(&program, &args) {
        return code;
    }
    if program.ends_with("-sentinel") {
        return end(Err(cli::NO_SENTINEL.into()));
    }
    let request = cli::parse(&args);
    hide_secrets(&args, request == Ok(CliCommand::Tool));
    match request {
        Ok(CliCommand::Version) => {
            let (own, redis) = (version::REDOUBT_VERSION, version::REDIS_VERSION);
            println!(
                "Redoubt server v={own} redis_version={redis} malloc=jemalloc bits={} build={}",
                usize::BITS,
                version::build_id()
            );
            ExitCode::SUCCESS
        }
        Ok(CliCommand::Help) => {
            print!("{}", redoubt_tools::help(&program));
            ExitCode::SUCCESS
        }
        Ok(CliCommand::CheckConfig(sources)) => {
            let checked = load(&sources).and_then(|config| redoubt_os::tls::check(&config.values()));
            end(checked.map(|()| println!("Configuration OK")))
        }
        Ok(CliCommand::Tool) => redoubt_tools::run(&args).unwrap_or_else(|error| end(Err(error.to_string()))),
        Ok(CliCommand::Run(sources)) => {
            let outcome = load(&sources).and_then(run::run);
            match redoubt_os::logging::flush() {
                // Standard error may be the same full pipe as the log.
                false if outcome.is_err() => ExitCode::FAILURE,
                _ => end(outcome),
            }
        }
        Err(error) => end(Err(error)),
    }
}

/// Takes passwords out of the process list. A tool shows only its name, because any of its addresses may have a password in it.
fn hide_secrets(args: &[String], is_tool: bool) {
    let lengths = if is_tool { vec![args[0].len()] } else { cli::public_lengths(args) };
    let first = redoubt_os::process::arguments().len() - args.len();
    redoubt_os::process::hide_arguments(|index| match index.checked_sub(first) {
        Some(index) => lengths.get(index).copied().unwrap_or(0),
        None => usize::MAX,
    });
}

fn end(outcome: Result<(), String>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn load(sources: &ConfigSources) -> Result<Config, String> {
    let config = cli::load(sources, || {
        let mut text = Vec::new();
        std::io::stdin().read_to_end(&mut text)?;
        Ok(decode_text(&text))
    })?;
    let config = add_variable(add_zone(config)?, "REDOUBT_DRAIN_DELAY", "ha-drain-delay")?;
    let config = add_variable(config, "REDOUBT_DNS_CACHE", "ha-dns-cache")?;
    let config = add_variable(config, "REDOUBT_IDENTITY", "ha-identity")?;
    password::refuse_empty_variables()?;
    let config = image::with_consent(password::add(config, password::variable)?);
    // A users file or a deployment may have a password for the default user. Then the check has to wait until the server has read them.
    if run::secret_files().users.is_none() && !redoubt_consensus::has_record(&config.values().dir) {
        config.users().iter().try_for_each(|users| image::check_password(&config, users.default_user()))?;
    }
    Ok(config)
}

/// Returns the configuration with a setting from a variable of the environment, unless it has that setting.
fn add_variable(config: Config, variable: &str, setting: &str) -> Result<Config, String> {
    match std::env::var(variable) {
        Ok(value) if !value.is_empty() && config.get(&[setting]) == Config::new().get(&[setting]) => {
            config.with(setting, &value).map_err(|error| format!("{variable}: {error}"))
        }
        _ => Ok(config),
    }
}

/// Returns the configuration with the zone of the environment, unless it has one.
fn add_zone(config: Config) -> Result<Config, String> {
    let mut variables =
        ["REDOUBT_ZONE", "REDOUBT_DEFAULT_ZONE"].into_iter().filter_map(|name| std::env::var(name).ok());
    match variables.find(|zone| !zone.is_empty() && config.values().ha.zone.is_empty()) {
        Some(zone) => config.with("ha-zone", &zone).map_err(|error| error.to_string()),
        None => Ok(config),
    }
}
