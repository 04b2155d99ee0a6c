//! `backup` and `restore`: all data of a running server or deployment as one RDB file, those of a cluster as one for each shard, and
//! back into an empty one.

mod completeness;
mod download;
mod large_values;
mod moving_slots;
mod plan;
mod restore;
mod s3;
mod s3_login;
mod s3_providers;
mod s3_requests;
mod save;
mod sender;
mod senders;
mod series;
mod setup;
mod shard_files;

use crate::connection::{LoginArgs, RemoteError, RemoteServer};
use crate::encryption::TlsArgs;
use crate::error::ToolError;
use crate::progress::{ProgressLine, mebibytes};
use redoubt_config::Source;
use sender::ExistingKeyPolicy;
pub(crate) use setup::SETUP_FIELD;
use setup::SetupChoice;
use std::num::NonZeroUsize;

use std::time::{Duration, Instant};

/// For connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Options of `backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct BackupOptions {
    /// The server, or any node: redis://user:password@host:port, or rediss:// with TLS
    #[arg(long, value_name = "URL")]
    from: Source,
    /// Add to a series of backups, and keep so many
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    #[command(flatten)]
    common: TransferOptions,
}

/// Options of `restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    /// The server, or any node: redis://user:password@host:port, or rediss:// with TLS
    #[arg(long, value_name = "URL")]
    to: Source,
    /// Add the keys that are missing, and keep the others
    #[arg(long, conflicts_with = "replace")]
    merge: bool,
    /// Overwrite keys that exist
    #[arg(long)]
    replace: bool,
    /// Leave out keys of unknown types, and settings that the server does not know
    #[arg(long)]
    skip_unknown: bool,
    /// Accept files that have only some shards of a cluster
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    common: TransferOptions,
    /// The snapshots of further shards of the same cluster
    #[arg(value_name = "FILE")]
    more: Vec<String>,
}

impl RestoreOptions {
    fn existing(&self) -> ExistingKeyPolicy {
        match (self.merge, self.replace) {
            (true, _) => ExistingKeyPolicy::Kept,
            (_, true) => ExistingKeyPolicy::Replaced,
            _ => ExistingKeyPolicy::Refused,
        }
    }
}

/// Options of both `backup` and `restore`.
#[derive(Debug, clap::Args)]
struct TransferOptions {
    /// A file, - for a pipe, or the folder or s3://bucket/prefix of a series
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    file: String,
    /// Wait so long for a server that is not ready yet, and for slots that a backup finds moving by hand
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u64>,
    #[command(flatten)]
    setup: SetupChoice,
    #[command(flatten)]
    login: LoginArgs,
    #[command(flatten)]
    tls: TlsArgs,
}

impl TransferOptions {
    /// Returns the file; `None` for a pipe.
    fn file(&self) -> Option<&str> {
        Some(&*self.file).filter(|file| *file != "-")
    }

    /// Completes the address of the server, and waits for it.
    fn prepare(&self, mut server: Source) -> Result<Source, ToolError> {
        self.tls.install([&server])?;
        self.login.complete(&mut server);
        // An address that names its user asks for the password of the container. Others may lead to a server that must not see it.
        if server.user.is_some() && server.password.is_none() {
            server.password =
                crate::password::read(|name| std::env::var(name).ok()).map_err(ToolError::Usage)?;
        }
        let (began, mut progress) = (Instant::now(), ProgressLine::new());
        while self.wait.is_some_and(|limit| began.elapsed().as_secs() < limit)
            && (connect(&server).is_err() || RemoteServer::new(&server).stored_keys().is_err())
        {
            progress.tell(|| format!("Waiting for {}", server.shown()));
            std::thread::sleep(Duration::from_millis(250));
        }
        Ok(server)
    }
}

pub(crate) fn back_up(BackupOptions { from, keep, common }: &BackupOptions) -> Result<(), ToolError> {
    let outcome = match (common.file(), keep) {
        (None, Some(_)) => {
            return Err(ToolError::Usage("--keep needs a folder or s3://bucket/prefix".into()));
        }
        (Some(place), None) if series::is_series(place) => {
            return Err(ToolError::Usage(format!(
                "{place} takes a series of backups: say with --keep how many"
            )));
        }
        (Some(place), Some(keep)) => series::add(&common.prepare(from.clone())?, place, keep.get(), common),
        (file, None) => save::run(&common.prepare(from.clone())?, file, common).map(drop),
    };
    outcome.map_err(ToolError::Transfer)
}

pub(crate) fn restore(options: &RestoreOptions) -> Result<(), ToolError> {
    restore::run(&options.common.prepare(options.to.clone())?, options).map_err(ToolError::Transfer)
}

/// Connects to the server at this address, and logs in.
fn connect(server: &Source) -> Result<RemoteServer, RemoteError> {
    RemoteServer::new(server).open_within(TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::shard_files::of_shard;

    #[test]
    fn the_number_of_a_shard_comes_before_the_extension() {
        assert_eq!(of_shard("/a.b/c.rdb", 2), "/a.b/c-2.rdb");
        assert_eq!((of_shard("/a.b/c", 1), of_shard(".rdb", 1)), ("/a.b/c-1".into(), ".rdb-1".into()));
    }
}
