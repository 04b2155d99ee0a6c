//! Follows the changes at one source of a copy by keyspace events, and notices those that no event has reported.

use crate::connection::{InfoFacts, RemoteServer};
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::commands::{spec::Flags, table};
use redoubt_server::remote::text;
use redoubt_status::{ServerInfo, parts};
use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::time::{Duration, Instant};

/// Timeout of waiting for an event, after which the listener looks for a request.
pub(super) const LISTEN: Duration = Duration::from_millis(200);
/// Timeout for a reply on the connection with the events.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Classes of events without which changes are missed.
const EVENTS: &str = "KA";
/// The setting that has them.
const EVENTS_SETTING: &str = "notify-keyspace-events";
/// Counters of the commands that change keys without an event.
const SILENT: [&str; 3] = ["cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb"];

/// Database number and name of a key on the server that is migrated from.
pub(super) type SourceKey = (u32, Vec<u8>);

/// A subscription to the changes of a server. Dropping it gives the server its former setting back.
pub(super) struct ChangeListener {
    source: RemoteServer,
    /// The former `notify-keyspace-events`, if it had to be changed.
    setting: Option<String>,
    /// INFO commandstats at the beginning.
    calls: ServerInfo,
    /// The epoch of a deployment at the beginning.
    epoch: Option<String>,
    /// True if all changes cause events; `None` while neither the setting nor an event has shown it.
    has_events: Option<bool>,
    /// Requests to the thread that listens, and its answers; `None` if the subscription was refused.
    thread: Option<(Sender<()>, Receiver<BTreeSet<SourceKey>>)>,
}

impl ChangeListener {
    /// Turns on keyspace events, and starts a thread that records the changed keys.
    pub(super) fn start(source: &RemoteServer) -> Result<ChangeListener, String> {
        let mut source = source.reopened();
        let calls = source.info("commandstats")?;
        let epoch = source.info("ha")?.field("ha_epoch").map(String::from);
        // Where CONFIG is forbidden the service has a setting of its own.
        let before = source.setting(EVENTS_SETTING).ok();
        let has_events = before.as_ref().map(|setting| EVENTS.chars().all(|class| setting.contains(class)));
        let mut own = ChangeListener { source, setting: None, calls, epoch, has_events, thread: None };
        // Others may listen to what is on already.
        if let (Some(false), Some(before)) = (has_events, before)
            && own.source.order(&["CONFIG", "SET", EVENTS_SETTING, &format!("{before}{EVENTS}")]).is_ok()
        {
            println!(
                "{} sends all keyspace events during the copy, also to other subscribers. If this command is killed, run CONFIG SET \
                 {EVENTS_SETTING} \"{before}\" there.",
                own.source.shown()
            );
            (own.setting, own.has_events) = (Some(before), Some(true));
        }
        let mut client = own.source.open()?.with_timeout(LISTEN)?;
        let reply = call(&mut client, &["PSUBSCRIBE", "__keyspace@*__:*"], &mut BTreeSet::new());
        if let OwnedFrame::Error(_) = reply.map_err(|error| format!("PSUBSCRIBE: {error}"))? {
            own.has_events = Some(false);
        } else {
            let ((ask, requests), (answer, answers)) = (mpsc::channel(), mpsc::channel());
            redoubt_threads::spawn("events", move || listen(client, &requests, &answer))
                .map_err(|error| error.to_string())?;
            own.thread = Some((ask, answers));
        }
        if own.has_events == Some(false) {
            println!(
                "{} sends no keyspace events ({EVENTS_SETTING}): the copy fails if a client writes there.",
                own.source.address.shown()
            );
        }
        Ok(own)
    }

    /// Returns the keys that have changed between the previous call and this one.
    pub(super) fn take(&mut self) -> Result<Vec<SourceKey>, String> {
        let Some((ask, answers)) = &self.thread else { return Ok(Vec::new()) };
        let keys = ask.send(()).ok().and_then(|()| answers.recv().ok());
        let keys = keys.ok_or("the connection with the events broke: changes may be missing. Begin again")?;
        if !keys.is_empty() {
            self.has_events.get_or_insert(true);
        }
        Ok(keys.into_iter().collect())
    }

    /// Fails if the server has run commands whose changes no event has reported.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        // The first connection may have timed out.
        self.source = self.source.reopened();
        let (now, shown) = (self.source.info("commandstats")?, self.source.address.shown());

