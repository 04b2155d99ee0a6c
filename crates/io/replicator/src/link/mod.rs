//! The link to a primary, inside or outside of the deployment: its state, its socket, and the transfer of a snapshot.

pub(crate) mod catch_up;
mod recent_lines;
pub(crate) mod transfer;
pub(crate) mod wire;

use crate::Replicated;
use recent_lines::RecentLines;
use redoubt_clock::steady_ms;
use redoubt_config::{Source, Values};
use redoubt_ha::contact::Severed;
use redoubt_locks::{Condvar, Mutex};
use redoubt_os::page::InfoPage;
use redoubt_replication::BranchPoint;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

/// Time for which a change of role waits for reads, and for scripts that have written nothing.
pub(crate) const SCRIPT_GRACE: Duration = Duration::from_millis(200);

/// Phase of a replica's link to its primary, from waiting to connect through handshake and full sync to connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    pub(crate) state: Arc<PrimaryLinkState>,
}

/// State that the thread of a replica's link shares with the rest of the server: the primary's address, the phase, the
/// socket, flags to stop or pause it, and when the primary was last heard.
pub(crate) struct PrimaryLinkState {
    pub(crate) is_encrypted: std::sync::atomic::AtomicBool,
    pub(crate) address: PrimaryAddress,
    /// Host and port, as far as they are known.
    pub(crate) at: Mutex<(String, u16)>,
    pub(crate) phase: Mutex<PrimaryLinkPhase>,
    pub(crate) stopped: AtomicBool,
    /// The link is paused: it requests nothing and acknowledges nothing.
    pub(crate) rests: AtomicBool,
    /// The nodes have lost contact, so the link does not dial.
    pub(crate) is_severed: AtomicBool,
    /// The contact has returned since the last attempt began.
    pub(crate) is_due: AtomicBool,
    /// The socket, so that other threads can close it.
    pub(crate) socket: Mutex<Option<TcpStream>>,
    pub(crate) wake: Condvar,
    /// Locked while changes of the primary are applied. Once somebody has stopped the link and holds this lock, nothing
    /// more of the primary is applied.
    pub(crate) busy: Mutex<()>,
    /// Unix ms at which the primary was last heard; 0: never.
    pub(crate) heard_ms: AtomicI64,
    /// Unix ms since which there is no link.
    pub(crate) down_ms: AtomicI64,
    /// Reason why the last session ended.
    pub(crate) down_reason: Mutex<String>,
    /// The attempts that have been logged lately.
    pub(crate) recent_lines: Mutex<RecentLines>,
    /// Bytes of the stream read, in offsets.
    pub(crate) read: AtomicU64,
    /// Size of the snapshot, -1 where unknown, and bytes of it read.
    pub(crate) sync_total: AtomicI64,
    pub(crate) sync_read: AtomicU64,
    /// Attempts in a row at which the snapshot could not be stored.
    pub(crate) spool_failures: AtomicUsize,
    /// The primary has asked for the offset of this replica.
    pub(crate) ack_wanted: AtomicBool,
    /// The link is about to end: what the primary has sent is still applied.
    pub(crate) ends: AtomicBool,
    /// Since then the primary has sent nothing more.
    pub(crate) is_dry: AtomicBool,
    /// The point to which the primary has offered to rewind this member. It is tried once.
    pub(crate) rewind_offer: Mutex<Option<BranchPoint>>,
}

impl PrimaryLinkState {
    /// Logs an attempt to connect, unless one to this address has just been logged.
    pub(crate) fn log_attempt(&self, host: &str, port: u16) {
        let is_new = self.recent_lines.lock().is_new(format!("{host}:{port}"), Instant::now());
        if is_new {
            tracing::info!("Connecting to MASTER {host}:{port}");
        }
    }

    /// Logs the end of a session, unless the same end has just been logged.
    pub(crate) fn log_failure(&self, error: &impl std::fmt::Display) {
        let (host, port) = self.address();
        let is_new = self.recent_lines.lock().is_new(format!("{host}:{port} {error}"), Instant::now());
        if is_new {
            tracing::warn!("The link to the primary {host}:{port} is down: {error}");
        }
    }

    /// Creates the state of a link that starts at log offset `end`.
    pub(crate) fn new(address: PrimaryAddress, end: u64) -> PrimaryLinkState {
        let at = match &address {
            PrimaryAddress::Server(host, port) => (host.clone(), *port),
            PrimaryAddress::Outside(source) => source.hosts.first().cloned().unwrap_or_default(),
        };
        PrimaryLinkState {
            is_encrypted: false.into(),
            address,
            at: Mutex::new(at),
            phase: Mutex::new(PrimaryLinkPhase::Connect),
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
            recent_lines: Mutex::default(),
            read: AtomicU64::new(end),
            sync_total: AtomicI64::new(-1),
            sync_read: AtomicU64::new(0),
            spool_failures: AtomicUsize::new(0),
            ack_wanted: AtomicBool::new(false),
            ends: AtomicBool::new(false),
            is_dry: AtomicBool::new(false),
            rewind_offer: Mutex::default(),
        }
    }

    /// Host and port of the primary.
    pub(crate) fn address(&self) -> (String, u16) {
        self.at.lock().clone()
    }

    /// The address of a primary outside of the deployment, if it is one.
    pub(crate) fn outside(&self) -> Option<&Source> {
        match &self.address {
            PrimaryAddress::Outside(source) => Some(source),
            PrimaryAddress::Server(..) => None,
        }
    }

    pub(crate) fn phase(&self) -> PrimaryLinkPhase {
        *self.phase.lock()
    }

    pub(crate) fn set_phase(&self, phase: PrimaryLinkPhase) {
        let before = std::mem::replace(&mut *self.phase.lock(), phase);
        if before == PrimaryLinkPhase::Connected && phase != PrimaryLinkPhase::Connected {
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
    pub(crate) fn stop(&self) {
        let socket = self.socket.lock();
        self.stopped.store(true, Release);
        if let Some(socket) = &*socket {
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.wake.notify_all();
        drop(socket);
        drop(self.busy.lock());
    }

    /// Says that the link is about to end, and waits at most `within` until it has applied all that the primary has sent.
    pub(crate) fn finish(&self, within: Duration) {
        let end = Instant::now() + within;
        self.ends.store(true, Release);
        while self.phase() == PrimaryLinkPhase::Connected
            && !self.is_dry.load(Acquire)
            && Instant::now() < end
        {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Ends the session of a member without contact to its primary, and dials as soon as that returns.
    pub(crate) fn follow_contact(&self, severed: Severed) {
        let is_severed = severed >= Severed::Streams && self.outside().is_none();
        if self.is_severed.swap(is_severed, Relaxed) && !is_severed {
            let _socket = self.socket.lock();
            self.is_due.store(true, Relaxed);
            self.wake.notify_all();
        }
        if is_severed && (severed == Severed::All || self.phase() != PrimaryLinkPhase::Sync) {
            self.cut();
        }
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
    pub(crate) fn pause(&self, time: Duration) {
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

impl PrimaryLink {
    /// Resumes a paused link.
    pub(crate) fn resume(&self) {
        self.state.resume();
    }

    /// True while the link is connected and applies the stream.
    pub(crate) fn is_up(&self) -> bool {
        self.state.phase() == PrimaryLinkPhase::Connected
    }

    /// True if the link is to this host and port.
    pub(crate) fn is_to(&self, host: &str, port: u16) -> bool {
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
