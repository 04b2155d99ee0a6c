//! The state of a connection that other threads can read, and its mailbox.

pub mod inbox;
pub mod job;
pub mod line;
pub mod output;
pub mod wakeups;

use crate::client::inbox::Inbox;
use crate::client::wakeups::WakeQueue;
use atomic_waker::AtomicWaker;
use redoubt_locks::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::atomic::{Ordering::AcqRel, Ordering::Acquire, Ordering::Release};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

/// A control message to a connection's task, such as an order to close or to unblock. It is not output for the client.
pub enum Mail {
    /// Close the connection without another word.
    Kill,
    /// Give up the parked call: as if its timeout had passed, or with an error (CLIENT UNBLOCK).
    Unblock {
        /// `-UNBLOCKED` instead of the timeout's reply.
        with_error: bool,
    },
    /// The server has become a replica: give up the blocked call and close.
    Demoted,
    /// Slots have another owner: a call that is parked on keys of theirs waits in vain.
    SlotsMoved,
    /// Users have changed: it may listen to what its user must not hear any more.
    Rights,
    /// A stream that the parked call needs has gone: run it again.
    Recheck,
    /// The replicas have not confirmed for long what a reply tells of.
    Unconfirmed,
    /// Give back the memory of empty buffers: nothing has come for a while.
    Shrink,
    /// Close the connection when nothing is pending on it.
    Drain(DrainLimits),
}

/// The time limits of a connection that is to close.
#[derive(Clone, Copy, Debug)]
pub struct DrainLimits {
    /// No request begins after this.
    pub deadline: Instant,
    /// Forwarded requests that are unanswered at this time get an error.
    pub give_up: Instant,
}

/// A blocking call that waits for keys, as INFO counts it.
pub trait Blocked: Send + Sync {
    /// True if the call also runs again when a stream that it names is deleted.
    fn needs_keys(&self) -> bool;
    /// True if the call has a timeout.
    fn has_deadline(&self) -> bool;
    /// Database and name of the keys it waits for.
    fn named_keys(&self) -> Vec<(usize, Box<[u8]>)>;
    /// Keeps later writes from serving the call, which its client is about to end.
    fn withdraw(&self);
}

/// Counts, sums and maxima over all clients for INFO: replicas, buffer sizes, memory, watched keys and blocking keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientTotals {
    /// Connections of replicas.
    pub replicas: usize,
    /// Largest query buffer, bytes.
    pub input_max: usize,
    /// Most unsent output of a client, bytes.
    pub output_max: usize,
    /// Memory of all clients, bytes.
    pub memory: usize,
    /// Clients that WATCH keys.
    pub watching: usize,
    /// Keys that they watch.
    pub watched_keys: usize,
    /// Blocked clients with a timeout.
    pub with_timeout: usize,
    /// Keys that blocked clients wait for.
    pub blocking_keys: usize,
    /// Those of them whose deletion wakes a client.
    pub blocking_keys_on_nokey: usize,
}

/// Queue of control messages (`Mail`) to one connection's task, with the waker of that task.
#[derive(Default)]
pub struct Mailbox {
    waker: AtomicWaker,
    mail: Mutex<Vec<Mail>>,
    woken: AtomicBool,
    /// The queue of the worker that runs the task.
    queue: Mutex<Option<Arc<WakeQueue>>>,
}

impl Mailbox {
    /// Adds a message to the mailbox and wakes the connection's task.
    pub fn post(&self, mail: Mail) {
        self.mail.lock().push(mail);
        self.wake();
    }

    /// Wakes the connection's task.
    pub fn wake(&self) {
        self.woken.store(true, Release);
        self.waker.wake();
    }

    /// Sets the queue through which `wake_together` reaches the connection's task.
    pub fn set_queue(&self, queue: Option<Arc<WakeQueue>>) {
        *self.queue.lock() = queue;
    }

    pub(crate) fn queue(&self) -> Option<Arc<WakeQueue>> {
        self.queue.lock().clone()
    }

    /// Registers the task's `waker` for the next `wake`. Returns true if `wake` was called since the last poll.
    #[inline]
    pub fn poll(&self, waker: &std::task::Waker) -> bool {
        self.waker.register(waker);
        self.woken.load(Acquire) && self.woken.swap(false, AcqRel)
    }

