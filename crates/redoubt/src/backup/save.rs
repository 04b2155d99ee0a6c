//! From a server to a file, or from each shard of a cluster to one: it sends what it sends to a new replica.

use super::{ProgressLine, connect, connect_to, info, mebibytes, of_shard};
use crate::migrate::nodes::{primaries, shards};
use crate::migrate::server::RemoteServer;
use redoubt_server::config::{Source, host_and_port};
use redoubt_server::persistence::rdb::{Reader, Record};
use redoubt_server::remote::{Client, Header, Payload, header};
use redoubt_server::store::EncodingLimits;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

pub(super) fn run(server: &Source, file: Option<&str>) -> Result<(), String> {
    // Whoever is not there is not waited for.
    connect(server)?;
    let mut start = RemoteServer::new(server);
    if !start.is_cluster()? {
        return save(replica_of(server)?, file);
    }
    let Some(path) = file else {
        return Err("a cluster has a file for each of its shards: name the files instead of '-'".into());
    };
    let (before, shards) = (owners(&mut start)?, primaries(&mut start)?);
    for (number, shard) in (1..).zip(&shards) {
        save(connect(&shard.address)?, Some(&of_shard(path, number)))?;
    }
    if owners(&mut start)? != before {
        return Err(
            "slots have moved meanwhile, so the files may lack keys or have them twice. Try again".into()
        );
    }
    // There may have been more shards at an earlier backup.
    let surplus = (shards.len() + 1..).map(|number| of_shard(path, number));
    surplus.take_while(|old| std::fs::remove_file(old).is_ok()).for_each(drop);
    Ok(())
}

/// Returns the slots of each shard of a cluster.
fn owners(server: &mut RemoteServer) -> Result<BTreeSet<Vec<(u16, u16)>>, String> {
    Ok(shards(server)?.into_iter().map(|(_, slots)| slots).collect())
}

fn save(mut client: Client, file: Option<&str>) -> Result<(), String> {
    let Some(path) = file else {
        let mut out = io::stdout().lock();
        return receive(&mut client, &mut out).map(drop);
    };
    // Whoever looks for backups must not find half of one.
    let (path, part) = (Path::new(path), PathBuf::from(format!("{path}.part")));
    let failed = |error: io::Error| format!("{}: {error}", part.display());
    let mut out = File::create(&part).map_err(failed)?;
    let done = receive(&mut client, &mut out).and_then(|bytes| {
        out.sync_all().map_err(failed)?;
        check(File::open(&part).map_err(failed)?)?;
        std::fs::rename(&part, path).map_err(failed)?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(folder)
            .and_then(|folder| folder.sync_all())
            .map_err(|error| format!("{}: {error}", folder.display()))?;
        Ok(bytes)
    });
    match done {
        Ok(bytes) => {
            ProgressLine::new().end(&format!("{} saved to {}", mebibytes(bytes), path.display()));
            Ok(())
        }
        Err(why) => {
            let _ = std::fs::remove_file(&part);
            Err(why)
        }
    }
}

/// Connects to an in-sync replica of the server, to spare the primary the work, or to the server itself if there is none.
fn replica_of(server: &Source) -> Result<Client, String> {
    let mut client = connect(server)?;
    let facts = info(&mut client, "ha")?;
    let is_copy = |line: &&String| line.contains("role=replica,in_sync=1");
    let nodes = facts.iter().filter(|(name, _)| name.starts_with("ha_node")).map(|(_, line)| line);
    for line in nodes.filter(is_copy) {
        let address = line.split(',').find_map(|part| part.strip_prefix("address="));
        if let Some((host, port)) = address.and_then(host_and_port)
            && let Ok(replica) = connect_to(server, &host, port)
        {
            return Ok(replica);
        }
    }
    Ok(client)
}

/// Requests a snapshot from the server and writes it to `out`. Returns the number of bytes written.
fn receive(client: &mut Client, out: &mut dyn Write) -> Result<u64, String> {
    let failed = |error: io::Error| error.to_string();
    // Only the snapshot, not what is written meanwhile. Old servers do not know it.
    client.call(&["REPLCONF", "rdb-only", "1"]).map_err(failed)?;
    client.send(&["SYNC"]).map_err(failed)?;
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
        client.receive_bytes(&mut input).map_err(failed)?;
    };
    let (mut bytes, mut progress) = (0, ProgressLine::new());
    let whole =
        if let Payload::Sized(all) = payload { format!(" of {}", mebibytes(all)) } else { String::new() };
    loop {
        let scan = payload.scan(&input);
        out.write_all(&input[..scan.free]).map_err(failed)?;
        payload.advance(scan.free);
        bytes += scan.free as u64;
        if scan.end.is_some() {
            return out.flush().map(|()| bytes).map_err(failed);
        }
        input.drain(..scan.free);
        progress.tell(|| format!("{}{whole}", mebibytes(bytes)));
        client.receive_bytes(&mut input).map_err(failed)?;
    }
}

/// Checks that the file is a complete, valid RDB file by reading it as a server would.
pub(super) fn check(file: impl Read) -> Result<(), String> {
    let bad = |why: &dyn std::fmt::Display| format!("what came is no good backup: {why}");
    let reader = Reader::new(file, EncodingLimits::default()).map_err(|error| bad(&error))?;
    let mut is_whole = false;
    for record in reader {
        is_whole |= matches!(record.map_err(|error| bad(&error))?, Record::End);
    }
    if is_whole { Ok(()) } else { Err(bad(&"it has no end")) }
}
