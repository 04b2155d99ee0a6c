//! The Sentinels of the old server. They would put one of its replicas in its place when it follows the new one.

use crate::encryption::remote;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::config::Source;
use redoubt_server::remote::text;
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

/// Timeout for each Sentinel.
const TIMEOUT: Duration = Duration::from_secs(2);

fn ask(source: &Source, host: &str, port: u16, question: &[&str]) -> io::Result<OwnedFrame> {
    remote(source)?.call_sentinel(host, port, question, TIMEOUT)
}

/// Sends SENTINEL REMOVE for the address's primary to all Sentinels. Fails unless a majority has forgotten it; the
/// others can do nothing without the votes of a majority.
pub(super) fn dismiss(source: &Source) -> Result<(), String> {
    let Some(name) = &source.sentinel else { return Ok(()) };
    let all = known(source, name);
    let forgets = |(host, port): &&(String, u16)| match ask(source, host, *port, &["REMOVE", name]) {
        // It has forgotten already. Any other error means that it has not.
        Ok(OwnedFrame::Error(error)) => error.contains("No such master"),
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
