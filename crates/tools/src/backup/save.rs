//! From a server to a file, or from each shard of a cluster to one.

use super::download::{DownloadError, SnapshotDownload};
use super::moving_slots::SlotWait;
use super::senders::SnapshotSenders;
use super::setup::{DeploymentSetup, SETUP_FIELD};
use super::shard_files::{self, ShardLabel, aux_record, of_shard, part_of};
use super::{ProgressLine, TransferOptions, connect, mebibytes};
use crate::connection::{RETRY, RemoteServer};
use crate::files::sync_name;
use crate::migrate::nodes::{SlotLayout, shards};
use crc_fast::{CrcAlgorithm, Digest};
use redoubt_config::Source;
use redoubt_persistence::rdb::{Reader, Record};
use redoubt_store::EncodingLimits;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

/// Bytes at the beginning of an RDB file that name the format and its version.
const MAGIC_BYTES: usize = 9;
/// Bytes at its end: the mark `END` and the checksum.
const TRAILER_BYTES: usize = 9;
const END: u8 = 0xFF;
/// Time for which a cluster may have a primary that does not answer. A failover takes less.
const FAILOVER_MAX: Duration = Duration::from_secs(20);

/// Saves the data to `file`, or to standard output. Returns the files that were written.
pub(super) fn run(
    server: &Source,
    file: Option<&str>,
    options: &TransferOptions,
) -> Result<Vec<String>, String> {
    // A server that is not there is not waited for.
    connect(server)?;
    let mut start = RemoteServer::new(server);
    if start.is_cluster()? {
        let path =
            file.ok_or("a cluster has a file for each of its shards: name the files instead of '-'")?;
        let (setup, fields) = read_setup(server, options)?;
        return save_cluster(&mut start, path, &fields, options).inspect(|_| setup.describe());
    }
    let (setup, part) = SnapshotSenders::find(&start, false)?.save_with(|download| {
        // The node at the given address may be cut off, and have outdated users. The sender has just heard from the primary.
        let (setup, fields) = read_setup(download.sender(), options).map_err(DownloadError::Final)?;
        match file {
            Some(path) => Ok((setup, Some(CheckedPart::receive(download, path, &fields, options)?))),
            None => copy_to_output(download, &fields).map(|()| (setup, None)).map_err(DownloadError::Final),
        }
    })?;
    publish(Vec::from_iter(part)).inspect(|_| setup.describe())
}

/// Returns the users and settings that the options ask for, and the record of an RDB file that has them.
fn read_setup(server: &Source, options: &TransferOptions) -> Result<(DeploymentSetup, Vec<u8>), String> {
    let setup = DeploymentSetup::read(&mut RemoteServer::primary_of(server), options.setup)?;
    let fields = setup.encode().map(|value| aux_record(SETUP_FIELD, &value)).transpose()?;
    Ok((setup, fields.unwrap_or_default()))
}

/// Repeats a question to a cluster while it fails, for as long as a failover may take.
fn outlasting_failover<T>(mut ask: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    let end = Instant::now() + FAILOVER_MAX;
    loop {
        match ask() {
            Err(_) if Instant::now() < end => std::thread::sleep(RETRY),
            outcome => return outcome,
        }
    }
}

