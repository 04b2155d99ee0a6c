//! The Sentinels of the old server. They would promote the new server while it follows, and one of the old replicas when the old
//! server follows the new one.

use super::fence::FormerSettings;
use crate::connection::{RefusalKind, RemoteError, RemoteServer};
use crate::encryption;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::config::Source;
use redoubt_server::remote::{Remote, text};
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

/// Timeout for each Sentinel.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The settings by which a replica is neither promoted nor named to readers, each with that value and its default.
const HIDING: [(&str, &str, &str); 2] =
    [("replica-priority", "0", "100"), ("replica-announced", "no", "yes")];

/// Returns the number of Sentinels that watch a server. Each of them listens there to the others.
pub(super) fn count(server: &mut RemoteServer) -> Result<u64, RemoteError> {
    let OwnedFrame::Array(counts) = server.call(&["PUBSUB", "NUMSUB", "__sentinel__:hello"])? else {
        return Ok(0);
    };
    Ok(counts.get(1).and_then(|count| text(count).parse().ok()).unwrap_or(0))
}

/// True if Sentinels watch the old server, even though its address does not name them.
pub(super) fn watch(old: &mut RemoteServer) -> Result<bool, RemoteError> {
    Ok(old.address.sentinel.is_some() || count(old)? > 0)
}

/// Keeps the Sentinels from using a single server that is about to follow theirs. A deployment does that by itself.
pub(super) fn hide(new: &mut RemoteServer) -> Result<FormerSettings, String> {
    let mut former = FormerSettings::new();
    for (name, hiding, _) in HIDING {
        let before = new.setting(name)?;
        // Versions before 6.2 lack the second setting.
        if !before.is_empty() {
            new.set(name, hiding)?;
            former.push((name, before));
        }
    }
    Ok(former)
}

/// Undoes the `hide` of an earlier run, whose former values are not known any more.
pub(super) fn show(new: &mut RemoteServer) -> Result<(), String> {
    for (name, hiding, usual) in HIDING {
        if new.setting(name)? == hiding {
            new.set(name, usual)?;
            println!("{} has {name} {usual} again.", new.shown());
        }
    }
    Ok(())
}

fn ask(source: &Source, host: &str, port: u16, question: &[&str]) -> io::Result<OwnedFrame> {
    Remote::new(source, &encryption::installed())?.call_sentinel(host, port, question, TIMEOUT)
}

/// Sends SENTINEL REMOVE for the address's primary to all Sentinels. Fails unless a majority has forgotten it; the
/// others can do nothing without the votes of a majority.
pub(super) fn dismiss(source: &Source) -> Result<(), String> {
    let Some(name) = &source.sentinel else { return Ok(()) };
    let all = known(source, name);
    let forgets = |(host, port): &&(String, u16)| match ask(source, host, *port, &["REMOVE", name]) {
        // It has forgotten already. Any other error means that it has not.
        Ok(OwnedFrame::Error(error)) => RefusalKind::of(&error) == RefusalKind::UnknownMaster,
        outcome => outcome.is_ok(),
    };
    let told = all.iter().filter(forgets).count();
    if told * 2 > all.len() {
        println!("{told} of {} Sentinels watch {name} no more.", all.len());
        return Ok(());
    }
    Err(format!(
        "only {told} of {} Sentinels can be told to forget {name}, and the others would bring the old server back",
        all.len()
    ))
}

/// Returns the Sentinels in the address, and the Sentinels that they know.
fn known(source: &Source, name: &str) -> BTreeSet<(String, u16)> {
    let mut all: BTreeSet<_> = source.hosts.iter().cloned().collect();
    for (host, port) in &source.hosts {
        let Ok(OwnedFrame::Array(others)) = ask(source, host, *port, &["SENTINELS", name]) else {
            continue;
        };
        all.extend(others.iter().filter_map(address_of));
    }
    all
}

/// Returns a Sentinel's address from another's description of it, a list of alternating names and values.
fn address_of(told: &OwnedFrame) -> Option<(String, u16)> {
    let OwnedFrame::Array(fields) = told else { return None };
    let field =
        |name: &str| fields.chunks_exact(2).find(|pair| text(&pair[0]) == name).map(|pair| text(&pair[1]));
    Some((field("ip")?, field("port")?.parse().ok()?))
}
