//! From a server to a file, or from each shard of a cluster to one: it sends what it sends to a new replica.

use super::moving_slots::SlotWait;
use super::setup::{DeploymentSetup, SETUP_FIELD};
use super::shard_files::{self, ShardLabel, aux_record, of_shard, part_of};
use super::{ProgressLine, TIMEOUT, TransferOptions, connect, mebibytes};
use crate::connection::{InfoFacts, RemoteServer};
use crate::files::sync_name;
use crate::migrate::nodes::{SlotLayout, shards};
use crc_fast::{CrcAlgorithm, Digest};
use redoubt_server::config::Source;
use redoubt_server::persistence::rdb::{Reader, Record};
use redoubt_server::remote::{Header, Payload, header};
use redoubt_server::store::EncodingLimits;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// Bytes at the beginning of an RDB file that name the format and its version.
const MAGIC_BYTES: usize = 9;
/// Bytes at its end: the mark `END` and the checksum.
const TRAILER_BYTES: usize = 9;
const END: u8 = 0xFF;

/// Saves the data to `file`, or to standard output. Returns the files that were written.
pub(super) fn run(
    server: &Source,
    file: Option<&str>,
    options: &TransferOptions,
) -> Result<Vec<String>, String> {
    // A server that is not there is not waited for.
    connect(server)?;
    let mut start = RemoteServer::primary_of(server);
    let setup = DeploymentSetup::read(&mut start, options.setup)?;
    let fields = setup.encode().map(|value| aux_record(SETUP_FIELD, &value)).transpose()?.unwrap_or_default();
    let files = if start.is_cluster()? {
        let path =
            file.ok_or("a cluster has a file for each of its shards: name the files instead of '-'")?;
        save_cluster(&mut start, path, &fields, options)?
    } else {
        // A replica spares the primary the work. Only the primary knows for sure which ones are in sync.
        let mut client = start
            .member(|node| node.in_sync && !node.leads)?
            .unwrap_or(start)
            .open()?
            .with_timeout(TIMEOUT)?;
        if client.info("ha")?.lacks_current_copy() {
            eprintln!(
                "The node that sends this backup is not ready, so the backup may lack the latest writes."
            );
        }
        match file {
            Some(path) => publish(vec![CheckedPart::receive(&mut client, path, &fields, options)?])?,
            None => copy_snapshot(&mut client, &fields, &mut io::stdout().lock()).map(|_| Vec::new())?,
        }
    };
    setup.describe();
    Ok(files)
}