/// Takes the snapshots of all shards. Returns `None` if slots have moved meanwhile, so that they may lack keys or have them twice.
fn receive_shards(
    cluster: &mut RemoteServer,
    wait: &mut SlotWait,
    (path, fields): (&str, &[u8]),
    options: &TransferOptions,
) -> Result<Option<Vec<CheckedPart>>, String> {
    let before = wait.until_still(|| outlasting_failover(|| SlotLayout::read(cluster)))?;
    let all = outlasting_failover(|| {
        let find = |(shard, slots)| Ok((SnapshotSenders::find(&shard, true)?, slots));
        shards(cluster)?.into_iter().map(find).collect::<Result<Vec<_>, String>>()
    })?;
    let label = ShardLabel { backup: jiff::Timestamp::now().to_string(), number: 1, count: all.len() };
    let (mut parts, mut owned) = (Vec::new(), Vec::new());
    for (number, (senders, slots)) in (1..).zip(all) {
        let fields = [&label.of_file(number).record(&slots)?, fields].concat();
        parts.push(senders.save_with(|download| {
            // The node that was asked first may be gone by now.
            *cluster = RemoteServer::new(download.sender());
            CheckedPart::receive(download, &of_shard(path, number), &fields, options)
        })?);
        owned.push(slots);
    }
    let have_moved = outlasting_failover(|| {
        let after = SlotLayout::read(cluster)?;
        let mut have_moved = after.giver.is_some()
            || after.owners != before
            || owned.iter().any(|slots| !before.contains(slots));
        // The node that was asked may not have heard of a move.
        for (mut primary, slots) in shards(cluster)? {
            have_moved |= shards(&mut primary)?.iter().all(|(_, now)| *now != slots);
        }
        Ok(have_moved)
    })?;
    Ok((!have_moved).then_some(parts))
}

fn save_cluster(
    cluster: &mut RemoteServer,
    path: &str,
    fields: &[u8],
    options: &TransferOptions,
) -> Result<Vec<String>, String> {
    let (previous, mut wait) = (shard_files::settle(path)?, SlotWait::new(options.wait));
    let parts = loop {
        match receive_shards(cluster, &mut wait, (path, fields), options)? {
            Some(parts) => break parts,
            None => wait.note_move(),
        }
    };
    let files = publish(parts)?;
    // There may have been more shards at the previous backup.
    for surplus in previous.iter().filter(|old| !files.contains(old)) {
        fs::remove_file(surplus).map_err(|error| format!("{surplus}: {error}"))?;
    }
    Ok(files)
}

/// A snapshot that is synced and checked, in a locked file beside its place. Dropping it unpublished removes the file.
struct CheckedPart {
    path: String,
    file: File,
    bytes: u64,
    is_kept: bool,
}

impl CheckedPart {
    fn receive(
        download: SnapshotDownload,
        path: &str,
        label: &[u8],
        options: &TransferOptions,
    ) -> Result<CheckedPart, DownloadError> {
        let mut part = CheckedPart::create(path, options).map_err(DownloadError::Final)?;
        let failed = |error: io::Error| DownloadError::Final(format!("{}: {error}", part_of(path)));
        part.bytes = copy_snapshot(download, label, |bytes| part.file.write_all(bytes).map_err(failed))?;
        part.file.sync_all().and_then(|()| part.file.rewind()).map_err(failed)?;
        check(&part.file).map_err(DownloadError::Sender)?;
        Ok(part)
    }

    /// Creates the empty file, which is not checked yet.
    fn create(path: &str, options: &TransferOptions) -> Result<CheckedPart, String> {
        let name = part_of(path);
        let failed = |error: io::Error| format!("{name}: {error}");
        if Path::new(path).is_dir() {
            return Err(format!("{path} is a folder"));
        }
        let file = redoubt_fsync::private_file()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&name)
            .map_err(failed)?;
        // Some file systems have no locks. The other backup may also have just renamed the file.
        if matches!(file.try_lock(), Err(TryLockError::WouldBlock))
            || fs::metadata(&name).map_err(failed)?.ino() != file.metadata().map_err(failed)?.ino()
        {
            return Err(format!("another backup is writing {name}"));
        }
        let part = CheckedPart { path: path.to_owned(), file, bytes: 0, is_kept: false };
        part.file.set_len(0).map_err(failed)?;
        // An earlier attempt may have left the file. Not every file system has modes.
        let _ = redoubt_fsync::make_private(Path::new(&name));
        if options.setup.users {
            part.file.set_permissions(fs::Permissions::from_mode(0o600)).map_err(failed)?;
        }
        Ok(part)
    }
}

impl Drop for CheckedPart {
    fn drop(&mut self) {
        if !self.is_kept {
            let _ = fs::remove_file(part_of(&self.path));
        }
    }
}

