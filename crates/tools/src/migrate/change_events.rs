//! Follows the changes at one source of a copy by keyspace events. Its command statistics show the changes that send none.

use super::changes::{LISTEN, SILENCE_MAX, SourceChanges, SourceKey, UnnamedKeys};
use crate::connection::{InfoFacts, RemoteServer};
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_client::remote::text;
use redoubt_commands::spec::{Categories, Flags};
use redoubt_commands::table;
use redoubt_status::{ServerInfo, parts};
use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::time::Instant;

/// Classes of events without which changes are missed.
const EVENTS: &str = "KA";
/// The setting that has them.
const EVENTS_SETTING: &str = "notify-keyspace-events";
/// The groups of commands that send an event for each change.
const REPORTING: [&str; 9] =
    ["bitmap", "generic", "geo", "hash", "hyperloglog", "list", "set", "sorted-set", "string"];

/// A subscription to the changes of a server. Dropping it gives the server its former setting back.
pub(super) struct EventListener {
    source: RemoteServer,
    /// The former `notify-keyspace-events`, if it had to be changed.
    setting: Option<String>,
    /// INFO commandstats at the last `take`; `None` before the first.
    calls: Option<ServerInfo>,
    /// The `tenure` at the beginning.
    tenure: [String; 3],
    /// Requests to the thread that listens, and its answers; `None` if the subscription was refused.
    thread: Option<(Sender<()>, Receiver<BTreeSet<SourceKey>>)>,
}

impl EventListener {
    /// Turns on keyspace events, and starts a thread that records the changed keys.
    pub(super) fn start(source: &RemoteServer) -> Result<EventListener, String> {
        let mut source = source.reopened();
        let tenure = tenure(&mut source)?;
        // Where CONFIG is forbidden the service has a setting of its own.
        let before = source.setting(EVENTS_SETTING).ok();
        let mut own = EventListener { source, setting: None, calls: None, tenure, thread: None };
        // Others may listen to what is on already.
        if let Some(before) = before.filter(|before| !has_all_events(before))
            && own.source.order(&["CONFIG", "SET", EVENTS_SETTING, &format!("{before}{EVENTS}")]).is_ok()
        {
            println!(
                "{} sends all keyspace events during the copy, also to other subscribers. If this command is killed, run CONFIG SET \
                 {EVENTS_SETTING} \"{before}\" there.",
                own.source.shown()
            );
            own.setting = Some(before);
        }
        let mut client = own.source.open()?.with_timeout(LISTEN)?;
        let reply = call(&mut client, &["PSUBSCRIBE", "__keyspace@*__:*"], &mut BTreeSet::new());
        if !matches!(reply.map_err(|error| format!("PSUBSCRIBE: {error}"))?, OwnedFrame::Error(_)) {
            let ((ask, requests), (answer, answers)) = (mpsc::channel(), mpsc::channel());
            redoubt_threads::spawn("events", move || listen(client, &requests, &answer))
                .map_err(|error| error.to_string())?;
            own.thread = Some((ask, answers));
        }
        Ok(own)
    }

    /// Returns the changes between the previous call and this one.
    pub(super) fn take(&mut self) -> Result<SourceChanges, String> {
        let (calls, shown) = (self.source.info("commandstats")?, self.source.shown());
        if tenure(&mut self.source)? != self.tenure {
            return Err(format!("{shown} has restarted or failed over meanwhile, so changes may be missing"));
        }
        // A setting that cannot be read may leave out any class.
        let has_events = self.thread.is_some()
            && self.source.setting(EVENTS_SETTING).is_ok_and(|now| has_all_events(&now));
        let unnamed = match self.calls.replace(calls.clone()) {
            Some(before) => unnamed_keys(&before, &calls, has_events),
            None if calls.fields().next().is_none() => UnnamedKeys::All,
            None => UnnamedKeys::None,
        };
        let keys =
            self.thread.as_ref().map(|(ask, answers)| ask.send(()).ok().and_then(|()| answers.recv().ok()));
        let keys =
            keys.map(|keys| keys.ok_or("the connection with the events broke, so changes may be missing"));
        Ok(SourceChanges { keys: keys.transpose()?.unwrap_or_default(), unnamed })
    }
}

/// Returns the fields of INFO that change at a restart or a failover.
fn tenure(source: &mut RemoteServer) -> Result<[String; 3], String> {
    let info = source.info_of(&["server", "replication", "ha"])?;
    Ok(["run_id", "role", "ha_epoch"].map(|name| info.get(name).to_owned()))
}

fn has_all_events(setting: &str) -> bool {
    EVENTS.chars().all(|class| setting.contains(class))
}

/// Returns the keys that the calls between two INFO commandstats may have changed without an event.
fn unnamed_keys(before: &ServerInfo, now: &ServerInfo, has_events: bool) -> UnnamedKeys {
    let count = |info: &ServerInfo, name: &str| {
        parts(info.get(name)).get("calls").and_then(|calls| calls.parse::<u64>().ok())
    };
    // CONFIG RESETSTAT hides calls.
    if before.fields().any(|(name, _)| count(now, name) < count(before, name)) {
        return UnnamedKeys::All;
    }
    let called = now.fields().map(|(name, _)| name).filter(|name| count(now, name) != count(before, name));
    let unnamed = |name: &str| match table::table()
        .lookup_full(name.trim_start_matches("cmdstat_").as_bytes())
    {
        // Versions before 7 count all subcommands under their command.
        Some(command)
            if !command.subcommands.iter().chain([command]).any(|one| one.spec.flags.has(Flags::WRITE)) =>
        {
            UnnamedKeys::None
        }
        _ if !has_events => UnnamedKeys::All,
        Some(command)
            if command.spec.keys.is_empty() && command.spec.categories.has(Categories::KEYSPACE) =>
        {
            UnnamedKeys::All
        }
        Some(command) if REPORTING.contains(&command.group) => UnnamedKeys::None,
        _ => UnnamedKeys::OtherTypes,
    };
    called.map(unnamed).max().unwrap_or_default()
}

impl Drop for EventListener {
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
    let end = Instant::now() + SILENCE_MAX;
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
    fn the_statistics_show_the_changes_without_an_event() {
        use UnnamedKeys::{All, None, OtherTypes};
        let before = ServerInfo::parse("cmdstat_info:calls=5\ncmdstat_xack:calls=1");
        for (more, has_events, unnamed) in [
            ("get", false, None),
            ("set", true, None),
            ("set", false, All),
            ("xack", true, OtherTypes),
            ("xgroup", false, All),
            ("graph.query", true, OtherTypes),
            ("swapdb", true, All),
            ("info", true, All),
        ] {
            let now = ServerInfo::parse(&format!(
                "cmdstat_{more}:calls=2\ncmdstat_info:calls=6\ncmdstat_xack:calls=1"
            ));
            assert_eq!(unnamed_keys(&before, &now, has_events), unnamed, "{more}");
        }
    }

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
