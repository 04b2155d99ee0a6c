//! `backup` and `restore`: all data of a running server or deployment as one RDB file, those of a cluster as one for each shard, and
//! back into an empty one.

mod completeness;
mod plan;
mod restore;
mod s3;
mod save;
mod sender;
mod series;
mod shard_files;

use crate::check::SKIP_UNKNOWN;
use crate::encryption;
use crate::migrate::server::RemoteServer;
use redoubt_server::config::Source;
use redoubt_server::remote::{Client, Encryption};
use sender::ExistingKeyPolicy;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// For connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Direction of the transfer: backup or restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupDirection {
    /// From the server to the file.
    Save,
    /// From the file to the server.
    Restore,
}

/// Command-line options of `backup` and `restore`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BackupOptions {
    direction: BackupDirection,
    server: Source,
    /// The file; none: standard output or input.
    file: Option<String>,
    /// The number of backups to keep; with it, `file` names a series.
    keep: Option<usize>,
    /// Seconds for which to wait for a server that is not there yet.
    wait: Option<usize>,
    /// Keys of types that are not known are left out.
    skips_unknown: bool,
    /// Treatment of keys that the server has.
    existing: ExistingKeyPolicy,
    /// For servers with TLS.
    files: Encryption,
}

/// Understands what follows `backup` or `restore`. The error is for the operator.
pub(crate) fn parse(direction: BackupDirection, args: &[String]) -> Result<BackupOptions, String> {
    let (name, option) = match direction {
        BackupDirection::Save => ("backup", "--from"),
        BackupDirection::Restore => ("restore", "--to"),
    };
    let more = match direction {
        BackupDirection::Restore => format!(" [--merge|--replace] [{SKIP_UNKNOWN}]"),
        BackupDirection::Save => " [--keep <count>]".to_owned(),
    };
    let form = || {
        format!(
            "{name}{more} [--wait <seconds>] {option} redis://[[user]:password@]host[:port] <file, folder, s3://bucket/prefix, or - for a pipe>"
        )
    };
    let (mut skips_unknown, mut existing) = (false, ExistingKeyPolicy::default());
    let (mut args, files) = encryption::split(args)?;
    let (keep, wait) = (take_number(&mut args, "--keep")?, take_number(&mut args, "--wait")?);
    let mut words = Vec::new();
    for word in &args {
        let chosen = match word.as_str() {
            SKIP_UNKNOWN => {
                skips_unknown = true;
                continue;
            }
            "--merge" => ExistingKeyPolicy::Kept,
            "--replace" => ExistingKeyPolicy::Replaced,
            _ => {
                words.push(word);
                continue;
            }
        };
        if std::mem::replace(&mut existing, chosen) != ExistingKeyPolicy::Refused {
            return Err(form());
        }
    }
    let [given, server, file] = words[..] else { return Err(form()) };
    if (skips_unknown || existing != ExistingKeyPolicy::Refused) && direction == BackupDirection::Save {
        return Err(form());
    }
    if given != option
        || file.is_empty()
        || (keep.is_some() && (direction != BackupDirection::Save || file == "-"))
    {
        return Err(form());
    }
    if direction == BackupDirection::Save && keep.is_none() && series::is_series(file) {
        return Err(format!("{file} takes a series of backups: say with --keep how many"));
    }
    let file = Some(file.clone()).filter(|file| file != "-");
    Ok(BackupOptions { direction, server: server.parse()?, file, keep, wait, skips_unknown, existing, files })
}

/// Removes an option with its number from the arguments.
fn take_number(args: &mut Vec<String>, option: &str) -> Result<Option<usize>, String> {
    let Some(at) = args.iter().position(|word| word == option) else { return Ok(None) };
    let number = args.get(at + 1).and_then(|word| word.parse().ok()).filter(|number| *number > 0);
    let number = number.ok_or_else(|| format!("{option} needs a number above 0"))?;
    args.drain(at..=at + 1);
    Ok(Some(number))
}