/// Renames all files of a backup over those of the previous one, and returns their names. The first rename decides which of the
/// two backups counts.
fn publish(mut parts: Vec<CheckedPart>) -> Result<Vec<String>, String> {
    parts.iter_mut().for_each(|part| part.is_kept = true);
    if let [first, _, ..] = &parts[..] {
        sync_name(Path::new(&first.path)).map_err(|error| format!("{}: {error}", first.path))?;
    }
    for CheckedPart { path, bytes, .. } in &parts {
        let renamed = fs::rename(part_of(path), path).and_then(|()| sync_name(Path::new(path)));
        renamed.map_err(|error| format!("{path}: {error}"))?;
        ProgressLine::new().end(&format!("{} saved to {path}", mebibytes(*bytes)));
    }
    Ok(parts.iter().map(|part| part.path.clone()).collect())
}

/// Writes a snapshot to standard output. That cannot be read back, so a thread checks the same bytes.
fn copy_to_output(download: SnapshotDownload, label: &[u8]) -> Result<(), String> {
    let (bytes, mut to_check) = io::pipe().map_err(|error| error.to_string())?;
    let checker = redoubt_threads::spawn("check", move || read_all(bytes, |_| {}))
        .map_err(|error| error.to_string())?;
    let mut output = io::stdout().lock();
    let copied = copy_snapshot(download, label, |bytes| {
        // A check that has failed reads no more, and says why below.
        let _ = to_check.write_all(bytes);
        output
            .write_all(bytes)
            .and_then(|()| output.flush())
            .map_err(|error| DownloadError::Final(error.to_string()))
    });
    drop(to_check);
    let checked = checker.join().unwrap_or_else(|_| Err("the check of the backup has panicked".into()));
    copied.map_err(|error| error.to_string()).and(checked)
}

/// Writes a server's snapshot to `out`, with `label` as its first records, and returns its size. The copy gets its end and its
/// own checksum only if the server's checksum is right.
fn copy_snapshot(
    download: SnapshotDownload,
    label: &[u8],
    mut out: impl FnMut(&[u8]) -> Result<(), DownloadError>,
) -> Result<u64, DownloadError> {
    let [mut received, mut written] = [(); 2].map(|()| Digest::new(CrcAlgorithm::Crc64Redis));
    let (mut held, mut label) = (Vec::new(), Some(label));
    let bytes = download.receive(|piece| {
        held.extend_from_slice(piece);
        if label.is_some() && held.len() < MAGIC_BYTES + TRAILER_BYTES {
            return Ok(());
        }
        let free = held.len() - TRAILER_BYTES;
        received.update(&held[..free]);
        let (magic, rest) = held[..free].split_at(free.min(MAGIC_BYTES));
        for bytes in [magic, label.take().unwrap_or_default(), rest] {
            written.update(bytes);
            out(bytes)?;
        }
        held.drain(..free);
        Ok(())
    })?;
    let trailer = |checksum: u64| [&[END][..], &checksum.to_le_bytes()].concat();
    received.update(&[END]);
    written.update(&[END]);
    // With `rdbchecksum no`, a server writes 0.
    if held != trailer(received.finalize()) && held != trailer(0) {
        return Err(DownloadError::Sender(
            "what came is no good backup: its end or its checksum is wrong".into(),
        ));
    }
    out(&trailer(written.finalize()))?;
    Ok(bytes)
}

/// Checks that the file is a complete, valid RDB file by reading it as a server would.
pub(super) fn check(file: impl Read) -> Result<(), String> {
    let mut progress = ProgressLine::new();
    read_all(file, |count| progress.tell(|| format!("{count} records checked")))
}

/// Does the work of `check`, and calls `note` with the number of records so far.
fn read_all(file: impl Read, mut note: impl FnMut(usize)) -> Result<(), String> {
    let bad = |why: &dyn std::fmt::Display| format!("what came is no good backup: {why}");
    let reader = Reader::new(file, EncodingLimits::default()).map_err(|error| bad(&error))?;
    let mut is_whole = false;
    for (count, record) in reader.enumerate() {
        note(count);
        is_whole |= matches!(record.map_err(|error| bad(&error))?, Record::End);
    }
    if is_whole { Ok(()) } else { Err(bad(&"it has no end")) }
}
