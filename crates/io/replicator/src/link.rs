//! This server as a replica: a thread that keeps the link to the primary, takes over its snapshot and runs its stream. The primary
//! of a deployment has one too, while the deployment follows a primary outside of it.

mod import;
mod load;
mod read_ahead;
mod rewind;
mod session;
mod transfer;
mod wire;

pub(super) use load::{begin_empty, empty};

use super::external_stream::OutsideStream;
use super::{OF_REPLICAS, Replication, new_id};
use crate::Replicated;
use redoubt_clock::steady_ms;
use redoubt_config::{Source, Values};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::{Mail, flag};
use redoubt_engine::core::vital::VitalThread;
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;
use redoubt_locks::{Condvar, Mutex};
use redoubt_os::page::InfoPage;
use redoubt_replication::BranchPoint;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering::Acquire, Ordering::Relaxed,
    Ordering::Release,
};
use std::time::{Duration, Instant};

/// Time for which a change of role waits for reads, and for scripts that have written nothing.
pub(crate) const SCRIPT_GRACE: Duration = Duration::from_millis(200);
/// Times between two attempts to reach the primary: the first, and the longest. Each failure doubles it, and a stream that
/// was followed sets it back.
const RETRY_FIRST: Duration = Duration::from_millis(20);
const RETRY_MOST: Duration = Duration::from_secs(1);
/// The same after the primary did what cannot be done here: only a full sync brings its data then, and the next such
/// command may be near. A stream that was followed for longer than the longest sets it back.
const REFUSED_FIRST: Duration = Duration::from_secs(1);
const REFUSED_MOST: Duration = Duration::from_secs(60);

/// Phase of a replica's link to its primary, from waiting to connect through handshake and full sync to connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum PrimaryLinkPhase {
    /// Between attempts.
    Connect,
    Connecting,
    Handshake,
    Sync,
    Connected,
}

/// Address of the primary to follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrimaryAddress {
    /// Host and port of a server.
    Server(String, u16),
    /// An external primary, followed by this server as the primary of its deployment.
    Outside(Source),
}

/// A replica's link to its primary. The link's thread holds one reference to the state, `Replication` the other.
pub(crate) struct PrimaryLink {
    state: Arc<PrimaryLinkState>,
}

/// State that the thread of a replica's link shares with the rest of the server: the primary's address, the phase, the
/// socket, flags to stop or pause it, and when the primary was last heard.
pub(crate) struct PrimaryLinkState {
    is_encrypted: std::sync::atomic::AtomicBool,
    address: PrimaryAddress,
    /// Host and port, as far as they are known.
    at: Mutex<(String, u16)>,
    phase: AtomicU8,
    stopped: AtomicBool,
    /// The link is paused: it requests nothing and acknowledges nothing.
    rests: AtomicBool,
    /// The nodes have lost contact, so the link does not dial.
    is_severed: AtomicBool,
    /// The contact has returned since the last attempt began.
    is_due: AtomicBool,
    /// The socket, so that other threads can close it.
    socket: Mutex<Option<TcpStream>>,
    wake: Condvar,
    /// Locked while changes of the primary are applied. Once somebody has stopped the link and holds this lock, nothing
    /// more of the primary is applied.
    busy: Mutex<()>,
    /// Unix ms at which the primary was last heard; 0: never.
    heard_ms: AtomicI64,
    /// Unix ms since which there is no link.
    down_ms: AtomicI64,
    /// Reason why the last session ended.
    down_reason: Mutex<String>,
    /// Bytes of the stream read, in offsets.
    read: AtomicU64,
    /// Database the stream is at.
    db: AtomicUsize,
    /// Size of the snapshot, -1 where unknown, and bytes of it read.
    sync_total: AtomicI64,
    sync_read: AtomicU64,
    /// Attempts in a row at which the snapshot could not be stored.
    spool_failures: AtomicUsize,
    /// The primary has asked for the offset of this replica.
    ack_wanted: AtomicBool,
    /// The link is about to end: what the primary has sent is still applied.
    ends: AtomicBool,
    /// Since then the primary has sent nothing more.
    is_dry: AtomicBool,
    /// The point to which the primary has offered to rewind this member. It is tried once.
    rewind_offer: Mutex<Option<BranchPoint>>,
}