/// Runs the backup or restore. The error says what failed.
pub(crate) fn run(options: &BackupOptions) -> Result<(), String> {
    encryption::use_files(&options.files);
    let (mut server, file) = (options.server.clone(), options.file.as_deref());
    // An address that names its user asks for the password of the container. Others may lead to a server that must not see it.
    if server.user.is_some() && server.password.is_none() {
        server.password = crate::password::read(|name| std::env::var(name).ok())?;
    }
    let began = Instant::now();
    while options.wait.is_some_and(|limit| began.elapsed().as_secs() < limit as u64)
        && (connect(&server).is_err() || RemoteServer::new(&server).stored_keys().is_err())
    {
        std::thread::sleep(Duration::from_millis(250));
    }
    match (options.direction, file.zip(options.keep)) {
        (BackupDirection::Save, Some((place, keep))) => series::add(&server, place, keep),
        (BackupDirection::Save, None) => save::run(&server, file).map(drop),
        (BackupDirection::Restore, _) => restore::run(&server, file, options.skips_unknown, options.existing),
    }
}

/// Connects to the server at this address, and logs in.
fn connect(server: &Source) -> Result<Client, String> {
    let found = encryption::remote(server).and_then(|remote| remote.find(TIMEOUT));
    let (host, port) = found.map_err(|error| error.to_string())?;
    let client = encryption::remote(server).and_then(|remote| remote.connect(&host, port, TIMEOUT));
    client.map_err(|error| format!("{host}:{port}: {error}"))
}

/// Prints the progress of a backup or restore to standard error: in place on a terminal, every ten seconds otherwise.
struct ProgressLine {
    told: Instant,
    is_terminal: bool,
}

impl ProgressLine {
    fn new() -> ProgressLine {
        ProgressLine { told: Instant::now(), is_terminal: std::io::stderr().is_terminal() }
    }

    fn tell(&mut self, text: impl FnOnce() -> String) {
        let every = if self.is_terminal { Duration::from_millis(200) } else { Duration::from_secs(10) };
        if self.told.elapsed() >= every {
            self.told = Instant::now();
            let end = if self.is_terminal { "\r" } else { "\n" };
            eprint!("{}{end}", text());
            let _ = std::io::stderr().flush();
        }
    }

    fn end(&self, text: &str) {
        eprintln!("{text}{}", if self.is_terminal { "          " } else { "" });
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::shard_files::of_shard;
    use super::*;

    #[test]
    fn what_is_asked_for_is_understood() {
        let parse = |line: &str| {
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            parse(BackupDirection::Save, &args)
        };
        let options = parse("--from redis://:pw@a:7 x.rdb").unwrap();
        assert_eq!((options.file.as_deref(), options.server.shown()), (Some("x.rdb"), "a:7".into()));
        assert_eq!(parse("--from redis://a -").unwrap().file, None);
        assert_eq!(of_shard("/a.b/c.rdb", 2), "/a.b/c-2.rdb");
        assert_eq!((of_shard("/a.b/c", 1), of_shard(".rdb", 1)), ("/a.b/c-1".into(), ".rdb-1".into()));
        for no in ["--skip-unknown", "--merge", "--replace"] {
            assert!(parse(&format!("--from redis://a {no} x")).is_err());
        }
        let args = ["--skip-unknown", "--to", "redis://a", "x"].map(str::to_owned);
        assert!(super::parse(BackupDirection::Restore, &args).unwrap().skips_unknown);
        let restore = |options: &[&str]| {
            let words = options.iter().chain(&["--to", "redis://a", "x"]).map(|word| (*word).to_owned());
            super::parse(BackupDirection::Restore, &words.collect::<Vec<_>>()).map(|options| options.existing)
        };
        assert_eq!(restore(&["--merge"]), Ok(ExistingKeyPolicy::Kept));
        assert_eq!(restore(&["--replace"]), Ok(ExistingKeyPolicy::Replaced));
        assert!(restore(&["--replace", "--merge"]).is_err());
        for bad in ["--from redis://a", "--to redis://a x", "--from nonsense:x x", ""] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