        let was_called = |name: &str| count(&now, name) != count(&self.calls, name);
        if self.source.info("ha")?.field("ha_epoch") != self.epoch.as_deref() {
            return Err(format!(
                "{shown} has failed over meanwhile, so changes may be missing. Begin again with --replace"
            ));
        }
        if SILENT.into_iter().any(was_called) {
            return Err(format!(
                "SWAPDB, FLUSHDB or FLUSHALL was called at {shown} meanwhile. No event names the keys that this has changed. Begin \
                 again with --replace"
            ));
        }
        let is_off = self
            .source
            .setting(EVENTS_SETTING)
            .is_ok_and(|now| !EVENTS.chars().all(|class| now.contains(class)));

        if (is_off || self.has_events != Some(true)) && write_calls(&now) != write_calls(&self.calls) {
            return Err(format!(
                "clients have written to {shown} meanwhile, and it sends no keyspace events, so these writes are missing. Stop \
                 the clients or set {EVENTS_SETTING} {EVENTS}, and begin again with --replace"
            ));
        }
        Ok(())
    }
}

fn count(info: &ServerInfo, name: &str) -> u64 {
    parts(info.get(name)).get("calls").and_then(|calls| calls.parse().ok()).unwrap_or(0)
}

/// Returns the number of writes in INFO commandstats.
pub(super) fn write_calls(info: &ServerInfo) -> u64 {
    let command = |name: &str| table().lookup_full(name.trim_start_matches("cmdstat_").as_bytes());
    info.fields()
        .map(|(name, _)| name)
        .filter(|name| command(name).is_some_and(|command| command.spec.flags.has(Flags::WRITE)))
        .map(|name| count(info, name))
        .sum()
}

impl Drop for ChangeListener {
    fn drop(&mut self) {
        if let Some(before) = &self.setting {
            // The events cost time there.
            let _ = self.source.call(&["CONFIG", "SET", EVENTS_SETTING, before]);
        }
    }
}

/// Records the keys of events, and hands them over at each request. Ends with the connection or the requests.
fn listen(
    mut client: RemoteServer,
    requests: &Receiver<()>,
    answer: &Sender<BTreeSet<SourceKey>>,
) -> Result<(), String> {
    let mut keys = BTreeSet::new();
    loop {
        match requests.try_recv() {
            Ok(()) => {
                // The reply comes after all earlier events. Silence would not show that there are none.
                call(&mut client, &["PING"], &mut keys)?;
                let _ = answer.send(std::mem::take(&mut keys));
            }
            Err(TryRecvError::Empty) => keys.extend(receive(&mut client)?.as_ref().and_then(changed)),
            Err(TryRecvError::Disconnected) => return Ok(()),
        }
    }
}

/// Returns the reply to a command, and records the keys of the events that come before it.
fn call(
    client: &mut RemoteServer,
    words: &[&str],
    keys: &mut BTreeSet<SourceKey>,
) -> Result<OwnedFrame, String> {
    client.send(words)?;
    let end = Instant::now() + TIMEOUT;
    while Instant::now() < end {
        let Some(frame) = receive(client)? else { continue };
        if !matches!(&frame, OwnedFrame::Array(parts) if parts.first().is_some_and(|kind| text(kind) == "pmessage"))
        {
            return Ok(frame);
        }
        keys.extend(changed(&frame));
    }
    Err(format!("{} does not answer in time", client.shown()))
}

fn receive(client: &mut RemoteServer) -> Result<Option<OwnedFrame>, String> {
    match client.receive() {
        Err(error) if error.is_timeout() => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

/// Returns the database and key of a keyspace event: `pmessage`, pattern, `__keyspace@<db>__:<key>`, event.
fn changed(message: &OwnedFrame) -> Option<SourceKey> {
    let OwnedFrame::Array(parts) = message else { return None };
    let OwnedFrame::BulkString(channel) = parts.get(2)? else { return None };
    let rest = channel.strip_prefix(b"__keyspace@")?;
    let end = rest.windows(3).position(|part| part == b"__:")?;
    Some((std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?, rest[end + 3..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_name_keys() {
        let event = |channel: &[u8]| {
            let parts = [b"pmessage".as_slice(), b"__keyspace@*__:*", channel, b"set"];
            changed(&OwnedFrame::Array(parts.map(|part| OwnedFrame::BulkString(part.to_vec())).to_vec()))
        };
        assert_eq!(event(b"__keyspace@3__:a__:b"), Some((3, b"a__:b".to_vec())));
        assert_eq!(event(b"__keyspace@3__:\xff"), Some((3, vec![0xff])));
        assert_eq!(event(b"__keyspace@x__:a"), None);
        assert_eq!(event(b"news"), None);
    }
}