impl PrimaryLinkState {
    /// Creates the state of a link that starts at log offset `end`, with database `db` selected.
    fn new(address: PrimaryAddress, db: usize, end: u64) -> PrimaryLinkState {
        let at = match &address {
            PrimaryAddress::Server(host, port) => (host.clone(), *port),
            PrimaryAddress::Outside(source) => source.hosts.first().cloned().unwrap_or_default(),
        };
        PrimaryLinkState {
            is_encrypted: false.into(),
            address,
            at: Mutex::new(at),
            phase: AtomicU8::new(PrimaryLinkPhase::Connect as u8),
            stopped: AtomicBool::new(false),
            rests: AtomicBool::new(false),
            is_severed: AtomicBool::new(false),
            is_due: AtomicBool::new(false),
            socket: Mutex::default(),
            wake: Condvar::new(),
            busy: Mutex::new(()),
            heard_ms: AtomicI64::new(0),
            down_ms: AtomicI64::new(steady_ms()),
            down_reason: Mutex::default(),
            read: AtomicU64::new(end),
            db: AtomicUsize::new(db),
            sync_total: AtomicI64::new(-1),
            sync_read: AtomicU64::new(0),
            spool_failures: AtomicUsize::new(0),
            ack_wanted: AtomicBool::new(false),
            ends: AtomicBool::new(false),
            is_dry: AtomicBool::new(false),
            rewind_offer: Mutex::default(),
        }
    }

    pub(crate) fn set_rewind_offer(&self, offer: Option<BranchPoint>) {
        *self.rewind_offer.lock() = offer;
    }

    /// Host and port of the primary.
    pub(crate) fn address(&self) -> (String, u16) {
        self.at.lock().clone()
    }

    /// The address of a primary outside of the deployment, if it is one.
    fn outside(&self) -> Option<&Source> {
        match &self.address {
            PrimaryAddress::Outside(source) => Some(source),
            PrimaryAddress::Server(..) => None,
        }
    }

    fn phase(&self) -> PrimaryLinkPhase {
        match self.phase.load(Acquire) {
            0 => PrimaryLinkPhase::Connect,
            1 => PrimaryLinkPhase::Connecting,
            2 => PrimaryLinkPhase::Handshake,
            3 => PrimaryLinkPhase::Sync,
            _ => PrimaryLinkPhase::Connected,
        }
    }

    pub(crate) fn set_phase(&self, phase: PrimaryLinkPhase) {
        let before = self.phase.swap(phase as u8, Release);
        if before == PrimaryLinkPhase::Connected as u8 && phase != PrimaryLinkPhase::Connected {
            self.down_ms.store(steady_ms(), Relaxed);
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Acquire)
    }

    /// Registers the socket of the session. False if the link is to stop.
    pub(crate) fn adopt(&self, stream: &TcpStream) -> std::io::Result<bool> {
        let mut socket = self.socket.lock();
        *socket = Some(stream.try_clone()?);
        Ok(!self.is_over())
    }

