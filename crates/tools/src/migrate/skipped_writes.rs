//! Finds out whether a replica that is Redis or Valkey lacks writes. Such a server skips a command that it cannot run, and its offset
//! advances all the same. Redoubt stops at such a command.

use crate::connection::{InfoFacts, RemoteServer};
use redoubt_status::parts;

/// Fails if the follower has counted errors in the commands of a primary or an append-only file.
pub(super) fn refuse_counted(from: &RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    match to.info("stats")?.number("unexpected_error_replies") {
        Some(count @ 1..) if !to.is_redoubt()? => Err(advice(
            from,
            to,
            &format!("has skipped {count} commands that it could not run (see its log)"),
        )),
        _ => Ok(()),
    }
}

/// Like `refuse_counted`, when the source takes no writes and the follower has reached its offset. A restart or CONFIG RESETSTAT
/// clears that count, so the numbers of keys are compared too.
pub(super) fn refuse_any(from: &mut RemoteServer, to: &mut RemoteServer) -> Result<(), String> {
    if to.is_redoubt()? {
        return Ok(());
    }
    refuse_counted(from, to)?;
    // The source is asked last, because it may still evict keys.
    let (copied, all) = (lasting_keys(to)?, lasting_keys(from)?);
    if copied < all {
        return Err(advice(from, to, &format!("has only {copied} of {all} keys without an expiry")));
    }
    Ok(())
}

/// Returns the number of keys that do not expire. A snapshot may leave out expired keys that its server still counts.
fn lasting_keys(server: &mut RemoteServer) -> Result<u64, String> {
    let info = server.info("keyspace")?;
    let expiring = info.fields().filter_map(|(_, line)| parts(line).get("expires")?.parse::<u64>().ok());
    Ok(info.keys().saturating_sub(expiring.sum()))
}

fn advice(from: &RemoteServer, to: &RemoteServer, finding: &str) -> String {
    let (from, to) = (from.shown(), to.shown());
    format!(
        "{to} {finding}, so it may lack data of {from}. Stop the writes and delete the keys that {to} does not know. Then have it copy \
         everything again: send it REPLICAOF NO ONE, CONFIG RESETSTAT, and REPLICAOF with the address of {from}. With --force it takes over as it is"
    )
}