/// Takes the snapshots of all shards. Returns `None` if slots have moved meanwhile, so that they may lack keys or have them twice.
fn receive_shards(
    cluster: &mut RemoteServer,
    wait: &mut SlotWait,
    (path, fields): (&str, &[u8]),
    options: &TransferOptions,
) -> Result<Option<Vec<CheckedPart>>, String> {
    let (before, mut all) = (wait.until_still(cluster)?, shards(cluster)?);
    let label = ShardLabel { backup: jiff::Timestamp::now().to_string(), number: 1, count: all.len() };
    let mut parts = Vec::new();
    for (number, (shard, slots)) in (1..).zip(&all) {
        let fields = [&label.of_file(number).record(slots)?, fields].concat();
        parts.push(CheckedPart::receive(
            &mut connect(&shard.address)?,
            &of_shard(path, number),
            &fields,
            options,
        )?);
    }
    let after = SlotLayout::read(cluster)?;
    let mut have_moved = after.giver.is_some() || after.owners != before;
    // The node that was asked may not have heard of a move.
    for (shard, slots) in &mut all {
        have_moved |= shards(shard)?.iter().all(|(_, now)| now != slots);
    }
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
        client: &mut RemoteServer,
        path: &str,
        label: &[u8],
        options: &TransferOptions,
    ) -> Result<CheckedPart, String> {
        let name = part_of(path);
        let failed = |error: io::Error| format!("{name}: {error}");
        if Path::new(path).is_dir() {
            return Err(format!("{path} is a folder"));
        }
        let file = File::options()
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
        let mut part = CheckedPart { path: path.to_owned(), file, bytes: 0, is_kept: false };
        part.file.set_len(0).map_err(failed)?;
        if options.setup.users {
            part.file.set_permissions(fs::Permissions::from_mode(0o600)).map_err(failed)?;
        }
        part.bytes = copy_snapshot(client, label, &mut part.file)?;
        part.file.sync_all().and_then(|()| part.file.rewind()).map_err(failed)?;
        check(&part.file)?;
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

/// Writes a server's snapshot to `out`, with `label` as its first records, and returns its size. The copy gets its end and its
/// own checksum only if the server's checksum is right.
fn copy_snapshot(client: &mut RemoteServer, label: &[u8], out: &mut dyn Write) -> Result<u64, String> {
    let [mut received, mut written] = [(); 2].map(|()| Digest::new(CrcAlgorithm::Crc64Redis));
    let (mut held, mut label) = (Vec::new(), Some(label));
    let bytes = receive(client, |piece| {
        held.extend_from_slice(piece);
        if label.is_some() && held.len() < MAGIC_BYTES + TRAILER_BYTES {
            return Ok(());
        }
        let free = held.len() - TRAILER_BYTES;
        received.update(&held[..free]);
        let (magic, rest) = held[..free].split_at(free.min(MAGIC_BYTES));
        for bytes in [magic, label.take().unwrap_or_default(), rest] {
            written.update(bytes);
            out.write_all(bytes)?;
        }
        held.drain(..free);
        Ok(())
    })?;
    let trailer = |checksum: u64| [&[END][..], &checksum.to_le_bytes()].concat();
    received.update(&[END]);
    written.update(&[END]);
    // With `rdbchecksum no`, a server writes 0.
    if held != trailer(received.finalize()) && held != trailer(0) {
        return Err("what came is no good backup: its end or its checksum is wrong".into());
    }
    out.write_all(&trailer(written.finalize()))
        .and_then(|()| out.flush())
        .map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// Requests a snapshot from the server and passes it to `out` in pieces. Returns its size.
fn receive(client: &mut RemoteServer, mut out: impl FnMut(&[u8]) -> io::Result<()>) -> Result<u64, String> {
    // Only the snapshot, not what is written meanwhile. Old servers do not know it.
    client.call(&["REPLCONF", "rdb-only", "1"])?;
    client.send(&["SYNC"])?;
    let mut input = Vec::new();
    let mut payload = loop {
        match header(&input) {
            Header::Begins { skip, payload } => {
                input.drain(..skip);
                break payload;
            }
            Header::Incomplete { skip } => drop(input.drain(..skip)),
            Header::Refused(why) => return Err(format!("the server refuses: {why}")),
            Header::Malformed => return Err("the server does not send its data".into()),
        }
        client.receive_bytes(&mut input)?;
    };
    let (mut bytes, mut progress) = (0, ProgressLine::new());
    let whole =
        if let Payload::Sized(all) = payload { format!(" of {}", mebibytes(all)) } else { String::new() };
    loop {
        let scan = payload.scan(&input);
        out(&input[..scan.free]).map_err(|error| error.to_string())?;
        payload.advance(scan.free);
        bytes += scan.free as u64;
        if scan.end.is_some() {
            return Ok(bytes);
        }
        input.drain(..scan.free);
        progress.tell(|| format!("{}{whole}", mebibytes(bytes)));
        client.receive_bytes(&mut input)?;
    }
}

/// Checks that the file is a complete, valid RDB file by reading it as a server would.
pub(super) fn check(file: impl Read) -> Result<(), String> {
    let bad = |why: &dyn std::fmt::Display| format!("what came is no good backup: {why}");
    let reader = Reader::new(file, EncodingLimits::default()).map_err(|error| bad(&error))?;
    let (mut is_whole, mut progress) = (false, ProgressLine::new());
    for (count, record) in reader.enumerate() {
        progress.tell(|| format!("{count} records checked"));
        is_whole |= matches!(record.map_err(|error| bad(&error))?, Record::End);
    }
    if is_whole { Ok(()) } else { Err(bad(&"it has no end")) }
}