    /// Stops the link. When this returns, nothing more of the primary will be applied.
    fn stop(&self) {
        let socket = self.socket.lock();
        self.stopped.store(true, Release);
        if let Some(socket) = &*socket {
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.wake.notify_all();
        drop(socket);
        drop(self.busy.lock());
    }

    /// Closes the session, for CLIENT KILL. The link connects again soon.
    pub(crate) fn cut(&self) {
        if let Some(socket) = &*self.socket.lock() {
            // The thread finds out by itself if this fails.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// True if the session must end because the link is stopped or paused.
    pub(crate) fn is_over(&self) -> bool {
        self.stopped.load(Acquire) || self.rests.load(Acquire)
    }

    /// Ends the session and pauses the link until `resume`. When this returns, nothing more is applied or acknowledged.
    pub(crate) fn rest(&self) {
        let socket = self.socket.lock();
        self.rests.store(true, Release);
        if let Some(socket) = &*socket {
            let _ = socket.shutdown(Shutdown::Both);
        }
        drop(socket);
        drop(self.busy.lock());
    }

    fn resume(&self) {
        let _socket = self.socket.lock();
        self.rests.store(false, Release);
        self.wake.notify_all();
    }

    /// Sleeps before the next attempt, and for as long as the link is paused.
    fn pause(&self, time: Duration) {
        let mut socket = self.socket.lock();
        *socket = None;
        if !self.is_stopped() && !self.rests.load(Acquire) && !self.is_due.swap(false, Relaxed) {
            self.wake.wait_for(&mut socket, time);
        }
        while !self.is_stopped() && (self.rests.load(Acquire) || self.is_severed.load(Relaxed)) {
            self.wake.wait(&mut socket);
        }
    }
}

impl super::Replication {
    /// Waits until this replica has applied all that it has acknowledged.
    #[doc(hidden)]
    pub fn await_applied(&self) {
        if self.copy.received.load(Acquire) != 0 {
            self.while_still(|| ());
        }
    }

    /// Has a member's link follow the verdict on its primary: it ends without contact, and dials as soon as that returns.
    #[doc(hidden)]
    pub fn follow_contact(&self, severed: Severed) {
        // The caller, which must not wait for a change of role, comes again.
        let Some(link) = self.link.try_lock().and_then(|link| Some(Arc::clone(&link.as_ref()?.state))) else {
            return;
        };
        let is_severed = severed >= Severed::Streams && link.outside().is_none();
        if link.is_severed.swap(is_severed, Relaxed) && !is_severed {
            let _socket = link.socket.lock();
            link.is_due.store(true, Relaxed);
            link.wake.notify_all();
        }
        if is_severed && (severed == Severed::All || link.phase() != PrimaryLinkPhase::Sync) {
            link.cut();
        }
    }

    /// Returns the client id of a member's connection while it gets a snapshot.
    #[doc(hidden)]
    pub fn syncing_client(&self, node: NodeId) -> Option<u64> {
        let mut feeds = self.feeds().into_iter().filter(|feed| !feed.is_online());
        feeds
            .rfind(|feed| feed.peer().member.is_some_and(|member| member.node == node.0))
            .map(|feed| feed.client().id)
    }

    /// Runs a function while no change of the primary is applied and the role does not change.
    pub fn while_still<T>(&self, work: impl FnOnce() -> T) -> T {
        let _change = self.change.lock();
        let state = self.link_state();
        let _busy = state.as_ref().map(|state| state.busy.lock());
        work()
    }
}

impl PrimaryLink {
    /// Begins to follow.
    fn start(shared: &Arc<Replicated>, address: PrimaryAddress, db: usize) -> std::io::Result<PrimaryLink> {
        let state = Arc::new(PrimaryLinkState::new(address, db, shared.log.end()));
        let vital = VitalThread::new(shared, "the thread that follows the primary");
        let (shared, own) = (Arc::downgrade(shared), Arc::clone(&state));
        redoubt_threads::spawn("replica-link", move || {
            let _vital = vital;
            let (mut retry, mut refused) = (RETRY_FIRST, REFUSED_FIRST);
            if let Some(shared) = shared.upgrade() {
                shared.replication.take_foreign(&shared, &own);
                if own.outside().is_some() {
                    import::repeat_interrupted(&shared, &own);
                }
            }
            while !own.is_stopped() {
                let Some(shared) = shared.upgrade() else { return };
                if *shared.stop.borrow() {
                    return;
                }
                if shared.replication.refuses() || shared.replication.follow_stopped().is_some() {
                    drop(shared);
                    own.pause(RETRY_MOST);
                    continue;
                }
                let begun = Instant::now();
                let outcome = session::run(&shared, &own);
                if own.phase() == PrimaryLinkPhase::Connected {
                    retry = RETRY_FIRST;
                }
                own.set_phase(PrimaryLinkPhase::Connect);
                shared.replication.link_lost(&shared, &own);
                if let Err(error) = outcome
                    && !own.is_over()
                {
                    let (host, port) = own.address();
                    tracing::warn!("The link to the primary {host}:{port} is down: {error}");
                    *own.down_reason.lock() = error.to_string().replace(['\r', '\n'], " ");
                    if error.is_lasting() {
                        if begun.elapsed() > REFUSED_MOST {
                            refused = REFUSED_FIRST;
                        }
                        retry = refused;
                        refused = (refused * 2).min(REFUSED_MOST);
                    }
                }
                drop(shared);
                own.pause(retry);
                retry = (retry * 2).min(RETRY_MOST);
            }
        })?;
        Ok(PrimaryLink { state })
    }

    /// Resumes a paused link.
    pub(super) fn resume(&self) {
        self.state.resume();
    }

    /// True while the link is connected and applies the stream.
    pub(crate) fn is_up(&self) -> bool {
        self.state.phase() == PrimaryLinkPhase::Connected
    }

    /// True if the link is to this host and port.
    fn is_to(&self, host: &str, port: u16) -> bool {
        let (own, own_port) = self.state.address();
        own.eq_ignore_ascii_case(host) && own_port == port
    }

    /// The fields of INFO between `role` and `connected_slaves`.
    pub(crate) fn print(&self, shared: &Replicated, values: &Values, page: &mut InfoPage) {
        let state = &self.state;
        let phase = state.phase();
        let ago = |ms: i64| if ms == 0 { -1 } else { (steady_ms() - ms) / 1000 };
        let (host, port) = state.address();
        page.field("master_host", host);
        page.field("master_port", port);
        page.field("master_link_status", if phase == PrimaryLinkPhase::Connected { "up" } else { "down" });
        if shared.gate.is_some() {
            page.field("master_link_tls", u8::from(state.is_encrypted.load(Relaxed)));
        }
        let heard = if phase == PrimaryLinkPhase::Connected { ago(state.heard_ms.load(Relaxed)) } else { -1 };
        page.field("master_last_io_seconds_ago", heard);
        page.field("master_sync_in_progress", u8::from(phase == PrimaryLinkPhase::Sync));
        page.field("slave_read_repl_offset", state.read.load(Relaxed).max(shared.log.end()));
        page.field("slave_repl_offset", shared.log.end());
        if phase == PrimaryLinkPhase::Sync {
            let (total, read) = (state.sync_total.load(Relaxed), state.sync_read.load(Relaxed) as i64);
            page.field("master_sync_total_bytes", total.max(0));
            page.field("master_sync_read_bytes", read);
            page.field("master_sync_left_bytes", if total < 0 { -1 } else { total - read });
            let percent = if total > 0 { read as f64 / total as f64 * 100.0 } else { 0.0 };
            page.field("master_sync_perc", format_args!("{percent:.2}"));
            page.field("master_sync_last_io_seconds_ago", ago(state.heard_ms.load(Relaxed)));
        }
        if phase != PrimaryLinkPhase::Connected {
            page.field("master_link_down_since_seconds", ago(state.down_ms.load(Relaxed)));
            let reason = state.down_reason.lock();
            if !reason.is_empty() {
                page.field("master_link_down_reason", &*reason);
            }
        }
        page.field("slave_priority", values.replication.replica_priority);
        page.field("slave_read_only", u8::from(values.replication.replica_read_only));
        page.field("replica_announced", u8::from(values.replication.replica_announced));
    }

    /// Host, port and state as ROLE answers them.
    pub(crate) fn role(&self) -> (String, u16, &'static str) {
        let state = match self.state.phase() {
            PrimaryLinkPhase::Connect => "connect",
            PrimaryLinkPhase::Connecting => "connecting",
            PrimaryLinkPhase::Handshake => "handshake",
            PrimaryLinkPhase::Sync => "sync",
            PrimaryLinkPhase::Connected => "connected",
        };
        let (host, port) = self.state.address();
        (host, port, state)
    }
}

/// The result of REPLICAOF: the role or primary has changed, or was already as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaofOutcome {
    /// The role or the primary is another now.
    Changed,
    /// This server is already a replica of that primary.
    Same,
}

impl Replication {
    /// Follows a primary from now on. Writes that were admitted before may still end: the link waits for them, so that the
    /// new primary sees how far we are.
    pub fn follow(
        &self,
        shared: &Arc<Replicated>,
        host: &str,
        port: u16,
    ) -> std::io::Result<ReplicaofOutcome> {
        if self.is_linked_to(host, port) {
            return Ok(ReplicaofOutcome::Same);
        }
        self.begin_to_follow(&shared.values());
        self.follow_settled(shared, host, port)
    }

    /// True if this server follows the primary at this address.
    pub fn is_linked_to(&self, host: &str, port: u16) -> bool {
        self.link.lock().as_ref().is_some_and(|link| link.is_to(host, port))
    }

    pub(super) fn begin_to_follow(&self, values: &Values) {
        self.situation.set(Situation::FOLLOWS, true);
        self.set_replica_gates(values);
        self.situation.set(Situation::FEW_REPLICAS, false);
        self.changes.send_replace(());
    }

    /// As `follow`, where new writes are refused already.
    pub(super) fn follow_settled(
        &self,
        shared: &Arc<Replicated>,
        host: &str,
        port: u16,
    ) -> std::io::Result<ReplicaofOutcome> {
        let _change = self.change.lock();
        let values = shared.values();
        self.begin_to_follow(&values);
        let db = self.end_link().unwrap_or_else(|| self.restored_db.swap(0, Relaxed));
        self.drop_feeds(shared);
        self.start_link(shared, PrimaryAddress::Server(host.to_owned(), port), db)?;
        Ok(ReplicaofOutcome::Changed)
    }

    /// Makes the log the stream of the primary. Writes that were admitted before are still in it. Clients that were
    /// blocked are disconnected.
    fn take_foreign(&self, shared: &Replicated, state: &PrimaryLinkState) {
        shared.quiesce_blocking();
        let _busy = state.busy.lock();
        if state.is_stopped() {
            return;
        }
        shared.while_all_held(|_| shared.log.set_foreign(true));
        if shared.gate.is_none() || state.outside().is_some() {
            let blocked = shared.clients.iter().filter(|client| client.has(flag::BLOCKED));
            blocked.for_each(|client| client.mailbox.post(Mail::Demoted));
        }
    }

    /// Makes the log the stream of this server again. All partitions are locked meanwhile, so that every change is
    /// recorded.
    pub(super) fn own_log<T>(&self, shared: &Replicated, begin: impl FnOnce() -> T) -> T {
        shared.while_all_held(|_| {
            let begun = begin();
            shared.log.set_foreign(false);
            begun
        })
    }

    /// True if clients may not write while this server is a replica. Always true in a deployment.
    pub(super) fn is_read_only(&self, values: &Values) -> bool {
        values.replication.replica_read_only || self.is_watched()
    }

    /// Tells the replication link that it is about to end, and waits at most `within` until it has applied all that the
    /// primary has sent. The link is not locked meanwhile, because INFO and the link's own thread need it.
    pub(super) fn finish_link(&self, within: Duration) {
        let Some(state) = self.link_state() else { return };
        let end = Instant::now() + within;
        state.ends.store(true, Release);
        while state.phase() == PrimaryLinkPhase::Connected
            && !state.is_dry.load(Acquire)
            && Instant::now() < end
        {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Ends the link, if there is one. When this returns, nothing more of the primary is applied. Returns the database
    /// that its stream had selected.
    pub(super) fn end_link(&self) -> Option<usize> {
        let link = self.link.lock().take()?;
        link.state.stop();
        *self.outside.stopped.lock() = None;
        Some(link.state.db.load(Relaxed))
    }

    /// Starts a link. Its stream continues with database `db`.
    pub(super) fn start_link(
        &self,
        shared: &Arc<Replicated>,
        address: PrimaryAddress,
        db: usize,
    ) -> std::io::Result<()> {
        *self.link.lock() = Some(PrimaryLink::start(shared, address, db)?);
        self.refresh_stale(&shared.values());
        // Calls that wait for replicas cannot be answered by a replica.
        self.wake_waiting();
        Ok(())
    }

    /// Stops following. False if this server did not follow anybody.
    pub fn lead(&self, shared: &Arc<Replicated>) -> bool {
        let _change = self.change.lock();
        if self.end_link().is_none() {
            return false;
        }
        // Replicas of ours that know the primary's id may stay where they are, and so may its other replicas.
        self.own_log(shared, || self.history.lock().branch(new_id(), shared.log.end()));
        self.situation.set(Situation::FOLLOWS | OF_REPLICAS, false);
        self.note_outside(OutsideStream::None);
        self.changes.send_replace(());
        // They learn the new id by coming again.
        self.drop_feeds(shared);
        *self.no_replica_since.lock() = Some(std::time::Instant::now());
        self.count_replicas(&shared.values());
        redoubt_durability::aof::rewrite::resume(shared);
        true
    }

    /// True if this is the server's current replication id.
    pub fn is_history(&self, id: &[u8]) -> bool {
        self.history.lock().id().as_str().as_bytes() == id
    }

    /// Updates the condition `STALE` and clears the receiving state after a session with the primary has ended.
    fn link_lost(&self, shared: &Replicated, state: &PrimaryLinkState) {
        self.note_receiving(false);
        self.catch_up.end();
        if !state.is_stopped() {
            self.refresh_stale(&shared.values());
        }
    }

    /// Calls `tell` with the primary's host and port and the link's state, if this is a replica.
    pub fn link_role<T>(&self, tell: impl FnOnce((String, u16, &'static str)) -> T) -> Option<T> {
        self.link.lock().as_ref().map(|link| tell(link.role()))
    }

    /// True if this is a replica whose link to its primary is down.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.link.lock().as_ref().is_some_and(|link| !link.is_up())
    }

    /// True if this server has no stream to send to replicas: its link to its primary is down, or its role is
    /// undecided.
    ///
    /// A deployment always has one for its own nodes.
    pub fn has_no_stream(&self, is_member: bool) -> bool {
        if self.deployment.role().leads() {
            return !is_member && self.outside.stream() == OutsideStream::Partial;
        }
        match &*self.link.lock() {
            Some(link) => !link.is_up(),
            None => self.follows(),
        }
    }

    /// Makes the link acknowledge this replica's offset, because the primary has asked for it.
    pub fn want_ack(&self) {
        if let Some(link) = &*self.link.lock() {
            link.state.ack_wanted.store(true, Release);
        }
    }

    /// Stops the link to the primary, if there is one, when the server ends.
    pub fn end(&self) {
        self.link_state().inspect(|state| state.stop());
    }

    /// Makes the link ask for nothing, and acknowledge nothing, until it is resumed.
    pub(super) fn rest_link(&self) {
        self.link_state().inspect(|state| state.rest());
    }

    /// Returns the state of the link, for a caller that waits for `busy`. The link's thread locks `link` while it holds that.
    fn link_state(&self) -> Option<Arc<PrimaryLinkState>> {
        self.link.lock().as_ref().map(|link| Arc::clone(&link.state))
    }
}
