//! The Sentinels of both sides. Those of the old server would promote the new server while it follows, and one of the old replicas
//! when the old server follows the new one. Those of the new server would replace it while it follows.

use super::MigrateOptions;
use super::fence::{FormerSettings, is_fenced_for};
use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer, for_sentinels};
use crate::encryption;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_client::remote::{Remote, text};
use redoubt_config::{Source, host_and_port, join_host_port};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Timeout for each Sentinel.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Longest wait for the Sentinels to agree on a primary, and the time between two looks.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(200);

/// The channel on which Sentinels find each other.
const HELLO: &str = "__sentinel__:hello";

/// The settings by which a replica is neither promoted nor named to readers, each with that value and its default.
const HIDING: [(&str, &str, &str); 2] =
    [("replica-priority", "0", "100"), ("replica-announced", "no", "yes")];

/// Returns the number of Sentinels that watch a server. Each of them listens there to the others.
pub(super) fn count(server: &mut RemoteServer) -> Result<u64, RemoteError> {
    let OwnedFrame::Array(counts) = server.call(&["PUBSUB", "NUMSUB", HELLO])? else {
        return Ok(0);
    };
    Ok(counts.get(1).and_then(|count| text(count).parse().ok()).unwrap_or(0))
}

/// True if Sentinels watch the old server, even though its address does not name them.
pub(super) fn watch(old: &mut RemoteServer) -> Result<bool, RemoteError> {
    Ok(old.address.sentinel.is_some() || count(old)? > 0)
}

/// True if Sentinels watch the new server, other than those of the old one that take it for a replica.
pub(super) fn watch_target(old: &RemoteServer, new: &mut RemoteServer) -> Result<bool, String> {
    if new.address.sentinel.is_some() {
        return Ok(true);
    }
    if count(new)? == 0 {
        return Ok(false);
    }
    if old.address.sentinel.is_none() {
        return Ok(true);
    }
    if new.is_set_to_follow(old)? {
        return Ok(false);
    }
    // Sentinels do not list a hidden replica, but they greet each other there every two seconds, and name their primary.
    let mut listener = new.open()?;
    let greeting = listener.order(&["SUBSCRIBE", HELLO]).and_then(|()| listener.receive());
    let Ok(OwnedFrame::Array(message)) = greeting else { return Ok(count(new)? > 0) };
    let (greeting, (host, port)) = (message.last().map(text).unwrap_or_default(), old.host_and_port()?);
    Ok(!greeting.split(',').skip(5).take(2).eq([host, port.to_string()]))
}

fn resolve(address: &(String, u16)) -> Vec<SocketAddr> {
    address.to_socket_addrs().into_iter().flatten().collect()
}