    /// True if `Mail::Kill` is among the messages.
    pub fn has_kill(&self) -> bool {
        self.mail.lock().iter().any(|mail| matches!(mail, Mail::Kill))
    }

    /// Takes the messages.
    pub fn take(&self) -> Vec<Mail> {
        std::mem::take(&mut self.mail.lock())
    }
}

/// Client flags that CLIENT LIST shows, and the dispatcher obeys.
pub mod flag {
    /// Gives each flag a bit of its own.
    macro_rules! flags {
        ($($(#[$doc:meta])* $name:ident,)*) => {
            /// The bit number of each client flag.
            #[allow(non_camel_case_types, clippy::upper_case_acronyms)]
            enum FlagBit { $($name),* }
            $($(#[$doc])* pub const $name: u32 = 1 << FlagBit::$name as u32;)*
        };
    }

    flags! {
        /// Inside MULTI.
        MULTI,
        /// Parked in a blocking command.
        BLOCKED,
        /// A WATCHed key has changed: EXEC will fail.
        DIRTY,
        /// Closes once its output is written.
        CLOSING,
        /// CLIENT NO-EVICT.
        NO_EVICT,
        /// CLIENT NO-TOUCH.
        NO_TOUCH,
        /// Connected through a unix socket.
        UNIX,
        /// Listens to channels or patterns.
        PUBSUB,
        /// Shown every call (MONITOR).
        MONITOR,
        /// A replica.
        REPLICA,
        /// Came through the Sentinel port.
        SENTINEL,
        /// Understands -REDIRECT (CLIENT CAPA).
        CAPA_REDIRECT,
        /// The link to the primary.
        PRIMARY,
        /// Held up by CLIENT PAUSE, or by work of another thread (SHUTDOWN, a long call).
        HELD,
        /// The program that the server is part of: it need not say a password.
        EMBEDDING,
        /// Everything on data is refused: another node was told so, or somebody else does its work.
        CUT_OFF,
        /// Is told of changes of keys (CLIENT TRACKING).
        TRACKING,
        /// The same, of all keys that begin with a prefix.
        BROADCAST,
        /// Set when the client that invalidation messages were redirected to has disconnected.
        BROKEN_REDIRECT,
        /// Brings data from another server (CLIENT IMPORT-SOURCE).
        IMPORT_SOURCE,
        /// The server itself, for its page and its metrics: no slow log has its calls.
        INTERNAL,
        /// Fills hash slots for the primary that gives them away: its commands have run there.
        FILLS_SLOTS,
        /// Its connection is encrypted.
        TLS,
        /// Another node of the deployment: `maxclients` does not count it.
        NODE,
        /// There are as many clients as may be: it is let in only if it turns out to be another node.
        SURPLUS,
        /// Another node forwards the calls of its clients on it.
        FORWARDED,
        /// Came through the service port.
        SERVICE,
        /// Waits for its SHUTDOWN, whose only reply is the end of the server.
        SHUTS_DOWN,
        /// Was told to close as soon as nothing is pending (`Mail::Drain`).
        DRAINING,
        /// An embedding program has cancelled the requests that are unanswered, so none of them may stay blocked.
        CANCELLED,
        /// Has sent a command that another node had to run.
        NEEDS_PRIMARY,
        /// Sees the deployment as one server (`ha-one-server`), or is a node that forwards or listens for such clients.
        ONE_SERVER,
    }
}

/// The part of a connection that other threads can reach: the identity, flags and counters that CLIENT LIST shows, and
/// its mailbox and inbox. Counters are written by its own worker only.
pub struct Client {
    /// Unique, rising.
    pub id: u64,
    /// "ip:port", or the socket's path with ":0".
    pub addr: String,
    /// Local end.
    pub laddr: String,
    /// File descriptor, for CLIENT LIST.
    pub fd: i32,
    /// Time of connecting, Unix ms.
    pub created_ms: i64,
    /// Messages to its task.
    pub mailbox: Mailbox,
    /// Messages from other connections, waiting to be sent to this client.
    pub inbox: Inbox,
    /// Channels, patterns and sharded channels it listens to.
    pub subscriptions: [AtomicUsize; 3],
    /// CLIENT SETNAME.
    pub name: Mutex<Vec<u8>>,
    /// Name of the ACL user.
    pub user: Mutex<Vec<u8>>,
    /// CLIENT SETINFO LIB-NAME.
    pub lib_name: Mutex<Vec<u8>>,
    /// CLIENT SETINFO LIB-VER.
    pub lib_version: Mutex<Vec<u8>>,
    /// See `flag`.
    pub flags: AtomicU32,
    /// Last time it sent something, Unix ms.
    pub active_ms: AtomicI64,
    /// Selected database.
    pub db: AtomicUsize,
    /// Protocol version, 2 or 3.
    pub resp: AtomicU32,
    /// Id of the last command in the command table, plus one; 0 = none yet.
    pub last_command: AtomicUsize,
    /// Queued commands; -1 outside MULTI.
    pub multi: AtomicI64,
    /// WATCHed keys.
    pub watch: AtomicUsize,
    /// Id of the client that gets this client's invalidation messages; 0: itself; -1: tracking is off.
    pub redirect: AtomicI64,
    /// Unparsed bytes in the query buffer.
    pub query_bytes: AtomicUsize,
    /// Bytes of the words of a call that is shown or waits (`argv-mem`).
    pub argv_bytes: AtomicUsize,
    /// Room left in the query buffer.
    pub query_room: AtomicUsize,
    /// Unsent bytes of output.
    pub output_bytes: AtomicUsize,
    /// Memory of its buffers and of what belongs to it elsewhere, bytes.
    pub memory: AtomicUsize,
    /// Of that, commands queued by MULTI.
    pub multi_memory: AtomicUsize,
    /// Bytes read from it.
    pub net_in: AtomicU64,
    /// Bytes written to it.
    pub net_out: AtomicU64,
    /// Commands it ran.
    pub commands: AtomicU64,
    /// The call it is parked in.
    pub parked: Mutex<Option<Arc<dyn Blocked>>>,
    /// True once the client is known to have closed its side.
    has_left: AtomicBool,
    /// True if it is closed for `client-output-buffer-limit` or `maxmemory-clients`.
    is_over_limit: AtomicBool,
    /// True once `Core::kill` has closed it.
    is_killed: AtomicBool,
    /// The number of the serving period outside of which all its commands are refused.
    pub(crate) serving_period: OnceLock<u64>,
    /// 0 unless a request of this client holds its thread, and then one more than the checks that have found it running.
    request_age: AtomicU32,
    /// The value of `active_ms` at which it was last found idle.
    idle_since_ms: AtomicI64,
    /// Boxed, because a client with a socket of its own has neither.
    origin: OnceLock<Box<ClientOrigin>>,
}

/// The facts about a client that is not a connection of this server's ports.
#[derive(Default)]
struct ClientOrigin {
    /// The address of another node's client whose calls this session runs.
    forwarded_addr: OnceLock<String>,
    /// Callback that closes a connection that has no task of its own.
    cutter: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl Client {
    /// Has MONITOR and the logs show this address for a forwarded session.
    pub fn show_addr(&self, addr: String) {
        self.origin.get_or_init(Box::default).forwarded_addr.get_or_init(|| addr);
    }

    /// Returns the address that MONITOR and the logs show.
    pub(crate) fn shown_addr(&self) -> &str {
        self.origin.get().and_then(|origin| origin.forwarded_addr.get()).unwrap_or(&self.addr)
    }

    /// True if its calls are an application's, here or through another node, and not the deployment's own traffic.
    pub fn is_application(&self) -> bool {
        let own =
            flag::NODE | flag::PRIMARY | flag::REPLICA | flag::INTERNAL | flag::FILLS_SLOTS | flag::SENTINEL;
        self.has(flag::FORWARDED) || !self.has(own)
    }

    /// Notes that the client has been idle since this time. Returns true if that was not known.
    pub(crate) fn note_idle(&self, since_ms: i64) -> bool {
        self.idle_since_ms.swap(since_ms, Relaxed) != since_ms
    }

    /// A new connection.
    pub fn new(id: u64, addr: String, laddr: String, fd: i32, now_ms: i64) -> Client {
        Client {
            id,
            addr,
            laddr,
            fd,
            created_ms: now_ms,
            mailbox: Mailbox::default(),
            inbox: Inbox::default(),
            subscriptions: Default::default(),
            name: Mutex::default(),
            user: Mutex::new(redoubt_acl::DEFAULT.to_vec()),
            lib_name: Mutex::default(),
            lib_version: Mutex::default(),
            flags: AtomicU32::new(0),
            active_ms: AtomicI64::new(now_ms),
            db: AtomicUsize::new(0),
            resp: AtomicU32::new(2),
            last_command: AtomicUsize::new(0),
            multi: AtomicI64::new(-1),
            watch: AtomicUsize::new(0),
            redirect: AtomicI64::new(-1),
            query_bytes: AtomicUsize::new(0),
            argv_bytes: AtomicUsize::new(0),
            query_room: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            memory: AtomicUsize::new(0),
            multi_memory: AtomicUsize::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            parked: Mutex::default(),
            has_left: AtomicBool::new(false),
            is_over_limit: AtomicBool::new(false),
            is_killed: AtomicBool::new(false),
            serving_period: OnceLock::new(),
            idle_since_ms: AtomicI64::new(now_ms),
            request_age: AtomicU32::new(0),
            origin: OnceLock::new(),
        }
    }

    /// Notes that no blocking call of this client may take anything, on whichever thread it waits.
    pub fn note_left(&self) {
        self.has_left.store(true, Release);
    }

    pub(crate) fn note_killed(&self) {
        self.is_killed.store(true, Release);
    }

    /// True if it was closed at once, as by CLIENT KILL.
    pub fn is_killed(&self) -> bool {
        self.is_killed.load(Acquire)
    }

    /// True if its commands run only on this node, and only in one serving period.
    pub fn is_bound_to_term(&self) -> bool {
        self.serving_period.get().is_some()
    }

    /// Notes that a request begins or ends to hold its thread. All commands of a transaction count as one request.
    #[inline]
    pub(crate) fn note_running(&self, is_running: bool) {
        self.request_age.store(is_running.into(), Relaxed);
    }

    /// Counts a periodic check, and returns the number of those that have found the same request on its thread.
    pub(crate) fn check_request(&self) -> u32 {
        self.request_age
            .try_update(Relaxed, Relaxed, |age| (age > 0).then(|| age.saturating_add(1)))
            .unwrap_or(0)
    }

    pub(crate) fn note_over_limit(&self) {
        self.is_over_limit.store(true, Release);
    }

    /// True if the client is closed because its buffers have exceeded a limit.
    pub fn is_over_limit(&self) -> bool {
        self.is_over_limit.load(Acquire)
    }

    #[inline]
    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Acquire)
    }

    /// Sets the callback that closes the connection if no task reads its mailbox.
    pub fn set_cutter(&self, cut: impl Fn() + Send + Sync + 'static) {
        let _ = self.origin.get_or_init(Box::default).cutter.set(Box::new(cut));
    }

    /// Posts a message that ends the parked call. From now on no write serves that call, whenever the message is read.
    pub fn interrupt(&self, mail: Mail) {
        self.parked.lock().iter().for_each(|call| call.withdraw());
        self.mailbox.post(mail);
    }

    /// Ends the connection, if it has no task that reads its mail.
    pub fn cut(&self) {
        if let Some(cut) = self.origin.get().and_then(|origin| origin.cutter.get()) {
            cut();
        }
    }

    /// Returns the client's memory use in bytes, including its inbox.
    pub fn memory_bytes(&self) -> usize {
        self.memory.load(Relaxed) + self.inbox.memory()
    }

    /// True if the flag is set.
    #[inline]
    pub fn has(&self, flag: u32) -> bool {
        self.flags.load(Relaxed) & flag != 0
    }

    /// Sets or clears a flag.
    pub fn set(&self, flag: u32, on: bool) {
        if on {
            self.flags.fetch_or(flag, Relaxed);
        } else {
            self.flags.fetch_and(!flag, Relaxed);
        }
    }
}