/// Returns the address of the old primary if an earlier run has dismissed its Sentinels. The new server still knows whom it has
/// followed, and that server shows that it belongs to this move.
pub(super) fn dismissed_primary(options: &MigrateOptions) -> Option<Source> {
    let sentinels = RemoteServer::new(&options.from);
    sentinels.host_and_port().err()?;
    let mut to = RemoteServer::new(options.to.as_ref()?);
    let members = to.info_once("ha").ok()?.members();
    // In a deployment only the node that was the primary then knows it.
    let nodes = [to.reopened()].into_iter().chain(members.iter().map(|node| to.at_member(node)));
    nodes.filter_map(|mut node| node.info_once("replication").ok()).find_map(|info| {
        let present = join_host_port(info.get("master_host"), info.get("master_port").parse().unwrap_or(0));
        let is_linked = members.is_empty() && info.is("role", "slave");
        let own = sentinels.at(host_and_port(if is_linked {
            &present
        } else {
            info.field("redoubt_former_primary")?
        })?);
        // The login in the address may be that of the Sentinels.
        let mut other = Source { user: None, password: None, ..own.address.clone() };
        options.login.complete(&mut other);
        [own.address, other].into_iter().find(|address| {
            RemoteServer::new(address).open().is_ok_and(|mut old| {
                is_fenced_for(&mut old, &to) == Ok(true) || old.is_set_to_follow(&to) == Ok(true)
            })
        })
    })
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

/// Undoes the `hide` of an earlier run, if there was one. Its former values are not known any more.
pub(super) fn show(new: &mut RemoteServer) -> Result<(), String> {
    for (name, hiding, _) in HIDING {
        if ![hiding, ""].contains(&&*new.setting(name)?) {
            return Ok(());
        }
    }
    for (name, hiding, usual) in HIDING {
        if new.setting(name)? == hiding {
            new.set(name, usual)?;
            println!("{} has {name} {usual} again.", new.shown());
        }
    }
    Ok(())
}

fn ask(source: &Source, host: &str, port: u16, question: &[&str]) -> io::Result<OwnedFrame> {
    Remote::new(&for_sentinels(source), &encryption::installed())?
        .call_sentinel(host, port, question, TIMEOUT)
}

/// True if a Sentinel has run a subcommand about a primary, or has forgotten that primary already.
fn accepts(reply: &io::Result<OwnedFrame>) -> bool {
    match reply {
        Ok(OwnedFrame::Error(error)) => RefusalKind::of(error) == RefusalKind::UnknownMaster,
        outcome => outcome.is_ok(),
    }
}

/// Returns the Sentinels that describe the primary. Fails unless a majority answers: the rest could choose another primary unnoticed.
fn watching(source: &Source, name: &str) -> Result<Vec<(String, u16)>, String> {
    let all = known(source, name);
    let asked = BTreeSet::from_iter(source.hosts.iter().chain(&all));
    let mut replies = BTreeMap::from_iter(
        asked.into_iter().map(|one| (one, ask(source, &one.0, one.1, &["MASTER", name]))),
    );
    let silent = all.iter().filter(|one| !accepts(&replies[one]));
    let silent = Vec::from_iter(silent.map(|(host, port)| format!("{host}:{port}")));
    if silent.len() * 2 < all.len() {
        replies.retain(|_, reply| matches!(reply, Ok(OwnedFrame::Array(_))));
        return Ok(replies.into_keys().cloned().collect());
    }
    Err(format!(
        "the migration needs a majority of the {} Sentinels, and these do not answer: {}. If they are gone for good, run \
         SENTINEL RESET {name} on the others",
        all.len(),
        silent.join(", ")
    ))
}

/// Fails unless a majority of the Sentinels answers. If they are to be `dismissed`, none of those may refuse that.
pub(super) fn check(source: &Source, dismissed: bool) -> Result<(), String> {
    let Some(name) = &source.sentinel else { return Ok(()) };
    let (unwatched, mut all) = (format!("redoubt-probe-{:x}", fastrand::u64(..)), watching(source, name)?);
    all.extend(known(source, name));
    for (host, port) in BTreeSet::from_iter(all).into_iter().filter(|_| dismissed) {
        let why = match ask(source, &host, port, &["REMOVE", &unwatched]) {
            Ok(OwnedFrame::Error(why)) if RefusalKind::of(&why) != RefusalKind::UnknownMaster => why,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => error.to_string(),
            _ => continue,
        };
        return Err(format!(
            "the Sentinel {host}:{port} refuses SENTINEL REMOVE ({why}), and would undo the move. Give a login that may send it"
        ));
    }
    Ok(())
}

/// Sends SENTINEL REMOVE for the address's primary to all Sentinels. Fails unless a majority has forgotten it. The
/// others only cause a warning, because Sentinels go on listing those that are gone for good.
pub(super) fn dismiss(source: &Source) -> Result<(), String> {
    let Some(name) = &source.sentinel else { return Ok(()) };
    let all = known(source, name);
    // A given Sentinel that the others do not list is told too, but does not count.
    let unlisted = source.hosts.iter().filter(|given| !all.contains(given));
    let (mut missed, given) =
        (Vec::from_iter(all.iter().chain(unlisted)), Vec::from_iter(source.hosts.iter().flat_map(resolve)));
    // The given ones come last, because a repeated command finds the others through them.
    missed.sort_by_cached_key(|one| resolve(one).iter().any(|address| given.contains(address)));
    missed.retain(|one| !forgets(source, one, name) && all.contains(one));
    for (host, port) in &missed {
        println!(
            "WARNING: the Sentinel {host}:{port} was not told. Keep it stopped, or send it SENTINEL REMOVE {name} at once: it may make \
             the new server a replica again, which loses writes."
        );
    }
    let told = all.len() - missed.len();
    if told * 2 > all.len() {
        println!("{told} of {} Sentinels watch {name} no more.", all.len());
        return Ok(());
    }
    Err(format!(
        "only {told} of {} Sentinels can be told to forget {name}, and the others would bring the old server back",
        all.len()
    ))
}

/// Tells a Sentinel to forget a primary, and returns true if it has.
fn forgets(source: &Source, (host, port): &(String, u16), name: &str) -> bool {
    let reply = ask(source, host, *port, &["REMOVE", name]);
    if accepts(&reply) {
        return true;
    }
    // A Sentinel that cannot save its file answers with an error, although it has run the command.
    let is_unknown = matches!(
        ask(source, host, *port, &["MASTER", name]),
        Ok(OwnedFrame::Error(why)) if RefusalKind::of(&why) == RefusalKind::UnknownMaster
    );
    if is_unknown {
        println!(
            "Do not restart the Sentinel {host}:{port} before {name} is removed from its file: it has forgotten that name, but has not \
             confirmed that it is saved ({}).",
            reply.map_or_else(|error| error.to_string(), |reply| text(&reply))
        );
    }
    is_unknown
}

/// Returns the addresses of all Sentinels. Those that the Sentinels announce are preferred, because a given one may be a balancer
/// or a second name.
fn known(source: &Source, name: &str) -> BTreeSet<(String, u16)> {
    let listed_by = |asked: &BTreeSet<(String, u16)>| {
        let lists =
            asked.iter().flat_map(|(host, port)| match ask(source, host, *port, &["SENTINELS", name]) {
                Ok(OwnedFrame::Array(others)) => others,
                _ => Vec::new(),
            });
        BTreeSet::from_iter(lists.filter_map(|other| address_in(&other)))
    };
    let given = BTreeSet::from_iter(source.hosts.iter().cloned());
    let others = listed_by(&given);
    // No Sentinel lists itself.
    let rest = listed_by(&others);
    &others | if rest.is_empty() { &given } else { &rest }
}

fn address_in(description: &OwnedFrame) -> Option<(String, u16)> {
    Some((field(description, "ip")?, field(description, "port")?.parse().ok()?))
}

/// Returns a field of a Sentinel's description of a server, which is a list of alternating names and values.
fn field(description: &OwnedFrame, name: &str) -> Option<String> {
    let OwnedFrame::Array(fields) = description else { return None };
    fields.as_chunks::<2>().0.iter().find(|pair| text(&pair[0]) == name).map(|pair| text(&pair[1]))
}

/// The process that the Sentinels agree on as their primary. After a failover the former primary reports `role:master` for some
/// more seconds, so only the Sentinels can tell which server takes the writes.
pub(super) struct SentinelPrimary {
    /// The source, with the Sentinels that have answered as its hosts.
    source: Source,
    pub(super) run_id: String,
}

impl SentinelPrimary {
    /// Waits for the end of a failover, and connects `old` to the primary. Returns `None` unless `old` is a single server that is
    /// named by its Sentinels. Fails without a majority of them.
    pub(super) fn connect(old: &mut RemoteServer) -> Result<Option<SentinelPrimary>, String> {
        let Some(name) = old.address.sentinel.clone() else { return Ok(None) };
        if old.is_deployment()? {
            return Ok(None);
        }
        let mut source = for_sentinels(&old.address);
        source.hosts = watching(&old.address, &name)?;
        if source.hosts.is_empty() {
            return Err(format!("no Sentinel answers SENTINEL MASTER {name}"));
        }
        let began = Instant::now();
        loop {
            old.hang_up();
            let primary =
                SentinelPrimary { source: source.clone(), run_id: old.info("server")?.get("run_id").into() };
            match primary.confirm() {
                Err(_) if began.elapsed() < FAILOVER_TIMEOUT => std::thread::sleep(RETRY),
                outcome => return outcome.map(|()| Some(primary)),
            }
        }
    }

    /// Fails unless each Sentinel still names this process, and none has begun a failover.
    pub(super) fn confirm(&self) -> Result<(), String> {
        let name = self.source.sentinel.as_deref().unwrap_or_default();
        let failed = |(host, port): &(String, u16), why: &dyn Display| {
            format!("the Sentinel {host}:{port} does not confirm the primary of {name}: {why}")
        };
        let (mut named, mut confirmed) = (Vec::new(), Vec::new());
        for sentinel @ (host, port) in &self.source.hosts {
            let primary = ask(&self.source, host, *port, &["MASTER", name])
                .map_err(|error| failed(sentinel, &error))?;
            if field(&primary, "flags").is_some_and(|flags| flags.contains("failover_in_progress")) {
                return Err(failed(sentinel, &"a failover is in progress"));
            }
            // A Sentinel that cannot log in to the primary knows only its address.
            let address = ["ip", "port"].map(|name| field(&primary, name));
            if field(&primary, "runid").is_some_and(|id| id == self.run_id) {
                confirmed.push(address.clone());
            }
            named.push((sentinel, address));
        }
        let differing = named.iter().find(|(_, address)| !confirmed.contains(address));
        differing.map_or(Ok(()), |(sentinel, _)| Err(failed(sentinel, &"it names another server")))
    }
}
